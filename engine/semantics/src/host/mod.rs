//! Calls that the engine cannot compute, and passes to its [`Host`]: built-in functions that are marked `coordinator` or
//! `session` in the table of signatures, and users' routines that run SQL.
//!
//! In a plan such a call is an ordinary scalar function (`function`), so it may stand in any expression. A function that returns
//! rows gives them as one list, which the plan unnests. The operator that contains a call is never sent to a node; its inputs are.
//!
//! **A `coordinator` function** reads the statement's version of the catalog and of the settings, and answers at once, for a whole
//! batch. If it is stable and reads no column, the optimizer replaces it by its value. That happens for each execution, like
//! `now()`, so a cached plan is valid for every session and role, and a condition with such a call still excludes chunks.
//!
//! **A `session` function or a routine** has effects or waits, and may run whole statements. Its life:
//! 1. Two rewrites keep the optimizer from dropping the call, and from computing it while it plans. A stable call that reads no
//!    column and stands in a condition becomes a sub-query, which runs once and whose result reaches the scans.
//! 2. The planner's `row_by_row` feeds the calling operator one row at a time. So the calls of one row come before those of the next, CASE, AND
//!    and OR make only the calls that they need, and LIMIT stops them. `effects` says when calls of sequences need that too.
//!    A plan's only call gets small batches, if it is of a stable routine and is made for all rows anyway.
//! 3. The plan runs on the threads of `waiting`, not on the query workers. There the host sends the call to the session's task,
//!    and blocks in [`wait`].
//! 4. That task reads the plan to its end and answers its calls meanwhile. A call that runs a statement begins again at step 1.
//!    When the statement is cancelled, the task drops its end of the channel, and the waiting call fails.
//!
//! A batch of a correlated sub-query makes *speculative* calls of routines that are not volatile, for many rows at a time. If one fails,
//! the sub-query runs for each of those outer rows, with ordinary calls.
//!
//! Invariants
//! - Nothing calls the session while a statement is bound, planned or described.
//! - A plan that calls the session is run at most once: it has no failover to other replicas, and no fallback to another join.
//!   The exception is one whose calls are all stable and come before its first row. It streams, and has failover.
//! - A waiting call holds no thread that any other plan needs.

mod effects;
mod function;
mod waiting;

pub use effects::Effects;
pub use function::{HostFunction, Target, attach, calls, calls_session, is_called};
pub use waiting::{WAITING_MAX, blocking, wait, workers};

use arrow::array::ArrayRef;
use proto::Result;
use tree::Builtin;
use tree::signatures::Place;
use types::PgType;

/// The coordinator and the session, as one statement sees them.
pub trait Host: Send + Sync {
    /// A call for the session blocks until that has answered.
    ///
    /// # Errors
    /// Those of the function; `0A000` for a call of a session that is not listening.
    fn call(&self, call: HostCall) -> Result<Answer>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Callee {
    Builtin(Builtin),
    /// A user's function, by its oid.
    Routine(u32),
    /// Takes the sequence of a commit whose changes the statement reads. It gives its `pg_lsn` or its time, as the result's type says.
    Commit,
}

/// One call for each of `rows_count` rows, of which there is at least one. A strict function gets no NULL.
pub struct HostCall {
    pub callee: Callee,
    /// Each array has the Arrow type of its PostgreSQL type.
    pub arguments: Vec<(ArrayRef, PgType)>,
    pub rows_count: usize,
    /// The types of the columns that the answer is to have.
    pub columns: Vec<PgType>,
    /// Perhaps no row needs the call. It fails rather than have an effect or send a notice, and its error does not end the statement.
    pub is_speculative: bool,
}

/// The rows that the calls have returned, one call after the other.
pub struct Answer {
    pub columns: Vec<ArrayRef>,
    /// How many rows each call has returned. That is one for a scalar function.
    pub counts: Vec<usize>,
}

impl Callee {
    pub fn place(self) -> Place {
        match self {
            Callee::Builtin(function) => function.place,
            Callee::Routine(_) => Place::Session,
            Callee::Commit => Place::Coordinator,
        }
    }
}
