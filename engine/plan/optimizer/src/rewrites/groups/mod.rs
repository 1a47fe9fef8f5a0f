//! Rewrites that divide an aggregation into steps, spare it, or correct what is known of its keys.

pub(super) mod answer_from_statistics;
pub(super) mod forget_false_keys;
pub(super) mod group_below_unions;
pub(super) mod group_distinct_values;
