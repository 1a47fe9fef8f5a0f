//! The Postgres wire: protocol 3.0 and 3.2 over TCP, authentication, simple and extended queries, COPY, replication, cancel.
//!
//! It is not SQL: it neither parses nor plans, and knows a session only as the trait [`SqlSession`](service::SqlSession).
//!
//! Of pgwire it takes the backend's messages and leaves the conversation and the decoder: its loop collects a result
//! before the first row, does not stop a running stream and flushes every message (see `decoder` for the decoder).
//! What would change our mind: a pgwire whose portals stream and whose decoder keeps to its frame.
//!
//! A query, seen from here: [`serve()`] accepts, `negotiation` agrees on TLS, `startup` greets and authenticates → `connection` reads a message
//! through `wire` and `decoder` → `SqlSession` runs it → `rows` (with `data_rows` and `encode`) or `copy` send what comes
//! → `SqlSession::sync` → ReadyForQuery. `interrupts` ends any of it when the client cancels or leaves.
//!
//! Invariants
//! - Results are never collected: the stream is polled when the client has taken what was written.
//! - No message is buffered before its kind and length are known to be acceptable; 32 KiB before authentication.
//! - The memory of a `large` message is reserved before it is allocated, and until the message is answered or its portal has run.
//! - An unknown role and a wrong password cost the same messages and give the same answer.

mod connection;
mod copy;
mod data_rows;
mod decoder;
mod encode;
mod extended;
mod failure;
mod group;
mod interrupts;
mod large;
mod negotiation;
mod pipeline;
mod replication;
mod report;
mod rows;
mod serve;
mod startup;
mod tcp;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
pub(crate) mod tests;
mod unnamed;
mod wire;

pub use serve::{ServeOptions, serve};
