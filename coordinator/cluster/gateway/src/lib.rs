//! The transactions of one server's sessions. A gateway reads a mirror, calls the nodes itself, and asks the leader for
//! everything that needs one order. It neither plans nor runs SQL.
//!
//! The life of a transaction:
//! 1. A [`Cluster`] (`handle`) lives as long as a lease, and begins a [`Transaction`] (`transaction/`).
//! 2. [`ingest`] checks its rows and routes them to chunks, and `staging/` sends them to the nodes.
//! 3. `locks/` reaches the leader's lock table, and the `key_cache` saves the queries of foreign keys.
//! 4. At the commit, [`voting`] decides without I/O whom to ask, and when the leader takes over.
//!
//! [`groups`] lets concurrent writes share one transaction. `admin` has the requests of operators.
//! `backup/` gives one snapshot away, and takes the catalog of another cluster.
//! `slots/` follows the commits for a client of logical replication.
//!
//! Invariants
//! - It reaches the leader only through `cluster::leader::Leader`, so every server runs the same code.
//! - It never opens a commit sequence, and never tells a node to commit.
//! - A client hears "committed" only of what is visible everywhere, and "aborted" only of what can never commit.

mod admin;
mod backup;
pub mod groups;
mod handle;
pub mod ingest;
mod key_cache;
mod locks;
mod slots;
mod staging;
mod transaction;
pub mod voting;

pub use backup::{
    BackupServers, CatalogBackup, ChunksFromBackup, PartialRestore, RestoreServers, SegmentRestore, SqlAddress,
    decode_period, encode_period, servers_of,
};
pub use handle::{BackupDestination, Cluster, Succession};
pub use locks::{Locks, RowName, RowTurn};
pub use slots::{OwnedSlot, Window};
pub use transaction::{
    Action, ChangeView, ExportedSnapshot, KeyUse, KeyedChange, ReplicaChoice, Savepoint, SequenceUser, StatementLinks,
    TableRows, Transaction, Watch, Watched, redefined,
};
