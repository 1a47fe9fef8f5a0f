//! Aggregates over the two commonest kinds of frames, for `functions`: from the start of the window partition to the current row or
//! its last peer, and a few rows around the current one. Floats are added in the order of their rows, as PostgreSQL does.
//!
//! No call has a FILTER here, because lowering moves that into the argument.

use aggregates::sums::float_sums::{Measure, Total};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, Float64Builder, RecordBatch};
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, WindowFrameBound, WindowFrameUnits};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, SlidingAggregateWindowExpr, WindowExpr};
use std::ops::Range;
use std::sync::Arc;

/// A moving frame is added up anew for each row. For longer ones, a sliding accumulator is quicker.
const MOVING_ROWS_MAX: usize = 128;

#[derive(Clone)]
pub(super) struct WindowAggregate {
    function: Arc<AggregateFunctionExpr>,
    pub frame: Frame,
    /// Set for the functions that need no accumulator.
    of_floats: Option<Measure>,
}

#[derive(Clone)]
pub(super) enum Frame {
    UpToRow,
    /// Peers are equal in these keys, which include those of the window partition.
    UpToLastPeer(Vec<Arc<dyn PhysicalExpr>>),
    Moving {
        before: usize,
        behind: usize,
    },
}

/// What a growing frame carries from batch to batch.
#[derive(Default)]
pub(super) struct Running {
    total: Total,
    accumulator: Option<Box<dyn Accumulator>>,
    /// How many of the rows that have not left yet are in the frame already.
    rows_ahead: usize,
}

impl WindowAggregate {
    pub fn of(call: &Arc<dyn WindowExpr>) -> Option<WindowAggregate> {
        use WindowFrameBound::{CurrentRow, Following, Preceding};
        let function = match call.as_any().downcast_ref::<PlainAggregateWindowExpr>() {
            Some(plain) => plain.get_aggregate_expr(),
            None => call.as_any().downcast_ref::<SlidingAggregateWindowExpr>()?.get_aggregate_expr(),
        };
        let of_floats = match (function.fun().name(), function.field().data_type()) {
            _ if function.is_distinct() => return None,
            ("sum", DataType::Float64) => Some(Measure::Sum),
            ("avg", DataType::Float64) => Some(Measure::Average),
            ("sum" | "avg" | "count" | "min" | "max", _) => None,
            _ => return None,
        };
        let distance = |bound: &WindowFrameBound| match bound {
            CurrentRow => Some(0),
            Preceding(ScalarValue::UInt64(rows)) | Following(ScalarValue::UInt64(rows)) => {
                usize::try_from((*rows)?).ok()
            }
            _ => None,
        };
        let frame = call.get_window_frame();
        let frame = match (frame.units, &frame.start_bound, &frame.end_bound) {
            (WindowFrameUnits::Rows, start, CurrentRow) if start.is_unbounded() => Frame::UpToRow,
            (_, start, CurrentRow) if start.is_unbounded() => {
                let order = call.order_by().iter().map(|key| &key.expr);
                Frame::UpToLastPeer(call.partition_by().iter().chain(order).cloned().collect())
            }
            (WindowFrameUnits::Rows, start @ (Preceding(_) | CurrentRow), end @ (Following(_) | CurrentRow)) => {
                let (before, behind) = (distance(start)?, distance(end)?);
                let fits = of_floats.is_some() && before.saturating_add(behind) < MOVING_ROWS_MAX;
                fits.then_some(Frame::Moving { before, behind })?
            }
            _ => return None,
        };
        Some(WindowAggregate { function: Arc::new(function.clone()), frame, of_floats })
    }

    /// The values of the `ready` rows, whose frames end within `rows`. `begins` marks the first row of each window partition, and `peers`
    /// that of each set of peers if the frame needs them.
    pub fn computed(
        &self,
        running: &mut Running,
        rows: &RecordBatch,
        ready: Range<usize>,
        begins: &[bool],
        peers: Option<&[bool]>,
    ) -> Result<ArrayRef> {
        let arguments =
            self.function.expressions().into_iter().map(|it| it.evaluate(rows)?.into_array(rows.num_rows()));
        let arguments = arguments.collect::<Result<Vec<_>>>()?;
        let mut end = ready.start + running.rows_ahead;
        // The rows that join the frame at this row.
        let mut joining = |row: usize| {
            let start = end;
            if row == end {
                end = peers.map_or(row + 1, |peers| next_marked(peers, row));
            }
            start..end
        };
        let values: ArrayRef = match (self.of_floats, &self.frame) {
            (Some(measure), Frame::Moving { before, behind }) => {
                return moving(measure, arguments[0].as_primitive(), ready, begins, (*before, *behind));
            }
            (Some(measure), _) => {
                let floats = arguments[0].as_primitive::<Float64Type>();
                let mut results = Float64Builder::with_capacity(ready.len());
                for row in ready.clone() {
                    let earlier = if begins[row] { Total::default() } else { running.total };
                    running.total = earlier.with(floats, joining(row))?;
                    results.append_option(running.total.measured(measure));
                }
                Arc::new(results.finish())
            }
            (None, _) => {
                let mut results = Vec::with_capacity(ready.len());
                for row in ready.clone() {
                    if begins[row] {
                        running.accumulator = Some(self.function.create_accumulator()?);
                    }
                    let accumulator = running.accumulator.as_mut().expect("the first row begins a partition");
                    let new = joining(row);
                    if !new.is_empty() {
                        let slices = arguments.iter().map(|values| values.slice(new.start, new.len()));
                        accumulator.update_batch(&slices.collect::<Vec<_>>())?;
                    }
                    results.push(accumulator.evaluate()?);
                }
                ScalarValue::iter_to_array(results)?
            }
        };
        running.rows_ahead = end - ready.end;
        Ok(values)
    }
}

fn moving(
    measure: Measure,
    floats: &Float64Array,
    ready: Range<usize>,
    begins: &[bool],
    (before, behind): (usize, usize),
) -> Result<ArrayRef> {
    let (mut results, mut partition) = (Float64Builder::with_capacity(ready.len()), 0..0);
    for row in ready {
        while partition.end <= row {
            partition = partition.end..next_marked(begins, partition.end);
        }
        let frame = row.saturating_sub(before).max(partition.start)..(row + behind + 1).min(partition.end);
        results.append_option(Total::default().with(floats, frame)?.measured(measure));
    }
    Ok(Arc::new(results.finish()))
}

/// The first marked row after `row`, or the end.
fn next_marked(marks: &[bool], row: usize) -> usize {
    row + 1 + marks[row + 1..].iter().take_while(|is_marked| !**is_marked).count()
}
