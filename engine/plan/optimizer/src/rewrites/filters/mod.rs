//! Rewrites that bring conditions to the scans, or hold them back.

pub(super) mod add_bucket_ranges;
pub(super) mod compute_bounds_first;
pub(super) mod fence_offsets;
pub(super) mod infer_join_conditions;
pub(super) mod inline_named_times;
pub(super) mod pass_barriers;
pub(super) mod push_down_filters;
