//! Dropping relations, and whatever depends on an object that goes. The two files call each other, as far as CASCADE reaches.

pub mod dependents;
pub mod drop;
