//! The pattern languages of PostgreSQL: regular expressions (`regexp`), JSON paths (`json_path`) and templates (`formats`).
//!
//! It works on single values. The crate `functions` applies it to columns. PromQL's patterns share its `automaton`.
//!
//! Invariants
//! - A pattern finds the match that PostgreSQL 15 finds, and errors carry PostgreSQL's SQLSTATE and words.
//! - A search that backtracks is bounded by its [`regexp::Steps`].
//! - What a pattern is compiled to is charged to [`proto::budget::PATTERNS`] first.

pub mod automaton;
pub mod formats;
pub mod json_path;
pub mod regexp;
