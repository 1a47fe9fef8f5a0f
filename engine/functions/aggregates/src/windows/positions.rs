//! The window functions that depend on a row's position and not on its frame: ranks, distributions, `lag` and `lead`.

use super::frames::{changes, column, constant_count};
use crate::Kind;
use arrow::array::{ArrayRef, BooleanArray, Float64Array, RecordBatch, Scalar, UInt32Array, UInt64Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::zip::zip;
use arrow::compute::take;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::windows::WindowUDFExpr;
use std::iter::repeat_n;
use std::ops::Range;
use std::sync::Arc;

/// For `lag` and `lead`, so many rows are carried from batch to batch at most.
const OFFSET_MAX: usize = 1024;

/// One call in one stream.
#[derive(Clone)]
pub struct PositionCall {
    position: Position,
    order_by: Vec<Arc<dyn PhysicalExpr>>,
    /// Of the last row that has its value.
    row_number: u64,
    rank: u64,
}

#[derive(Clone)]
enum Position {
    RowNumber,
    Rank,
    DenseRank,
    /// The value so many rows later, or earlier; the default where the window partition has no such row.
    Shift {
        value: Arc<dyn PhysicalExpr>,
        rows: isize,
        default: ArrayRef,
    },
    PercentRank,
    CumeDist,
    Ntile(usize),
}

impl PositionCall {
    pub fn of(function: &Arc<dyn WindowExpr>) -> Option<PositionCall> {
        let order_by = function.order_by().iter().map(|key| Arc::clone(&key.expr)).collect();
        Some(PositionCall { position: Position::of(function)?, order_by, row_number: 0, rank: 0 })
    }

    /// How many rows before a row decide its value, and how many after it. `None` if it needs whole window partitions.
    pub fn reach(&self) -> Option<(usize, usize)> {
        match self.position {
            Position::RowNumber | Position::Rank | Position::DenseRank => Some((1, 0)),
            Position::Shift { rows, .. } => Some((rows.min(0).unsigned_abs(), rows.max(0).unsigned_abs())),
            Position::PercentRank | Position::CumeDist | Position::Ntile(_) => None,
        }
    }

    /// The values of the `ready` rows, which are all of them for a call without a reach. `begins` marks the window partitions.
    pub fn values(&mut self, rows: &RecordBatch, ready: Range<usize>, begins: &[bool]) -> Result<ArrayRef> {
        let differs = || changes(&self.order_by, rows);
        Ok(match &self.position {
            Position::RowNumber | Position::Rank | Position::DenseRank => {
                let differs = (!matches!(self.position, Position::RowNumber)).then(differs).transpose()?;
                let is_dense = matches!(self.position, Position::DenseRank);
                Arc::new(UInt64Array::from_iter_values(ready.map(|row| {
                    self.row_number = if begins[row] { 1 } else { self.row_number + 1 };
                    if begins[row] || differs.as_ref().is_none_or(|differs| differs[row]) {
                        self.rank = if is_dense && !begins[row] { self.rank + 1 } else { self.row_number };
                    }
                    self.rank
                })))
            }
            Position::Shift { value, rows: by, default } => {
                shifted(&column(value, rows)?, begins, ready, *by, default)?
            }
            Position::PercentRank => fractions(begins, &differs()?, |peers, count| (peers.start, count.max(2) - 1)),
            Position::CumeDist => fractions(begins, &differs()?, |peers, count| (peers.end, count)),
            Position::Ntile(tiles_count) => tiles(begins, *tiles_count),
        })
    }
}

impl Position {
    fn of(function: &Arc<dyn WindowExpr>) -> Option<Position> {
        let call = function.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr();
        let udf = call.as_any().downcast_ref::<WindowUDFExpr>()?;
        let ty = function.field().ok()?.data_type().clone();
        match (Kind::of_window(udf.fun()), &ty) {
            (Kind::RowNumber, DataType::UInt64) => Some(Position::RowNumber),
            (Kind::Rank, DataType::UInt64) => Some(Position::Rank),
            (Kind::DenseRank, DataType::UInt64) => Some(Position::DenseRank),
            (Kind::PercentRank, DataType::Float64) => Some(Position::PercentRank),
            (Kind::CumeDist, DataType::Float64) => Some(Position::CumeDist),
            (Kind::Ntile, DataType::UInt64) => constant_count(udf.args().first()?)
                .filter(|count| *count > 0)
                .map(|count| Position::Ntile(count as usize)),
            (Kind::Lag | Kind::Lead, _) if ty != DataType::Null => {
                let offset = isize::try_from(udf.args().get(1).map_or(Some(1), constant_count)?.unsigned_abs()).ok()?;
                // Only the evaluator knows the default, and which way it looks. With IGNORE NULLS it needs all rows.
                let (mut evaluator, row) = (call.create_evaluator().ok()?, 2 * OFFSET_MAX);
                let is_near = evaluator.get_range(row, 2 * row).ok()?.len() <= OFFSET_MAX + 1;
                let rows = if evaluator.is_causal() { -offset } else { offset };
                let alone = ScalarValue::try_from(&ty).ok()?.to_array().ok()?;
                let default = evaluator.evaluate_all(&[alone], 1).ok()?;
                let value = Arc::clone(function.expressions().first()?);
                (is_near && rows.unsigned_abs() <= OFFSET_MAX).then_some(Position::Shift { value, rows, default })
            }
            _ => None,
        }
    }
}

/// The rows from each mark to the next. The first row needs none.
fn stretches(marks: &[bool]) -> impl Iterator<Item = Range<usize>> {
    marks.chunk_by(|_, is_marked| !is_marked).scan(0, |end, rows| {
        *end += rows.len();
        Some(*end - rows.len()..*end)
    })
}

/// `fraction` gets the positions of some peers in their window partition, and its size.
fn fractions(begins: &[bool], differs: &[bool], fraction: impl Fn(&Range<usize>, usize) -> (usize, usize)) -> ArrayRef {
    let mut results = Vec::with_capacity(begins.len());
    for partition in stretches(begins) {
        for peers in stretches(&differs[partition.clone()]) {
            let (part, whole) = fraction(&peers, partition.len());
            results.extend(repeat_n(part as f64 / whole as f64, peers.len()));
        }
    }
    Arc::new(Float64Array::from(results))
}

/// The first tiles have one row more than the others.
fn tiles(begins: &[bool], tiles_count: usize) -> ArrayRef {
    let mut results = Vec::with_capacity(begins.len());
    for count in stretches(begins).map(|partition| partition.len()) {
        for tile in 0..tiles_count.min(count) {
            results.extend(repeat_n(tile as u64 + 1, count / tiles_count + usize::from(tile < count % tiles_count)));
        }
    }
    Arc::new(UInt64Array::from(results))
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
