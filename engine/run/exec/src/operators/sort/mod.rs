//! Sorts: of all rows `in_memory`, or of a `sequence` of chunks by time. With `top_rows`, a scan reads less and less of what a sort
//! with a limit leaves out.

pub(super) mod in_memory;
pub(super) mod sequence;
pub(super) mod top_rows;
