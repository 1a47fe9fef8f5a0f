//! Rewrites that keep or restore the order of rows.

pub mod add_missing_sorts;
pub mod forget_unique_keys;
pub(super) mod hide_circular_equalities;
pub(super) mod keep_visible_order;
pub(super) mod replan_missed_order;
pub(super) mod sort_before_sets;
pub(super) mod visibility;
