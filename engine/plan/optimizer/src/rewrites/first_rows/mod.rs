//! Rewrites for queries that need only the first or the last rows in some order.

pub mod guess_first_rows;
pub(super) mod limit_buckets;
mod limit_matches;
pub(super) mod limit_ranks;
pub(super) mod read_last_points;
pub(super) mod read_newest_samples;
mod scan_path;
pub(super) mod simplify_first_values;
pub(super) mod stream_recursions;
