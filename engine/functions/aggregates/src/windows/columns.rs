//! The common functions over frames, for many rows and window partitions at a time. A row costs the same however long its frame is.
//!
//! The rows of a moving frame come again with the next call. Those of a frame that only grows do not, so its state is carried over.

use crate::Kind;
use crate::fold::Fold;
use crate::frame_queue::{FrameQueue, Joinable};
use crate::regression::Statistic;
use crate::sums::float_moments::OfFloats;
use crate::sums::float_sums::{self, Measure};
use crate::sums::intervals::OfIntervals;
use crate::sums::moments::Moment;
use crate::sums::squares::Squares;
use crate::sums::totals::{Total, typed_results};
use arrow::array::{
    Array, ArrayRef, AsArray, Float64Builder, Int64Array, ListArray, UInt32Array, make_comparator, new_null_array,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, cast, concat};
use arrow::datatypes::{DataType, FieldRef, Float64Type, Int64Type};
use datafusion::common::{Result, ScalarValue};
use functions::casts::cast::convert;
use functions::keys::canonical::{canonical, has_intervals};
use functions::raise;
use functions::scalar::copies::Copies;
use proto::{Error, SqlState};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use types::Zone;
use types::numeric::Numbers;

/// Floats in shorter frames are added up anew for each, in the order of their rows. That gives PostgreSQL's last digits.
const ADDED_ANEW_ROWS_MAX: usize = 128;

/// Neither end lies before that of the frame before it.
#[derive(Debug, Clone)]
pub struct Frame {
    pub rows: Range<usize>,
    /// Whether it is the first of its window partition.
    pub is_first: bool,
}

pub struct Frames<'a> {
    pub list: &'a [Frame],
    /// Set if all begin with their window partition: where the last frame of the previous call ended.
    pub grown_to: Option<usize>,
}

/// Takes the arguments of some rows, and gives a value for each frame among them.
pub type OverFrames = Box<dyn FnMut(&[ArrayRef], &Frames<'_>) -> Result<ArrayRef> + Send>;

/// For a call without DISTINCT and IGNORE NULLS whose result has the type `ty`. `None` if it has no loop here.
/// The position of `nth_value` must be a positive constant, and the frames of `array_agg` must be short.
pub fn over_frames(kind: Kind, ty: &DataType) -> Option<OverFrames> {
    use DataType::{BinaryView, Decimal128, Float32, Float64, Int64, Interval};
    let (measure, moment) =
        if kind == Kind::Avg { (Measure::Average, Moment::Average) } else { (Measure::Sum, Moment::Sum) };
    Some(match (kind, ty) {
        (Kind::ArrayAgg, DataType::List(item)) if item.data_type().is_primitive() => arrays(Arc::clone(item)),
        (_, ty) if ty.is_null() || ty.is_nested() => return None,
        (Kind::Count, Int64) => counts(),
        (Kind::Sum | Kind::Avg, Float32 | Float64) => float_totals(measure, moment, ty.clone()),
        (Kind::Sum | Kind::Avg, Int64 | Decimal128(_, 0..) | BinaryView) => {
            let ty = ty.clone();
            of_exact_numbers(Total::of, move |totals| typed_results(moment, totals, &ty))
        }
        (Kind::Sum | Kind::Avg, Interval(_)) => folded(OfIntervals(measure)),
        (_, Float64) if let Some(spread) = kind.spread() => folded(OfFloats(Moment::Spread(spread))),
        (_, BinaryView) if let Some(spread) = kind.spread() => {
            of_exact_numbers(Squares::of, move |sums| Squares::results(sums, spread))
        }
        (Kind::Min | Kind::BoolAnd, _) => picked(ty, |values, _, frames| extremes(values, frames, false)),
        (Kind::Max | Kind::BoolOr, _) => picked(ty, |values, _, frames| extremes(values, frames, true)),
        (Kind::FirstValue | Kind::NthValue, _) => nth_values(ty),
        (Kind::LastValue, _) => picked(ty, |_, _, frames| {
            Ok(frames.list.iter().map(|frame| frame.rows.clone().next_back().map(|row| row as u32)).collect())
        }),
        _ => folded(Statistic::of_kind(kind)?),
    })
}

impl Frames<'_> {
    /// Each frame, and those of its rows that the one before it did not have.
    fn with_entering(&self) -> impl Iterator<Item = (&Frame, Range<usize>)> {
        self.list.iter().scan(self.grown_to.unwrap_or(0), |end, frame| {
            let start = std::mem::replace(end, frame.rows.end).max(frame.rows.start);
            Some((frame, start..frame.rows.end))
        })
    }

    /// The state of each frame. `state_of` is asked for rows in their order, and for none twice.
    fn states<T: Joinable + Default>(
        &self,
        grown: &mut Option<T>,
        mut state_of: impl FnMut(usize) -> Result<Option<T>>,
    ) -> Result<Vec<T>> {
        let (mut states, mut queue) = (Vec::with_capacity(self.list.len()), FrameQueue::<Option<T>>::default());
        for (frame, entering) in self.with_entering() {
            if self.grown_to.is_some() {
                grown.take_if(|_| frame.is_first);
                for row in entering {
                    *grown = grown.with_row(&state_of(row)?);
                }
                states.push(grown.clone().unwrap_or_default());
            } else {
                queue.keep(frame.rows.len() - entering.len());
                for row in entering {
                    queue.push(state_of(row)?);
                }
                states.push(queue.whole().flatten().unwrap_or_default());
            }
        }
        Ok(states)
    }
}

#[derive(Clone, Default)]
struct Count(i64);

impl Joinable for Count {
    fn join(&self, next: &Count) -> Count {
        Count(self.0 + next.0)
    }
}

fn counts() -> OverFrames {
    let mut grown = None;
    Box::new(move |arguments, frames| {
        let nulls = arguments[0].logical_nulls();
        let one = |row| Ok(nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)).then_some(Count(1)));
        Ok(Arc::new(Int64Array::from_iter_values(frames.states(&mut grown, one)?.iter().map(|count| count.0))))
    })
}

fn arrays(item: FieldRef) -> OverFrames {
    Box::new(move |arguments, frames| {
        let lengths = frames.list.iter().map(|frame| frame.rows.len());
        if i32::try_from(lengths.clone().sum::<usize>()).is_err() {
            return Err(raise(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a window has collected too many values")));
        }
        let element_bytes = size_of::<u32>() + item.data_type().primitive_width().unwrap_or(size_of::<u128>());
        Copies::default().add(frames.list.len(), lengths.clone().sum::<usize>() * element_bytes)?;
        let rows: Vec<u32> = frames.list.iter().flat_map(|frame| frame.rows.clone()).map(|row| row as u32).collect();
        let (values, nulls) = (
            Copies::default().take(&arguments[0], &UInt32Array::from(rows))?,
            lengths.clone().map(|length| length > 0).collect(),
        );
        Ok(Arc::new(ListArray::try_new(Arc::clone(&item), OffsetBuffer::from_lengths(lengths), values, Some(nulls))?))
    })
}

fn folded<F: Fold>(fold: F) -> OverFrames {
    let mut grown = None;
    Box::new(move |arguments, frames| {
        let (mut rows, mut next) = (F::rows(arguments, None)?, 0);
        let state_of = |row: usize| Ok(rows.nth(row - std::mem::replace(&mut next, row + 1)).flatten());
        fold.results(&frames.states(&mut grown, state_of)?)
    })
}

fn float_totals(measure: Measure, moment: Moment, ty: DataType) -> OverFrames {
    let (mut total, mut of_long_frames) = (float_sums::Total::default(), folded(OfFloats(moment)));
    Box::new(move |arguments, frames| {
        let (floats, moves) = (cast(&arguments[0], &DataType::Float64)?, frames.grown_to.is_none());
        if moves && frames.list.iter().any(|frame| frame.rows.len() > ADDED_ANEW_ROWS_MAX) {
            return convert(&of_long_frames(&[floats], frames)?, &ty, Zone::UTC, 0);
        }
        let (floats, mut results) =
            (floats.as_primitive::<Float64Type>(), Float64Builder::with_capacity(frames.list.len()));
        for (frame, entering) in frames.with_entering() {
            total = match moves || frame.is_first {
                true => float_sums::Total::default().with(floats, frame.rows.clone())?,
                false => total.with(floats, entering)?,
            };
            results.append_option(total.measured(measure));
        }
        convert(&(Arc::new(results.finish()) as ArrayRef), &ty, Zone::UTC, 0)
    })
}

fn of_exact_numbers<T: Joinable + Default + Send + 'static>(
    of_row: impl Fn(&Numbers, usize) -> Result<T> + Send + 'static,
    results: impl Fn(&[T]) -> Result<ArrayRef> + Send + 'static,
) -> OverFrames {
    let mut grown = None;
    Box::new(move |arguments, frames| {
        let (numbers, nulls) = (Numbers::new(&arguments[0]).map_err(raise)?, arguments[0].logical_nulls());
        let state_of =
            |row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)).then(|| of_row(&numbers, row)).transpose();
        results(&frames.states(&mut grown, state_of)?)
    })
}

/// A function that gives the value of one row. `pick` gets the values, and after them the last result of the previous call.
/// It also gets the second argument.
fn picked(
    ty: &DataType,
    mut pick: impl FnMut(&ArrayRef, Option<&ArrayRef>, &Frames<'_>) -> Result<UInt32Array> + Send + 'static,
) -> OverFrames {
    let mut last = new_null_array(ty, 1);
    Box::new(move |arguments, frames| {
        let values = concat(&[arguments[0].as_ref(), last.as_ref()])?;
        let results = Copies::default().take(&values, &pick(&values, arguments.get(1), frames)?)?;
        last = ScalarValue::try_from_array(&results, results.len() - 1)?.to_array()?;
        Ok(results)
    })
}

fn nth_values(ty: &DataType) -> OverFrames {
    let mut grown_rows = 0;
    picked(ty, move |values, position, frames| {
        let position = position.map(|column| cast(&column.slice(0, 1), &DataType::Int64)).transpose()?;
        let skipped = position.map_or(0, |position| position.as_primitive::<Int64Type>().value(0) as usize - 1);
        let mut found = Some(values.len() - 1);
        let rows = frames.with_entering().map(|(frame, entering)| {
            if frames.grown_to.is_none() || frame.is_first {
                (found, grown_rows) = (frame.rows.clone().nth(skipped), 0);
            } else if let Some(left) = skipped.checked_sub(grown_rows) {
                found = entering.clone().nth(left);
            }
            grown_rows += entering.len();
            found.map(|row| row as u32)
        });
        Ok(rows.collect())
    })
}

/// Of equal values the later one wins, as in PostgreSQL.
fn extremes(values: &ArrayRef, frames: &Frames<'_>, greatest: bool) -> Result<UInt32Array> {
    let keys = if has_intervals(values.data_type()) { canonical(values) } else { Arc::clone(values) };
    let compare = make_comparator(&keys, &keys, SortOptions { descending: greatest, nulls_first: false })?;
    // The rows that no later one beats, with the best first. NULL loses to any value.
    let mut candidates = VecDeque::from_iter(frames.grown_to.map(|_| values.len() - 1));
    let rows = frames.with_entering().map(|(frame, entering)| {
        while candidates.front().is_some_and(|row| frame.is_first || *row < frame.rows.start) {
            candidates.pop_front();
        }
        for row in entering {
            while candidates.back().is_some_and(|other| compare(row, *other).is_le()) {
                candidates.pop_back();
            }
            if candidates.is_empty() || frames.grown_to.is_none() {
                candidates.push_back(row);
            }
        }
        candidates.front().map(|row| *row as u32)
    });
    Ok(rows.collect())
}
