//! A process that answers may still be unable to do its part. This module finds out, and lets the cluster go on without it.
//!
//! `disks` is the leader's watch over the disks of the data nodes. `members` is each coordinator's watch over itself and its
//! group, and `fitness` decides from it, without I/O, who should not lead. `readiness` answers the operator: whether a process
//! does its part, and whether it may be stopped. `handover` passes the lead on before it is.
//!
//! Invariants
//! - A node is taken down, or a leader resigns, only if another is known to do better. Trouble that all share changes nothing.
//! - Nothing here decides a commit. A wrong verdict costs a catch-up or an election, and never a row.

mod disks;
mod fitness;
mod handover;
mod members;
mod readiness;

pub(super) use disks::NodeDisk;
pub(super) use members::GroupHealth;

use std::time::Duration;

/// How long a question about health waits for its answer. Silence is no verdict: the process may be busy.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// A disk that was sick counts as recovered after so long without a slow fsync.
const RECOVERED_AFTER: Duration = Duration::from_secs(5);
