//! Rewrites that divide an aggregation into steps.

pub(super) mod group_below_unions;
pub(super) mod group_distinct_values;
