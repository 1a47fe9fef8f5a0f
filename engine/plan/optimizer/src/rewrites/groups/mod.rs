//! Rewrites that divide an aggregation into steps, or spare it.

pub(super) mod answer_from_statistics;
pub(super) mod group_below_unions;
pub(super) mod group_distinct_values;
