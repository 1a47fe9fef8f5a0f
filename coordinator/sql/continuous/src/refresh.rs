//! A refresh: the dirty spans of a window get new partials and finished rows. It works in steps, from the newest span to the oldest.

use crate::{Host, Partials, finished};
use catalog::CatalogState;
use definitions::continuous::RANGES_MAX;
use proto::{Error, Result, SqlState, TableId, TimeRanges, boxed};
use std::sync::Arc;

/// The most that one step takes, in time slices of the hypertable.
const STEP_SLICES_MAX: u64 = 16;

pub struct Refresh {
    pub view: TableId,
    /// The whole buckets that are left to do.
    pub window: TimeRanges,
    pub cause: Cause,
    /// A forced refresh whose window had a start replaces all history in it. One without a start replaces only that of buckets
    /// which have rows, because it would otherwise erase all that retention has left.
    has_start: bool,
    /// How many time slices the next step takes.
    slices: u64,
}

/// Who asks for a refresh, which decides what becomes of history.
#[derive(Clone, Copy, PartialEq)]
pub enum Cause {
    /// A policy leaves history alone.
    Policy,
    /// So does a refresh that is part of another statement.
    Upkeep,
    /// A call by hand computes history again where its chunks still exist.
    Call,
    /// A forced call also computes what is not dirty, and replaces the history of dropped chunks.
    Force,
}

impl Refresh {
    /// After so many new partials a refresh commits and goes on, if it may, so that a failure does not undo all its work.
    pub const COMMIT_PARTIALS_MIN: u64 = 500_000;

    pub fn new(view: TableId, window: TimeRanges, cause: Cause) -> Refresh {
        Refresh { view, has_start: !window.contains(i64::MIN), window, cause, slices: 1 }
    }

    /// Runs all steps on the current snapshot. The caller has locked [`finished::views_to_lock`].
    pub(crate) async fn complete(mut self, session: &mut dyn Host) -> Result<()> {
        while !self.window.is_empty() && Box::pin(self.step(session)).await?.is_some() {}
        Ok(())
    }

    /// Refreshes the newest of what is due, and leaves the rest as the window. Returns how many rows it has stored, or `None` if
    /// nothing was due. The caller has locked [`finished::views_to_lock`].
    ///
    /// # Errors
    /// Of the definition's query and of nodes. The step can then run again.
    #[boxed]
    pub async fn step(&mut self, session: &mut dyn Host) -> Result<Option<u64>> {
        finished::begin_if_needed(session, self.view).await?;
        let (mut partials, catalog) = (Partials::open(session, self.view).await?, session.catalog().await);
        let (aggregate, is_forced) = (Arc::clone(&partials.aggregate), self.cause == Cause::Force);
        let extent = catalog.extent(&aggregate);
        if matches!(self.cause, Cause::Call | Cause::Force) {
            let with_chunks = catalog.buckets_with_chunks(&aggregate).intersection(&self.window);
            Box::pin(partials.end_history(session, &with_chunks)).await?;
        }
        if is_forced && self.has_start {
            Box::pin(partials.clear_imported(session, &self.window)).await?;
        }
        let (stale, stored) = (partials.coverage.stale.clone(), partials.history_spans());
        let forced = if is_forced {
            extent.union(&stored).intersection(&partials.coverage.computed())
        } else {
            TimeRanges::default()
        };
        let all_due = stale.union(&forced).intersection(&self.window);
        if all_due.is_empty() {
            return Ok(None);
        }
        let mut due = all_due.clone();
        if !is_forced {
            Box::pin(partials.refresh_series(session, &due)).await?;
            due = due.intersection(&partials.coverage.stale);
        }
        let left = self.later_steps(&catalog, &partials, &due.intersection(&extent));
        let spans = due.without(&left);
        let replaced = self.replaced(session, &partials, &spans.intersection(&stored)).await?;
        let kept = stored.without(&replaced);
        if kept.iter().len() > stored.iter().len().max(RANGES_MAX) {
            let text = format!("a forced refresh cannot split the history into more than {RANGES_MAX} ranges of time");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)
                .hint("Refresh one window with a start, which replaces all history in it."));
        }
        partials.recompute(session, &spans, &replaced).await?;
        let added = partials.coverage.partials_count - aggregate.coverage.partials_count;
        partials.close(session).await?;
        // Force alone is no reason to give other values to history that stays.
        let done = all_due.without(&left).without(&kept.without(&stale));
        let added = added + Box::pin(finished::refresh(session, self.view, &done)).await?;
        // The next step is to make half as many partials as a commit takes. The newest slice may have been nearly empty.
        let slices = self.slices * Refresh::COMMIT_PARTIALS_MIN / 2 / added.max(1);
        (self.window, self.slices) = (left, slices.clamp(1, STEP_SLICES_MAX.min(2 * self.slices)));
        Ok(Some(added))
    }

    /// The part of the due spans `with_rows` that this step leaves. Spans without rows cost nothing, so the first step takes them all.
    fn later_steps(&self, catalog: &CatalogState, partials: &Partials, with_rows: &TimeRanges) -> TimeRanges {
        let chunks = catalog.chunks(partials.aggregate.hypertable);
        let lengths = chunks.during(with_rows).chain(chunks.newest().take(1)).map(|chunk| chunk.time.length());
        let length = lengths.max().unwrap_or(u64::MAX).saturating_mul(self.slices);
        with_rows.without(&partials.aggregate.bucket.buckets_around(&with_rows.latest(length)))
    }

    /// Those of the spans with `history` in which that gives way to the rows that exist now.
    async fn replaced(&self, session: &mut dyn Host, partials: &Partials, history: &TimeRanges) -> Result<TimeRanges> {
        Ok(match (self.cause, self.has_start) {
            (Cause::Force, true) => history.clone(),
            (Cause::Force, false) if !history.is_empty() => {
                history.intersection(&partials.buckets_with_rows(session, history).await?)
            }
            _ => TimeRanges::default(),
        })
    }
}
