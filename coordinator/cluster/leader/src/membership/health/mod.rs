//! A process that answers may still be unable to do its part. This module finds out, and lets the cluster go on without it.
//!
//! `members` is each coordinator's watch over itself and its group, and `fitness` decides from it, without I/O, who should not
//! lead. `readiness` answers the operator: whether a process does its part, and whether it may be stopped. `handover` passes the
//! lead on before it is. The disks of the data nodes are watched by the sequencer.
//!
//! Invariants
//! - A node is taken down, or a leader resigns, only if another is known to do better. Trouble that all share changes nothing.
//! - Nothing here decides a commit. A wrong verdict costs a catch-up or an election, and never a row.

mod fitness;
mod handover;
mod members;
mod readiness;
