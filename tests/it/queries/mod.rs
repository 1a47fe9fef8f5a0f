//! Plans of queries, and what they read.

pub mod explain;
pub mod indexes;
pub mod join_order;
pub mod metadata;
pub mod promql_in_sql;
pub mod shuffle;
