//! Window `functions` and `aggregates` over sorted rows, a batch at a time, and the memory of the rows that are `held`.

mod aggregates;
pub(super) mod functions;
pub(super) mod held;
