//! Dropping chunks that continuous aggregates depend on. The aggregates show afterwards what they showed before: the partials of
//! the rows that go become history. Where these are clean and nothing else is in their spans, only the catalog changes.

use crate::session::Session;
use catalog::{CatalogChange, Tag};
use cluster::locks::Mode;
use ddl::{Commits, Context, Partials, Refresh};
use definitions::{ChunkDef, ChunkIndex};
use planner::Maintenance;
use proto::{ChunkId, Result, TableId, TimeRanges};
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

    /// Computes the partials of the rows at these times that go, or of those that stay.
    fn compute(&self, times: &TimeRanges, is_going: bool) -> Maintenance {
        let (own, late) =
            if is_going { (&self.going, TimeRanges::default()) } else { (&self.staying, TimeRanges::all()) };
        let chunks = self.chunks.map(|(all, dropped)| {
            all.during(times).map(|chunk| chunk.id).filter(|id| dropped.contains(id) == is_going).collect()
        });
        Maintenance::Compute { times: times.intersection(own), chunks, late }
    }
}

impl Session {
    /// Of a hypertable, or the oldest ones of an aggregate's partials.
    ///
    /// # Errors
    /// As a refresh.
    pub async fn drop_chunks(&mut self, table: TableId, chunks: &[Arc<ChunkDef>], commits: Commits) -> Result<()> {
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
                self.archive_and_drop(table, &views, &ids, end).await?;
            }
            self.txn.lock_with_backoff(table, Mode::ShareRowExclusive, PATIENCE).await?;
            if let Some(start) = start {
                if !self.txn.handle().lock().await.has_missed_late_rows() {
                    return Ok(());
                }
                self.txn.handle().lock().await.rollback_to(start).await?;
            }
            Partials::lock(self, &views).await?;
        }
        self.archive_and_drop(table, &views, &ids, end).await
    }

    /// The aggregates `views` are locked. The last of the chunks ends at `end`.
    async fn archive_and_drop(
        &mut self,
        table: TableId,
        views: &[TableId],
        ids: &BTreeSet<ChunkId>,
        end: i64,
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
        let mut changed = Vec::new();
        for &view in views {
            let mut partials = Partials::open(self, view).await?;
            if partials.aggregate.source == source {
                self.archive(&mut partials, &rows).await?;
            } else if view == source {
                partials.coverage.kept_from = Some(rows.staying.iter().next().map_or(i64::MAX, |kept| kept.start()));
            }
            changed.push(partials);
        }
        if !changed.is_empty() {
            self.txn.handle().lock().await.note_archived(ids.iter().copied());
        }
        for chunk in catalog.chunks(table).only(ids) {
            self.txn.change(CatalogChange::DropChunk { table, chunk: chunk.id }).await?;
        }
        for partials in changed {
            partials.close(self).await?;
        }
        Ok(())
    }

    async fn archive(&mut self, partials: &mut Partials, rows: &Rows<'_>) -> Result<()> {
        let is_untracked = partials.aggregate.has_untracked_source(self.txn.catalog().await.aggregates());
        let (bucket, coverage) = (&partials.aggregate.bucket, &mut partials.coverage);
        let spans = bucket.spans_around(&rows.going).intersection(&coverage.computed());
        let split = spans.intersection(&bucket.spans_around(&rows.staying.union(&coverage.archived)));
        let anew = if is_untracked { spans.clone() } else { spans.intersection(&coverage.stale).union(&split) };
        (coverage.archived, coverage.split) = (coverage.archived.union(&spans), coverage.split.union(&split));
        if anew.is_empty() {
            return Ok(());
        }
        partials.clear(self, &anew, &TimeRanges::default()).await?;
        for is_going in [true, false] {
            partials.add(self, rows.compute(&anew, is_going)).await?;
        }
        Ok(())
    }
}
