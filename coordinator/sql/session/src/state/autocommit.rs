//! A statement that is alone in its transaction. What it writes travels with the commit, which saves a call; so
//! what others have against it comes out at its end, where nobody waits. It is executed again then, and waits as it goes.
//!
//! An insert that reads nothing also leaves the leader's news and the table's lock to its commit. Its catalog may be outdated, so it
//! is executed again after any error.

use crate::state::transaction::TransactionState;
use crate::state::transaction::block::BlockState;
use proto::{Error, Result, Shortcut, SqlState};
use service::Outcome;
use service::statistics::Execution;
use write::{ComputedRows, WritePlan};

/// Who has met others meets them again: so many statements take the way that waits.
const PAUSE_AFTER_RACE: u32 = 8;

/// What is known of the statement that runs next, or has just run.
#[derive(Default)]
pub struct Autocommit {
    stage: Stage,
    /// Statements that are still to take the way that waits.
    pause: u32,
    has_deferred_lock: bool,
    /// With its command tag. Only the commit tells whether it has succeeded.
    uncounted: Option<(Execution, String)>,
    /// For its second execution.
    pub computed: Option<ComputedRows>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    #[default]
    No,
    Announced,
    /// Others may still have something against what it wrote.
    Untried,
}

impl Autocommit {
    /// Whether the running statement is executed again if its commit meets others.
    pub fn is_untried(&self) -> bool {
        self.stage == Stage::Untried
    }

    pub fn announce(&mut self, txn: &TransactionState) {
        match self.pause.checked_sub(1) {
            Some(left) => self.pause = left,
            None if txn.block.state == BlockState::Idle => self.stage = Stage::Announced,
            None => {}
        }
    }

    /// Begins the transaction of an insert without asking the leader. `false`: the session must catch up.
    pub fn defer_lock(&mut self, txn: &mut TransactionState, plan: &WritePlan) -> bool {
        self.has_deferred_lock = self.stage == Stage::Announced
            && txn.variables.shortcuts().allows(Shortcut::RowsWithCommit)
            && plan.is_blind_insert()
            && txn.begin_with_deferred_lock(plan.table().id);
        self.has_deferred_lock
    }

    /// Undoes `defer_lock`, before the statement has begun.
    pub fn take_lock_back(&mut self, txn: &mut TransactionState) {
        (self.has_deferred_lock, txn.open) = (false, None);
    }

    pub fn has_deferred_lock(&self) -> bool {
        self.has_deferred_lock
    }

    /// At its start.
    pub async fn begin(&mut self, txn: &mut TransactionState, plan: &WritePlan) {
        if self.stage == Stage::Announced
            && txn.variables.shortcuts().takes(Shortcut::RowsWithCommit, plan.can_end_with_commit())
        {
            self.stage = Stage::Untried;
            txn.handle().lock().await.set_last_statement();
        }
    }

    /// Has the statement counted for `pg_stat_statements` once it has succeeded.
    pub fn count(&mut self, execution: Execution, outcome: Outcome) -> Outcome {
        match &outcome {
            Outcome::Done { tag } if self.stage == Stage::Untried => {
                self.uncounted = Some((execution, tag.clone()));
                outcome
            }
            _ => execution.follow(outcome),
        }
    }

    /// Looks at what became of its commit. `false`: it has had no effect, and is to be executed again.
    ///
    /// # Errors
    /// The commit's.
    pub fn end(&mut self, committed: Result<()>) -> Result<bool> {
        let untried = std::mem::take(&mut self.stage) == Stage::Untried;
        let was_deferred = std::mem::take(&mut self.has_deferred_lock);
        if let (Some((execution, tag)), Ok(())) = (self.uncounted.take(), &committed) {
            execution.finish_with(&tag);
        }
        match committed {
            Err(error)
                if untried && has_met_others(&error)
                    || was_deferred && error.code != SqlState::TRANSACTION_RESOLUTION_UNKNOWN =>
            {
                proto::mark!("retry: a commit with rows has met others");
                self.pause = PAUSE_AFTER_RACE;
                Ok(false)
            }
            committed => committed.map(|()| true),
        }
    }

    /// The transaction has ended otherwise.
    pub fn forget(&mut self) {
        self.stage = Stage::No;
        self.uncounted = None;
        self.computed = None;
        self.has_deferred_lock = false;
    }
}

/// Whether a statement that waits might end otherwise, or with a better error.
fn has_met_others(error: &Error) -> bool {
    let codes = [SqlState::SERIALIZATION_FAILURE, SqlState::UNIQUE_VIOLATION, SqlState::DEADLOCK_DETECTED];
    codes.contains(&error.code) || error.blocked_by().is_some()
}
