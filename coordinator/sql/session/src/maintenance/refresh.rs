//! A refresh: the dirty spans of a window get new partials and finished rows, in steps, the newest first.

use crate::scope::nodes::{FAILOVERS_MAX, may_fail_over};
use crate::session::Session;
use crate::state::{Isolation, Start};
use cluster::locks::Mode;
use ddl::{Commits, Partials, Refresh, finished};
use definitions::continuous::RANGES_MAX;
use planner::Maintenance;
use proto::{Error, Result, SqlState, TimeRanges};
use service::Notice;
use std::sync::Arc;

/// With so many new partials a refresh commits and goes on, if it may, so that a failure does not undo all its work.
const COMMIT_PARTIALS_MIN: u64 = 500_000;
/// In time slices of the hypertable.
const STEP_SLICES_MAX: u64 = 16;

/// Which history in its window a refresh removes.
#[derive(Clone, Copy, PartialEq)]
enum Replaced {
    Nothing,
    /// That of buckets which have rows again. A window without a start would otherwise erase all that retention has left.
    BucketsWithRows,
    /// Imported buckets too.
    Everything,
}

impl Replaced {
    fn by(refresh: &Refresh) -> Replaced {
        match (refresh.force, refresh.window.contains(i64::MIN)) {
            (false, _) => Replaced::Nothing,
            (true, true) => Replaced::BucketsWithRows,
            (true, false) => Replaced::Everything,
        }
    }
}

impl Session {
    /// # Errors
    /// Of the definition's query, of locks and of nodes. What was committed on the way stays.
    pub async fn refresh_aggregate(&mut self, mut refresh: Refresh, commits: Commits) -> Result<()> {
        let (mut slices, mut uncommitted, mut is_first) = (1, 0, true);
        let replaced = Replaced::by(&refresh);
        if commits == Commits::AsItGoes {
            // Each step has a snapshot of its own anyway, and must be able to run again.
            self.txn.block.characteristics.isolation = Isolation::ReadCommitted;
        }
        while !refresh.window.is_empty() {
            let views = finished::views_to_lock(&*self.txn.catalog().await, refresh.view);
            let catalog = Partials::lock(self, &views).await?;
            self.txn.lock_for_rows(catalog.partials_of(catalog.aggregate(refresh.view)?), Mode::RowExclusive).await?;
            let mut start = Start::from_here(&mut self.txn, &self.client, &self.nesting, false).await?;
            let mut failovers_count = 0;
            let added = loop {
                match self.refresh_step(&mut refresh, replaced, slices).await {
                    Ok(added) => break added,
                    // A step has shown nobody a row, so it can run again on the replicas that are left.
                    Err(error)
                        if may_fail_over(&error)
                            && self.txn.block.reads_committed()
                            && failovers_count < FAILOVERS_MAX =>
                    {
                        proto::mark!("retry: a refresh lost its node");
                        failovers_count += 1;
                        self.txn.cluster.nodes().probe().await;
                        let lost = Error { code: SqlState::SERIALIZATION_FAILURE, ..error };
                        start.again(&mut self.txn, &mut self.client, lost, false).await?;
                    }
                    Err(error) => start.again(&mut self.txn, &mut self.client, error, false).await?,
                }
            };
            let Some(added) = added else {
                if let Some(view) = catalog.relation_by_id(refresh.view).filter(|_| is_first) {
                    let text = format!("continuous aggregate \"{}\" is already up-to-date", view.name());
                    self.client.notice(&self.txn, Notice::notice(text));
                }
                break;
            };
            // The next step is to make half as many partials as a commit takes. The newest slice may have been nearly empty.
            slices = (slices * COMMIT_PARTIALS_MIN / 2 / added.max(1)).clamp(1, STEP_SLICES_MAX.min(2 * slices));
            (uncommitted, is_first) = (uncommitted + added, false);
            if commits == Commits::AsItGoes && uncommitted >= COMMIT_PARTIALS_MIN {
                self.txn.commit_so_far().await?;
                uncommitted = 0;
            }
        }
        Ok(())
    }

    /// Takes the newest of what is due, and leaves the rest as the window. Returns how many rows it stored; `None`: nothing was due.
    async fn refresh_step(&mut self, refresh: &mut Refresh, replaced: Replaced, slices: u64) -> Result<Option<u64>> {
        Box::pin(finished::begin_if_needed(self, refresh.view)).await?;
        let (mut partials, catalog) = (Partials::open(self, refresh.view).await?, self.txn.catalog().await);
        let aggregate = Arc::clone(&partials.aggregate);
        if replaced == Replaced::Everything {
            Box::pin(partials.clear_imported(self, &refresh.window)).await?;
        }
        let forced = if refresh.force {
            catalog.extent(&aggregate).union(&partials.coverage.archived).intersection(&partials.coverage.computed())
        } else {
            TimeRanges::default()
        };
        let mut due = partials.coverage.stale.union(&forced).intersection(&refresh.window);
        if due.is_empty() {
            return Ok(None);
        }
        let (all_due, changed) = (due.clone(), partials.coverage.stale.intersection(&catalog.extent(&aggregate)));
        if !refresh.force {
            Box::pin(partials.refresh_series(self, &due)).await?;
            due = due.intersection(&partials.coverage.stale);
        }
        // Where no rows are, a range may be of any length.
        let with_rows = due.intersection(&catalog.extent(&aggregate));
        let chunks = catalog.chunks(aggregate.hypertable);
        let slice = chunks
            .during(&with_rows)
            .chain(chunks.newest().take(1))
            .map(|chunk| chunk.time.length())
            .max()
            .unwrap_or(u64::MAX);
        let left = with_rows.without(&aggregate.bucket.buckets_around(&with_rows.latest(slice.saturating_mul(slices))));
        let (spans, archived) = (due.without(&left), partials.coverage.archived.clone());
        let history = spans.intersection(&archived);
        let history = match replaced {
            Replaced::BucketsWithRows if !history.is_empty() => {
                history.intersection(&partials.buckets_with_rows(self, &history).await?)
            }
            Replaced::Everything => history,
            _ => TimeRanges::default(),
        };
        let late = archived.without(&history);
        let ranges_count = late.iter().len();
        if ranges_count > archived.iter().len().max(RANGES_MAX) {
            let text = format!("a forced refresh cannot split the history into more than {RANGES_MAX} ranges of time");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)
                .hint("Refresh one window with a start, which replaces all history in it."));
        }
        partials.coverage.split = partials.coverage.split.union(&with_rows.intersection(&late));
        // History that has got no late rows keeps its finished rows.
        let done = all_due.without(&left).without(&late.without(&changed));
        if !spans.is_empty() {
            partials.clear(self, &spans, &history).await?;
            partials.add(self, Maintenance::Compute { times: spans, chunks: None, late }).await?;
        }
        let added = partials.coverage.partials_count - aggregate.coverage.partials_count;
        partials.close(self).await?;
        let finished_count = Box::pin(finished::refresh(self, refresh.view, &done, false)).await?;
        refresh.window = left;
        Ok(Some(added + finished_count))
    }
}
