//! Window `functions` over sorted rows, a batch at a time, and the memory of the rows that are `held`.

pub(super) mod functions;
pub(super) mod held;
