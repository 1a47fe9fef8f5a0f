//! The guesses of an outermost SKIP LOCKED or of a locking cursor: its query with limits. The session takes the locks of such a query
//! after its plan has ended, so it widens them itself: no operator could tell whether a guess was enough.

use crate::query::prepare_bindable;
use crate::session::Session;
use binder::BoundQuery;
use planner::Bindable;
use proto::{Result, Shortcut};
use resources::Spool;
use std::sync::{Arc, OnceLock};
use tree::Expr;
use write::{LocalRelations, QueryPlan};

pub(super) struct Guess {
    /// How many rows it allows for skipping.
    pub skipped: usize,
    query: Arc<dyn Bindable>,
    plan: OnceLock<QueryPlan>,
}

impl Guess {
    pub fn new(
        bound: &BoundQuery,
        (skipped, limit): (u16, Expr),
        bindable: impl Fn(BoundQuery) -> Arc<dyn Bindable>,
    ) -> Guess {
        let mut bound = bound.clone();
        bound.query.limit = Some(limit);
        Guess { skipped: skipped.into(), query: bindable(bound), plan: OnceLock::new() }
    }

    /// The first that skips more rows, or else the last. A part of another statement cannot undo its effects, so it gets none if it has any.
    pub fn above<'a>(skipped: usize, guesses: &'a [Guess], has_effects: bool, session: &Session) -> Option<&'a Guess> {
        let may_guess = !has_effects || !session.nesting.parts.rerun_together();
        let first = || guesses.iter().find(|guess| guess.skipped > skipped).or(guesses.last()).filter(|_| may_guess);
        session.txn.variables.shortcuts().attempt(Shortcut::Widening, first)
    }

    /// Whether the query may have more than the `rows` that it gave. `count` is the sum of its limit and its offset.
    pub fn has_cut(&self, rows: &Spool, count: u64) -> bool {
        rows.rows_count() as u64 >= count.saturating_add(self.skipped as u64)
    }

    pub async fn plan(&self, session: &mut Session, own: &LocalRelations) -> Result<&QueryPlan> {
        if let Some(plan) = self.plan.get() {
            return Ok(plan);
        }
        let plan = prepare_bindable(session, Arc::clone(&self.query), own).await?;
        Ok(self.plan.get_or_init(|| plan))
    }
}
