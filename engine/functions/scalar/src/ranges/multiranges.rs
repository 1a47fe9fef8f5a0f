//! The kernels of multiranges. Wherever they take a multirange, they also take a range.

use super::range_type;
use crate::raise;
use crate::scalar::Call;
use crate::scalar::output::Output;
use arrow::array::{ArrayRef, AsArray, BooleanArray, ListBuilder, StringBuilder};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::Formatter;
use types::range::Multirange;

type Values = Vec<Option<Multirange>>;

/// The values of an argument. A constant has only one, which [`each_row`] repeats.
fn values(call: &Call, argument: usize) -> Result<Values> {
    let column = call.scalar(argument).map_or_else(|| call.array(argument), ScalarValue::to_array)?;
    range_type(call)?.multiranges(&column).map_err(raise)
}

fn each_row(values: &Values, rows: usize) -> impl Iterator<Item = Option<&Multirange>> {
    values.iter().cycle().take(rows).map(Option::as_ref)
}

fn column(call: &Call, values: impl IntoIterator<Item = Option<Multirange>>) -> Result<ArrayRef> {
    let ty = range_type(call)?;
    Output::of(call, values.into_iter().map(|value| Some(ty.multirange_text(&value?, &Formatter::UTC))))?.texts()
}

pub(super) fn of_range(call: &Call) -> Result<ArrayRef> {
    let ranges = cast(&call.array(0)?, &DataType::Utf8)?;
    let enclosed = |range: &str| format!("{{{}}}", range.trim_start_matches("empty"));
    Output::of(call, ranges.as_string::<i32>().iter().map(|range| range.map(enclosed)))?.texts()
}

/// Its arguments are any number of ranges, or one array of them.
pub(super) fn constructed(call: &Call) -> Result<ArrayRef> {
    let union = |members: Values| match members.iter().all(Option::is_some) {
        true => Ok(Some(union_of(&members))),
        false => {
            Err(raise(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "multirange values cannot contain null members")))
        }
    };
    if call.args[0].data_type().is_nested() {
        return column(call, of_each_array(call, union)?);
    }
    let arguments = (0..call.args.len() - 2).map(|at| values(call, at)).collect::<Result<Vec<_>>>()?;
    let row = |row: usize| union(arguments.iter().map(|values| values[row % values.len()].clone()).collect());
    column(call, (0..call.rows).map(row).collect::<Result<Values>>()?)
}

pub(super) fn listed(call: &Call) -> Result<ArrayRef> {
    let (ty, mut lists) = (range_type(call)?, ListBuilder::new(StringBuilder::new()));
    for value in each_row(&values(call, 0)?, call.rows) {
        lists.append_option(value.map(|value| value.ranges().map(|range| Some(ty.text(&range, &Formatter::UTC)))));
    }
    Ok(Arc::new(lists.finish()))
}

pub(super) fn contains_element(call: &Call) -> Result<ArrayRef> {
    let (values, points) = (values(call, 0)?, range_type(call)?.points(&call.array(1)?).map_err(raise)?);
    let pairs = each_row(&values, call.rows).zip(points);
    Ok(Arc::new(pairs.map(|(value, point)| Some(value?.contains_point(point?))).collect::<BooleanArray>()))
}

pub(super) fn compared(call: &Call, holds: fn(&Multirange, &Multirange) -> bool) -> Result<ArrayRef> {
    let (left, right) = (values(call, 0)?, values(call, 1)?);
    let pairs = each_row(&left, call.rows).zip(each_row(&right, call.rows));
    Ok(Arc::new(pairs.map(|(left, right)| Some(holds(left?, right?))).collect::<BooleanArray>()))
}

pub(super) fn combined(call: &Call, combine: fn(&Multirange, &Multirange) -> Multirange) -> Result<ArrayRef> {
    let (left, right) = (values(call, 0)?, values(call, 1)?);
    let pairs = each_row(&left, call.rows).zip(each_row(&right, call.rows));
    column(call, pairs.map(|(left, right)| Some(combine(left?, right?))))
}

/// `range_agg`, from the array of its values.
pub(super) fn united(call: &Call) -> Result<ArrayRef> {
    column(call, of_each_array(call, |members| Ok(members.iter().any(Option::is_some).then(|| union_of(&members))))?)
}

/// `range_intersect_agg`, from the array of its values.
pub(super) fn intersected(call: &Call) -> Result<ArrayRef> {
    column(call, intersections(call)?)
}

pub(super) fn intersected_ranges(call: &Call) -> Result<ArrayRef> {
    super::column(call, intersections(call)?.into_iter().map(|value| Some(Ok(value?.hull()))))
}

fn union_of(members: &Values) -> Multirange {
    members.iter().flatten().flat_map(Multirange::ranges).collect()
}

fn intersections(call: &Call) -> Result<Values> {
    of_each_array(call, |members| Ok(members.into_iter().flatten().reduce(|all, next| all.intersection(&next))))
}

fn of_each_array(call: &Call, reduce: impl Fn(Values) -> Result<Option<Multirange>>) -> Result<Values> {
    let (ty, arrays) = (range_type(call)?, call.array(0)?);
    let reduced = |members: ArrayRef| reduce(ty.multiranges(&members).map_err(raise)?);
    arrays.as_list::<i32>().iter().map(|members| members.map_or(Ok(None), reduced)).collect()
}
