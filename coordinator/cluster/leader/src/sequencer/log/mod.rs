//! The two-phase log. Each `record` is a decision, and together they make the state that every voter has, with the `repeats`,
//! the `recorded_history` and its `groups`, the `holds` and the `purges`. `raft_log` makes them durable.

mod groups;
mod holds;
mod purges;
mod raft_log;
mod record;
mod recorded_history;
mod repeats;
#[cfg(test)]
mod tests;

pub use holds::Holds;
pub use purges::Purges;
pub(crate) use purges::Round;
pub use raft_log::{DecisionLog, Position, RaftLog, verify};
pub(crate) use record::NextIds;
pub use record::{Decision, Logged, Machine, Record};
pub use recorded_history::RecordedHistory;
pub(crate) use recorded_history::thinned;
