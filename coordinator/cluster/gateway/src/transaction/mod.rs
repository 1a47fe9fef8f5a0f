//! One transaction. `state` has its fields, and each other file one thing that it can do.
//!
//! `writes` stages its rows, in the `chunks` that they belong to and on their `holders`. `keyed` has a node change one row by
//! its key. `savepoint` rolls some of that back by the `journal`, and `commit` ends it. `choice` picks the replicas that a
//! statement reads, and `assumptions` checks its changes of the catalog against those of others.
//!
//! `unchecked` has the rows that exclusion constraints have yet to admit, `cached_keys` and `key_locks` serve foreign keys, and
//! `watch` follows the rows of cursors. `numbers`, `changes` and `snapshots` fetch ids, changed times and older snapshots.
//! `rewrites` marks the tables whose rows it has only written anew, and `migration` refuses what a subscriber could not follow.
//! `actions` tells inserts, updates and deletes apart for publications. `loads` commits its rows with those of others.
//! `free_keys` keeps SERIALIZABLE true of inserts that are rolled back.

mod actions;
mod assumptions;
mod cached_keys;
mod changes;
mod choice;
mod chunks;
mod commit;
mod free_keys;
mod holders;
mod journal;
mod key_locks;
mod keyed;
mod loads;
mod migration;
mod numbers;
mod rewrites;
mod savepoint;
mod snapshots;
mod state;
mod unchecked;
mod watch;
mod writes;

pub use actions::Action;
pub use changes::ChangeView;
pub use choice::{ReplicaChoice, StatementLinks};
pub use key_locks::KeyUse;
pub use keyed::KeyedChange;
pub use numbers::SequenceUser;
pub use savepoint::Savepoint;
pub use snapshots::ExportedSnapshot;
pub use state::Transaction;
pub use watch::{Watch, Watched};
pub use writes::{TableRows, redefined};
