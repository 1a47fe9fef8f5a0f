//! Dropping relations, and whatever depends on an object that goes. `dependents` and `drop` call each other, as far as CASCADE reaches.

pub mod dependents;
pub mod drop;
pub mod order;
