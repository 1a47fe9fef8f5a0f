//! The node's side of a plan: `ChunkScan` leaves become scans over the store's chunks, which `cursor` reads. Streams
//! share a queue of chunks, and the last of them piece by piece, so that one large chunk does not hold up the others.

use crate::cursor::{ChunkQueue, Cursor, Reading, addresses, blocking, joined, may_wait, visit};
use crate::fragment::comparisons::{has_subquery, of_subquery};
use crate::fragment::estimate::{FEW_KEYS, KEY_ROWS, equal_range};
use crate::fragment::scan::{ChunkScan, FirstBuckets, leaves_declare_no_hash};
use crate::fragment::shuffled_rows::ShuffledRows;
use crate::indexes::{Indexes, Inputs, Recipe};
use crate::operators::best_first::{BestFirstQueue, Bound, ranked_chunks};
use crate::operators::{self, SortBound, coded_type, stretches, with_schema};
use crate::parameter::Values;
use crate::parameter::rows::RowsSlot;
use crate::scan_start::{candidate_chunks, indexes_of, scan_columns};
use crate::shuffle::{FetchExec, Sources};
use crate::store::{ChunkRequest, ChunkStore, ScanColumn};
use arrow::array::RecordBatch;
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use functions::error::raise;
use futures::stream;
use parking_lot::Mutex;
use proto::{
    Clock, ColumnPredicate, CommitSeq, Error, FragmentRequest, LastPoint, MetadataSink, MovingBound, OwnChanges,
    PredicateKind, QueryId, ReplicaId, Scalar, ScanChunks, ScanTally, ScanTotals, ScanWindow, SharedScan, Shortcut,
    Shortcuts, SqlState,
};
use resources::admission::Admission;
use samples::{SampleFilter, SeriesExec};
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// A plan of the request's own: its chunks under the scans, its values in the place of parameters, and those who publish
/// behind what is fetched.
///
/// # Errors
/// `PROTOCOL_VIOLATION` when the plan has a scan for which the request names no chunks.
pub fn bind(
    plan: &Plan,
    request: &FragmentRequest,
    store: &Arc<dyn ChunkStore>,
    clock: &Arc<dyn Clock>,
    admission: Option<&Arc<Admission>>,
    published: &Sources,
) -> Result<Plan> {
    let values = crate::parameter::decode(&request.values)?;
    let bound_scan = |scan: &ChunkScan| -> Result<BoundScan> {
        let Some(chunks) = request.scans.iter().find(|chunks| chunks.scan == scan.scan) else {
            let message = format!("fragment without chunks for scan {}", scan.scan);
            return Err(raise(Error::new(SqlState::PROTOCOL_VIOLATION, message)));
        };
        let mut bound = BoundScan::new(scan, chunks, request, Arc::clone(store), Arc::clone(clock))?;
        bound.admission = admission.cloned();
        Ok(bound)
    };
    if let Some(series) = plan.downcast_ref::<SeriesExec>()
        && let Some(own) = request.shortcuts.attempt(Shortcut::SmallQueries, || selector(series, &values, &bound_scan))
    {
        return Ok(own);
    }
    let bound = crate::parameter::instance_by(plan, &|node| operators::with_values(node, &values), &mut |leaf| {
        if let Some(rows) = leaf.downcast_ref::<ShuffledRows>() {
            let input = request.shuffle.inputs.iter().find(|input| input.input == rows.input).ok_or_else(|| {
                let message = format!("fragment that is not told who publishes rows {}", rows.input);
                raise(Error::new(SqlState::PROTOCOL_VIOLATION, message))
            })?;
            let fetched = FetchExec::new(rows, input, request.snapshot, published.clone())?;
            return Ok(Some(Arc::new(fetched) as Plan));
        }
        if let Some(slot) = leaf.downcast_ref::<RowsSlot>() {
            return slot.filled(&request.values).map(Some);
        }
        let Some(scan) = leaf.downcast_ref::<ChunkScan>() else { return Ok(None) };
        Ok(Some(Arc::new(bound_scan(scan)?) as Plan))
    });
    let bound = bound?;
    leaves_declare_no_hash(bound.as_ref())?;
    operators::on_node(bound, &values, request.takes_dictionaries, request.shortcuts)
}

/// A selector of PromQL without its filter's operator. A plan with literals keeps that, because EXPLAIN may show its metrics.
fn selector(
    series: &SeriesExec,
    values: &dyn Values,
    bound_scan: &dyn Fn(&ChunkScan) -> Result<BoundScan>,
) -> Option<Plan> {
    let filter = series.input.downcast_ref::<FilterExec>().filter(|_| series.task_text().is_none())?;
    let scan = filter.input().downcast_ref::<ChunkScan>().filter(|scan| scan.limit.is_none())?;
    let filter = Arc::new(SampleFilter::of(filter, &|expr| crate::parameter::constant(expr, values))?);
    let mut scan = bound_scan(scan).ok().filter(|scan| scan.shortcuts.allows(Shortcut::ScanPredicates))?.coded()?;
    let kind = PredicateKind::Test(Arc::<SampleFilter>::clone(&filter));
    scan.predicates.push(ColumnPredicate { column: scan.columns[filter.key_at].id, kind });
    let task = crate::parameter::with_values(&series.task, &series.input.schema(), values).ok()?;
    Some(series.over(Arc::new(scan), task, Some(filter)))
}

pub(crate) struct BoundScan {
    store: Arc<dyn ChunkStore>,
    clock: Arc<dyn Clock>,
    admission: Option<Arc<Admission>>,
    columns: Vec<ScanColumn>,
    table_oids: Arc<[(ReplicaId, u32)]>,
    node_number: u32,
    predicates: Vec<ColumnPredicate>,
    indexes: Arc<Indexes>,
    sees_all_rows: bool,
    /// The condition of the filter above and its columns, if it gives further predicates once subqueries have run.
    awaited: Option<(Arc<dyn PhysicalExpr>, SchemaRef)>,
    /// Further predicates, from a join above.
    learnt: Arc<Mutex<Vec<ColumnPredicate>>>,
    last_point: Option<LastPoint>,
    pub first_buckets: Option<FirstBuckets>,
    /// Set when an operator above wants only the first rows of an order. It takes the place of `queue`.
    best_first: Option<Arc<BestFirstQueue>>,
    limit: Option<usize>,
    shortcuts: Shortcuts,
    query: QueryId,
    snapshot: CommitSeq,
    window: Option<Arc<ScanWindow>>,
    txn: Option<OwnChanges>,
    chunks: Vec<ReplicaId>,
    queue: Arc<ChunkQueue>,
    shared: Arc<SharedScan>,
    tally: Arc<ScanTally>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl BoundScan {
    fn new(
        scan: &ChunkScan,
        chunks: &ScanChunks,
        request: &FragmentRequest,
        store: Arc<dyn ChunkStore>,
        clock: Arc<dyn Clock>,
    ) -> Result<BoundScan> {
        let (columns, tally) = (scan_columns(scan)?, Arc::<ScanTally>::default());
        let candidates = candidate_chunks(chunks, &columns, scan.last_point.as_ref(), request, store.as_ref(), &tally);
        Ok(BoundScan {
            indexes: Arc::new(indexes_of(scan, &candidates, store.as_ref())),
            store,
            admission: None,
            columns,
            table_oids: Arc::clone(&scan.table_oids),
            node_number: request.node_number,
            predicates: chunks.predicates.clone(),
            awaited: None,
            learnt: Arc::default(),
            last_point: scan.last_point.clone(),
            first_buckets: scan.first_buckets,
            best_first: None,
            limit: scan.limit,
            clock,
            shortcuts: request.shortcuts,
            sees_all_rows: request.sees_all_rows,
            query: request.query,
            snapshot: chunks.as_of.unwrap_or(request.snapshot),
            window: chunks.window.clone().map(Arc::new),
            txn: request.txn.filter(|_| chunks.as_of.is_none()),
            queue: Arc::new(ChunkQueue::new(candidates.iter().copied(), scan.streams())),
            chunks: candidates,
            shared: Arc::new(SharedScan {
                bypasses_page_cache: !request.shortcuts.takes_always(Shortcut::PageCache),
                ..SharedScan::default()
            }),
            tally,
            // The same, so that operators above need not find out anew what they know of their rows.
            properties: Arc::clone(scan.properties()),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// The oldest snapshot of which it reads rows.
    fn oldest(&self) -> CommitSeq {
        self.window.as_ref().map_or(self.snapshot, |window| window.after)
    }

    /// The same rows in as many scans as there are stretches of time in which chunks lie, one after the other by the
    /// column at `time_at`. `None` when there is but one stretch, nobody knows where the rows are, or not all are wanted.
    pub(crate) fn in_sequence(&self, time_at: usize, descending: bool) -> Option<Vec<BoundScan>> {
        let time = self.columns.get(time_at)?.id;
        let all = self.last_point.is_none() && self.limit.is_none();
        // A transaction with rows of its own may write more while a cursor reads: what it reads must be opened by then.
        if !all || addresses(&self.columns) || self.txn.is_some() {
            return None;
        }
        let bounds = |chunk: &ReplicaId| self.store.time_bounds(*chunk, time, self.oldest(), None);
        let bounds = self.chunks.iter().map(|chunk| Some((*chunk, bounds(chunk)?))).collect::<Option<Vec<_>>>()?;
        let stretches = stretches(bounds, descending);
        (stretches.len() > 1).then_some(())?;
        let mut scans = VecDeque::<BoundScan>::new();
        for chunks in stretches.into_iter().rev() {
            let mut queue = ChunkQueue::new(chunks.iter().copied(), self.queue.streams);
            queue.next = scans.front().map(|next| Arc::clone(&next.queue));
            scans.push_front(BoundScan { chunks, queue: Arc::new(queue), ..self.again() });
        }
        Some(scans.into())
    }

    /// The same rows with codes for their texts, unless it has none.
    pub(crate) fn coded(&self) -> Option<BoundScan> {
        let mut scan = self.again();
        let mut texts = scan.columns.iter_mut().filter(|column| *column.field.data_type() == DataType::Utf8).peekable();
        self.shortcuts.takes(Shortcut::Dictionaries, texts.peek().is_some()).then_some(())?;
        texts.for_each(|column| column.field.set_data_type(coded_type()));
        let fields = scan.columns.iter().map(|column| column.field.clone()).collect::<Vec<_>>();
        scan.properties = with_schema(&self.properties, Arc::new(Schema::new(fields)));
        Some(scan)
    }

    /// The same, but read in this order of the column at `at` until its bound is reached. `None`: it has an end of its own.
    pub(crate) fn best_first(
        &self,
        at: usize,
        order: SortOptions,
        keeps_ties: bool,
        sort: Option<SortBound>,
    ) -> Option<BoundScan> {
        let column = self.columns.get(at).filter(|_| self.limit.is_none() && self.best_first.is_none())?;
        if self.last_point.as_ref().is_some_and(|last| last.time != column.id || last.earliest == order.descending) {
            return None;
        }
        let (mut bound, txn) = (MovingBound::new(column.id, order, keeps_ties), self.txn.map(|own| own.txn));
        bound.rows_count = sort.as_ref().map_or(1, |sort| sort.rows_count);
        let times =
            |chunk| column.may_be_time().then(|| self.store.time_bounds(chunk, column.id, self.oldest(), txn))?;
        let chunks = ranked_chunks(&self.chunks, &bound, times);
        let queue = BestFirstQueue::new(Bound::new(bound, &self.predicates), sort, chunks);
        Some(BoundScan { best_first: Some(Arc::new(queue)), ..self.again() })
    }

    /// As [`Indexes::ordering`]. `value` reads its columns.
    pub(crate) fn ordering(&self, value: &Arc<dyn PhysicalExpr>, by_itself: bool) -> Option<&Arc<Recipe>> {
        self.indexes.ordering(value, self.inputs(), by_itself)
    }

    /// As [`BoundScan::best_first`], in the order of the values that an index has computed.
    pub(crate) fn best_first_by(
        &self,
        recipe: &Arc<Recipe>,
        order: SortOptions,
        keeps_ties: bool,
        sort: SortBound,
    ) -> Option<BoundScan> {
        (self.limit.is_none() && self.best_first.is_none()).then_some(())?;
        let mut bound = MovingBound::of_part(recipe.part.clone(), order, keeps_ties || recipe.is_collated());
        bound.rows_count = sort.rows_count;
        let chunks = ranked_chunks(&self.chunks, &bound, |_| None);
        let queue = BestFirstQueue::new(Bound::computed(bound, Arc::clone(recipe)), Some(sort), chunks);
        Some(BoundScan { best_first: Some(Arc::new(queue)), ..self.again() })
    }

    fn inputs(&self) -> Inputs<'_> {
        Inputs { columns: &self.columns, schema: self.properties.eq_properties.schema() }
    }

    pub(crate) fn bound(&self) -> Option<Bound> {
        self.best_first.as_ref().map(|queue| queue.bound.clone())
    }

    /// The same, but the store may leave out rows that fail `condition`. `None` if it would learn nothing new.
    pub(crate) fn below_filter(&self, condition: &Arc<dyn PhysicalExpr>) -> Option<Plan> {
        let awaits =
            self.last_point.is_none() && self.shortcuts.allows(Shortcut::RuntimeFilters) && has_subquery(condition);
        let more = self.shortcuts.attempt(Shortcut::ScanPredicates, || {
            let more = operators::scan_predicates(condition, self.inputs(), &self.predicates, &self.indexes);
            (self.limit.is_none() && (awaits || !more.is_empty())).then_some(more)
        })?;
        let mut scan = self.again();
        scan.predicates.extend(more);
        scan.awaited = awaits.then(|| (Arc::clone(condition), self.schema()));
        Some(Arc::new(scan))
    }

    /// Tells the store the ranges of the filter that is the scan's only reader, and passes the columns at `output` on.
    pub(crate) fn require(&self, condition: &Arc<dyn PhysicalExpr>, output: Option<&[usize]>) {
        if self.limit.is_none() && self.last_point.is_none() && self.shortcuts.allows(Shortcut::ScanPredicates) {
            let is_first = self.shared.ranges.set(operators::filter_ranges(condition, &self.columns, output)).is_ok();
            assert!(is_first, "each filter has a scan of its own");
        }
    }

    /// Its predicates, and those by the results of subqueries. The coordinator has sent the latter unless they ran on this node.
    fn current_predicates(&self) -> Vec<ColumnPredicate> {
        let mut all = self.predicates.clone();
        if let Some((condition, schema)) = &self.awaited {
            let found = split_conjunction(condition).into_iter().filter_map(|term| of_subquery(term, schema));
            let found = found.map(|(at, kind)| ColumnPredicate { column: self.columns[at].id, kind });
            all.extend(found.filter(|predicate| !self.predicates.contains(predicate)));
            all.extend(self.indexes.predicate(condition, Inputs { columns: &self.columns, schema }, &all));
        }
        all
    }

    /// The same without the rows whose metadata the sink takes. `None` if it does not read all rows.
    pub(crate) fn offering(&self, sink: Arc<dyn MetadataSink>) -> Option<BoundScan> {
        let shared = Arc::new(SharedScan {
            sink: Some(sink),
            ranges: self.shared.ranges.clone(),
            bypasses_page_cache: self.shared.bypasses_page_cache,
            ..SharedScan::default()
        });
        self.limit.is_none().then(|| BoundScan { shared, ..self.again() })
    }

    /// At least the rows of one chunk that have this value in the column at `at`, all in the first stream.
    pub(crate) fn with_value(&self, chunk: ReplicaId, at: usize, value: i64) -> BoundScan {
        let queue = Arc::new(ChunkQueue::new(std::iter::once(chunk), 1));
        let mut scan = BoundScan { queue, last_point: None, best_first: None, ..self.again() };
        let kind = PredicateKind::one_of([Scalar::Int(value)]);
        scan.predicates.insert(0, ColumnPredicate { column: self.columns[at].id, kind });
        scan
    }

    pub(crate) fn again(&self) -> BoundScan {
        BoundScan {
            chunks: self.chunks.clone(),
            store: Arc::clone(&self.store),
            clock: Arc::clone(&self.clock),
            columns: self.columns.clone(),
            table_oids: Arc::clone(&self.table_oids),
            predicates: self.predicates.clone(),
            indexes: Arc::clone(&self.indexes),
            last_point: self.last_point.clone(),
            best_first: self.best_first.clone(),
            awaited: self.awaited.clone(),
            window: self.window.clone(),
            learnt: Arc::clone(&self.learnt),
            queue: Arc::clone(&self.queue),
            tally: Arc::clone(&self.tally),
            shared: Arc::clone(&self.shared),
            admission: self.admission.clone(),
            properties: Arc::clone(&self.properties),
            metrics: ExecutionPlanMetricsSet::new(),
            ..*self
        }
    }

    /// Whether so many keys or ranges of the column at `at` may save more than they cost. They exclude little of a range of integers
    /// in which they are dense.
    pub(crate) fn gains_by(&self, at: usize, keys_count: usize) -> bool {
        let mut known = self.predicates.iter().filter(|known| known.column == self.columns[at].id);
        let is_dense = known.any(|known| match &known.kind {
            PredicateKind::Range { min: Some(proto::Scalar::Int(min)), max: Some(proto::Scalar::Int(max)) } => {
                max.abs_diff(*min) <= (keys_count * KEY_ROWS) as u64
            }
            _ => false,
        });
        let rows_count = || self.chunks.iter().map(|chunk| self.store.stored_rows(*chunk)).sum::<usize>();
        keys_count <= FEW_KEYS || (!is_dense && keys_count * KEY_ROWS <= rows_count())
    }

    /// Streams that begin from now on may leave out the rows that fail this in the column at `at`.
    pub(crate) fn learn(&self, at: usize, kind: impl FnOnce() -> Option<PredicateKind>) {
        let column = self.columns[at].id;
        let has_keys = self.predicates.iter().any(|known| known.column == column && known.kind.keys().is_some());
        // The last row of a series among those with other values is not its last row.
        let keeps_series = self.last_point.as_ref().is_none_or(|last_point| last_point.of.contains(&column));
        let reads_all = self.limit.is_none() && keeps_series && self.best_first.is_none();
        let kind = self.shortcuts.attempt(Shortcut::RuntimeFilters, || (reads_all && !has_keys).then(kind)?);
        let is_known = |range| self.predicates.iter().any(|known| known.column == column && known.kind == range);
        let kind = kind.filter(|kind| !equal_range(kind).is_some_and(is_known));
        self.learnt.lock().extend(kind.map(|kind| ColumnPredicate { column, kind }));
    }

    /// As [`BoundScan::learn`], for what `find` says about its indexes. Such a condition may not pass a policy.
    pub(crate) fn learn_indexed(&self, find: impl FnOnce(&Indexes, Inputs<'_>) -> Option<ColumnPredicate>) {
        let reads_all = self.limit.is_none() && self.last_point.is_none() && self.best_first.is_none();
        let found = || (reads_all && self.sees_all_rows).then(|| find(&self.indexes, self.inputs()))?;
        let found = self.shortcuts.attempt(Shortcut::RuntimeFilters, found);
        self.learnt.lock().extend(found);
    }

    /// What reading took so far.
    pub(crate) fn totals(&self) -> ScanTotals {
        self.tally.totals()
    }
}

impl fmt::Debug for BoundScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundScan").field("chunks", &self.chunks).finish_non_exhaustive()
    }
}

local_operator!(BoundScan: []);

impl ExecutionPlan for BoundScan {
    operator_methods!(name("BoundScan"), properties, leaf, no_expressions, metrics);

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = BaselineMetrics::new(&self.metrics, partition);
        let cursor = Cursor {
            store: Arc::clone(&self.store),
            queue: Arc::clone(&self.queue),
            shares: self.limit.is_none(),
            template: ChunkRequest {
                chunk: ReplicaId(0),
                query: self.query,
                snapshot: self.snapshot,
                window: self.window.clone(),
                txn: self.txn,
                columns: self.columns.clone(),
                table_oids: Arc::clone(&self.table_oids),
                node_number: self.node_number,
                predicates: self.current_predicates(),
                last_point: self.last_point.clone(),
                bound: self.bound().map(|bound| bound.rows),
                shared: Some(Arc::clone(&self.shared)),
                batch_rows: context.session_config().batch_size(),
                tally: Arc::clone(&self.tally),
            },
            schema: self.schema(),
            rows: None,
            awaited: None,
            rows_left: self.limit.unwrap_or(usize::MAX),
            cells: 1,
            turn_ends: None,
            ended: false,
            slow: may_wait(self.store.as_ref(), &self.columns),
            clock: Arc::clone(&self.clock),
            admission: self.admission.clone(),
            best_first: self.best_first.clone(),
            alone: None,
            busy: rows.elapsed_compute().clone(),
        };
        let admission = self.admission.clone();
        let start = (VecDeque::new(), Reading::Idle(Box::new(cursor)));
        let mut learnt = Some(Arc::clone(&self.learnt));
        let batches = stream::try_unfold(start, move |(mut ready, mut reading)| {
            if let (Some(learnt), Reading::Idle(cursor)) = (learnt.take(), &mut reading) {
                cursor.template.predicates.extend_from_slice(&learnt.lock());
            }
            let (rows, admission) = (rows.clone(), admission.clone());
            async move {
                if let Reading::Idle(cursor) = &mut reading
                    && cursor.alone.is_none()
                    && let Some(queue) = &cursor.best_first
                    && !queue.is_shared()
                {
                    cursor.alone = Some(Arc::clone(&queue.alone).lock_owned().await).filter(|_| !queue.is_shared());
                }
                loop {
                    if let Some(batch) = ready.pop_front() {
                        let batch: RecordBatch = batch;
                        rows.record_output(batch.num_rows());
                        return Ok(Some((batch, (ready, reading))));
                    }
                    if let Reading::Idle(cursor) = &mut reading
                        && let Some(fetch) = cursor.awaited.take()
                    {
                        match &admission {
                            Some(admission) => admission.without_slot(fetch.ended).await,
                            None => fetch.ended.await,
                        }
                    }
                    if let Some(admission) = &admission {
                        admission.step().await.map_err(raise)?;
                    }
                    let (batches, cursor) = match reading {
                        Reading::Idle(cursor) if cursor.slow => joined(blocking(cursor).await)?,
                        Reading::Idle(mut cursor) => {
                            // Whoever waits for the thread, or wants to end this, has a chance between two turns.
                            if cursor.turn_ends.take_if(|end| *end <= cursor.clock.elapsed()).is_some() {
                                tokio::task::yield_now().await;
                            }
                            visit(cursor)?
                        }
                        Reading::Ahead(task) => joined(task.await)?,
                    };
                    if batches.is_empty() && cursor.ended {
                        return Ok(None);
                    }
                    ready = batches;
                    let reads_ahead = cursor.slow && cursor.best_first.is_none() && cursor.awaited.is_none();
                    reading = if reads_ahead { Reading::Ahead(blocking(cursor)) } else { Reading::Idle(cursor) };
                }
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
