//! One aggregate's partials while a transaction changes them.

use crate::Host;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, new_null_array};
use arrow::compute::sum;
use arrow::datatypes::Int64Type;
use catalog::{CatalogChange, CatalogState};
use cluster::locks::Mode;
use definitions::continuous::{ContinuousDef, Coverage, RANGES_MAX, times_of};
use definitions::{ChunkDef, TableDef};
use futures::TryStreamExt;
use gateway::ingest::Addresses;
use planner::{Layout, Maintenance};
use proto::failpoint::Bug;
use proto::{Error, Result, SqlState, TableId, TimeRange, TimeRanges, boxed};
use service::{Notice, RowStream};
use std::sync::Arc;

pub struct Partials {
    pub aggregate: Arc<ContinuousDef>,
    pub table: Arc<TableDef>,
    /// As it will be. At first its refresh point is the statement's snapshot, and all that is dirty there is stale.
    pub coverage: Coverage,
    /// The chunks that other transactions have changed since the last refresh.
    pub(crate) changed: Vec<Arc<ChunkDef>>,
    /// The times at which this transaction has changed rows of the hypertable.
    pub(crate) own: TimeRanges,
}

impl Partials {
    /// Waits for others who change these aggregates, and then takes a new snapshot, where the transaction may.
    ///
    /// Whoever rewrites a hypertable locks it first, and then its aggregates with finished rows. So this takes the same order.
    ///
    /// # Errors
    /// Of locks.
    #[boxed]
    pub async fn lock(session: &mut dyn Host, views: &[TableId]) -> Result<Arc<CatalogState>> {
        let catalog = session.catalog().await;
        let tables = views.iter().map(|view| Ok(&**catalog.partials_of(catalog.aggregate(*view)?)));
        let tables = tables.collect::<Result<Vec<_>>>()?;
        let finished =
            views.iter().filter_map(|view| catalog.aggregates().get(view)).filter(|it| it.finished.is_some());
        let sources = finished.map(|it| (it.hypertable, Mode::AccessShare)).collect::<Vec<_>>();
        session.lock(&sources).await?;
        session.lock_tables(&tables, Mode::Exclusive).await?;
        Ok(session.catalog().await)
    }

    /// Of an aggregate that is locked. The snapshot must stay until `close`.
    ///
    /// # Errors
    /// Of nodes that have changed chunks.
    #[boxed]
    pub async fn open(session: &mut dyn Host, view: TableId) -> Result<Partials> {
        let mut partials = Partials::open_with(session, view, true).await?;
        let catalog = session.catalog().await;
        Box::pin(partials.narrow_stale(session, &catalog)).await?;
        Ok(partials)
    }

    /// As `open`, but it needs no node of the source. The caller must not add partials.
    pub async fn open_coverage(session: &mut dyn Host, view: TableId) -> Result<Partials> {
        Partials::open_with(session, view, false).await
    }

    /// For a caller that leaves the partials and the refresh point as they are, and does not `close`.
    pub(crate) fn unchanged(catalog: &CatalogState, view: TableId) -> Result<Partials> {
        let aggregate = Arc::clone(catalog.aggregate(view)?);
        let (table, coverage) = (Arc::clone(catalog.partials_of(&aggregate)), aggregate.coverage.clone());
        Ok(Partials { aggregate, table, coverage, changed: Vec::new(), own: TimeRanges::default() })
    }

    async fn open_with(session: &mut dyn Host, view: TableId, reads_source: bool) -> Result<Partials> {
        let transaction = session.transaction();
        let snapshot = {
            let mut transaction = transaction.lock().await;
            transaction.align_snapshot().await?;
            transaction.own_changes().await?;
            Arc::clone(transaction.snapshot())
        };
        let catalog = session.catalog().await;
        let aggregate = Arc::clone(catalog.aggregate(view)?);
        let former_rule = Partials::outdated(session, &catalog, &aggregate).await?;
        let mut transaction = transaction.lock().await;
        let changed = if reads_source { transaction.secure_changes(&aggregate).await? } else { Vec::new() };
        let own = transaction.change_view().own_times(&catalog, &aggregate);
        let dirty = transaction.change_view().dirty(&catalog, &aggregate).union(&former_rule);
        // A closed span is stale only as a reminder that the finished row of its bucket is out of date.
        let closed = aggregate.closed_spans().without(&aggregate.coverage.stale);
        let stale = dirty.intersection(&aggregate.coverage.computed()).without(&closed);
        let doubtful =
            if aggregate.keeps_refresh_point() { aggregate.coverage.doubtful.clone() } else { TimeRanges::default() };
        let coverage =
            Coverage { refreshed: snapshot.seq(), stale, doubtful, former_rule, ..aggregate.coverage.clone() };
        Ok(Partials { table: Arc::clone(catalog.partials_of(&aggregate)), aggregate, coverage, changed, own })
    }

    /// `Layout::outdated`. The definition is planned only until a refresh has recorded the answer.
    async fn outdated(session: &mut dyn Host, catalog: &CatalogState, aggregate: &ContinuousDef) -> Result<TimeRanges> {
        if aggregate.coverage.former_rule != TimeRanges::all() {
            return Ok(aggregate.coverage.former_rule.clone());
        }
        let context = session.query_context().await?;
        let layout = Layout::of_view(aggregate.view, aggregate.source, &context)?;
        Ok(layout.outdated(aggregate, catalog.chunks(aggregate.partials).times()))
    }

    #[boxed]
    pub async fn query(&self, session: &mut dyn Host, query: Maintenance) -> Result<RowStream> {
        let context = session.query_context().await?;
        session.engine().maintain(&self.aggregate, &query, &context).await
    }

    /// The buckets at these times in which the source has rows that the aggregate counts.
    pub async fn buckets_with_rows(&self, session: &mut dyn Host, times: &TimeRanges) -> Result<TimeRanges> {
        let bucket = &self.aggregate.bucket;
        let compute =
            Maintenance::Compute { times: bucket.buckets_around(times), chunks: None, late: TimeRanges::default() };
        Ok(bucket.buckets_around(&self.spans_in(session, compute).await?))
    }

    /// The spans of the partials that the query gives.
    pub async fn spans_in(&self, session: &mut dyn Host, query: Maintenance) -> Result<TimeRanges> {
        let (mut rows, mut found) = (self.query(session, query).await?, TimeRanges::default());
        while let Some(batch) = rows.try_next().await? {
            found = found.union(&self.spans_at(batch.column(Layout::START).as_ref())?);
        }
        Ok(found)
    }

    /// The end of the newest bucket of which the aggregate has stored anything.
    ///
    /// # Errors
    /// Of the nodes that have its partials.
    #[boxed]
    pub async fn watermark(session: &mut dyn Host, view: TableId) -> Result<Option<i64>> {
        let partials = Partials::unchanged(&*session.catalog().await, view)?;
        if partials.aggregate.finished.is_some() {
            return Ok(partials.coverage.watermark);
        }
        let newest = partials.spans_in(session, Maintenance::Newest(partials.coverage.computed())).await?;
        let buckets = partials.aggregate.bucket.buckets_around(&newest).union(&partials.coverage.imported.buckets);
        Ok(buckets.iter().map(|bucket| bucket.end()).max())
    }

    /// The spans of stored rows that have these starts.
    pub(crate) fn spans_at(&self, starts: &dyn Array) -> Result<TimeRanges> {
        let starts = times_of(starts)?;
        let starts = starts.values().iter().filter_map(|start| TimeRange::new(*start, start.saturating_add(1)));
        Ok(self.aggregate.bucket.spans_around(&starts.collect()))
    }

    /// The buckets around these spans of which the view has stored no row.
    pub(crate) async fn never_stored(&self, session: &mut dyn Host, spans: &TimeRanges) -> Result<TimeRanges> {
        let buckets = self.aggregate.bucket.buckets_around(spans);
        if buckets.is_empty() {
            return Ok(buckets);
        }
        let query = match self.aggregate.finished {
            Some(_) => Maintenance::Rows(buckets.clone()),
            None => Maintenance::Stored(buckets.clone()),
        };
        Ok(buckets.without(&self.aggregate.bucket.buckets_around(&self.spans_in(session, query).await?)))
    }

    /// The buckets of the source's rows at these times. It reads rows only where the partials cannot tell.
    pub(crate) async fn buckets_of_rows(&self, session: &mut dyn Host, times: &TimeRanges) -> Result<TimeRanges> {
        let bucket = &self.aggregate.bucket;
        let mut known = TimeRanges::default();
        if self.aggregate.has_states() {
            known = bucket.spans_within(times).without(&self.coverage.stale.union(&self.coverage.archived));
        }
        let compute = Maintenance::Compute { times: times.without(&known), chunks: None, late: TimeRanges::default() };
        let mut spans = self.spans_in(session, compute).await?;
        if !known.is_empty() {
            spans = spans.union(&self.spans_in(session, Maintenance::Stored(known)).await?);
        }
        Ok(bucket.buckets_around(&spans))
    }

    /// The spans in which this transaction has changed rows that count.
    pub(crate) fn own_spans(&self) -> TimeRanges {
        let ignored = self.aggregate.ignored_times().intersection(&self.coverage.history);
        self.aggregate.spans_of(&self.own.without(&ignored)).coarsened(RANGES_MAX)
    }

    /// The spans that have any history.
    pub(crate) fn history_spans(&self) -> TimeRanges {
        self.aggregate
            .bucket
            .spans_around(&self.coverage.history)
            .union(&self.coverage.archived)
            .intersection(&self.coverage.computed())
    }

    /// As `ContinuousDef::closed_spans`, by the coverage as it will be.
    pub(crate) fn closed_spans(&self) -> TimeRanges {
        self.aggregate.bucket.spans_within(&self.coverage.history)
    }

    /// The buckets that are history as a whole.
    pub(crate) fn closed_buckets(&self) -> TimeRanges {
        self.aggregate.bucket.buckets_within(&self.coverage.history)
    }

    /// Computes the partials of these spans from the source's rows. History stays, except in the spans `replaced`.
    pub(crate) async fn recompute(
        &mut self,
        session: &mut dyn Host,
        spans: &TimeRanges,
        replaced: &TimeRanges,
    ) -> Result<()> {
        let open = spans.without(&self.closed_spans()).union(replaced);
        self.coverage.stale = self.coverage.stale.without(spans);
        if open.is_empty() {
            return Ok(());
        }
        self.clear(session, &open, replaced).await?;
        let late = self.coverage.archived.clone();
        self.coverage.split = self.coverage.split.union(&open.intersection(&late));
        self.add(session, Maintenance::Compute { times: open.without(&self.coverage.history), chunks: None, late })
            .await
    }

    /// Ends the history in these buckets, except that of dropped chunks.
    pub(crate) async fn end_history(&mut self, session: &mut dyn Host, buckets: &TimeRanges) -> Result<()> {
        let ended = self.coverage.history.intersection(buckets).without(&self.coverage.dropped);
        self.clear_imported(session, &ended).await?;
        self.coverage.history = self.coverage.history.without(&ended);
        self.coverage.stale = self.coverage.stale.union(&self.aggregate.bucket.spans_around(&ended));
        Ok(())
    }

    /// Removes the live partials of `spans`, and the history of those among them that `history` has. The caller adds new partials.
    #[boxed]
    pub async fn clear(&mut self, session: &mut dyn Host, spans: &TimeRanges, history: &TimeRanges) -> Result<()> {
        if self.aggregate.has_states() {
            self.remove(session, Maintenance::Locate { live: spans.clone(), history: history.clone() }).await?;
        }
        self.coverage.forget_history(history);
        self.coverage.archived = self.coverage.archived.without(history);
        self.coverage.split = self.coverage.split.without(history);
        self.coverage.stale = self.coverage.stale.without(spans);
        self.coverage.former_rule = self.coverage.former_rule.without(spans);
        Ok(())
    }

    /// Removes the imported rows of these buckets, which then follow the source again.
    ///
    /// # Errors
    /// `54000` if that leaves too many ranges.
    pub async fn clear_imported(&mut self, session: &mut dyn Host, buckets: &TimeRanges) -> Result<()> {
        let imported = &self.coverage.imported.buckets;
        let (cleared, left) = (imported.intersection(buckets), imported.without(buckets));
        if cleared.is_empty() {
            return Ok(());
        }
        self.coverage.stale = self.coverage.stale.union(&cleared);
        self.coverage.forget_history(&cleared);
        self.set_imported(left)?;
        self.remove_rows(session, &cleared).await
    }

    /// Removes the imported and the finished rows of these buckets.
    #[boxed]
    pub async fn remove_rows(&self, session: &mut dyn Host, buckets: &TimeRanges) -> Result<()> {
        self.remove(session, Maintenance::LocateRows(buckets.clone())).await
    }

    /// For an aggregate without partials, whose buckets are final once they have history: warns if one may still be filling.
    pub(crate) fn open_bucket_warning(&self, catalog: &CatalogState) -> Option<Notice> {
        let history = &self.coverage.archived;
        let newest = catalog.extent(&self.aggregate).union(history).iter().next_back()?;
        let open = self.aggregate.bucket.buckets_around(history).without(&history.without(&self.coverage.split));
        let name = catalog.shown_name(&self.table);
        let text = format!("the newest bucket of continuous aggregate \"{name}\" will not count further rows");
        let warning = Notice::warning(SqlState::WARNING, text)
            .detail("Some of its rows have been dropped, and the aggregate stores only finished values.")
            .hint("Keep the raw rows for longer than one bucket.");
        open.has_any_of(newest.end() - 1, i64::MAX).then_some(warning)
    }

    pub(crate) fn set_imported(&mut self, buckets: TimeRanges) -> Result<()> {
        if buckets.iter().len() > RANGES_MAX {
            let text = format!("imported buckets cannot form more than {RANGES_MAX} ranges of time");
            return Err(
                Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).hint("Choose a range that covers several of them.")
            );
        }
        self.coverage.imported.buckets = buckets;
        Ok(())
    }

    /// Removes what a `Maintenance::Locate` or `LocateRows` finds.
    pub(crate) async fn remove(&self, session: &mut dyn Host, locate: Maintenance) -> Result<()> {
        let mut rows = self.query(session, locate).await?;
        let transaction = session.transaction();
        while let Some(batch) = rows.try_next().await? {
            transaction.lock().await.remove(&self.table, &Addresses::of(&batch)?).await?;
        }
        Ok(())
    }

    /// Adds what a `Maintenance::Compute` gives.
    #[boxed]
    pub async fn add(&mut self, session: &mut dyn Host, compute: Maintenance) -> Result<()> {
        if !self.aggregate.has_states() {
            return Ok(());
        }
        let mut rows = self.query(session, compute).await?;
        while let Some(batch) = rows.try_next().await? {
            let (counts, columns) = batch.columns().split_last().expect("partials come with their counts");
            self.coverage.rows_count += sum(counts.as_primitive::<Int64Type>()).unwrap_or(0).unsigned_abs();
            self.coverage.partials_count += batch.num_rows() as u64;
            Partials::write(session, &self.table, columns.to_vec()).await?;
        }
        Ok(())
    }

    /// The columns for imported buckets may be left out.
    #[boxed]
    pub async fn write(session: &mut dyn Host, table: &TableDef, mut columns: Vec<ArrayRef>) -> Result<()> {
        let (missing, rows_count) = (&table.columns[columns.len()..], columns[Layout::START].len());
        columns.extend(missing.iter().map(|column| new_null_array(&column.ty.arrow(), rows_count)));
        let batch =
            RecordBatch::try_new(table.schema(), columns).map_err(|error| Error::internal(error.to_string()))?;
        session.transaction().lock().await.write(table, batch).await.map(drop)
    }

    /// As `close`, for a transaction that writes rows of the hypertable again without changing what the aggregate reads of them. It
    /// has excluded other writers before `open`.
    #[boxed]
    pub async fn close_for_rewrite(self, session: &mut dyn Host) -> Result<()> {
        session.transaction().lock().await.renew_refresh_point(self.aggregate.view);
        self.close(session).await
    }

    /// Records the coverage, in the place of what this transaction's drops of chunks have made of it.
    #[boxed]
    pub async fn close(mut self, session: &mut dyn Host) -> Result<()> {
        // The partials count rows that this transaction may yet remove, and no node would then report their series as changed.
        self.coverage.stale = self.coverage.stale.union(&self.own_spans());
        if Bug::RefreshPointIsNewest.is_on() {
            self.coverage.refreshed = session.cluster().snapshot();
        } else if Bug::RefreshPointWithoutPartials.is_on() {
            self.coverage.stale = TimeRanges::default();
        }
        session.transaction().lock().await.flush().await?;
        let view = self.aggregate.view;
        let version = session.catalog().await.aggregate(view)?.coverage.version;
        self.coverage.imported.buckets = self.coverage.imported.buckets.intersection(&self.coverage.kept());
        self.coverage.forget_history(&self.coverage.kept().complement());
        let settled = if self.aggregate.finished.is_some() { self.closed_buckets() } else { self.closed_spans() };
        self.coverage.stale = self.coverage.stale.without(&settled);
        let (split, computed) = (self.coverage.split.coarsened(RANGES_MAX), self.coverage.computed());
        let [stale, archived, split] =
            [&self.coverage.stale, &self.coverage.archived, &split].map(|spans| spans.intersection(&computed));
        self.coverage.doubtful = self.coverage.doubtful.intersection(&stale);
        session
            .change(CatalogChange::SetCoverage {
                view,
                coverage: Coverage { version, stale, archived, split, ..self.coverage },
            })
            .await
    }
}
