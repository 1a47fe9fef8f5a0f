//! Filters. The `sieve` computes its conditions `in_turn`, and those on a rank by `first_of_group`. `scan_predicates` passes
//! conditions on to the store.

pub(super) mod first_of_group;
pub(super) mod in_turn;
mod json_substrings;
pub(super) mod ranges;
pub(super) mod scan_predicates;
pub(super) mod sieve;
