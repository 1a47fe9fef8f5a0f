//! The two pattern languages of PostgreSQL: regular expressions (`regexp`) and JSON paths (`json_path`).
//!
//! It works on single values. The crate `functions` applies it to columns.
//!
//! Invariants
//! - A pattern finds the match that PostgreSQL 15 finds, and errors carry PostgreSQL's SQLSTATE and words.
//! - A search that backtracks is bounded by its [`regexp::Steps`].

pub mod json_path;
pub mod regexp;
