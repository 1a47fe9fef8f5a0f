//! Dropping chunks that continuous aggregates depend on. The aggregates show afterwards what they showed before: the partials of
//! the rows that go become history. Where these are clean and nothing else is in their spans, only the catalog changes.
//!
//! `loss` says what happens when those rows cannot be read.
//!
//! Doubtful cases
//! - A late row arrives after the partials were computed. They are computed again under a lock, or the commit is refused.
//! - The process dies halfway. The history and the drop are one commit, and the commits before it only refresh.
//! - This server's clock is far ahead of the others. Callers that drop by age refuse to run (`Mirror::check_clock`).

mod loss;

use crate::session::Session;
use catalog::{CatalogChange, CatalogState, Tag};
use cluster::locks::Mode;
use ddl::{Commits, Context, Partials, Refresh, finished};
use definitions::{ChunkDef, ChunkIndex};
use gateway::Savepoint;
use loss::{Unread, with_remedy};
use planner::Maintenance;
use proto::{ChunkId, Result, SqlState, TableId, TimeRanges};
use settings::REFRESH_BEFORE_DROP;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long new writers queue behind a drop that waits for a long write, before it lets them pass.
const PATIENCE: Duration = Duration::from_secs(1);

/// The rows of an aggregate's source, as a drop divides them.
struct Rows<'a> {
    going: TimeRanges,
    staying: TimeRanges,
    /// All chunks, and those that go. `None`: the source is another aggregate.
    chunks: Option<(&'a ChunkIndex, &'a BTreeSet<ChunkId>)>,
}

impl<'a> Rows<'a> {
    fn of(all: &'a ChunkIndex, dropped: &'a BTreeSet<ChunkId>) -> Rows<'a> {
        let going = all.only(dropped).iter().map(|chunk| chunk.time).collect::<TimeRanges>();
        let beside = all.during(&going).filter(|chunk| !dropped.contains(&chunk.id)).map(|chunk| chunk.time).collect();
        Rows { staying: all.times().without(&going).union(&beside), going, chunks: Some((all, dropped)) }
    }

    /// The times of those among these chunks that go, or of those that stay.
    fn times_of(&self, ids: &BTreeSet<ChunkId>, is_going: bool) -> TimeRanges {
        let Some((all, dropped)) = self.chunks else { return TimeRanges::default() };
        all.only(ids).iter().filter(|chunk| dropped.contains(&chunk.id) == is_going).map(|chunk| chunk.time).collect()
    }

    /// Computes the partials of the rows at these times that go, or of those that stay.
    fn compute(&self, times: &TimeRanges, is_going: bool, lost: &BTreeSet<ChunkId>) -> Maintenance {
        let (own, late) =
            if is_going { (&self.going, TimeRanges::default()) } else { (&self.staying, TimeRanges::all()) };
        let chunks = self.chunks.map(|(all, dropped)| {
            all.during(times)
                .map(|chunk| chunk.id)
                .filter(|id| dropped.contains(id) == is_going && !lost.contains(id))
                .collect()
        });
        Maintenance::Compute { times: times.intersection(own), chunks, late }
    }
}

/// The spans of an aggregate in which a drop takes rows away.
struct Spans {
    all: TimeRanges,
    /// These also have rows that stay, or history.
    split: TimeRanges,
    /// The stored partials of these are not those of the rows that go.
    anew: TimeRanges,
}

impl Spans {
    fn of(partials: &Partials, rows: &Rows<'_>, catalog: &CatalogState) -> Spans {
        let is_untracked = partials.aggregate.has_untracked_source(catalog.aggregates());
        let (bucket, coverage) = (&partials.aggregate.bucket, &partials.coverage);
        let all = bucket.spans_around(&rows.going).intersection(&coverage.computed());
        let split = all.intersection(&bucket.spans_around(&rows.staying.union(&coverage.archived)));
        let anew = if is_untracked { all.clone() } else { all.intersection(&coverage.stale).union(&split) };
        Spans { all, split, anew }
    }
}

impl Session {
    /// As `expire_chunks`. In a statement of the client itself it goes on without chunks that are lost, and warns of that.
    ///
    /// # Errors
    /// As a refresh.
    pub async fn drop_chunks(&mut self, table: TableId, chunks: &[Arc<ChunkDef>], commits: Commits) -> Result<()> {
        let has_changes = self.txn.handle().lock().await.has_changes();
        // Only a transaction without changes commits on its way, and `START` also holds for the next one.
        let start = if has_changes { self.txn.handle().lock().await.savepoint().await? } else { Savepoint::START };
        match self.expire_chunks(table, chunks, commits).await {
            Err(error) if error.code == SqlState::DATA_CORRUPTED && self.nesting.procedures_depth == 0 => {}
            dropped => return dropped,
        }
        proto::mark!("retry: a drop of chunks has met damage");
        self.txn.handle().lock().await.rollback_to(start).await?;
        let unread = Unread::Lost(Box::pin(self.find_lost(table, chunks)).await.map_err(with_remedy)?);
        Box::pin(self.lock_and_drop(table, chunks, Commits::Never, &unread)).await.map_err(with_remedy)
    }

    /// Drops chunks of a hypertable, or the oldest ones of an aggregate's partials.
    ///
    /// # Errors
    /// As a refresh.
    pub async fn expire_chunks(&mut self, table: TableId, chunks: &[Arc<ChunkDef>], commits: Commits) -> Result<()> {
        let (unread, commits) = match self.txn.variables.is_on(REFRESH_BEFORE_DROP) {
            true => (Unread::Lost(BTreeSet::new()), commits),
            false => (Unread::All, Commits::Never),
        };
        Box::pin(self.lock_and_drop(table, chunks, commits, &unread)).await.map_err(with_remedy)
    }

    async fn lock_and_drop(
        &mut self,
        table: TableId,
        chunks: &[Arc<ChunkDef>],
        commits: Commits,
        unread: &Unread,
    ) -> Result<()> {
        let (ids, times): (BTreeSet<_>, Vec<_>) = chunks.iter().map(|chunk| (chunk.id, chunk.time)).unzip();
        let Some(end) = times.iter().map(|time| time.end()).max() else { return Ok(()) };
        let mode = ddl::locks::of_dropping_chunks(&*self.txn.catalog().await, table);
        Context::lock(self, &[(table, mode)]).await?;
        Context::look_anew(self).await?;
        let catalog = self.txn.catalog().await;
        let source = catalog.aggregate_in(table).map_or(table, |own| own.view);
        let concerned = catalog.aggregate_in(table).into_iter().chain(catalog.aggregates_with(Tag::Uses(source.0)));
        let views = concerned.map(|aggregate| aggregate.view).collect::<Vec<_>>();
        // What was never refreshed may be too much for one transaction.
        let notices_count = self.client.notices.len();
        for aggregate in catalog.aggregates_with(Tag::Uses(source.0)).collect::<Vec<_>>() {
            if aggregate.source == source && commits == Commits::AsItGoes {
                let window = aggregate.bucket.buckets_within(&times.iter().copied().collect());
                self.ask_for_reserve().await;
                self.refresh_aggregate(Refresh { view: aggregate.view, window, force: false }, commits).await?;
            }
        }
        self.client.notices.truncate(notices_count);
        Partials::lock(self, &views).await?;
        // A late row before the commit would fail it. The lock against that stops all ingest, so it is taken after the work,
        // unless such a row is likely.
        if source == table && !views.is_empty() {
            let mut start = None;
            if !ids.iter().any(|id| self.txn.cluster.is_being_written(*id)) {
                start = Some(self.txn.handle().lock().await.savepoint().await?);
                self.archive_and_drop(table, &views, &ids, end, unread).await?;
            }
            self.txn.lock_with_backoff(table, Mode::ShareRowExclusive, PATIENCE).await?;
            if let Some(start) = start {
                if !self.txn.handle().lock().await.has_missed_late_rows() {
                    return Ok(());
                }
                self.txn.handle().lock().await.rollback_to(start).await?;
                self.client.notices.truncate(notices_count);
            }
            Partials::lock(self, &views).await?;
        }
        self.archive_and_drop(table, &views, &ids, end, unread).await
    }

    /// The partials have to be written before any space is freed.
    async fn ask_for_reserve(&mut self) {
        let txn = self.txn.handle().lock().await.id();
        self.txn.cluster.nodes().grant_reserve(txn).await;
    }

    /// The aggregates `views` are locked. The last of the chunks ends at `end`.
    async fn archive_and_drop(
        &mut self,
        table: TableId,
        views: &[TableId],
        ids: &BTreeSet<ChunkId>,
        end: i64,
        unread: &Unread,
    ) -> Result<()> {
        let catalog = self.txn.catalog().await;
        let source = catalog.aggregate_in(table).map_or(table, |own| own.view);
        let rows = match catalog.aggregate_in(table) {
            None => Rows::of(catalog.chunks(table), ids),
            Some(own) => {
                let (kept, old) = (own.coverage.kept(), own.bucket.buckets_around(&TimeRanges::between(i64::MIN, end)));
                Rows { going: kept.intersection(&old), staying: kept.without(&old), chunks: None }
            }
        };
        let reads_all = matches!(unread, Unread::Lost(lost) if lost.is_empty());
        for &view in views {
            let aggregate = catalog.aggregate(view)?;
            if reads_all && aggregate.source == source && aggregate.finished.is_some() {
                let stale = Partials::open(self, view).await?.coverage.stale;
                let due = stale.intersection(&aggregate.bucket.buckets_around(&rows.going));
                self.ask_for_reserve().await;
                Box::pin(finished::refresh(self, view, &due, true)).await?;
            }
        }
        let (mut changed, mut incomplete) = (Vec::new(), TimeRanges::default());
        for &view in views {
            let mut partials = match unread {
                Unread::Lost(_) => Partials::open(self, view).await?,
                Unread::All => Partials::open_coverage(self, view).await?,
            };
            if partials.aggregate.source == source {
                let spans = Spans::of(&partials, &rows, &catalog);
                let unknown = match unread {
                    Unread::Lost(lost) => self.archive(&mut partials, &rows, &spans, lost).await?,
                    Unread::All => archive_as_stored(&mut partials, &spans),
                };
                let covered = partials.coverage.archived.union(&partials.coverage.stale);
                assert!(spans.all.without(&covered).is_empty(), "a span that loses rows becomes history or stale");
                if !partials.aggregate.has_states() {
                    partials.warn_of_open_bucket(self, &catalog, &partials.coverage.archived);
                }
                self.warn_of_loss(&catalog, &partials.aggregate, &unknown, &spans.split);
                incomplete = incomplete.union(&unknown);
            } else if view == source {
                partials.coverage.kept_from = Some(rows.staying.iter().next().map_or(i64::MAX, |kept| kept.start()));
            }
            changed.push(partials);
        }
        if !changed.is_empty() {
            self.txn.handle().lock().await.note_archived(ids.iter().copied());
        }
        for chunk in catalog.chunks(table).only(ids) {
            self.txn.catalog().await.check_chunks_droppable(table)?;
            self.txn.change(CatalogChange::DropChunk { table, chunk: chunk.id }).await?;
        }
        for mut partials in changed {
            // An aggregate that is built on another one follows what that shows now.
            if source == table && partials.aggregate.source != source {
                partials.coverage.stale = partials.coverage.stale.union(&partials.aggregate.spans_of(&incomplete));
            }
            partials.close(self).await?;
        }
        Ok(())
    }

    /// Returns the spans whose history would have needed rows of the `lost` chunks.
    async fn archive(
        &mut self,
        partials: &mut Partials,
        rows: &Rows<'_>,
        spans: &Spans,
        lost: &BTreeSet<ChunkId>,
    ) -> Result<TimeRanges> {
        let coverage = &mut partials.coverage;
        (coverage.archived, coverage.split) = (coverage.archived.union(&spans.all), coverage.split.union(&spans.split));
        let [unknown, postponed] = [true, false].map(|is_going| {
            partials.aggregate.bucket.spans_around(&rows.times_of(lost, is_going)).intersection(&spans.anew)
        });
        let mut as_stored = unknown.without(&spans.split);
        if !as_stored.is_empty() {
            as_stored = partials.spans_in(self, Maintenance::Stored(as_stored)).await?;
        }
        let anew = spans.anew.without(&as_stored);
        if !anew.is_empty() {
            self.ask_for_reserve().await;
            partials.clear(self, &anew, &TimeRanges::default()).await?;
            for is_going in [true, false] {
                partials.add(self, rows.compute(&anew, is_going, lost)).await?;
            }
        }
        // Readers must meet a lost chunk that stays, and not an answer without its rows.
        partials.coverage.stale = partials.coverage.stale.union(&postponed);
        Ok(unknown)
    }
}

/// As `Session::archive` if no row can be read or written.
fn archive_as_stored(partials: &mut Partials, spans: &Spans) -> TimeRanges {
    let coverage = &mut partials.coverage;
    coverage.archived = coverage.archived.union(&spans.all.without(&spans.split));
    coverage.stale = coverage.stale.union(&spans.anew);
    spans.anew.clone()
}
