//! Rewrites of constants and of repeated expressions.

pub(super) mod defer_long_constants;
pub(super) mod hash_long_lists;
pub(super) mod hide_nested_constants;
pub(super) mod share_common_parts;
