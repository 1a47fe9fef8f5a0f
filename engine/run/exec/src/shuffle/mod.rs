//! Rows that nodes send each other, as `planner::exchange::shuffle` describes it: `publish` spreads the rows of a fragment over numbered
//! streams and holds them, `fetch` reads a stream from all who publish. A `spool` keeps rows that are read several times.

mod fetch;
mod publish;
mod spool;

pub(crate) use fetch::FetchExec;
pub use fetch::Sources;
pub(crate) use publish::{publish, publish_spool};
pub use spool::{SharedTask, SpoolExec, SpoolScan};
