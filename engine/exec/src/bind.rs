//! The node's side of a plan: `ChunkScan` leaves become scans over the store's chunks, which `cursor` reads. Streams
//! share a queue of chunks, and the last of them piece by piece, so that one large chunk does not hold up the others.

use crate::cursor::{ChunkQueue, Cursor, Reading, addresses, blocking, joined, may_wait, times, visit};
use crate::fragment::parameter;
use crate::fragment::scan::{ChunkScan, leaves_declare_no_hash};
use crate::fragment::shuffled_rows::ShuffledRows;
use crate::fragment::time_limit::TimeLimit;
use crate::operators::{self, Lead, SortBound, Verdict, Windows, coded_type, stretches, with_schema};
use crate::shuffle::{FetchExec, Sources};
use crate::store::{ChunkRequest, ChunkStore, ScanColumn};
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use functions::error::raise;
use futures::stream;
use proto::{
    Clock, ColumnId, ColumnPredicate, CommitSeq, Error, FragmentRequest, LastPoint, MetadataSink, OwnChanges,
    PredicateKind, QueryId, ReplicaId, Scalar, ScanChunks, ScanTally, ScanTotals, SharedScan, Shortcut, Shortcuts,
    SqlState,
};
use resources::admission::Admission;
use semantics::operator_methods;
use semantics::plans::Plan;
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
    let values = parameter::decode(&request.values)?;
    let bound = parameter::instance_by(plan, &|node| operators::with_values(node, &values), &mut |leaf| {
        if let Some(rows) = leaf.downcast_ref::<ShuffledRows>() {
            let input = request.shuffle.inputs.iter().find(|input| input.input == rows.input).ok_or_else(|| {
                let message = format!("fragment that is not told who publishes rows {}", rows.input);
                raise(Error::new(SqlState::PROTOCOL_VIOLATION, message))
            })?;
            let fetched = FetchExec::new(rows, input, request.snapshot, published.clone())?;
            return Ok(Some(Arc::new(fetched) as Plan));
        }
        let Some(scan) = leaf.downcast_ref::<ChunkScan>() else { return Ok(None) };
        let Some(chunks) = request.scans.iter().find(|chunks| chunks.scan == scan.scan) else {
            let message = format!("fragment without chunks for scan {}", scan.scan);
            return Err(raise(Error::new(SqlState::PROTOCOL_VIOLATION, message)));
        };
        let mut bound = BoundScan::new(scan, chunks, request, Arc::clone(store), Arc::clone(clock))?;
        bound.tally.chunks_wanted.add(chunks.chunks.len());
        bound.order_for_last_point();
        bound.windows = scan.time_limit.as_ref().and_then(|time_limit| bound.windows(time_limit, chunks)).map(Arc::new);
        bound.admission = admission.cloned();
        Ok(Some(Arc::new(bound) as Plan))
    });
    let bound = bound?;
    leaves_declare_no_hash(bound.as_ref())?;
    operators::on_node(bound, request.takes_dictionaries, request.shortcuts)
}

pub(crate) struct BoundScan {
    store: Arc<dyn ChunkStore>,
    clock: Arc<dyn Clock>,
    admission: Option<Arc<Admission>>,
    columns: Vec<ScanColumn>,
    table_oids: Arc<[(ReplicaId, u32)]>,
    predicates: Vec<ColumnPredicate>,
    last_point: Option<LastPoint>,
    /// Set when a sort above wants its first rows only.
    bound: Option<Arc<SortBound>>,
    limit: Option<usize>,
    shortcuts: Shortcuts,
    query: QueryId,
    snapshot: CommitSeq,
    txn: Option<OwnChanges>,
    chunks: Vec<ReplicaId>,
    /// Set when rows are read from one end of time; then chunks come into the queue window by window.
    windows: Option<Arc<Windows>>,
    /// Nobody above leaves rows out: those that are read count.
    counts: bool,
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
        let mut columns = Vec::with_capacity(scan.columns.len());
        for (column, field) in scan.columns.iter().zip(scan.fields()) {
            let missing = (!column.missing.is_null()).then(|| column.missing.to_array()).transpose()?;
            columns.push(ScanColumn { id: column.id, field, missing });
        }
        Ok(BoundScan {
            store,
            admission: None,
            columns,
            table_oids: Arc::clone(&scan.table_oids),
            predicates: chunks.predicates.clone(),
            last_point: scan.last_point.clone(),
            bound: None,
            limit: scan.limit,
            clock,
            shortcuts: request.shortcuts,
            query: request.query,
            snapshot: chunks.as_of.unwrap_or(request.snapshot),
            txn: request.txn.filter(|_| chunks.as_of.is_none()),
            chunks: chunks.chunks.clone(),
            windows: None,
            counts: true,
            queue: Arc::new(ChunkQueue::new(chunks.chunks.iter().copied(), scan.streams())),
            shared: Arc::default(),
            tally: Arc::default(),
            // The same, so that operators above need not find out anew what they know of their rows.
            properties: Arc::clone(scan.properties()),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }
}

impl BoundScan {
    fn windows(&self, time_limit: &TimeLimit, chunks: &ScanChunks) -> Option<Windows> {
        let bounds = |chunk: &ReplicaId| {
            self.store.time_bounds(*chunk, time_limit.time, self.snapshot, self.txn.map(|own| own.txn))
        };
        let bounds = chunks.chunks.iter().map(|chunk| (*chunk, bounds(chunk)));
        let windows = Windows::new(time_limit, &self.predicates, bounds)?;
        self.queue.clear();
        Some(windows)
    }

    /// The windows it reads, and the name of the column they are about.
    pub(crate) fn read_by(&self) -> Option<(&Arc<Windows>, String)> {
        let windows = self.windows.as_ref()?;
        Some((windows, self.schema().field(self.time_at()?).name().clone()))
    }

    /// As it is, but somebody else counts the rows that are left.
    pub(crate) fn counted_above(&self) -> BoundScan {
        BoundScan { counts: false, ..self.again() }
    }

    /// The same rows in as many scans as there are stretches of time in which chunks lie, one after the other by the
    /// column at `time_at`. `None` when there is but one stretch, nobody knows where the rows are, or not all are wanted.
    pub(crate) fn in_sequence(&self, time_at: usize, descending: bool) -> Option<Vec<BoundScan>> {
        let time = self.columns.get(time_at)?.id;
        let all = self.windows.is_none() && self.last_point.is_none() && self.limit.is_none();
        // A transaction with rows of its own may write more while a cursor reads: what it reads must be opened by then.
        if !all || addresses(&self.columns) || self.txn.is_some() {
            return None;
        }
        let bounds = |chunk: &ReplicaId| self.store.time_bounds(*chunk, time, self.snapshot, None);
        let bounds = self.chunks.iter().map(|chunk| Some((*chunk, bounds(chunk)?))).collect::<Option<Vec<_>>>()?;
        let stretches = stretches(bounds, descending);
        let scan = |chunks: Vec<ReplicaId>| {
            let queue = ChunkQueue::new(chunks.iter().copied(), self.queue.streams);
            BoundScan { chunks, queue: Arc::new(queue), ..self.again() }
        };
        (stretches.len() > 1).then(|| stretches.into_iter().map(scan).collect())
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

    /// The same rows, but those that a sort by the column at `at` does not want any more. `None`: it reads to an
    /// end of its own.
    pub(crate) fn bounded(&self, at: usize, sort: impl FnOnce(ColumnId, &Field) -> SortBound) -> Option<BoundScan> {
        let whole = self.last_point.is_none() && self.limit.is_none();
        let column = self.columns.get(at).filter(|_| whole)?;
        let bound = Some(Arc::new(sort(column.id, &column.field)));
        Some(BoundScan { bound, ..self.again() })
    }

    /// The same, but the store may leave out rows that fail `condition`. `None` if it would learn nothing new.
    pub(crate) fn below_filter(&self, condition: &Arc<dyn PhysicalExpr>) -> Option<Plan> {
        let more = self.shortcuts.attempt(Shortcut::ScanPredicates, || {
            let more = operators::scan_predicates(condition, &self.columns, &self.predicates);
            (self.limit.is_none() && !more.is_empty()).then_some(more)
        })?;
        let mut scan = self.again();
        scan.predicates.extend(more);
        Some(Arc::new(scan))
    }

    /// The same without the rows whose metadata the sink takes. `None` if it does not read all rows.
    pub(crate) fn offering(&self, sink: Arc<dyn MetadataSink>) -> Option<BoundScan> {
        let shared = Arc::new(SharedScan { sink: Some(sink), ..SharedScan::default() });
        (self.windows.is_none() && self.limit.is_none()).then(|| BoundScan { shared, ..self.again() })
    }

    /// At least the rows of one chunk that have this value in the column at `at`, all in the first stream.
    pub(crate) fn with_value(&self, chunk: ReplicaId, at: usize, value: i64) -> BoundScan {
        let queue = Arc::new(ChunkQueue::new(std::iter::once(chunk), 1));
        let mut scan = BoundScan { queue, last_point: None, ..self.again() };
        let kind = PredicateKind::OneOf(vec![Scalar::Int(value)]);
        scan.predicates.insert(0, ColumnPredicate { column: self.columns[at].id, kind });
        scan
    }

    /// Begins with the newest chunks, so that the store can skip the history of their series; for first rows, with the oldest.
    fn order_for_last_point(&mut self) {
        let Some(wanted) = &self.last_point else { return };
        self.chunks.sort_by_cached_key(|chunk| {
            let bounds = self.store.time_bounds(*chunk, wanted.time, self.snapshot, None);
            bounds.map(|(min, max)| if wanted.earliest { min } else { !max })
        });
        self.queue.clear();
        self.queue.add(self.chunks.iter().copied());
    }

    /// The same without windows.
    pub(crate) fn at_once(&self) -> BoundScan {
        let queue = ChunkQueue::new(self.chunks.iter().copied(), self.queue.streams);
        BoundScan { windows: None, queue: Arc::new(queue), ..self.again() }
    }

    fn again(&self) -> BoundScan {
        BoundScan {
            chunks: self.chunks.clone(),
            store: Arc::clone(&self.store),
            clock: Arc::clone(&self.clock),
            columns: self.columns.clone(),
            table_oids: Arc::clone(&self.table_oids),
            predicates: self.predicates.clone(),
            last_point: self.last_point.clone(),
            bound: self.bound.clone(),
            windows: self.windows.clone(),
            queue: Arc::clone(&self.queue),
            tally: Arc::clone(&self.tally),
            shared: Arc::clone(&self.shared),
            admission: self.admission.clone(),
            properties: Arc::clone(&self.properties),
            metrics: ExecutionPlanMetricsSet::new(),
            ..*self
        }
    }

    /// What reading took so far.
    pub(crate) fn totals(&self) -> ScanTotals {
        self.tally.totals()
    }

    fn time_at(&self) -> Option<usize> {
        let time = self.windows.as_ref()?.time_limit.time;
        self.columns.iter().position(|column| column.id == time)
    }
}

impl fmt::Debug for BoundScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundScan").field("chunks", &self.chunks).finish_non_exhaustive()
    }
}

impl DisplayAs for BoundScan {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BoundScan: chunks={}", self.chunks.len())
    }
}

impl ExecutionPlan for BoundScan {
    operator_methods!(name("BoundScan"), properties, leaf, no_expressions, metrics);

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = BaselineMetrics::new(&self.metrics, partition);
        let cursor = Cursor {
            store: Arc::clone(&self.store),
            queue: Arc::clone(&self.queue),
            shares: self.windows.is_none() && self.limit.is_none(),
            template: ChunkRequest {
                chunk: ReplicaId(0),
                query: self.query,
                snapshot: self.snapshot,
                txn: self.txn,
                columns: self.columns.clone(),
                table_oids: Arc::clone(&self.table_oids),
                predicates: self.predicates.clone(),
                last_point: self.last_point.clone(),
                bound: self.bound.as_ref().map(|bound| bound.rows.clone()),
                shared: Some(Arc::clone(&self.shared)),
                batch_rows: context.session_config().batch_size(),
                tally: Arc::clone(&self.tally),
            },
            schema: self.schema(),
            window: None,
            rows: None,
            rows_left: self.limit.unwrap_or(usize::MAX),
            cells: 1,
            visited: false,
            ended: false,
            slow: may_wait(self.store.as_ref(), &self.columns),
            clock: Arc::clone(&self.clock),
            admission: self.admission.clone(),
            windows: self.windows.clone(),
            bound: self.bound.clone(),
            predicates: self.predicates.clone(),
            busy: rows.elapsed_compute().clone(),
        };
        let admission = self.admission.clone();
        let lead = self.windows.as_ref().filter(|_| partition == 0).map(|windows| Lead(Arc::clone(windows)));
        let counted = self.windows.clone().filter(|_| self.counts && partition == 0).zip(self.time_at());
        let reading = match &self.windows {
            Some(windows) if partition > 0 => Reading::Waiting(windows.verdict(), Box::new(cursor)),
            _ => Reading::Idle(Box::new(cursor)),
        };
        let (time_at, start) = (self.time_at(), (VecDeque::new(), reading, lead));
        let batches = stream::try_unfold(start, move |(mut ready, mut reading, lead)| {
            let (rows, counted, admission) = (rows.clone(), counted.clone(), admission.clone());
            async move {
                loop {
                    if let Some(batch) = ready.pop_front() {
                        let batch: RecordBatch = batch;
                        rows.record_output(batch.num_rows());
                        if let Some((windows, time_at)) = &counted {
                            windows.count(times(&batch, *time_at));
                        }
                        return Ok(Some((batch, (ready, reading, lead))));
                    }
                    if let Some(admission) = &admission {
                        admission.step().await.map_err(raise)?;
                    }
                    let (batches, mut cursor) = match reading {
                        Reading::Waiting(mut verdict, mut cursor) => {
                            let verdict = verdict.wait_for(|verdict| *verdict != Verdict::Open).await;
                            let Ok(Verdict::Rest(rest)) = verdict.map(|verdict| *verdict) else { return Ok(None) };
                            cursor.enter(rest, time_at);
                            reading = Reading::Idle(cursor);
                            continue;
                        }
                        Reading::Idle(cursor) if cursor.slow => joined(blocking(cursor).await)?,
                        Reading::Idle(cursor) => {
                            // Whoever waits for the thread, or wants to end this, has a chance between two visits.
                            if cursor.visited {
                                tokio::task::yield_now().await;
                            }
                            visit(cursor)?
                        }
                        Reading::Ahead(task) => joined(task.await)?,
                    };
                    if batches.is_empty() && cursor.ended {
                        // All that came before has been through the filters above, and is counted.
                        let next = lead.as_ref().and_then(|lead| lead.0.next(&cursor));
                        let Some(window) = next else { return Ok(None) };
                        cursor.enter(window, time_at);
                        reading = Reading::Idle(cursor);
                        continue;
                    }
                    ready = batches;
                    reading = if cursor.slow { Reading::Ahead(blocking(cursor)) } else { Reading::Idle(cursor) };
                }
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
