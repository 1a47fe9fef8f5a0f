//! Which rows are in a RANGE frame with a distance, as PostgreSQL finds them: each end of the frame only moves forward, up to
//! the current row's key plus or minus the distance. That sum is exact, and days and months are those of a time zone.
//!
//! The rows of a window partition come in several calls. Between two calls rows are dropped at the front and added at the back, and
//! nobody says how many. So the last row that was answered is found again by its key and its place among its peers.

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int64Array, make_comparator};
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Float64Type, Int64Type, IntervalMonthDayNano};
use datafusion::common::Result;
use functions::raise;
use functions::time::date_arithmetic::{midnights, shift, timestamp_out_of_range};
use functions::types::{Class, class};
use proto::Error;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::ops::Range;
use types::numeric::{Numbers, Numeric};
use types::{TimeZone, Zone};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangeFrame {
    pub start: Bound,
    pub end: Bound,
    /// Of the window's one sort key.
    pub descending: bool,
    pub nulls_first: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Bound {
    Unbounded,
    CurrentRow,
    Preceding(Distance),
    Following(Distance),
}

/// Not negative.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Distance {
    /// In decimal digits, or `Infinity`. Microseconds, if the key is a time of day or an interval.
    Number(String),
    /// Between dates or timestamps. Months and days are counted on the clocks of `zone`.
    Interval { months: i32, days: i32, nanoseconds: i64, zone: String },
}

/// The place of NULL, which lies beyond those of all values. That of NaN is next to it.
const NULL_PLACE: i128 = 1 << 100;

impl RangeFrame {
    /// Whether `places` takes keys of this type.
    pub fn has_places(key: &DataType) -> bool {
        matches!(
            class(key),
            Class::Integer | Class::Float | Class::Date | Class::Time | Class::Timestamp | Class::Timestamptz
        )
    }

    /// For each key, the start of its frame, the key itself and the end of its frame, as numbers that ascend in the window's order.
    ///
    /// # Errors
    /// 22008 when a distance leads out of the range of timestamps.
    pub fn places(&self, column: &ArrayRef) -> Result<Vec<[i128; 3]>> {
        let (Frames { start, end, descending, .. }, keys) = (Frames::new(self)?, Keys::new(column)?);
        let place = |point: Option<Point>| match point {
            Some(Point::Whole(key)) if descending => -key.min(NULL_PLACE - 1),
            Some(Point::Whole(key)) => key.min(NULL_PLACE - 1),
            Some(Point::Exact(_)) => unreachable!("numerics have no places"),
            None if self.nulls_first => -NULL_PLACE,
            None => NULL_PLACE,
        };
        let mut places = Vec::with_capacity(column.len());
        for row in 0..column.len() {
            let own = place(keys.point(row, None)?);
            let at = |edge: &Edge, is_upper: bool, unbounded: i128| match edge {
                Edge::Unbounded => Ok(unbounded),
                Edge::At(None) => Ok(own),
                Edge::At(step) => keys.edge(row, step.as_ref(), is_upper).map(place),
            };
            places.push([at(&start, descending, -NULL_PLACE)?, own, at(&end, !descending, NULL_PLACE)?]);
        }
        Ok(places)
    }
}

/// Finds the frames of one window partition's rows, in their order.
#[derive(Debug)]
pub(super) struct Frames {
    start: Edge,
    end: Edge,
    descending: bool,
    nulls_first: bool,
    last: Option<LastRow>,
}

#[derive(Debug)]
enum Edge {
    Unbounded,
    /// At the current row's key, moved by the step if there is one.
    At(Option<Step>),
}

/// A distance with its sign.
#[derive(Debug)]
enum Step {
    Number { whole: Option<i128>, float: f64, exact: Numeric },
    Interval { by: IntervalMonthDayNano, sign: i64, zone: Zone },
}

/// The last row whose frame was found.
#[derive(Debug)]
struct LastRow {
    /// An array of one.
    key: ArrayRef,
    peers_before: usize,
    /// Its frame, counted from the row itself.
    start: isize,
    end: isize,
}

impl Frames {
    /// # Errors
    /// When this process does not know the zone.
    pub fn new(frame: &RangeFrame) -> Result<Frames> {
        let RangeFrame { descending, nulls_first, .. } = *frame;
        let (start, end) = (Edge::new(&frame.start, descending)?, Edge::new(&frame.end, descending)?);
        Ok(Frames { start, end, descending, nulls_first, last: None })
    }

    pub fn has_unbounded_start(&self) -> bool {
        matches!(self.start, Edge::Unbounded)
    }

    /// The frame of the last row so far, and those of the next `count` rows. `column` has their keys, and those of the rows
    /// around them: from the last row's first peer and from its frame on, to the end of the last new frame. Neither end of a
    /// frame lies before that of the frame before it.
    ///
    /// # Errors
    /// 22008 when a distance leads out of the range of timestamps.
    pub fn advance(&mut self, column: &ArrayRef, count: usize) -> Result<(Range<usize>, Vec<Range<usize>>)> {
        let (first, previous) = self.resume(column)?;
        let (keys, rows) = (Keys::new(column)?, column.len());
        let (mut start, mut end) = (previous.start, previous.end);
        let mut frames = Vec::with_capacity(count);
        for row in first..first + count {
            if let Edge::At(step) = &self.start {
                let edge = keys.edge(row, step.as_ref(), self.descending)?;
                while start < rows && self.order(keys.point(start, None)?.as_ref(), edge.as_ref()).is_lt() {
                    start += 1;
                }
            }
            end = end.max(start);
            match &self.end {
                Edge::Unbounded => end = rows,
                Edge::At(step) => {
                    let edge = keys.edge(row, step.as_ref(), !self.descending)?;
                    while end < rows && self.order(keys.point(end, None)?.as_ref(), edge.as_ref()).is_le() {
                        end += 1;
                    }
                }
            }
            frames.push(start..end);
        }
        if count > 0 {
            let row = first + count - 1;
            let compare = make_comparator(column, column, SortOptions::default())?;
            let peers_before = (0..row).rev().take_while(|other| compare(*other, row).is_eq()).count();
            let offset = |place: usize| place.cast_signed() - row.cast_signed();
            self.last =
                Some(LastRow { key: column.slice(row, 1), peers_before, start: offset(start), end: offset(end) });
        }
        Ok((previous, frames))
    }

    /// How many of the rows that have their frames are needed to go on. Those that can never leave a frame are not.
    pub fn rows_needed(&self) -> usize {
        let Some(last) = &self.last else { return 0 };
        let oldest = if self.has_unbounded_start() { last.end } else { last.start };
        1 + last.peers_before.max(oldest.min(0).unsigned_abs())
    }

    /// The next row, and the frame of the row before it.
    fn resume(&self, column: &ArrayRef) -> Result<(usize, Range<usize>)> {
        let Some(last) = &self.last else { return Ok((0, 0..0)) };
        let compare = make_comparator(column, &last.key, SortOptions::default())?;
        let is_peer = |row: &usize| compare(*row, 0).is_eq();
        let first_peer = (0..column.len()).rev().skip_while(|row| !is_peer(row)).take_while(is_peer).min();
        let first_peer = first_peer.ok_or_else(|| raise(Error::internal("a window has dropped its current row")))?;
        let row = first_peer + last.peers_before;
        Ok((row + 1, row.saturating_add_signed(last.start)..row.saturating_add_signed(last.end)))
    }

    /// The order of the window.
    fn order(&self, a: Option<&Point>, b: Option<&Point>) -> Ordering {
        match (a, b) {
            (Some(a), Some(b)) if self.descending => b.cmp(a),
            (Some(a), Some(b)) => a.cmp(b),
            _ if self.nulls_first => a.is_some().cmp(&b.is_some()),
            _ => a.is_none().cmp(&b.is_none()),
        }
    }
}

impl Edge {
    fn new(bound: &Bound, descending: bool) -> Result<Edge> {
        Ok(match bound {
            Bound::Unbounded => Edge::Unbounded,
            Bound::CurrentRow => Edge::At(None),
            Bound::Preceding(distance) => Edge::At(Some(Step::new(distance, !descending).map_err(raise)?)),
            Bound::Following(distance) => Edge::At(Some(Step::new(distance, descending).map_err(raise)?)),
        })
    }
}

impl Step {
    fn new(distance: &Distance, is_subtracted: bool) -> proto::Result<Step> {
        let sign: i8 = if is_subtracted { -1 } else { 1 };
        Ok(match distance {
            Distance::Number(digits) => {
                let exact = Numeric::parse(digits)?;
                Step::Number {
                    whole: digits.parse::<i64>().ok().map(|whole| i128::from(whole) * i128::from(sign)),
                    float: digits.parse::<f64>().map_err(|error| Error::internal(error.to_string()))? * f64::from(sign),
                    exact: if is_subtracted { exact.negated() } else { exact },
                }
            }
            Distance::Interval { months, days, nanoseconds, zone } => Step::Interval {
                by: IntervalMonthDayNano::new(*months, *days, *nanoseconds),
                sign: i64::from(sign),
                zone: Zone::of(TimeZone::of_session(zone)?),
            },
        })
    }
}

/// A key, or a place between keys. All points of one window are of one kind.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Point {
    Whole(i128),
    Exact(Numeric),
}

impl Point {
    fn is_nan(&self) -> bool {
        matches!(self, Point::Whole(i128::MAX) | Point::Exact(Numeric::NaN))
    }
}

enum Keys {
    /// Integers, and times as microseconds.
    Whole(Int64Array),
    Floats(Float64Array),
    Exact(Numbers),
}

impl Keys {
    fn new(column: &ArrayRef) -> Result<Keys> {
        let whole = |column: &ArrayRef| -> Result<Keys> {
            Ok(Keys::Whole(cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().clone()))
        };
        match class(column.data_type()) {
            Class::Float => Ok(Keys::Floats(cast(column, &DataType::Float64)?.as_primitive::<Float64Type>().clone())),
            Class::Numeric => Ok(Keys::Exact(Numbers::new(column).map_err(raise)?)),
            Class::Date => whole(&midnights(column)?),
            _ => whole(column),
        }
    }

    /// The upper or the lower end of the frame of `row`. Infinity minus infinity shuts out no number.
    #[inline(always)]
    fn edge(&self, row: usize, step: Option<&Step>, is_upper: bool) -> Result<Option<Point>> {
        let moved = self.point(row, step)?;
        if !moved.as_ref().is_some_and(Point::is_nan) || self.point(row, None)? == moved {
            return Ok(moved);
        }
        Ok(Some(match self {
            Keys::Exact(_) => Point::Exact(if is_upper { Numeric::Infinity } else { Numeric::NegativeInfinity }),
            _ => float_point(if is_upper { f64::INFINITY } else { f64::NEG_INFINITY }),
        }))
    }

    /// The key of `row`, moved by `step`; `None` for NULL.
    #[inline(always)]
    fn point(&self, row: usize, step: Option<&Step>) -> Result<Option<Point>> {
        let point = match (self, step) {
            (Keys::Whole(keys), _) if keys.is_null(row) => return Ok(None),
            (Keys::Floats(keys), _) if keys.is_null(row) => return Ok(None),
            (Keys::Whole(keys), None) => Point::Whole(i128::from(keys.value(row))),
            (Keys::Whole(keys), Some(Step::Number { whole: Some(by), .. })) => {
                Point::Whole(i128::from(keys.value(row)) + by)
            }
            (Keys::Whole(keys), Some(Step::Interval { by, sign, zone })) => {
                let moved = shift(keys.value(row), *by, *sign, *zone);
                Point::Whole(i128::from(moved.ok_or_else(|| raise(timestamp_out_of_range()))?))
            }
            (Keys::Floats(keys), None) => float_point(keys.value(row)),
            (Keys::Floats(keys), Some(Step::Number { float, .. })) => float_point(keys.value(row) + float),
            (Keys::Exact(keys), None) => return Ok(keys.get(row).map_err(raise)?.map(Point::Exact)),
            (Keys::Exact(keys), Some(Step::Number { exact, .. })) => {
                let moved = keys.get(row).and_then(|key| key.map(|key| key.plus(exact)).transpose());
                return Ok(moved.map_err(raise)?.map(Point::Exact));
            }
            _ => return Err(raise(Error::internal("the distance of a window frame does not fit its key"))),
        };
        Ok(Some(point))
    }
}

/// In PostgreSQL's order: -0 is 0, and NaN is above all numbers.
fn float_point(value: f64) -> Point {
    let magnitude = i128::from(value.abs().to_bits());
    Point::Whole(match value.partial_cmp(&0.0) {
        None => i128::MAX,
        Some(Ordering::Less) => -magnitude,
        Some(_) => magnitude,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::sync::Arc;

    proptest! {
        /// Against a count of the keys before each end, with every row dropped that is not needed.
        #[test]
        fn frames_are_the_same_however_the_rows_arrive(
            mut keys in prop::collection::vec(0..30i64, 1..60),
            (from, to) in (-6..6i64, -6..6i64),
            rows_per_call in 1..9usize,
        ) {
            keys.sort_unstable();
            let bound = |by: i64| match Distance::Number(by.abs().to_string()) {
                distance if by < 0 => Bound::Preceding(distance),
                distance => Bound::Following(distance),
            };
            let frame = RangeFrame { start: bound(from), end: bound(to), descending: false, nulls_first: false };
            let mut frames = Frames::new(&frame).unwrap();
            let (mut dropped, mut found) = (0usize, Vec::new());
            while found.len() < keys.len() {
                let column: ArrayRef = Arc::new(Int64Array::from(keys[dropped..].to_vec()));
                let (_, next) = frames.advance(&column, rows_per_call.min(keys.len() - found.len())).unwrap();
                found.extend(next.into_iter().map(|frame| frame.start + dropped..frame.end + dropped));
                dropped = found.len() - frames.rows_needed();
            }
            let wanted = keys.iter().map(|key| {
                let start = keys.partition_point(|other| *other < key + from);
                start..start.max(keys.partition_point(|other| *other <= key + to))
            });
            prop_assert_eq!(found, wanted.collect::<Vec<_>>());
        }
    }
}
