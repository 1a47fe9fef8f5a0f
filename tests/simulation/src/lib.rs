//! A whole cluster in one thread, on disks, a network and clocks that fail as one seed says.
//!
//! Up to six servers run the product's code from `Transaction` down: gateways, leases, the sequencer, replicas, membership and
//! raft. Their data nodes run the real store. There is no SQL and no gRPC; `tests/it` covers those.
//!
//! - `executor` runs the tasks of all hosts on virtual time, and `network` and `peers` connect them.
//! - `server` and `node` (with `replicas`) are the processes, and `world` is what they share.
//! - A `workload` says what the sessions (`session`) do to the `tables`: `appends`, `updates`, `backup`, `slots`, `tiers`, `purges` and
//!   the calls of an `operator`. `by_key` stands in for the engine. Meanwhile `faults` strike.
//! - `history` judges the appends, `model` the updates, `consumer` the stream, and `recovery` the state that the cluster ends in.
//!   Then `restores` fills new clusters from its last backup.
//! - `run` goes through one seed. `tests` runs many, and checks that each injected bug is found. `regressions` and `batches` are scripted.
//!
//! Invariants
//! - A seed, a workload and a scenario of faults determine the whole run.
//! - No check knows whether a bug was injected.

// A release build has no hooks for the scheduler.
#![cfg(all(test, debug_assertions))]
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod appends;
mod backup;
mod batches;
mod by_key;
mod consumer;
mod executor;
mod faults;
mod history;
mod indexes;
mod loads;
mod model;
mod network;
mod node;
mod operator;
mod peers;
mod purges;
mod recovery;
mod regressions;
mod replicas;
mod restores;
mod run;
mod server;
mod session;
mod slots;
mod store_options;
mod tables;
mod tests;
mod tiers;
mod updates;
mod workload;
mod world;
