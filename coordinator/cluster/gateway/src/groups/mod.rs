//! Concurrent writes of one gateway that commit as a single transaction, a *group*, and so share its messages and fsyncs.
//!
//! Each write that could be a member has a [`Ticket`] from its start to its end. With few tickets, writes go alone. Otherwise they
//! wait in a `queue` until `pace` lets them leave. One member then *carries* the group: it writes for all, commits, and answers them.
//! What a member hands over is up to the user of this module. A `load` hands over its rows, and a session its statement.
//!
//! Invariants
//! - A member is in a commit whole or not at all, and is answered only when that commit is visible.
//! - A group that fails has had no effect, and each member then runs alone. Only an unknown outcome is every member's error.
//! - A member can withdraw until the commit begins. If the group has left by then, it fails.

mod load;
mod pace;
mod queue;

pub(crate) use load::{HeldRows, Load, LoadQueues};
pub use pace::Reach;
pub use queue::{Group, Queues, Ticket};
