//! `row_number`, `rank`, `dense_rank`, `lag`, `lead` and functions of frames over sorted rows, a batch at a time, however many
//! window partitions it has. DataFusion keeps a state for each partition, which costs microseconds: as much as hundreds of rows.

use super::held::{counted, in_batches};
use crate::operators::substitute::{Operator, Run};
use arrow::array::{ArrayRef, BooleanArray, RecordBatch, Scalar, UInt32Array, UInt64Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{concat_batches, take};
use arrow::datatypes::{DataType, Schema};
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
use grouping::frames::{FrameCursor, FramedCall, WindowRows, changes};
use std::ops::Range;
use std::sync::Arc;

/// For `lag` and `lead`, so many rows are carried from batch to batch at most.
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
    Framed(FramedCall),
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
        let functions = window
            .window_expr()
            .iter()
            .map(|call| Function::of(call, &window.input().schema()))
            .collect::<Option<_>>()?;
        Some(WindowFunctions { partition_by, functions })
    }

    /// How many rows before a row decide its rank or its shifted value, and how many after it.
    fn reach(&self) -> (usize, usize) {
        self.functions.iter().fold((1, 0), |(before, behind), function| match function {
            Function::Shift { rows: rows @ ..0, .. } => (before.max(rows.unsigned_abs()), behind),
            Function::Shift { rows, .. } => (before, behind.max(rows.unsigned_abs())),
            _ => (before, behind),
        })
    }
}

impl Function {
    fn of(function: &Arc<dyn WindowExpr>, input: &Schema) -> Option<Function> {
        if let Some(call) = FramedCall::of(function, input) {
            return Some(Function::Framed(call));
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
        let (schema, batch_rows) = (Arc::clone(&run.schema), run.batch_rows());
        let (carried, ranks) = (RecordBatch::new_empty(input.schema()), vec![0; self.functions.len()]);
        let cursors = self
            .functions
            .iter()
            .filter_map(|function| match function {
                Function::Framed(call) => Some(call.start()),
                _ => None,
            })
            .collect();
        counted(input, &Arc::clone(&run.context), |input| {
            let (window, input) = (self.clone(), Some(input));
            let work = Work { window, input, carried, done: 0, row_number: 0, ranks, cursors, run };
            let batches = stream::try_unfold(work, |mut work| async move {
                let batch = work.next().await;
                batch.map(|batch| batch.zip(Some(work)))
            });
            let batches = batches.map_ok(move |all| in_batches(all, batch_rows)).try_flatten();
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
    /// One for each function of frames.
    cursors: Vec<FrameCursor>,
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
            if rows.num_rows() == self.done {
                continue;
            }
            let (begins, is_complete) = (changes(&self.window.partition_by, &rows)?, self.input.is_none());
            let mut end = rows.num_rows().saturating_sub(if is_complete { 0 } else { behind });
            for cursor in &mut self.cursors {
                end = end.min(cursor.find(&WindowRows {
                    batch: &rows,
                    begins: &begins,
                    done: self.done,
                    is_complete,
                })?);
            }
            if end <= self.done {
                self.carried = rows;
                continue;
            }
            let output = self.computed(&rows, self.done..end, &begins)?;
            let dropped =
                self.cursors.iter().map(FrameCursor::first_needed).fold(end.saturating_sub(before), usize::min);
            self.cursors.iter_mut().for_each(|cursor| cursor.drop_rows(dropped));
            (self.carried, self.done) = (rows.slice(dropped, rows.num_rows() - dropped), end - dropped);
            metrics.record_output(output.num_rows());
            return Ok(Some(output));
        }
        Ok(None)
    }

    /// The carried rows and the next ones. It reads at least as many as are carried, so that a long frame is not copied
    /// again for each batch.
    async fn read(&mut self) -> Result<Vec<RecordBatch>> {
        let mut batches = Vec::from_iter((self.carried.num_rows() > 0).then(|| self.carried.clone()));
        let mut wanted = self.carried.num_rows().max(1);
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
    fn computed(&mut self, rows: &RecordBatch, ready: Range<usize>, begins: &[bool]) -> Result<RecordBatch> {
        let row_numbers = begins[ready.clone()].iter().map(|begins| {
            self.row_number = if *begins { 1 } else { self.row_number + 1 };
            self.row_number
        });
        let row_numbers = UInt64Array::from_iter_values(row_numbers);
        let mut columns = rows.slice(ready.start, ready.len()).columns().to_vec();
        let mut cursors = self.cursors.iter_mut();
        for (function, rank) in self.window.functions.iter().zip(&mut self.ranks) {
            columns.push(match function {
                Function::RowNumber => Arc::new(row_numbers.clone()),
                Function::Framed(_) => cursors.next().expect("it has one").values(rows, ready.len())?,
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
                    shifted(&values, begins, ready.clone(), *by, default)?
                }
            });
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.run.schema), columns)?)
    }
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
