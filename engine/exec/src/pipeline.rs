//! A light fragment without joins and groups, as a list of steps that all its runs share. A run makes no operator and no stream: it
//! puts its values into the expressions, and takes each batch through the steps. A sort or an aggregate gets all rows as one batch.
//!
//! It is for few rows. A run that meets more, takes long or fails is given up, and the fragment's operators repeat it. So they alone
//! report errors.

use crate::bind::scan_columns;
use crate::cursor::may_wait;
use crate::fragment::metrics::{FragmentMetrics, OperatorMetrics};
use crate::fragment::scan::ChunkScan;
use crate::operators::{filter_ranges, in_turn, passed, scan_predicates};
use crate::store::{ChunkRequest, ChunkStore, ScanColumn};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::compute::concat_batches;
use datafusion::common::Result;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr};
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, aggregate_expressions, create_accumulators, finalize_aggregation,
};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::{SortExec, sort_batch};
use parameter::{Values, with_values};
use proto::{Clock, FragmentRequest, ReplicaId, ScanChunks, SharedScan, Shortcut, in_place};
use resources::bytes_of;
use semantics::plans::Plan;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// With more rows from the scan, the kernels and dictionaries of the operators pay.
const ROWS_MAX: usize = 512;
/// As for operators: the store filters so many rows at a time.
const BATCH_ROWS: usize = 8 << 10;
/// The rows in hand are not counted as memory of their query.
const BYTES_MAX: usize = 32 << 10;
/// If a sort or an aggregate needs more rows of segments, its operator may save pages by their statistics.
const ROWS_READ_MAX: u64 = 8 << 10;

pub(crate) struct Pipeline {
    scan: ChunkScan,
    columns: Vec<ScanColumn>,
    /// One for each operator, from the scan upwards.
    steps: Vec<Step>,
}

struct Step {
    plan: Plan,
    kind: Kind,
    exprs: Vec<Expr>,
    skip: usize,
    fetch: Option<usize>,
}

enum Kind {
    /// It passes these columns on, or all.
    Filter(Option<Vec<usize>>),
    Projection,
    Sort(LexOrdering),
    /// The arguments of each call.
    Aggregate(Vec<Vec<Expr>>),
    Unchanged,
}

/// A step in one run.
struct Progress<'a> {
    step: &'a Step,
    exprs: Vec<Expr>,
    skip: usize,
    rows_count: usize,
}

impl Pipeline {
    /// `plan` is light, and has one stream.
    pub fn of(plan: &Plan) -> Option<Pipeline> {
        let mut step =
            Step { plan: Arc::clone(plan), kind: Kind::Unchanged, exprs: Vec::new(), skip: 0, fetch: plan.fetch() };
        if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
            let (columns, steps) = (scan_columns(scan).ok()?, vec![Step { fetch: scan.limit, ..step }]);
            let is_plain = scan.last_point.is_none() && scan.first_buckets.is_none();
            return is_plain.then(|| Pipeline { scan: scan.clone(), columns, steps });
        }
        let [input] = plan.children()[..] else { return None };
        // The operators also tell the scan of a condition that lies above a projection.
        if let Some(filter) = plan.downcast_ref::<FilterExec>().filter(|_| !input.is::<ProjectionExec>()) {
            step.kind = Kind::Filter(filter.projection().as_deref().map(<[usize]>::to_vec));
            step.exprs.push(Arc::clone(filter.predicate()));
        } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            step.kind = Kind::Projection;
            step.exprs.extend(projection.expr().iter().map(|column| Arc::clone(&column.expr)));
        } else if let Some(limit) = plan.downcast_ref::<GlobalLimitExec>() {
            (step.skip, step.fetch) = (limit.skip(), limit.fetch());
        } else if let Some(sort) = plan.downcast_ref::<SortExec>() {
            step.kind = Kind::Sort(sort.expr().clone());
        } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>().filter(|aggregate| is_simple(aggregate)) {
            step.kind = Kind::Aggregate(aggregate_expressions(aggregate.aggr_expr(), aggregate.mode(), 0).ok()?);
        } else if !matches!(
            plan.name(),
            "CoalescePartitionsExec" | "CooperativeExec" | "LocalLimitExec" | "SortPreservingMergeExec"
        ) {
            return None;
        }
        let mut pipeline = Pipeline::of(input)?;
        pipeline.steps.push(step);
        Some(pipeline)
    }

    /// Whether it sorts or aggregates. Its operators may then need far fewer rows than it would read.
    fn holds_rows(&self) -> bool {
        self.streaming_count() < self.steps.len()
    }

    fn streaming_count(&self) -> usize {
        self.steps.iter().take_while(|step| !matches!(step.kind, Kind::Sort(_) | Kind::Aggregate(_))).count()
    }

    /// The rows of the answer, if it has any, and its metrics. `None`: the run is given up.
    pub fn run(
        &self,
        request: &FragmentRequest,
        store: &dyn ChunkStore,
        clock: &dyn Clock,
    ) -> Option<(Option<RecordBatch>, FragmentMetrics)> {
        let started = clock.elapsed();
        let chunks = request.scans.iter().find(|chunks| chunks.scan == self.scan.scan);
        let chunks =
            chunks.filter(|it| !may_wait(store, &self.columns) && (it.chunks.len() <= 1 || !self.holds_rows()))?;
        let mut steps = self.with_values(&parameter::decode(&request.values).ok()?).ok()?;
        let wanted = self.chunk_request(request, chunks, steps.get(1));
        wanted.tally.chunks_wanted.add(chunks.chunks.len());
        for filter in steps.iter_mut().filter(|it| matches!(it.step.kind, Kind::Filter(_))) {
            filter.exprs[0] = in_turn(&filter.exprs[0]);
        }

        let (streaming, holding) = steps.split_at_mut(self.streaming_count());
        let is_in_time = || clock.elapsed().saturating_sub(started) <= in_place::TIME_MAX;
        let (mut answer, mut room) = (Vec::new(), BYTES_MAX);
        'chunks: for chunk in &chunks.chunks {
            is_in_time().then_some(())?;
            for batch in store.scan(wanted.of_chunk(*chunk).ok()?, 1).ok()?.into_iter().flatten() {
                let batch = streaming[0].take(batch.ok()?).ok()?;
                (streaming[0].rows_count <= ROWS_MAX && is_in_time()).then_some(())?;
                let batch = streaming[1..].iter_mut().try_fold(batch, |batch, step| step.take(batch)).ok()?;
                if batch.num_rows() > 0 {
                    room = room.checked_sub(bytes_of(&batch))?;
                    answer.push(batch);
                }
                if streaming.iter().any(|it| it.step.fetch == Some(it.rows_count)) {
                    break 'chunks;
                }
            }
        }

        (holding.is_empty() || wanted.tally.totals().rows_read <= ROWS_READ_MAX).then_some(())?;
        let rows = match answer.len() {
            1 => answer.pop()?,
            _ => concat_batches(&streaming.last()?.step.plan.schema(), &answer).ok()?,
        };
        let rows = holding.iter_mut().try_fold(rows, |rows, step| step.take(rows)).ok()?;
        let operators = steps.iter().enumerate().rev().map(|(at, progress)| OperatorMetrics {
            name: progress.step.plan.name().to_owned(),
            rows: Some(progress.rows_count as u64),
            busy_us: None,
            spilled_bytes: None,
            scan: (at == 0).then(|| wanted.tally.totals()),
        });
        let elapsed_us = clock.elapsed().saturating_sub(started).as_micros() as u64;
        Some(((rows.num_rows() > 0).then_some(rows), FragmentMetrics { elapsed_us, operators: operators.collect() }))
    }

    fn with_values(&self, values: &dyn Values) -> Result<Vec<Progress<'_>>> {
        let steps = self.steps.iter().enumerate().map(|(at, step)| {
            let exprs = step.exprs.iter().map(|expr| with_values(expr, &self.steps[at - 1].plan.schema(), values));
            Ok(Progress { step, exprs: exprs.collect::<Result<_>>()?, skip: step.skip, rows_count: 0 })
        });
        steps.collect()
    }

    /// `above` is the step right above the scan. The store learns of no other filter, which might lie above a row-level policy.
    fn chunk_request(&self, request: &FragmentRequest, chunks: &ScanChunks, above: Option<&Progress>) -> ChunkRequest {
        let (mut predicates, mut shared) = (chunks.predicates.clone(), SharedScan::default());
        if let Some(Progress { step: Step { kind: Kind::Filter(output), .. }, exprs, .. }) = above
            && self.scan.limit.is_none()
            && request.shortcuts.allows(Shortcut::ScanPredicates)
        {
            predicates.extend(scan_predicates(&exprs[0], &self.columns, &chunks.predicates));
            shared.ranges = filter_ranges(&exprs[0], &self.columns, output.as_deref()).into();
        }
        ChunkRequest {
            chunk: ReplicaId(0),
            query: request.query,
            snapshot: chunks.as_of.unwrap_or(request.snapshot),
            txn: request.txn.filter(|_| chunks.as_of.is_none()),
            columns: self.columns.clone(),
            table_oids: Arc::clone(&self.scan.table_oids),
            node_number: request.node_number,
            predicates,
            last_point: None,
            bound: None,
            shared: Some(Arc::new(shared)),
            batch_rows: BATCH_ROWS,
            tally: Arc::default(),
        }
    }
}

impl Progress<'_> {
    /// An empty batch passes as it is, except through an aggregate.
    fn take(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        let given = batch.num_rows();
        let (columns, count) = match &self.step.kind {
            Kind::Aggregate(arguments) => (aggregated(&self.step.plan, arguments, &batch)?, 1),
            _ if given == 0 => return Ok(batch),
            Kind::Filter(output) => parts(passed(batch, &self.exprs[0], output.as_deref())?),
            Kind::Projection => (evaluated(&self.exprs, &batch)?, given),
            Kind::Sort(order) => parts(sort_batch(&batch, order, self.step.fetch)?),
            Kind::Unchanged => parts(batch),
        };
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        let batch = RecordBatch::try_new_with_options(self.step.plan.schema(), columns, &options)?;
        let skipped = self.skip.min(count);
        let kept = (count - skipped).min(self.step.fetch.map_or(usize::MAX, |fetch| fetch - self.rows_count));
        self.skip -= skipped;
        self.rows_count += kept;
        Ok(if kept < count { batch.slice(skipped, kept) } else { batch })
    }
}

fn is_simple(aggregate: &AggregateExec) -> bool {
    aggregate.group_expr().is_true_no_grouping()
        && aggregate.filter_expr().iter().all(Option::is_none)
        && aggregate.aggr_expr().iter().all(|call| !call.is_distinct() && call.order_bys().is_empty())
}

fn aggregated(plan: &Plan, arguments: &[Vec<Expr>], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    let aggregate = plan.downcast_ref::<AggregateExec>().expect("the step was made of one");
    let mut accumulators = create_accumulators(aggregate.aggr_expr())?;
    for (accumulator, arguments) in accumulators.iter_mut().zip(arguments).filter(|_| batch.num_rows() > 0) {
        let values = evaluated(arguments, batch)?;
        match aggregate.mode().input_mode() {
            AggregateInputMode::Raw => accumulator.update_batch(&values)?,
            AggregateInputMode::Partial => accumulator.merge_batch(&values)?,
        }
    }
    finalize_aggregation(&mut accumulators, aggregate.mode())
}

fn evaluated(exprs: &[Expr], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    exprs.iter().map(|expr| expr.evaluate(batch)?.into_array_of_size(batch.num_rows())).collect()
}

fn parts(batch: RecordBatch) -> (Vec<ArrayRef>, usize) {
    let (_, columns, rows_count) = batch.into_parts();
    (columns, rows_count)
}
