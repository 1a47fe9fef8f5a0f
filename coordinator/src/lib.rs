//! The coordinator's SQL: sessions that run statements on a cluster, and the jobs that run by policy.
//!
//! It is not a store of rows (nodes are, behind `proto::DataNode`) and never links the node crate. It speaks no protocol:
//! `frontend` does, and reaches it through the traits of `service`. Commits are `cluster`'s, and definitions `catalog`'s.
//!
//! Folders; the second does not import the first:
//! - `sql`: `session` runs statements, `pgcatalog` answers `\d` and the like, `timescale` has TimescaleDB's functions and views.
//! - `jobs`: the scheduler for policies and user-defined jobs.
//!
//! Invariants
//! - Passwords become SCRAM verifiers when a statement is parsed; the text never reaches the log, a node or a message.

pub mod jobs;
pub mod sql;
