//! Rows that nodes send each other, as `planner::exchange::shuffle` describes it: `publish` spreads the rows of a fragment over numbered
//! streams and holds them, `fetch` reads a stream from all who publish.

mod fetch;
mod publish;

pub(crate) use fetch::FetchExec;
pub use fetch::Sources;
pub(crate) use publish::publish;
