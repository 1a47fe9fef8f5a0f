//! Plans of queries, and what they read.

pub mod best_first;
pub mod explain;
pub mod indexes;
pub mod join_order;
pub mod key_lists;
pub mod metadata;
pub mod promql_in_sql;
pub mod range_joins;
pub mod short_statements;
pub mod shuffle;
pub mod widening;
