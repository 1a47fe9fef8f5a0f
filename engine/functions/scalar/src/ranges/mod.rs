//! Functions and operators of the range types, which `types::range` computes. All range types are text in Arrow, so each
//! function but the keys has two further arguments: the code of its [`RangeType`], and a NULL of the subtype.

mod multiranges;

use crate::casts::{literal, text_form};
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload, session_now};
use crate::types::text_array;
use arrow::array::{ArrayRef, AsArray, BinaryArray, BooleanArray};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use proto::Error;
use std::sync::Arc;
use types::range::{Multirange, Point, Range, RangeType};
use types::{Formatter, PgType, UserType};

/// `(lower, upper, brackets)`.
pub const CONSTRUCTOR: &str = "range_of";

/// Whether it is the name of one of these functions, other than a key.
pub fn is_of_ranges(function: &str) -> bool {
    function.trim_start_matches("multi").starts_with("range_")
}

/// The function that gives bytes in the order of the ranges.
pub fn key_name(ty: RangeType) -> &'static str {
    match ty {
        RangeType::Int4 | RangeType::Int8 | RangeType::ContinuousInt4 | RangeType::ContinuousInt8 => "intrange_key",
        RangeType::Numeric => "numrange_key",
        RangeType::Date | RangeType::ContinuousDate => "daterange_key",
        RangeType::Timestamp | RangeType::Timestamptz => "tsrange_key",
        RangeType::Float8 => "floatrange_key",
        RangeType::Time => "timerange_key",
        RangeType::Uuid | RangeType::Text => "textrange_key",
    }
}

pub(crate) fn functions() -> Vec<Function> {
    let bytes = |types: &[DataType]| Some(Overload::new(types, DataType::Binary));
    let text = |types: &[DataType]| Some(Overload::new(types, DataType::Utf8));
    let truth = |types: &[DataType]| Some(Overload::new(types, DataType::Boolean));
    let point = |types: &[DataType]| Some(Overload::new(types, types.last()?.clone()));
    let of_text = |types: &[DataType]| {
        Some(Overload::new([DataType::Utf8, DataType::Int32, types.last()?.clone()], DataType::Utf8))
    };
    vec![
        Function::new(key_name(RangeType::Int8), bytes, |call| keys(&call.array(0)?, RangeType::ContinuousInt8)),
        Function::new(key_name(RangeType::Numeric), bytes, |call| keys(&call.array(0)?, RangeType::Numeric)),
        Function::new(key_name(RangeType::Date), bytes, |call| keys(&call.array(0)?, RangeType::ContinuousDate)),
        Function::new(key_name(RangeType::Timestamp), bytes, |call| keys(&call.array(0)?, RangeType::Timestamptz)),
        Function::new(key_name(RangeType::Float8), bytes, |call| keys(&call.array(0)?, RangeType::Float8)),
        Function::new(key_name(RangeType::Time), bytes, |call| keys(&call.array(0)?, RangeType::Time)),
        Function::new(key_name(RangeType::Text), bytes, |call| keys(&call.array(0)?, RangeType::Text)),
        Function::new(CONSTRUCTOR, text, constructed),
        Function::new("range_in", of_text, |call| read(call, &nameless_type(call)?)).stable(),
        Function::new("range_out", text, |call| shown(call, &nameless_type(call)?)).stable(),
        Function::new("range_lower", point, |call| points(call, |_, range| range.lower().cloned())),
        Function::new("range_upper", point, |call| points(call, |_, range| range.upper().cloned())),
        Function::new("range_least", point, |call| points(call, least)),
        Function::new("range_greatest", point, |call| points(call, greatest)),
        Function::new("range_start", point, |call| points(call, |ty, range| range.lower().and(least(ty, range)))),
        Function::new("range_end", point, |call| points(call, end)),
        Function::new("range_empty", truth, |call| tested(call, Range::is_empty)),
        Function::new("range_lower_inc", truth, |call| tested(call, Range::includes_lower)),
        Function::new("range_upper_inc", truth, |call| tested(call, Range::includes_upper)),
        Function::new("range_lower_inf", truth, |call| tested(call, Range::is_unbounded_below)),
        Function::new("range_upper_inf", truth, |call| tested(call, Range::is_unbounded_above)),
        Function::new("range_contains_elem", truth, contains_element),
        Function::new("range_contains", truth, |call| compared(call, Range::contains)),
        Function::new("range_overlaps", truth, |call| compared(call, Range::overlaps)),
        Function::new("range_before", truth, |call| compared(call, Range::is_before)),
        Function::new("range_overleft", truth, |call| compared(call, Range::ends_no_later)),
        Function::new("range_overright", truth, |call| compared(call, Range::starts_no_earlier)),
        Function::new("range_adjacent", truth, |call| compared(call, Range::is_adjacent)),
        Function::new("range_union", text, |call| combined(call, Range::union)),
        Function::new("range_minus", text, |call| combined(call, Range::difference)),
        Function::new("range_intersect", text, |call| combined(call, |a, b| Ok(a.intersection(b)))),
        Function::new("range_merge", text, |call| combined(call, |a, b| Ok(a.merge(b)))),
        Function::new("range_hull", text, |call| column(call, ranges(call, 0)?.map(|range| range.map(Ok)))),
        Function::new("range_intersect_all", text, multiranges::intersected_ranges),
        Function::new("multirange_in", of_text, |call| read(call, &PgType::Multirange(range_type(call)?))).stable(),
        Function::new("multirange_out", text, |call| shown(call, &PgType::Multirange(range_type(call)?))).stable(),
        Function::new("multirange_of", text, multiranges::constructed),
        Function::new("multirange_of_range", text, multiranges::of_range),
        Function::new("multirange_list", |types| Some(Overload::new(types, text_array())), multiranges::listed),
        Function::new("multirange_contains_elem", truth, multiranges::contains_element),
        Function::new("multirange_contains", truth, |call| multiranges::compared(call, Multirange::contains)),
        Function::new("multirange_overlaps", truth, |call| multiranges::compared(call, Multirange::overlaps)),
        Function::new("multirange_union", text, |call| multiranges::combined(call, Multirange::union)),
        Function::new("multirange_minus", text, |call| multiranges::combined(call, Multirange::difference)),
        Function::new("multirange_intersect", text, |call| multiranges::combined(call, Multirange::intersection)),
        Function::new("multirange_union_all", text, multiranges::united),
        Function::new("multirange_intersect_all", text, multiranges::intersected),
    ]
}

fn range_type(call: &Call) -> Result<RangeType> {
    let found = match call.scalar(call.args.len() - 2) {
        Some(ScalarValue::Int32(Some(code))) => RangeType::from_code(*code),
        _ => None,
    };
    found.ok_or_else(|| raise(Error::internal("a range has no type")))
}

/// A type whose values are read and shown as those of the call are.
fn nameless_type(call: &Call) -> Result<PgType> {
    Ok(UserType { range: Some(range_type(call)?), ..UserType::default() }.into())
}

/// The value of an argument in each row. A constant is parsed once.
fn ranges(call: &Call, argument: usize) -> Result<impl Iterator<Item = Option<Range>>> {
    let ranges =
        range_type(call)?.ranges(&call.scalar(argument).map_or_else(|| call.array(argument), |one| one.to_array())?);
    let ranges = ranges.map_err(raise)?;
    Ok((0..call.rows).map(move |row| ranges[row % ranges.len()].clone()))
}

fn column(call: &Call, ranges: impl Iterator<Item = Option<proto::Result<Range>>>) -> Result<ArrayRef> {
    let (ty, mut output) = (range_type(call)?, Output::new(call));
    for range in ranges {
        output.append_option(range.transpose().map_err(raise)?.map(|range| ty.text(&range, &Formatter::UTC)))?;
    }
    output.texts()
}

pub(crate) fn keys(column: &ArrayRef, ty: RangeType) -> Result<ArrayRef> {
    let ranges = ty.multiranges(column).map_err(raise)?;
    Ok(Arc::new(ranges.iter().map(|range| range.as_ref().map(Multirange::sort_key)).collect::<BinaryArray>()))
}

fn constructed(call: &Call) -> Result<ArrayRef> {
    let ranges = range_type(call)?.constructed(&call.array(0)?, &call.array(1)?, &call.array(2)?).map_err(raise)?;
    column(call, ranges.into_iter().map(|range| Some(Ok(range))))
}

fn read(call: &Call, ty: &PgType) -> Result<ArrayRef> {
    literal::parse_array(call.array(0)?.as_string(), ty, call.zone()?, session_now(call.config)).map_err(raise)
}

fn shown(call: &Call, ty: &PgType) -> Result<ArrayRef> {
    text_form::to_text_as(&call.array(0)?, ty, call.zone()?)
}

fn points(call: &Call, point: fn(RangeType, &Range) -> Option<Point>) -> Result<ArrayRef> {
    let ty = range_type(call)?;
    Ok(ty.point_column(&ranges(call, 0)?.map(|range| point(ty, &range?)).collect::<Vec<_>>()))
}

fn least(ty: RangeType, range: &Range) -> Option<Point> {
    Some(Point::Integer(ty.least_and_greatest(range).0))
}

fn greatest(ty: RangeType, range: &Range) -> Option<Point> {
    Some(Point::Integer(ty.least_and_greatest(range).1))
}

/// The first value after a range that has an upper bound.
fn end(ty: RangeType, range: &Range) -> Option<Point> {
    range.upper().map(|_| Point::Integer(ty.least_and_greatest(range).1.saturating_add(1)))
}

fn tested(call: &Call, holds: fn(&Range) -> bool) -> Result<ArrayRef> {
    Ok(Arc::new(ranges(call, 0)?.map(|range| range.as_ref().map(holds)).collect::<BooleanArray>()))
}

fn contains_element(call: &Call) -> Result<ArrayRef> {
    let pairs = ranges(call, 0)?.zip(range_type(call)?.points(&call.array(1)?).map_err(raise)?);
    Ok(Arc::new(pairs.map(|(range, point)| Some(range?.contains_point(point?))).collect::<BooleanArray>()))
}

fn compared(call: &Call, holds: fn(&Range, &Range) -> bool) -> Result<ArrayRef> {
    let pairs = ranges(call, 0)?.zip(ranges(call, 1)?);
    Ok(Arc::new(pairs.map(|(left, right)| Some(holds(&left?, &right?))).collect::<BooleanArray>()))
}

fn combined(call: &Call, combine: fn(&Range, &Range) -> proto::Result<Range>) -> Result<ArrayRef> {
    column(call, ranges(call, 0)?.zip(ranges(call, 1)?).map(|(left, right)| Some(combine(&left?, &right?))))
}
