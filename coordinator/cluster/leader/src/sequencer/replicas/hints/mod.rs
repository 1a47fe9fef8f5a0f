//! Hinted handoff: a second copy of the commits on a chunk that has only one replica in sync.
//!
//! 1. The commit that leaves a chunk with one replica in sync also names a node for its hints (`catalog::Hints`).
//! 2. After the votes, the leader reads each transaction's net changes back from that replica, and prepares them on that node
//!    as a *companion* transaction (`plan`, `write`). One record decides both (`Record::Hinted`).
//! 3. A replica that is behind catches up from the hints if no replica in sync can be read (`replay`).
//! 4. The catalog ends the hints when a second replica is in sync. The leader ends them when they grow too large (`limit`).
//!
//! Hints are written after the votes so that a node may fail at any moment of a commit without costing its writer an error, and
//! so that savepoints, spills and unique keys have been dealt with. They need a transaction of their own because their node may
//! have voted already, for other chunks. The price is that these rows pass through the leader, and one more fsync in sequence.
//!
//! Invariants
//! - Every commit on a chunk with hints has a record, which either decides its companion or ends the hints. So hints that are
//!   listed are complete, and replaying them needs nobody's consent.
//! - A commit whose only replica cannot be read back is aborted. Only a failure of the hints' own node makes a commit end them.
//! - A companion's decision is owed before its sequence is closed, and delivered before the hints are read.
//!
//! Doubtful cases
//! - The leader dies after a companion has voted. The companion commits only if the record that names it is in the log.
//! - The hints' node was down after its vote. It may have another disk, so the hints are written again.
//! - Hints exceed their limit while the replica in sync cannot be read. They may be the last copy, so they stay.

mod limit;
mod plan;
mod replay;
mod write;

pub(crate) use plan::CommitHints;
