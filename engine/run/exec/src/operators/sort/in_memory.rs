//! A sort in memory, by keys that are bytes (`grouping::sort`). What does not fit is left to DataFusion's sort.
//!
//! With a large limit it needs no heap. Whenever it holds twice the rows that are wanted, it selects the better half. The last of
//! those rejects later rows, and bounds the scan.

use super::top_rows::publish;
use crate::bind::BoundScan;
use crate::columns::sort::{Entry, first_rows, in_order};
use crate::operators::buckets::{taken, with_columns};
use crate::operators::feed::Feed;
use crate::operators::substitute::{Operator, Run};
use crate::pool::fan_in;
use arrow::array::RecordBatch;
use arrow::compute::interleave_record_batch;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr};
use datafusion::physical_plan::metrics::MetricValue;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use functions::raise;
use futures::{StreamExt, TryStreamExt, stream};
use proto::footprint::{detached, slices};
use resources::bytes_of;
use semantics::plans::TreeWalk;
use std::collections::HashMap;
use std::sync::Arc;

/// Sorting them takes about a second, in which nobody can cancel it.
const ROWS_MAX: usize = 8 << 20;
/// For a lower limit, DataFusion's heap stays in the cache and bounds the scan sooner.
const LIMIT_MIN: usize = 2048;
/// A merge reserves four batches for each of its files. With memory for so many, it leaves three quarters to other operators.
const BATCHES_PER_FILE: usize = 16;

#[derive(Clone)]
pub(crate) struct Sort {
    order: LexOrdering,
    fields: Vec<SortField>,
    limit: Option<usize>,
    /// The condition that a best-first scan follows.
    bound: Option<Arc<dyn PhysicalExpr>>,
}

impl Sort {
    /// `None` for a sort with a small limit, of rows that are in order already, or by types without such bytes.
    pub fn of(sort: &SortExec) -> Result<Option<Sort>> {
        let limit = sort.fetch();
        // With a limit, DataFusion stops early if the rows are sorted by the first key.
        let helpful = sort.expr().iter().take(if limit.is_some() { 1 } else { usize::MAX }).cloned();
        if limit.is_some_and(|limit| limit < LIMIT_MIN)
            || sort.input().equivalence_properties().ordering_satisfy(helpful)?
        {
            return Ok(None);
        }
        let has_scan = limit.is_some() && sort.input().exists(|node| Ok(node.is::<BoundScan>()))?;
        let bound = sort.dynamic_expressions_produced().pop().filter(|_| has_scan);
        let schema = sort.schema();
        let fields =
            sort.expr().iter().map(|key| Ok(SortField::new_with_options(key.expr.data_type(&schema)?, key.options)));
        let fields = fields.collect::<Result<Vec<_>>>()?;
        let fits = RowConverter::supports_fields(&fields) && !schema.fields().is_empty();
        Ok(fits.then(|| Sort { order: sort.expr().clone(), fields, limit, bound }))
    }
}

impl Operator for Sort {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let schema = Arc::clone(&run.schema);
        let sorted = sorted(self.clone(), input, run);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::once(sorted).try_flatten())))
    }
}

/// The rows that a stream holds, in the order in which they came.
struct Held {
    sort: Sort,
    converter: RowConverter,
    batches: Vec<RecordBatch>,
    keys: Vec<Rows>,
    rows_count: usize,
    bytes: usize,
    /// Only rows before this key can still be wanted.
    last_key: Option<Vec<u8>>,
}

impl Held {
    fn add(&mut self, batch: RecordBatch) -> Result<()> {
        let columns = self.sort.order.iter().map(|key| key.expr.evaluate(&batch)?.into_array(batch.num_rows()));
        let keys = self.converter.convert_columns(&columns.collect::<Result<Vec<_>>>()?)?;
        match &self.last_key {
            Some(last) => {
                let wanted = keys.iter().map(|key| key.data() < &last[..]).collect();
                self.push_where(&batch, &keys, wanted)?;
            }
            None => self.push(batch, keys),
        }
        // The first bound comes as early as it can.
        let factor = if self.last_key.is_some() { 2 } else { 1 };
        self.sort
            .limit
            .filter(|limit| self.rows_count / factor >= *limit)
            .map_or(Ok(()), |limit| self.keep_first(limit))
    }

    fn push(&mut self, batch: RecordBatch, keys: Rows) {
        self.bytes += bytes_of(&batch) + keys.size() + batch.num_rows() * size_of::<Entry>();
        self.rows_count += batch.num_rows();
        self.batches.push(batch);
        self.keys.push(keys);
    }

    fn push_where(&mut self, batch: &RecordBatch, keys: &Rows, wanted: Vec<bool>) -> Result<()> {
        let rows: Vec<u32> = (0..).zip(wanted).filter_map(|(row, is_wanted)| is_wanted.then_some(row)).collect();
        if !rows.is_empty() {
            let own = rows.iter().map(|row| keys.row(*row as usize));
            let mut kept = self.converter.empty_rows(rows.len(), own.clone().map(|key| key.data().len()).sum());
            own.for_each(|key| kept.push(key));
            self.push(taken(batch, rows)?, kept);
        }
        Ok(())
    }

    fn keep_first(&mut self, count: usize) -> Result<()> {
        let (batches, keys) = (std::mem::take(&mut self.batches), std::mem::take(&mut self.keys));
        let first = first_rows(&keys, count);
        let last = keys[first[count - 1].batch as usize].row(first[count - 1].row as usize);
        if let Some(bound) = &self.sort.bound {
            publish(bound, self.sort.order.first(), &self.converter.convert_rows([last])?[0])?;
        }
        (self.rows_count, self.bytes, self.last_key) = (0, 0, Some(last.data().to_vec()));
        let mut wanted: Vec<Vec<bool>> = keys.iter().map(|keys| vec![false; keys.num_rows()]).collect();
        first.iter().for_each(|entry| wanted[entry.batch as usize][entry.row as usize] = true);
        batches
            .into_iter()
            .zip(keys)
            .zip(wanted)
            .try_for_each(|((batch, keys), wanted)| self.push_where(&batch, &keys, wanted))
    }
}

async fn sorted(sort: Sort, mut input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
    let memory = MemoryConsumer::new(format!("Sort[{}]", run.stream)).with_can_spill(true);
    let (memory, converter) = (memory.register(run.context.memory_pool()), RowConverter::new(sort.fields.clone())?);
    let mut held =
        Held { sort, converter, batches: Vec::new(), keys: Vec::new(), rows_count: 0, bytes: 0, last_key: None };
    while let Some(batch) = input.try_next().await? {
        let busy = run.metrics.elapsed_compute().timer();
        held.add(batch)?;
        busy.done();
        if held.rows_count > ROWS_MAX || memory.try_resize(held.bytes).is_err() {
            let row_bytes = held.batches.iter().map(bytes_of).sum::<usize>() / held.rows_count.max(1);
            let all = stream::iter(held.batches).map(Ok).chain(input);
            let all = Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&run.schema), all));
            drop((held.keys, memory));
            let spilling = external(held.sort, all, row_bytes, &run)?;
            let counted = spilling.inspect_ok(move |batch| run.metrics.record_output(batch.num_rows()));
            return Ok(Box::pin(RecordBatchStreamAdapter::new(counted.get_ref().schema(), counted)));
        }
    }
    let busy = run.metrics.elapsed_compute().timer();
    let mut entries = in_order(&held.keys, std::iter::once(0..held.rows_count));
    entries.truncate(held.sort.limit.unwrap_or(usize::MAX));
    memory.shrink(held.keys.iter().map(Rows::size).sum());
    busy.done();
    Ok(gathered(held.batches, entries, memory, run))
}

/// DataFusion's sort, which spills unless it has a limit. What it spills and its time count as the run's.
///
/// It fails on a batch that does not fit, so those that it reads and writes are kept small. A row has about `row_bytes`.
fn external(
    sort: Sort,
    rows: SendableRecordBatchStream,
    row_bytes: usize,
    run: &Run,
) -> Result<SendableRecordBatchStream> {
    let bytes_max = match run.context.memory_pool().memory_limit() {
        MemoryLimit::Finite(bytes) => bytes / (fan_in(bytes) * BATCHES_PER_FILE),
        MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
    };
    let cut =
        rows.map_ok(move |batch| stream::iter(slices(batch, bytes_max)).map(|rows| detached(&rows).map_err(raise)));
    let rows = with_columns(Arc::clone(&run.schema), cut.try_flatten());
    let batch_rows = (bytes_max / row_bytes.max(1)).clamp(1, run.batch_rows());
    let (config, runtime) =
        (run.context.session_config().clone().with_batch_size(batch_rows), run.context.runtime_env());
    let (scalar, higher, aggregate, window) = (HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new());
    let context = TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, runtime);
    let sort = SortExec::new(sort.order, Feed::of(rows)).with_fetch(sort.limit);
    let output = sort.execute(0, Arc::new(context))?;
    for metric in sort.metrics().unwrap_or_default().iter() {
        if matches!(metric.value(), MetricValue::SpilledBytes(_) | MetricValue::ElapsedCompute(_)) {
            run.all_metrics.register(Arc::clone(metric));
        }
    }
    Ok(output)
}

fn gathered(
    batches: Vec<RecordBatch>,
    entries: Vec<Entry>,
    memory: MemoryReservation,
    run: Run,
) -> SendableRecordBatchStream {
    let (schema, batch_rows) = (Arc::clone(&run.schema), run.batch_rows());
    let output = stream::iter((0..entries.len()).step_by(batch_rows)).map(move |start| {
        let (_held, _busy) = (&memory, run.metrics.elapsed_compute().timer());
        let places = entries[start..].iter().take(batch_rows).map(|entry| (entry.batch as usize, entry.row as usize));
        let batch = interleave_record_batch(&batches.iter().collect::<Vec<_>>(), &places.collect::<Vec<_>>())?;
        run.metrics.record_output(batch.num_rows());
        Ok(batch)
    });
    datafusion::physical_plan::coop::make_cooperative(Box::pin(RecordBatchStreamAdapter::new(schema, output)))
}
