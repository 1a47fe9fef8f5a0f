//! Window `functions` and `aggregates` over sorted rows, a batch at a time.

mod aggregates;
pub(super) mod functions;
