//! The range types and their operators. `forms` has the text and binary forms, and `column` converts whole columns.
//! `multirange` has sets of ranges.
//!
//! A column holds each range as the text that PostgreSQL prints in UTC and the ISO style, so that other programs can read the
//! segments. The price is that each operator parses its operands. Equal ranges have equal texts, except those of `numeric`.
//!
//! A bound is a cut between values, either just before or just after its own. A range is all that lies between two cuts, so no
//! operator has to tell inclusive bounds from exclusive ones.

mod column;
mod forms;
mod multirange;

use crate::PgType;
use crate::calendar::{DATE_MAX, DATE_MIN, TIMESTAMP_MIN};
use crate::numeric::Numeric;
use proto::{Error, Result, SqlState};

pub use crate::pg_type::RangeType;
pub use multirange::Multirange;

/// A value of a range's subtype.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Point {
    /// An integer, a date or a time as Arrow counts it, or the rank of a float among all floats.
    Integer(i64),
    Numeric(Numeric),
    /// A text or a UUID.
    Text(String),
}

/// A value of a range type. Unless it is empty, its lower cut is less than its upper cut.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range(Option<(Cut, Cut)>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Cut {
    BelowAll,
    At(Point, Side),
    AboveAll,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    After,
}

impl RangeType {
    /// Whether [`RangeType::least_and_greatest`] applies.
    pub fn is_countable(self) -> bool {
        self.has_times() || matches!(self.subtype(), PgType::Int4 | PgType::Int8)
    }

    /// The range between two bounds, in its canonical form. A missing bound is no limit.
    ///
    /// # Errors
    /// `22000` for bounds in the wrong order; `22003` or `22008` if the subtype cannot hold a bound of the canonical form.
    pub fn between(self, lower: Option<Point>, upper: Option<Point>, inclusive: (bool, bool)) -> Result<Range> {
        if lower.is_some() && upper.is_some() && lower > upper {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(Error::new(SqlState::DATA_EXCEPTION, message));
        }
        let side = |is_after: bool| if is_after { Side::After } else { Side::Before };
        let lower = lower.map_or(Cut::BelowAll, |point| Cut::At(point, side(!inclusive.0)));
        let upper = upper.map_or(Cut::AboveAll, |point| Cut::At(point, side(inclusive.1)));
        match lower < upper {
            true => Ok(Range::of(&self.canonical(lower)?, &self.canonical(upper)?)),
            false => Ok(Range::EMPTY),
        }
    }

    /// Among integers and finite dates, the cut after a value becomes the cut before the next one.
    fn canonical(self, cut: Cut) -> Result<Cut> {
        let Cut::At(Point::Integer(value), Side::After) = cut else { return Ok(cut) };
        let (least, greatest) = self.extremes();
        let (last, code) = match self {
            RangeType::Int4 | RangeType::Int8 => (greatest, SqlState::NUMERIC_VALUE_OUT_OF_RANGE),
            RangeType::Date if value != least && value != greatest => {
                (DATE_MAX.into(), SqlState::DATETIME_FIELD_OVERFLOW)
            }
            _ => return Ok(cut),
        };
        match value < last {
            true => Ok(Cut::At(Point::Integer(value + 1), Side::Before)),
            false => Err(Error::new(code, format!("{} out of range", self.subtype()))),
        }
    }

    /// The ends of the integers that hold the subtype. Among dates and timestamps these are the infinities.
    fn extremes(self) -> (i64, i64) {
        match self.subtype() {
            PgType::Int4 | PgType::Date => (i32::MIN.into(), i32::MAX.into()),
            _ => (i64::MIN, i64::MAX),
        }
    }

    /// The least and the greatest value within a countable range. If there is none, the first is the greater.
    pub fn least_and_greatest(self, range: &Range) -> (i64, i64) {
        let (least, greatest) = self.extremes();
        let (first_finite, last_finite) = match self {
            RangeType::Date | RangeType::ContinuousDate => (DATE_MIN.into(), DATE_MAX.into()),
            RangeType::Timestamp | RangeType::Timestamptz => (TIMESTAMP_MIN, greatest - 1),
            _ => (least, greatest),
        };
        let ends = range.0.as_ref().and_then(|(lower, upper)| {
            let first = match *lower {
                Cut::At(Point::Integer(value), Side::Before) => value,
                Cut::At(Point::Integer(value), Side::After) => {
                    (value < greatest).then(|| first_finite.max(value + 1))?
                }
                _ => least,
            };
            let last = match *upper {
                Cut::At(Point::Integer(value), Side::After) => value,
                Cut::At(Point::Integer(value), Side::Before) => (value > least).then(|| last_finite.min(value - 1))?,
                _ => greatest,
            };
            Some((first, last))
        });
        ends.unwrap_or((1, 0))
    }
}

impl Range {
    pub const EMPTY: Range = Range(None);
    pub const UNBOUNDED: Range = Range(Some((Cut::BelowAll, Cut::AboveAll)));

    fn of(lower: &Cut, upper: &Cut) -> Range {
        Range((lower < upper).then(|| (lower.clone(), upper.clone())))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn lower(&self) -> Option<&Point> {
        if let Some((Cut::At(point, _), _)) = &self.0 { Some(point) } else { None }
    }

    pub fn upper(&self) -> Option<&Point> {
        if let Some((_, Cut::At(point, _))) = &self.0 { Some(point) } else { None }
    }

    pub fn includes_lower(&self) -> bool {
        matches!(self.0, Some((Cut::At(_, Side::Before), _)))
    }

    pub fn includes_upper(&self) -> bool {
        matches!(self.0, Some((_, Cut::At(_, Side::After))))
    }

    pub fn is_unbounded_below(&self) -> bool {
        matches!(self.0, Some((Cut::BelowAll, _)))
    }

    pub fn is_unbounded_above(&self) -> bool {
        matches!(self.0, Some((_, Cut::AboveAll)))
    }

    /// The lower and upper cut of this range, and then those of the other, unless one of them is empty.
    fn cuts_with<'a>(&'a self, other: &'a Range) -> Option<[&'a Cut; 4]> {
        let (own, other) = (self.0.as_ref()?, other.0.as_ref()?);
        Some([&own.0, &own.1, &other.0, &other.1])
    }

    pub fn contains_point(&self, point: Point) -> bool {
        let cut = Cut::At(point, Side::Before);
        self.0.as_ref().is_some_and(|(lower, upper)| (lower..upper).contains(&&cut))
    }

    /// `@>`
    pub fn contains(&self, other: &Range) -> bool {
        other.is_empty() || self.cuts_with(other).is_some_and(|[lower, upper, from, to]| lower <= from && to <= upper)
    }

    /// `&&`
    pub fn overlaps(&self, other: &Range) -> bool {
        self.cuts_with(other).is_some_and(|[lower, upper, from, to]| lower < to && from < upper)
    }

    /// `<<`
    pub fn is_before(&self, other: &Range) -> bool {
        self.cuts_with(other).is_some_and(|[_, upper, from, _]| upper <= from)
    }

    /// `&<`
    pub fn ends_no_later(&self, other: &Range) -> bool {
        self.cuts_with(other).is_some_and(|[_, upper, _, to]| upper <= to)
    }

    /// `&>`
    pub fn starts_no_earlier(&self, other: &Range) -> bool {
        self.cuts_with(other).is_some_and(|[lower, _, from, _]| lower >= from)
    }

    /// `-|-`
    pub fn is_adjacent(&self, other: &Range) -> bool {
        self.cuts_with(other).is_some_and(|[lower, upper, from, to]| upper == from || to == lower)
    }

    /// The smallest range that contains both. Of equal bounds such as `1.0` and `1`, it has the other range's.
    pub fn merge(&self, other: &Range) -> Range {
        match self.cuts_with(other) {
            Some([lower, upper, from, to]) => Range::of(from.min(lower), upper.max(to)),
            None if self.is_empty() => other.clone(),
            None => self.clone(),
        }
    }

    /// Of equal bounds, the result has this range's.
    pub fn intersection(&self, other: &Range) -> Range {
        self.cuts_with(other).map_or(Range::EMPTY, |[lower, upper, from, to]| Range::of(from.max(lower), upper.min(to)))
    }

    /// # Errors
    /// `22000` if there is a gap between them.
    pub fn union(&self, other: &Range) -> Result<Range> {
        match self.cuts_with(other) {
            Some([lower, upper, from, to]) if upper < from || to < lower => Err(not_contiguous("union")),
            _ => Ok(self.merge(other)),
        }
    }

    /// # Errors
    /// `22000` if the other range would cut this one in two.
    pub fn difference(&self, other: &Range) -> Result<Range> {
        match self.cuts_with(other).filter(|_| self.overlaps(other)) {
            None => Ok(self.clone()),
            Some([lower, upper, from, to]) if lower < from && to < upper => Err(not_contiguous("difference")),
            Some([lower, _, from, _]) if lower < from => Ok(Range::of(lower, from)),
            Some([_, upper, _, to]) => Ok(Range::of(to, upper)),
        }
    }

    /// Two byte strings that begin with `prefix`. Such intervals overlap exactly if their ranges do. An empty range has none.
    pub fn key_range(&self, prefix: &[u8]) -> Option<std::ops::Range<Vec<u8>>> {
        self.0.as_ref().map(|(lower, upper)| lower.key_after(prefix)..upper.key_after(prefix))
    }
}

impl Cut {
    /// `prefix`, and then bytes that sort as the cuts do. Those of one cut never begin with those of another.
    fn key_after(&self, prefix: &[u8]) -> Vec<u8> {
        let (point, side) = match self {
            Cut::BelowAll => return [prefix, &[0]].concat(),
            Cut::AboveAll => return [prefix, &[2]].concat(),
            Cut::At(point, side) => (point, side),
        };
        let mut key = [prefix, &[1]].concat();
        match point {
            Point::Integer(value) => key.extend((value ^ i64::MIN).to_be_bytes()),
            Point::Numeric(value) => value.trimmed().write_key(&mut key),
            Point::Text(value) => key.extend(value.bytes().chain([0])),
        }
        key.push(u8::from(*side == Side::After));
        key
    }
}

/// An integer that sorts as PostgreSQL sorts floats: both zeros are equal, and NaN is the greatest.
fn rank_of_float(value: f64) -> i64 {
    let magnitude = if value.is_nan() { i64::MAX } else { value.abs().to_bits() as i64 };
    if value < 0.0 { -magnitude } else { magnitude }
}

fn float_of_rank(rank: i64) -> f64 {
    if rank == i64::MAX { f64::NAN } else { f64::from_bits(rank.unsigned_abs()).copysign(rank as f64) }
}

fn not_contiguous(operation: &str) -> Error {
    Error::new(SqlState::DATA_EXCEPTION, format!("result of range {operation} would not be contiguous"))
}
