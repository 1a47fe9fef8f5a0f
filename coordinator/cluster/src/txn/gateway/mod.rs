//! A gateway's side: the transactions of one server's sessions. It reads a mirror, calls the nodes itself, and asks the
//! leader for everything that needs one order.
//!
//! `cluster` begins a `transaction`. `writes` stages its rows, in the `chunks` that they belong to and on their
//! `holders`; `savepoint` takes some back, and `commit` ends it. `choice` picks the replicas that a statement reads.
//! `keyed` has a node change one row by its key. `assumptions` checks its changes of the catalog against those of others.
//!
//! `locks` reaches the leader's lock table, `waiter` repeats calls that met another transaction's rows, and
//! `row_queues` saves most of these at hot rows. `unchecked` has the rows that exclusion constraints have yet to admit,
//! `key_cache` and `key_locks` serve foreign keys, and `watch` follows the rows of cursors.
//!
//! `numbers`, `changes` and `snapshots` fetch ids, changed times and older snapshots. `backup`, `backup_job` and
//! `partial_restore` give one snapshot away, and take the catalog of another cluster.

mod assumptions;
pub(crate) mod backup;
pub(crate) mod backup_job;
pub(crate) mod changes;
pub(crate) mod choice;
pub(crate) mod chunks;
pub(crate) mod cluster;
pub(crate) mod commit;
pub(crate) mod holders;
pub(crate) mod key_cache;
pub(crate) mod key_locks;
pub(crate) mod keyed;
pub(crate) mod locks;
pub(crate) mod numbers;
pub(crate) mod partial_restore;
pub(crate) mod row_queues;
pub(crate) mod savepoint;
pub(crate) mod snapshots;
pub(crate) mod transaction;
pub(crate) mod unchecked;
pub(crate) mod waiter;
pub(crate) mod watch;
pub(crate) mod writes;
