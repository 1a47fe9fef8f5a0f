//! `row_number`, `rank`, `dense_rank`, `lag`, `lead` and functions of frames over sorted rows, a batch at a time, however many
//! window partitions it has. DataFusion keeps a state for each partition, which costs microseconds: as much as hundreds of rows.

use super::held::{counted, in_batches};
use crate::operators::substitute::{Operator, Run};
use aggregates::windows::frames::{FrameCursor, FramedCall, WindowRows, changes};
use aggregates::windows::positions::PositionCall;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::InputOrderMode;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use futures::{TryStreamExt, stream};
use std::ops::Range;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

#[derive(Clone)]
pub(crate) struct WindowFunctions {
    partition_by: Vec<Expr>,
    functions: Vec<Function>,
    /// How many rows before a row decide its rank or its shifted value, and how many after it.
    reach: (usize, usize),
}

#[derive(Clone)]
enum Function {
    Framed(FramedCall),
    Position(PositionCall),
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
        let (mut functions, mut reach) = (Vec::new(), (1, 0));
        for call in window.window_expr() {
            if let Some(call) = FramedCall::of(call, &window.input().schema()) {
                functions.push(Function::Framed(call));
            } else {
                let call = PositionCall::of(call)?;
                reach = call.reach().map(|(before, after)| (before.max(reach.0), after.max(reach.1)))?;
                functions.push(Function::Position(call));
            }
        }
        Some(WindowFunctions { partition_by, functions, reach })
    }
}

impl Operator for WindowFunctions {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let (schema, batch_rows) = (Arc::clone(&run.schema), run.batch_rows());
        let carried = RecordBatch::new_empty(input.schema());
        let cursors = self
            .functions
            .iter()
            .filter_map(|function| match function {
                Function::Framed(call) => Some(call.start()),
                Function::Position(_) => None,
            })
            .collect();
        counted(input, &Arc::clone(&run.context), |input| {
            let (window, input) = (self.clone(), Some(input));
            let work = Work { window, input, carried, done: 0, cursors, run };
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
    /// One for each function of frames.
    cursors: Vec<FrameCursor>,
    run: Run,
}

impl Work {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let (before, behind) = self.window.reach;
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
        let mut columns = rows.slice(ready.start, ready.len()).columns().to_vec();
        let mut cursors = self.cursors.iter_mut();
        for function in &mut self.window.functions {
            columns.push(match function {
                Function::Framed(_) => cursors.next().expect("it has one").values(rows, ready.len())?,
                Function::Position(call) => call.values(rows, ready.clone(), begins)?,
            });
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.run.schema), columns)?)
    }
}
