//! Generators that look for wrong answers: they draw random SQL from a seed, run it, and shrink what fails to a short script.
//!
//! This crate starts no server and links none of the product. It is given addresses, by the tests in `tests/it` or on the command line
//! of an example, so it can test any build.
//!
//! Invariants
//! - A seed alone decides what is generated. The clock decides only how many seeds are tried.
//! - A difference from PostgreSQL is tolerated only if the manual names it.

pub mod budget;
pub mod compositions;
pub mod connection;
pub mod histories;
pub mod interleavings;
pub mod nesting;
pub mod pipelines;
pub mod routines;
pub mod rows;
pub mod sessions;
pub mod shapes;
pub mod shrink;
pub mod specs;
pub mod text_search;
