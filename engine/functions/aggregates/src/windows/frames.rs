//! The frames of a window call over sorted rows, which come a part at a time and may belong to many window partitions.
//!
//! Each row has a place in the window's order: its number, that of its peer group, or its key. A frame has the rows between two places,
//! and both of its ends only move forward. `columns` computes the function.

use crate::Kind;
use crate::windows::columns::{Frame, Frames, OverFrames, over_frames};
use crate::windows::range_frame::{Bound, RangeFrame};
use crate::windows::ranged::Ranged;
use crate::windows::windowed::WindowedFunction;
use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::partition;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{WindowFrameBound, WindowFrameUnits};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr,
};
use datafusion::physical_plan::windows::WindowUDFExpr;
use functions::scalar::copies::Copies;
use std::ops::Range;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// A distance that reaches beyond all rows.
const UNBOUNDED: i64 = 1 << 62;
/// For longer frames, `array_agg` spends its time on copying, and its accumulator is as quick.
const ARRAY_ROWS_MAX: u64 = 256;

/// No call has a FILTER, because lowering moves that into the argument.
#[derive(Clone)]
pub struct FramedCall {
    kind: Kind,
    ty: DataType,
    arguments: Vec<Expr>,
    extent: Extent,
}

#[derive(Clone)]
enum Extent {
    /// The distances of the first and the last row.
    Rows(i64, i64),
    /// The same in groups of rows that are equal in these keys.
    Peers(Vec<Expr>, i64, i64),
    Keys(Expr, RangeFrame),
}

impl FramedCall {
    /// `None` unless it looks at its frame, and can be computed on columns.
    pub fn of(call: &Arc<dyn WindowExpr>, input: &Schema) -> Option<FramedCall> {
        let (any, ty) = (call.as_any(), call.field().ok()?.data_type().clone());
        let plain = any.downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
        let (kind, extent) = match plain.or(any.downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr)) {
            Some(function) if function.is_distinct() || function.ignore_nulls() => return None,
            Some(function) => (Kind::of(function.fun()), Extent::counted(call)?),
            None => {
                let standard = any.downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr();
                let function = standard.as_any().downcast_ref::<WindowUDFExpr>()?.fun();
                let extent = match function.inner().downcast_ref::<Ranged>() {
                    Some(ranged) => Extent::ranged(ranged, call, input)?,
                    None if function.inner().downcast_ref::<WindowedFunction>()?.ignore_nulls => return None,
                    None => Extent::counted(call)?,
                };
                (Kind::of_window(function), extent)
            }
        };
        let is_short = matches!(extent, Extent::Rows(from, to) if from.abs_diff(to) < ARRAY_ROWS_MAX);
        if kind == Kind::ArrayAgg && (!is_short || extent.only_grows()) {
            return None;
        }
        if kind == Kind::NthValue {
            constant_count(call.expressions().get(1)?).filter(|position| *position > 0)?;
        }
        over_frames(kind, &ty).map(|_| FramedCall { kind, ty, arguments: call.expressions(), extent })
    }

    pub fn is_of_whole_partitions(&self) -> bool {
        matches!(self.extent, Extent::Rows(from, UNBOUNDED) if from == -UNBOUNDED)
    }

    pub fn start(&self) -> FrameCursor {
        let function = over_frames(self.kind, &self.ty).expect("the call was made with it");
        FrameCursor { call: self.clone(), function, last: 0..0, frames: Vec::new(), of_rows: Vec::new() }
    }
}

impl Extent {
    fn counted(call: &Arc<dyn WindowExpr>) -> Option<Extent> {
        let frame = call.get_window_frame();
        let size = |value: &ScalarValue| match value {
            _ if value.is_null() => Some(UNBOUNDED),
            ScalarValue::UInt64(Some(count)) if frame.units != WindowFrameUnits::Range => {
                i64::try_from(*count).ok().filter(|count| *count < UNBOUNDED)
            }
            _ => None,
        };
        let distance = |bound: &WindowFrameBound| match bound {
            WindowFrameBound::Preceding(value) => Some(-size(value)?),
            WindowFrameBound::CurrentRow => Some(0),
            WindowFrameBound::Following(value) => size(value),
        };
        let (from, to) = (distance(&frame.start_bound)?, distance(&frame.end_bound)?);
        Some(match frame.units == WindowFrameUnits::Rows || (from, to) == (-UNBOUNDED, UNBOUNDED) {
            true => Extent::Rows(from, to),
            false => Extent::Peers(call.order_by().iter().map(|key| Arc::clone(&key.expr)).collect(), from, to),
        })
    }

    fn ranged(Ranged { options, .. }: &Ranged, call: &Arc<dyn WindowExpr>, input: &Schema) -> Option<Extent> {
        let [key] = call.order_by() else { return None };
        let fits =
            RangeFrame::has_places(&key.expr.data_type(input).ok()?) && !options.distinct && !options.ignore_nulls;
        fits.then(|| Extent::Keys(Arc::clone(&key.expr), options.frame.clone()))
    }

    fn only_grows(&self) -> bool {
        match self {
            Extent::Rows(from, _) | Extent::Peers(_, from, _) => *from == -UNBOUNDED,
            Extent::Keys(_, frame) => frame.start == Bound::Unbounded,
        }
    }
}

/// The rows that a window holds. There is at least one.
pub struct WindowRows<'a> {
    pub batch: &'a RecordBatch,
    /// Marks the first row of each window partition, and the first of the batch.
    pub begins: &'a [bool],
    /// How many have their values. It is zero only if no row came before them.
    pub done: usize,
    /// Whether the last window partition has ended.
    pub is_complete: bool,
}

/// One call in one stream. Each part of the rows goes through `find`, `values` and `drop_rows`.
pub struct FrameCursor {
    call: FramedCall,
    function: OverFrames,
    /// The frame of the last row that has its value.
    last: Range<usize>,
    /// The different frames of the next rows, and which of them each row has.
    frames: Vec<Frame>,
    of_rows: Vec<u32>,
}

impl FrameCursor {
    /// Finds the frames of as many further rows as it can, and returns the first row that has to wait.
    ///
    /// # Errors
    /// Those of the keys, and 22008 when a distance leads out of the range of timestamps.
    pub fn find(&mut self, rows: &WindowRows<'_>) -> Result<usize> {
        let around = |place: i64, from: i64, to: i64| [place + from, place, place + to];
        match &self.call.extent {
            &Extent::Rows(from, to) => {
                self.walk(rows, |row| around(row as i64, from, to), rows.begins.len() as i64);
            }
            &Extent::Peers(ref keys, from, to) => {
                let numbers = changes(keys, rows.batch)?.into_iter().scan(0, |number, differs| {
                    *number += i64::from(differs);
                    Some(*number)
                });
                let numbers: Vec<i64> = numbers.collect();
                self.walk(rows, |row| around(numbers[row], from, to), i64::MIN);
            }
            Extent::Keys(key, frame) => {
                let places = frame.places(&column(key, rows.batch)?)?;
                self.walk(rows, |row| places[row], i128::MIN);
            }
        }
        Ok(rows.done + self.of_rows.len())
    }

    /// `places` gives those of a row's frame start, of the row, and of its frame end. No row to come lies before `next_min`.
    fn walk<P: Ord + Copy>(&mut self, rows: &WindowRows<'_>, places: impl Fn(usize) -> [P; 3], next_min: P) {
        self.frames.clear();
        self.of_rows.clear();
        let (Range { mut start, mut end }, count, mut partition_end) = (self.last.clone(), rows.begins.len(), 0);
        for row in rows.done..count {
            let (is_first, [lower, _, upper]) = (rows.begins[row], places(row));
            if row >= partition_end {
                partition_end = row + 1 + rows.begins[row + 1..].iter().take_while(|begins| !**begins).count();
            }
            if is_first {
                start = row;
            }
            while start < partition_end && places(start)[1] < lower {
                start += 1;
            }
            end = end.max(start);
            while end < partition_end && places(end)[1] <= upper {
                end += 1;
            }
            if end == count && !rows.is_complete && upper >= next_min {
                return;
            }
            if is_first || self.frames.last().is_none_or(|last| last.rows != (start..end)) {
                self.frames.push(Frame { rows: start..end, is_first });
            }
            self.of_rows.push(self.frames.len() as u32 - 1);
        }
    }

    /// The values of the first `count` rows whose frames were found. That is at least one.
    pub fn values(&mut self, batch: &RecordBatch, count: usize) -> Result<ArrayRef> {
        let list = &self.frames[..=self.of_rows[count - 1] as usize];
        let arguments = self.call.arguments.iter().map(|it| column(it, batch)).collect::<Result<Vec<_>>>()?;
        let grown_to = self.call.extent.only_grows().then_some(self.last.end);
        let values = (self.function)(&arguments, &Frames { list, grown_to })?;
        self.last = list[list.len() - 1].rows.clone();
        match list.len() == count {
            true => Ok(values),
            false => Copies::default().take(&values, &UInt32Array::from(self.of_rows[..count].to_vec())),
        }
    }

    /// The first row that must come again. A frame that only grows keeps its last row, so that it does not look empty.
    pub fn first_needed(&self) -> usize {
        if self.call.extent.only_grows() { self.last.end.saturating_sub(1) } else { self.last.start }
    }

    pub fn drop_rows(&mut self, count: usize) {
        self.last = self.last.start.saturating_sub(count)..self.last.end - count;
    }
}

pub fn constant_count(expr: &Expr) -> Option<i64> {
    i64::try_from(expr.downcast_ref::<Literal>()?.value().cast_to(&DataType::Int64).ok()?).ok()
}

pub(crate) fn column(expr: &Expr, rows: &RecordBatch) -> Result<ArrayRef> {
    expr.evaluate(rows)?.into_array(rows.num_rows())
}

/// Whether each row differs from the one before it in these keys; the first does.
pub fn changes(keys: &[Expr], rows: &RecordBatch) -> Result<Vec<bool>> {
    let mut changes = vec![false; rows.num_rows()];
    changes[0] = true;
    if !keys.is_empty() {
        let keys = keys.iter().map(|key| Ok(normalize_floats(&column(key, rows)?)));
        partition(&keys.collect::<Result<Vec<_>>>()?)?.ranges().iter().for_each(|same| changes[same.start] = true);
    }
    Ok(changes)
}
