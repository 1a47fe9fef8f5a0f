//! Work that is large, long or malformed, and what bounds it.

pub mod bad_input;
pub mod capacity;
pub mod container;
pub mod large_catalog;
pub mod large_results;
pub mod large_statements;
pub mod long_statements;
pub mod memory;
pub mod nesting;
pub mod overload;
pub mod priority;
pub mod products;
pub mod queue;
pub mod spilling;
