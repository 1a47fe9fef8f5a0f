//! The leader's side. It orders commits, keeps the locks and looks after nodes and replicas, and runs no sessions.
//!
//! `leadership` has its state. A gateway gets one of the `leases`, whose requests `serving` answers and whose mirror
//! `updates` keeps current. `holdings` is what the end of a transaction or of a lease releases.
//!
//! `commit` decides, logs and tells the participants. What could not be told is `owed`, and is told by `handshake`, the
//! one way by which a node becomes available. It also sweeps the transactions that are over by the `census`.
//! `acknowledged` remembers what each node must still have when it returns, and `membership` adds nodes.
//!
//! `replicas` makes, moves and mends the copies of chunks. `history` keeps the recent past readable, `sequence_cache`
//! holds the numbers that sequences give, and `change_map` notes which times each commit has changed.
//! `indexes` tells the nodes which indexes to build, and `ids` gives each id once.

pub(crate) mod acknowledged;
pub(crate) mod census;
pub(crate) mod change_map;
pub(crate) mod commit;
pub(crate) mod handshake;
pub(crate) mod history;
pub(crate) mod holdings;
pub(crate) mod ids;
mod indexes;
pub(crate) mod leadership;
pub(crate) mod leases;
pub(crate) mod membership;
pub(crate) mod owed;
pub(crate) mod replicas;
pub(crate) mod sequence_cache;
pub(crate) mod serving;
pub(crate) mod updates;
