//! `row_number`, `rank`, `dense_rank`, `lag`, `lead` and the `aggregates` over sorted rows, a batch at a time, however many
//! window partitions it has. DataFusion keeps a state for each partition, which costs microseconds: as much as hundreds of rows.

use super::aggregates::{Frame, Running, WindowAggregate};
use super::held::counted;
use crate::operators::substitute::{Operator, Run};
use arrow::array::{ArrayRef, BooleanArray, RecordBatch, Scalar, UInt32Array, UInt64Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{concat_batches, partition, take};
use arrow::datatypes::DataType;
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::InputOrderMode;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowUDFExpr};
use futures::{TryStreamExt, stream};
use std::ops::Range;
use std::sync::Arc;

/// So many rows are carried from batch to batch at most, each way.
const OFFSET_MAX: usize = 1024;

type Expr = Arc<dyn PhysicalExpr>;

#[derive(Clone)]
pub(crate) struct WindowFunctions {
    partition_by: Vec<Expr>,
    functions: Vec<Function>,
}

#[derive(Clone)]
enum Function {
    RowNumber,
    Aggregate(WindowAggregate),
    Rank {
        order_by: Vec<Expr>,
        is_dense: bool,
    },
    /// The value so many rows later, or earlier; the default where the window partition has no such row.
    Shift {
        value: Expr,
        rows: isize,
        default: ArrayRef,
    },
}

impl WindowFunctions {
    /// `None` unless it has only these functions, over rows that are sorted by their window partition.
    pub fn of(window: &BoundedWindowAggExec) -> Option<WindowFunctions> {
        let partition_by = window.window_expr().first()?.partition_by().to_vec();
        let is_plain = |function: &Arc<dyn WindowExpr>| {
            // Carried rows are computed twice.
            let (arguments, order) = (function.expressions(), function.order_by().iter().map(|key| &key.expr));
            function.partition_by() == partition_by
                && !partition_by.iter().chain(&arguments).chain(order).any(is_volatile)
        };
        if window.input_order_mode != InputOrderMode::Sorted || !window.window_expr().iter().all(is_plain) {
            return None;
        }
        let functions = window.window_expr().iter().map(Function::of).collect::<Option<_>>()?;
        Some(WindowFunctions { partition_by, functions })
    }

    /// How many rows before a row decide its values, and how many behind it.
    fn reach(&self) -> (usize, usize) {
        self.functions.iter().fold((1, 0), |(before, behind), function| match function {
            Function::Shift { rows: rows @ ..0, .. } => (before.max(rows.unsigned_abs()), behind),
            Function::Shift { rows, .. } => (before, behind.max(rows.unsigned_abs())),
            Function::Aggregate(WindowAggregate { frame: Frame::Moving { before: back, behind: ahead }, .. }) => {
                (before.max(*back), behind.max(*ahead))
            }
            _ => (before, behind),
        })
    }

    /// For each function whose frame ends with the last peer, which rows begin a set of peers.
    fn peers(&self, rows: &RecordBatch) -> Result<Vec<Option<Vec<bool>>>> {
        let peers = self.functions.iter().map(|function| match function {
            Function::Aggregate(WindowAggregate { frame: Frame::UpToLastPeer(keys), .. }) if rows.num_rows() > 0 => {
                changes(keys, rows).map(Some)
            }
            _ => Ok(None),
        });
        peers.collect()
    }
}

impl Function {
    fn of(function: &Arc<dyn WindowExpr>) -> Option<Function> {
        if let Some(aggregate) = WindowAggregate::of(function) {
            return Some(Function::Aggregate(aggregate));
        }
        let call = function.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr();
        let udf = call.as_any().downcast_ref::<WindowUDFExpr>()?;
        let name = udf.fun().name();
        let ty = function.field().ok()?.data_type().clone();
        let order_by = function.order_by().iter().map(|key| Arc::clone(&key.expr)).collect();
        match (name, &ty) {
            ("row_number", DataType::UInt64) => Some(Function::RowNumber),
            ("rank" | "dense_rank", DataType::UInt64) => Some(Function::Rank { order_by, is_dense: name != "rank" }),
            ("lag" | "lead", _) if ty != DataType::Null => {
                let offset = match udf.args().get(1).map(|offset| offset.downcast_ref::<Literal>()) {
                    None => 1,
                    Some(offset) => i64::try_from(offset?.value().cast_to(&DataType::Int64).ok()?).ok()?,
                };
                let offset = isize::try_from(offset.unsigned_abs()).ok()?;
                // Only the evaluator knows the default, and which way it looks. With IGNORE NULLS it needs all rows.
                let (mut evaluator, row) = (call.create_evaluator().ok()?, 2 * OFFSET_MAX);
                let is_near = evaluator.get_range(row, 2 * row).ok()?.len() <= OFFSET_MAX + 1;
                let rows = if evaluator.is_causal() { -offset } else { offset };
                let alone = ScalarValue::try_from(&ty).ok()?.to_array().ok()?;
                let default = evaluator.evaluate_all(&[alone], 1).ok()?;
                let value = Arc::clone(function.expressions().first()?);
                (is_near && rows.unsigned_abs() <= OFFSET_MAX).then_some(Function::Shift { value, rows, default })
            }
            _ => None,
        }
    }
}

impl Operator for WindowFunctions {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let schema = Arc::clone(&run.schema);
        let (carried, ranks) = (RecordBatch::new_empty(input.schema()), vec![0; self.functions.len()]);
        let running = self.functions.iter().map(|_| Running::default()).collect();
        counted(input, &Arc::clone(&run.context), |input| {
            let (window, input) = (self.clone(), Some(input));
            let work = Work { window, input, carried, done: 0, row_number: 0, ranks, running, run };
            let batches =
                stream::try_unfold(work, |mut work| async move { Ok(work.next().await?.map(|batch| (batch, work))) });
            Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
        })
    }
}

struct Work {
    window: WindowFunctions,
    /// `None` once it has ended.
    input: Option<SendableRecordBatchStream>,
    /// The last rows that have left, `done` of them, and those that wait for later ones.
    carried: RecordBatch,
    done: usize,
    /// Of the last row that has left; a rank for each function.
    row_number: u64,
    ranks: Vec<u64>,
    running: Vec<Running>,
    run: Run,
}

impl Work {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let (before, behind) = self.window.reach();
        while self.input.is_some() {
            let batches = self.read().await?;
            let metrics = self.run.metrics.clone();
            let _busy = metrics.elapsed_compute().timer();
            let rows = concat_batches(batches.last().unwrap_or(&self.carried).schema_ref(), &batches)?;
            let peers = self.window.peers(&rows)?;
            let last_peers =
                peers.iter().flatten().filter_map(|peers| Some(peers.iter().rev().position(|begins| *begins)? + 1));
            let waiting = if self.input.is_some() { last_peers.fold(behind, usize::max) } else { 0 };
            let ready = self.done..rows.num_rows().saturating_sub(waiting).max(self.done);
            let kept = ready.end.saturating_sub(before);
            (self.carried, self.done) = (rows.slice(kept, rows.num_rows() - kept), ready.end - kept);
            if !ready.is_empty() {
                metrics.record_output(ready.len());
                return self.computed(&rows, ready, &peers).map(Some);
            }
        }
        Ok(None)
    }

    /// The carried rows and the next ones. It reads at least as many as are waiting, so that a long set of peers is not copied
    /// again for each batch.
    async fn read(&mut self) -> Result<Vec<RecordBatch>> {
        let mut batches = Vec::from_iter((self.carried.num_rows() > 0).then(|| self.carried.clone()));
        let mut wanted = (self.carried.num_rows() - self.done).max(1);
        while wanted > 0
            && let Some(input) = &mut self.input
        {
            let Some(batch) = input.try_next().await? else {
                self.input = None;
                break;
            };
            wanted = wanted.saturating_sub(batch.num_rows());
            batches.push(batch);
        }
        Ok(batches)
    }

    /// The `ready` ones of the rows with their values. The first of the rows is among them only if no row came before it.
    fn computed(
        &mut self,
        rows: &RecordBatch,
        ready: Range<usize>,
        peers: &[Option<Vec<bool>>],
    ) -> Result<RecordBatch> {
        let begins = changes(&self.window.partition_by, rows)?;
        let row_numbers = begins[ready.clone()].iter().map(|begins| {
            self.row_number = if *begins { 1 } else { self.row_number + 1 };
            self.row_number
        });
        let row_numbers = UInt64Array::from_iter_values(row_numbers);
        let mut columns = rows.slice(ready.start, ready.len()).columns().to_vec();
        for (at, (function, rank)) in self.window.functions.iter().zip(&mut self.ranks).enumerate() {
            columns.push(match function {
                Function::RowNumber => Arc::new(row_numbers.clone()),
                Function::Aggregate(aggregate) => {
                    aggregate.computed(&mut self.running[at], rows, ready.clone(), &begins, peers[at].as_deref())?
                }
                Function::Rank { order_by, is_dense } => {
                    let differs = changes(order_by, rows)?;
                    let ranks = ready.clone().zip(row_numbers.values()).map(|(row, row_number)| {
                        if begins[row] || differs[row] {
                            *rank = if *is_dense && !begins[row] { *rank + 1 } else { *row_number };
                        }
                        *rank
                    });
                    Arc::new(UInt64Array::from_iter_values(ranks))
                }
                Function::Shift { value, rows: by, default } => {
                    let values = value.evaluate(rows)?.into_array(rows.num_rows())?;
                    shifted(&values, &begins, ready.clone(), *by, default)?
                }
            });
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.run.schema), columns)?)
    }
}

/// Whether each row differs from the one before it in these keys; the first does.
fn changes(keys: &[Expr], rows: &RecordBatch) -> Result<Vec<bool>> {
    let mut changes = vec![false; rows.num_rows()];
    changes[0] = true;
    if !keys.is_empty() {
        let keys = keys.iter().map(|key| Ok(normalize_floats(&key.evaluate(rows)?.into_array(rows.num_rows())?)));
        partition(&keys.collect::<Result<Vec<_>>>()?)?.ranges().iter().for_each(|same| changes[same.start] = true);
    }
    Ok(changes)
}

fn shifted(values: &ArrayRef, begins: &[bool], ready: Range<usize>, by: isize, default: &ArrayRef) -> Result<ArrayRef> {
    let partitions = begins.iter().scan(0u32, |partition, begins| {
        *partition += u32::from(*begins);
        Some(*partition)
    });
    let partitions = partitions.collect::<Vec<_>>();
    let other = |row: usize| row.saturating_add_signed(by).min(begins.len() - 1);
    let is_there = BooleanBuffer::collect_bool(ready.len(), |at| {
        let row = ready.start + at;
        other(row).abs_diff(row) == by.unsigned_abs() && partitions[other(row)] == partitions[row]
    });
    let places = ready.map(|row| other(row) as u32).collect();
    let found = take(values, &UInt32Array::new(places, Some(is_there.clone().into())), None)?;
    match default.is_null(0) {
        true => Ok(found),
        false => Ok(zip(&BooleanArray::new(is_there, None), &found, &Scalar::new(default))?),
    }
}
