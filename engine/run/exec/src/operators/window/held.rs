//! The rows that windows hold. DataFusion counts none of them as memory, and reads its whole input for a function that needs
//! only a whole window partition.
//!
//! They cannot spill, so they may take whatever the process has left. In the pool of queries they would starve the sorts around them.

use crate::operators::buckets::{Batches, taken, with_columns};
use crate::operators::feed::Feed;
use crate::operators::repeats::{constants_bytes, default_of};
use crate::operators::substitute::{Operator, Run, SubstituteExec};
use aggregates::windows::frames::{FramedCall, WindowRows};
use aggregates::windows::positions::PositionCall;
use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::{SortColumn, concat, concat_batches};
use datafusion::common::Result;
use datafusion::common::utils::evaluate_partition_ranges;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use functions::error::raise;
use functions::scalar::copies::{Copies, may_be_long};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::budget::{Held, Pressure};
use proto::footprint::array_bytes;
use resources::bytes_of;
use resources::queue::Meter;
use semantics::plans::{Plan, replace_input};
use std::ops::Range;
use std::sync::Arc;

/// A window that holds less is never refused.
const SMALL_BYTES_MAX: usize = 4 << 20;
/// An accumulator costs as much as finding the frames of so many rows.
const ACCUMULATOR_ROWS: usize = 128;
const PURPOSE: &str = "a window partition";

/// `None` unless `node` is one of DataFusion's windows.
pub(crate) fn in_place_of(node: &Plan, input: &Plan) -> Option<Plan> {
    let input = Arc::clone(input);
    match node.downcast_ref::<WindowAggExec>() {
        Some(window) => Some(SubstituteExec::plan(node, input, WholePartitions(window.window_expr().into()))),
        None => node.is::<BoundedWindowAggExec>().then(|| SubstituteExec::plan(node, input, Bounded(Arc::clone(node)))),
    }
}

/// Runs a `window` over `input`. The rows that have entered it and not left count as memory when it asks for more.
pub(super) fn counted(
    input: SendableRecordBatchStream,
    context: &TaskContext,
    window: impl FnOnce(SendableRecordBatchStream) -> Result<SendableRecordBatchStream>,
) -> Result<SendableRecordBatchStream> {
    let meter = context.session_config().get_extension::<Meter>();
    let held = Arc::new(Mutex::new((0_usize, 0_usize, Held::default())));
    let leaving = Arc::clone(&held);
    let enter = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
        let (batch, (rows_count, bytes, memory)) = (batch?, &mut *held.lock());
        memory.resize(*bytes);
        meter.iter().for_each(|meter| meter.note_unreserved(*bytes));
        if *bytes > SMALL_BYTES_MAX {
            Pressure::now().check(PURPOSE).map_err(raise)?;
        }
        *rows_count += batch.num_rows();
        *bytes += bytes_of(&batch);
        Ok(batch)
    };
    let leave = move |batch: &RecordBatch| {
        let (rows_count, bytes, _) = &mut *leaving.lock();
        let row_bytes = *bytes / (*rows_count).max(1);
        *rows_count = rows_count.saturating_sub(batch.num_rows());
        *bytes = *rows_count * row_bytes;
    };
    let output = window(with_columns(input.schema(), input.map(enter)))?;
    Ok(with_columns(output.schema(), output.inspect_ok(leave)))
}

/// DataFusion's operator for frames that end before their window partition does.
struct Bounded(Plan);

impl Operator for Bounded {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        counted(input, &run.context, |input| {
            let feed = Feed::like(self.0.children()[0]);
            feed.put(run.stream, input);
            let window = replace_input(&self.0, feed as Plan)?;
            let output = window.execute(run.stream, Arc::clone(&run.context))?;
            window.metrics().unwrap_or_default().iter().for_each(|metric| run.all_metrics.register(Arc::clone(metric)));
            Ok(output)
        })
    }
}

/// Computes each window partition as soon as it has ended. Its input is sorted by them.
#[derive(Clone)]
struct WholePartitions(Arc<[Arc<dyn WindowExpr>]>);

impl Operator for WholePartitions {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let (window, context, schema) = (self.clone(), Arc::clone(&run.context), Arc::clone(&run.schema));
        counted(input, &context, |input| {
            let mut open = Vec::new();
            let blocks = input.map_ok(Some).chain(stream::iter([Ok(None)])).map(move |batch| -> Result<Batches> {
                let ended = match batch? {
                    Some(batch) => window.ended_by(batch, &mut open)?,
                    None => std::mem::take(&mut open),
                };
                window.computed(ended, &run)
            });
            Ok(with_columns(schema, blocks.try_flatten()))
        })
    }
}

impl WholePartitions {
    /// Adds `batch` to the rows of the `open` window partition, and takes out those of all but the last one.
    fn ended_by(&self, batch: RecordBatch, open: &mut Vec<RecordBatch>) -> Result<Vec<RecordBatch>> {
        let Some(last) = self.partitions(&batch)?.pop().filter(|last| !last.is_empty()) else { return Ok(Vec::new()) };
        if let Some(before) = open.last().filter(|_| last.start == 0) {
            let seam = concat_batches(batch.schema_ref(), &[before.slice(0, 1), batch.slice(0, 1)])?;
            if self.partitions(&seam)?.len() == 1 {
                open.push(batch);
                return Ok(Vec::new());
            }
        }
        open.extend((last.start > 0).then(|| batch.slice(0, last.start)));
        Ok(std::mem::replace(open, vec![batch.slice(last.start, last.len())]))
    }

    fn partitions(&self, rows: &RecordBatch) -> Result<Vec<Range<usize>>> {
        let keys = Copies::default().columns(self.0[0].partition_by(), rows)?;
        let keys = keys.into_iter().map(|values| SortColumn { values, options: None }).collect::<Vec<_>>();
        evaluate_partition_ranges(rows.num_rows(), &keys)
    }

    fn computed(&self, batches: Vec<RecordBatch>, run: &Run) -> Result<Batches> {
        let Some(first) = batches.first() else { return Ok(stream::empty().boxed()) };
        let _busy = run.metrics.elapsed_compute().timer();
        let copy_bytes = batches.iter().map(bytes_of).sum::<usize>();
        if copy_bytes > SMALL_BYTES_MAX {
            Pressure::of_growth(0, copy_bytes).check(PURPOSE).map_err(raise)?;
        }
        let rows = concat_batches(first.schema_ref(), &batches)?;
        drop(batches);
        let (partitions, mut columns) = (self.partitions(&rows)?, rows.columns().to_vec());
        let mut begins = vec![false; rows.num_rows()];
        partitions.iter().for_each(|own| begins[own.start] = true);
        let are_small = rows.num_rows() < partitions.len() * ACCUMULATOR_ROWS;
        let mut copies = Copies::default();
        for function in self.0.iter() {
            let mut exprs = function.expressions();
            exprs.extend(default_of(function));
            exprs.extend(function.order_by().iter().map(|key| Arc::clone(&key.expr)));
            copies.add(rows.num_rows(), rows.num_rows().saturating_mul(constants_bytes(&exprs, &rows)))?;
            if let Some(mut call) = PositionCall::of(function) {
                columns.push(call.values(&rows, 0..rows.num_rows(), &begins)?);
                continue;
            }
            let call = FramedCall::of(function, rows.schema_ref());
            if let Some(call) = call.filter(|call| are_small || !call.is_of_whole_partitions()) {
                let mut cursor = call.start();
                cursor.find(&WindowRows { batch: &rows, begins: &begins, done: 0, is_complete: true })?;
                columns.push(cursor.values(&rows, rows.num_rows())?);
                continue;
            }
            let values = partitions.iter().map(|own| -> Result<ArrayRef> {
                let values = function.evaluate(&rows.slice(own.start, own.len()))?;
                if partitions.len() > 1 && may_be_long(values.data_type()) {
                    copies.add(own.len(), array_bytes(values.as_ref()))?;
                }
                Ok(values)
            });
            let values = values.collect::<Result<Vec<_>>>()?;
            columns.push(concat(&values.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?);
        }
        run.metrics.record_output(rows.num_rows());
        Ok(in_batches(RecordBatch::try_new(Arc::clone(&run.schema), columns)?, run.batch_rows()))
    }
}

pub(super) fn in_batches(all: RecordBatch, batch_rows: usize) -> Batches {
    if all.num_rows() <= 2 * batch_rows {
        return stream::iter([Ok(all)]).boxed();
    }
    // Copies, because operators count a slice as all of its batch.
    let end = all.num_rows() as u32;
    let starts = stream::iter((0..end).step_by(batch_rows));
    starts.map(move |start| taken(&all, (start..end).take(batch_rows).collect())).boxed()
}
