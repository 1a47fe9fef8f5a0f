//! The connections between processes. [`wire`] has the gRPC clients and servers of the traits in `proto`, and the server of Arrow
//! Flight SQL. [`tls`] encrypts connections, and tells the members of a cluster from strangers.
//!
//! It decides nothing: each server unpacks a message, calls a trait and packs the answer.
//!
//! Invariants
//! - No other crate of the product uses tonic or prost.
//! - A trait means the same in one process and over gRPC. The contract suite in `tests/` runs on both.

pub mod tls;
pub mod wire;
