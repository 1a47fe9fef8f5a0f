//! A whole cluster in one thread, on disks, a network and a clock that fail as one seed says.
//!
//! Three servers run the product's code from `Transaction` down: gateways, leases, the sequencer, replicas and raft. Three data
//! nodes run the real store. It has no SQL, no gRPC and no changes of membership; `tests/it` covers those.
//!
//! `executor` runs the tasks of all hosts on virtual time, and `network` connects them. `server` and `node` are the processes.
//! `client` runs transactions on the `tables`, while `faults` strike. `world` goes through one run, and `history` judges it.
//! `tests` runs many seeds, and checks that each injected bug is found.
//!
//! Invariants
//! - A seed and a scenario determine the whole run.
//! - No check knows whether a bug was injected.

#![cfg(test)]
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod client;
mod executor;
mod faults;
mod history;
mod network;
mod node;
mod server;
mod tables;
mod tests;
mod world;
