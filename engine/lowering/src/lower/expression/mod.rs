//! The recursion over an expression. `scalar` dispatches by kind; `arrays`, `comparisons`, `folding` and `once` lower their
//! operands through it.

mod arrays;
mod comparisons;
mod constants;
pub(super) mod domains;
pub(super) mod folding;
pub(super) mod once;
pub(super) mod scalar;
pub(super) mod vectors;
