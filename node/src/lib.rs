//! A data node: `storage` and `exec` behind `proto::DataNode`.
//!
//! It is not a server (`network::wire::serve_node` puts it on a socket, embedded mode calls it directly), it knows no SQL
//! text and no catalog, and it never calls a coordinator. Of other nodes it only takes the rows and the `copies` that they have
//! published for it, as a coordinator says.
//!
//! Invariants
//! - Query work runs on the node's own runtime ([`Node`] owns it), so that it cannot hold up prepare and commit.
//! - A stream of a fragment ends with metrics or with an error; an end without either never looks like a result.
//! - `close` leaves a store that opens without recovery work beyond its log.
//!
//! A write: `Node::stage` → a blocking thread → `storage::Store::stage`; the verbs after it alike. A read:
//! `Node::execute` → `queries::Queries::start` → `exec::Executor::start` → `chunks::Chunks::scan` per chunk →
//! `storage::Store::scan`; batches go back through a channel of two. A join of rows
//! that nodes send each other: `queries::Queries::publish` here, `Node::fetch` by the others.
//!
//! `disks` times the fsyncs of a process, so that a node can say that its disk hangs.

mod chunks;
mod copies;
mod disks;
mod flight_tickets;
mod imports;
mod index_scans;
mod node;
mod peers;
mod queries;
mod replicas;
mod votes;
mod waiting;

#[cfg(test)]
mod tests;

pub use disks::{Disks, WatchedDisk};
pub use node::{Node, NodeOptions};
pub use peers::OverGrpc;
