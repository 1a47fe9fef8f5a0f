//! Dropping chunks that continuous aggregates depend on. The times of the chunks become history, and so do the partials of their
//! rows. Where these are clean and nothing else is in their spans, only the catalog changes.
//!
//! A live aggregate shows afterwards what it showed before. One that keeps its refreshes first gets the buckets that it has never
//! stored, and those that a policy still owes. Its other buckets stay as they are, even if their rows have changed.
//!
//! `loss` says what happens when those rows cannot be read.
//!
//! Doubtful cases
//! - A late row arrives after the partials were computed. They are computed again under a lock, or the commit is refused.
//! - The process dies halfway. The history and the drop are one commit, and the commits before it only refresh.
//! - This server's clock is far ahead of the others. Callers that drop by age refuse to run (`Mirror::check_clock`).

mod loss;

use crate::{Cause, Commits, Host, Partials, Refresh, finished, policies};
use catalog::{CatalogChange, CatalogState, Tag};
use cluster::locks::Mode;
use definitions::{ChunkDef, ChunkIndex};
use gateway::Savepoint;
use loss::{Unread, with_remedy};
use planner::Maintenance;
use proto::{ChunkId, Result, SqlState, TableId, TimeRanges, boxed};
use service::Notice;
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
    /// The stale spans in `as_stored` keep their partials where that is possible.
    fn of(partials: &Partials, rows: &Rows<'_>, as_stored: &TimeRanges, catalog: &CatalogState) -> Spans {
        let (aggregate, coverage) = (&partials.aggregate, &partials.coverage);
        let is_untracked = aggregate.has_untracked_source(catalog.aggregates()) && !aggregate.keeps_refreshes();
        let all = aggregate.bucket.spans_around(&rows.going.intersection(&coverage.counted()));
        let beside = rows.staying.without(&coverage.history).union(&coverage.archived);
        let split = all.intersection(&aggregate.bucket.spans_around(&beside));
        let anew =
            if is_untracked { all.clone() } else { all.intersection(&coverage.stale).without(as_stored).union(&split) };
        Spans { all, split, anew }
    }
}

/// The lock of `drop_chunks` and of retention, which lets ingest go on. It makes one drop wait for another, unless the locks of
/// continuous aggregates do that: with both, two drops could deadlock.
pub fn lock_of_drop(catalog: &CatalogState, table: TableId) -> Mode {
    if catalog.is_aggregated(table) { Mode::AccessShare } else { Mode::ShareUpdateExclusive }
}

/// A drop of chunks of a hypertable, or of the oldest chunks of an aggregate's partials.
pub struct Dropping<'a> {
    pub table: TableId,
    pub chunks: &'a [Arc<ChunkDef>],
    /// Whether the aggregates may read the chunks first. The setting `REFRESH_BEFORE_DROP` turns that off.
    pub refreshes: bool,
    /// Whether it goes on without chunks that are lost, and warns of that. Only a statement of the client itself does.
    pub gives_up_lost: bool,
}

impl Dropping<'_> {
    /// # Errors
    /// As a refresh.
    #[boxed]
    pub async fn run(&self, session: &mut dyn Host, commits: Commits) -> Result<()> {
        let transaction = session.transaction();
        // Only a transaction without changes commits on its way, and `START` also holds for the next one.
        let has_changes = self.gives_up_lost && transaction.lock().await.has_changes();
        let start = if has_changes { transaction.lock().await.savepoint().await? } else { Savepoint::START };
        drop(transaction);
        let (unread, commits) = match self.refreshes {
            true => (Unread::Lost(BTreeSet::new()), commits),
            false => (Unread::All, Commits::Never),
        };
        let mut warnings = Box::pin(self.lock_and_drop(session, commits, &unread)).await;
        if self.gives_up_lost && warnings.as_ref().is_err_and(|error| error.code == SqlState::DATA_CORRUPTED) {
            proto::mark!("retry: a drop of chunks has met damage");
            session.transaction().lock().await.rollback_to(start).await?;
            let unread = Unread::Lost(Box::pin(self.find_lost(session)).await.map_err(with_remedy)?);
            warnings = Box::pin(self.lock_and_drop(session, Commits::Never, &unread)).await;
        }
        warnings.map_err(with_remedy)?.into_iter().for_each(|warning| session.notice(warning));
        Ok(())
    }

    /// Waits for the table's writers, and holds new ones back until the transaction ends.
    ///
    /// # Errors
    /// Of the lock.
    #[boxed]
    pub async fn exclude_writers(&self, session: &mut dyn Host) -> Result<()> {
        session.lock_with_backoff(self.table, Mode::ShareRowExclusive, PATIENCE).await
    }

    fn ids(&self) -> BTreeSet<ChunkId> {
        self.chunks.iter().map(|chunk| chunk.id).collect()
    }

    /// Returns the warnings for the client.
    async fn lock_and_drop(&self, session: &mut dyn Host, commits: Commits, unread: &Unread) -> Result<Vec<Notice>> {
        if self.chunks.is_empty() {
            return Ok(Vec::new());
        }
        let (table, times) = (self.table, self.chunks.iter().map(|chunk| chunk.time).collect::<TimeRanges>());
        let mode = lock_of_drop(&*session.catalog().await, table);
        session.lock(&[(table, mode)]).await?;
        session.look_anew().await?;
        let catalog = session.catalog().await;
        let source = catalog.aggregate_in(table).map_or(table, |own| own.view);
        let concerned = catalog.aggregate_in(table).into_iter().chain(catalog.aggregates_with(Tag::Uses(source.0)));
        let views = concerned.map(|aggregate| aggregate.view).collect::<Vec<_>>();
        // What was never refreshed may be too much for one transaction.
        for aggregate in catalog.aggregates_with(Tag::Uses(source.0)).collect::<Vec<_>>() {
            if aggregate.source == source && commits == Commits::AsItGoes {
                let mut window = aggregate.bucket.buckets_within(&times);
                if aggregate.keeps_refreshes() {
                    window = due(session, aggregate.view, &window).await?;
                }
                ask_for_reserve(session).await;
                session.refresh(aggregate.view, window, commits).await?;
            }
        }
        Partials::lock(session, &views).await?;
        // A late row before the commit would fail it. The lock against that stops all ingest, so it is taken after the work,
        // unless such a row is likely.
        if source == table && !views.is_empty() {
            let mut done = None;
            if !self.chunks.iter().any(|chunk| session.cluster().is_being_written(chunk.id)) {
                let start = session.transaction().lock().await.savepoint().await?;
                done = Some((start, self.archive_and_drop(session, &views, unread).await?));
            }
            self.exclude_writers(session).await?;
            if let Some((start, warnings)) = done {
                if !session.transaction().lock().await.has_missed_late_rows() {
                    return Ok(warnings);
                }
                session.transaction().lock().await.rollback_to(start).await?;
            }
            Partials::lock(session, &views).await?;
        }
        self.archive_and_drop(session, &views, unread).await
    }

    /// The aggregates `views` are locked. Returns the warnings for the client.
    async fn archive_and_drop(
        &self,
        session: &mut dyn Host,
        views: &[TableId],
        unread: &Unread,
    ) -> Result<Vec<Notice>> {
        let (table, ids, catalog) = (self.table, self.ids(), session.catalog().await);
        let source = catalog.aggregate_in(table).map_or(table, |own| own.view);
        let rows = match catalog.aggregate_in(table) {
            None => Rows::of(catalog.chunks(table), &ids),
            Some(own) => {
                let end = self.chunks.iter().map(|chunk| chunk.time.end()).max().unwrap_or(i64::MIN);
                let (kept, old) = (own.coverage.kept(), own.bucket.buckets_around(&TimeRanges::between(i64::MIN, end)));
                Rows { going: kept.intersection(&old), staying: kept.without(&old), chunks: None }
            }
        };
        if matches!(unread, Unread::Lost(lost) if lost.is_empty()) {
            for &view in views {
                if catalog.aggregate(view)?.source == source {
                    Box::pin(refresh_due(session, view, &rows)).await?;
                }
            }
        }
        let (mut changed, mut incomplete, mut warnings) = (Vec::new(), TimeRanges::default(), Vec::new());
        for &view in views {
            let mut partials = match unread {
                Unread::Lost(_) => Partials::open(session, view).await?,
                Unread::All => Partials::open_coverage(session, view).await?,
            };
            if partials.aggregate.source == source {
                let as_stored = match unread {
                    Unread::Lost(_) => shown_as_stored(session, &partials, &rows).await?,
                    Unread::All => TimeRanges::default(),
                };
                let spans = Spans::of(&partials, &rows, &as_stored, &catalog);
                let unknown = match unread {
                    Unread::Lost(lost) => archive(session, &mut partials, &rows, &spans, lost).await?,
                    Unread::All => archive_as_stored(&mut partials, &spans),
                };
                let covered = partials.coverage.archived.union(&partials.coverage.stale);
                assert!(spans.all.without(&covered).is_empty(), "a span that loses rows becomes history or stale");
                if catalog.keeps_history() {
                    record_history(&mut partials, &rows);
                }
                if !partials.aggregate.has_states() {
                    warnings.extend(partials.open_bucket_warning(&catalog));
                }
                warnings.extend(loss::warnings(&catalog, &partials.aggregate, &unknown, &spans.split));
                incomplete = incomplete.union(&unknown);
            } else if view == source {
                partials.coverage.kept_from = Some(rows.staying.iter().next().map_or(i64::MAX, |kept| kept.start()));
            }
            changed.push(partials);
        }
        if !changed.is_empty() {
            session.transaction().lock().await.note_archived(ids.iter().copied());
        }
        for chunk in catalog.chunks(table).only(&ids) {
            session.catalog().await.check_chunks_droppable(table)?;
            session.transaction().lock().await.change(CatalogChange::DropChunk { table, chunk: chunk.id })?;
        }
        for mut partials in changed {
            // An aggregate that is built on another one follows what that shows now.
            if source == table && partials.aggregate.source != source {
                partials.coverage.stale = partials.coverage.stale.union(&partials.aggregate.spans_of(&incomplete));
            }
            partials.close(session).await?;
        }
        Ok(warnings)
    }
}

/// The partials have to be written before any space is freed.
async fn ask_for_reserve(session: &mut dyn Host) {
    let (txn, cluster) = (session.transaction().lock().await.id(), Arc::clone(session.cluster()));
    cluster.nodes().grant_reserve(txn).await;
}

/// For an aggregate that keeps its refreshes: those of these buckets that it has never stored, or that a policy still owes.
async fn due(session: &mut dyn Host, view: TableId, buckets: &TimeRanges) -> Result<TimeRanges> {
    let partials = Partials::open_coverage(session, view).await?;
    let stale = partials.aggregate.bucket.buckets_around(&partials.coverage.stale).intersection(buckets);
    if stale.is_empty() {
        return Ok(stale);
    }
    let owed = stale.intersection(&policies::windows(session, &partials.aggregate).await?);
    Ok(owed.union(&partials.never_stored(session, &stale.without(&owed)).await?))
}

/// Gives an aggregate that keeps its refreshes the buckets that are [`due`], before their rows go.
async fn refresh_due(session: &mut dyn Host, view: TableId, rows: &Rows<'_>) -> Result<()> {
    finished::begin_if_needed(session, view).await?;
    let aggregate = Arc::clone(session.catalog().await.aggregate(view)?);
    if !aggregate.keeps_refreshes() {
        return Ok(());
    }
    let buckets = aggregate.bucket.buckets_around(&rows.going.intersection(&aggregate.coverage.counted()));
    let window = due(session, view, &buckets).await?;
    if !window.is_empty() {
        ask_for_reserve(session).await;
        Refresh::new(view, window.clone(), Cause::Upkeep).complete(session).await?;
    }
    // A bucket that goes on counting, or that is split, needs partials of exactly the rows that go. If they differ from the stored
    // ones, they must not show.
    let closed = aggregate.bucket.buckets_within(&aggregate.coverage.history.union(&rows.going.without(&rows.staying)));
    let partials = Partials::open_coverage(session, view).await?;
    let split = Spans::of(&partials, rows, &TimeRanges::all(), &*session.catalog().await).split;
    let needed = aggregate.bucket.spans_around(&rows.going).intersection(&buckets.without(&closed)).union(&split);
    if !partials.coverage.stale.intersection(&needed.without(&window)).is_empty() {
        ask_for_reserve(session).await;
        finished::begin_if_possible(session, view).await?;
    }
    Ok(())
}

/// The stale spans whose partials are what the view shows, and is to go on showing.
async fn shown_as_stored(session: &mut dyn Host, partials: &Partials, rows: &Rows<'_>) -> Result<TimeRanges> {
    let aggregate = &partials.aggregate;
    if !aggregate.materialized_only || aggregate.finished.is_some() {
        return Ok(TimeRanges::default());
    }
    let buckets = aggregate.bucket.buckets_around(&rows.going);
    Ok(buckets.without(&due(session, aggregate.view, &buckets).await?))
}

/// Returns the spans whose history would have needed rows of the `lost` chunks.
async fn archive(
    session: &mut dyn Host,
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
        as_stored = partials.spans_in(session, Maintenance::Stored(as_stored)).await?;
    }
    let anew = spans.anew.without(&as_stored);
    // New partials leave finished rows as outdated as they were.
    let outdated =
        if partials.aggregate.finished.is_some() { partials.coverage.stale.clone() } else { TimeRanges::default() };
    if !anew.is_empty() {
        ask_for_reserve(session).await;
        partials.clear(session, &anew, &TimeRanges::default()).await?;
        let counted = anew.without(&partials.coverage.history);
        for is_going in [true, false] {
            partials.add(session, rows.compute(&counted, is_going, lost)).await?;
        }
    }
    // Readers must meet a lost chunk that stays, and not an answer without its rows.
    partials.coverage.stale = partials.coverage.stale.union(&postponed).union(&outdated);
    Ok(unknown)
}

/// As [`archive`] if no row can be read or written.
fn archive_as_stored(partials: &mut Partials, spans: &Spans) -> TimeRanges {
    let coverage = &mut partials.coverage;
    coverage.archived = coverage.archived.union(&spans.all.without(&spans.split));
    coverage.stale = coverage.stale.union(&spans.anew);
    spans.anew.clone()
}

/// Where a chunk of another space partition stays, rows go on counting.
fn record_history(partials: &mut Partials, rows: &Rows<'_>) {
    let (aggregate, coverage) = (&partials.aggregate, &mut partials.coverage);
    // What is stored of these cannot be divided into the rows that go and those that stay.
    let mut undivided = aggregate.bucket.buckets_around(&rows.going);
    if aggregate.has_states() {
        undivided = undivided.intersection(&coverage.history);
    }
    coverage.history = coverage.history.union(&rows.going.without(&rows.staying)).union(&undivided);
    coverage.dropped = coverage.dropped.union(&rows.going).union(&undivided);
}
