//! A fragment as it travels: the part of a plan that one node runs. The coordinator makes it (`plan`), nodes run it (`exec`);
//! what both have to know is here, and neither is imported.
//!
//! `codec` turns it into bytes, and `functions` the functions that it calls. Its leaves are `scan` (rows of a table) and
//! `shuffled_rows` (rows of other fragments); `time_limit` says how much of a scan is of use, `parameter` which values
//! travel beside the plan, `shards` where its rows are. Back come batches (`answer`) and, at the end, `metrics`.

pub(crate) mod answer;
pub(crate) mod codec;
mod functions;
pub(crate) mod metrics;
pub(crate) mod narrow;
pub(crate) mod parameter;
pub(crate) mod resort;
pub(crate) mod scan;
pub(crate) mod shards;
pub(crate) mod shuffled_rows;
pub(crate) mod time_limit;
