//! The compiler of PL/pgSQL. It turns the statements that `syntax` has read into a [`body::Body`]: steps over slots (`tree::program`),
//! a [`site`] for each expression, and an operation for each thing that only a session can do.
//!
//! It runs nothing and reads no catalog. A site is bound when its caller asks, so a body may use a table that it creates.
//! `routines/procedure` runs bodies, and SQL scripts test them.
//!
//! Invariants
//! - A body holds nothing of a session, and does not change once it is compiled.
//! - A statement that cannot be compiled becomes a step that fails when it is reached.

pub mod body;
pub mod compile;
mod compile_loops;
mod compiler;
pub mod site;

pub use compiler::failure;
