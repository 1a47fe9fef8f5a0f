//! Plans of queries, and what they read.

pub mod best_first;
pub mod explain;
pub mod extensions;
pub mod indexes;
pub mod join_order;
pub mod key_lists;
pub mod labels;
pub mod lookups;
pub mod many_groups;
pub mod metadata;
pub mod nearest_rows;
pub mod promql_in_sql;
pub mod random_indexes;
pub mod range_joins;
pub mod repeated_steps;
pub mod sealed_ranges;
pub mod shared_subplans;
pub mod short_statements;
pub mod shuffle;
pub mod sort_order;
pub mod star_joins;
pub mod subquery_batches;
pub mod text_search;
pub mod widening;
