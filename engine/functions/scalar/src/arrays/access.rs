//! Arrays: subscripts, slices, and what is in them. Subscripts count from one; what lies outside is
//! NULL. Text forms are `types`'.

use crate::casts::text_form::to_text;
use crate::columns::text_at;
use crate::lists::{bounds, chosen, element, extents, flattened, innermost, rows_of, same_list, with_nulls};
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload, type_name};
use crate::types::{Class, class, is_textual, wider_integer};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, StringArray, UInt32Array, new_null_array};
use arrow::buffer::NullBuffer;
use arrow::compute::take;
use arrow::datatypes::{DataType, FieldRef, Int64Type};
use arrow::row::{Row, Rows};
use datafusion::common::Result;
use datafusion::logical_expr::ReturnFieldArgs;
use proto::{Error, SqlState};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use types::PgType;

/// An array of one dimension with all elements of the argument.
pub const FLATTEN: &str = "array_flatten";

pub fn functions() -> Vec<Function> {
    vec![
        Function::new(FLATTEN, flat_types, flat).field(flat_list),
        Function::new("array_subscript", subscript_types, subscript).field(element_field),
        Function::new("inner_array", inner_types, subscript),
        Function::new("array_dims", one_list, dimensions),
        Function::new("array_length", length_types, length),
        Function::new("array_ndims", count_types, dimension_count),
        Function::new("accumulated_arrays", one_list_back, accumulated).field(same_list),
        Function::new("even_array", one_list_back, even).field(same_list),
        Function::new("array_range", range_types, range).field(same_list),
        Function::new("array_contains", two_lists, |call| compared(call, contains)).operator("@>"),
        Function::new("array_overlaps", two_lists, |call| compared(call, overlaps)).operator("&&"),
        Function::new("array_to_string", joined_types, joined),
        Function::new("num_nulls", any, |call| counted(call, true)),
        Function::new("num_nonnulls", any, |call| counted(call, false)),
    ]
}

fn one_list(types: &[DataType]) -> Option<Overload> {
    let [list] = types else { return None };
    element(list).map(|_| Overload::new([list.clone()], DataType::Utf8))
}

fn one_list_back(types: &[DataType]) -> Option<Overload> {
    one_list(types).map(|_| Overload::new(types, types[0].clone()))
}

/// `[1:2][1:3]`
fn dimensions(call: &Call) -> Result<ArrayRef> {
    let lists = call.array(0)?;
    let text = |row| Some(extents(&lists, row)?.iter().map(|length| format!("[1:{length}]")).collect::<String>());
    Ok(Arc::new((0..call.rows).map(text).collect::<StringArray>()))
}

fn count_types(types: &[DataType]) -> Option<Overload> {
    one_list(types).map(|_| Overload::new(types, DataType::Int32))
}

fn dimension_count(call: &Call) -> Result<ArrayRef> {
    let lists = call.array(0)?;
    Ok(Arc::new((0..call.rows).map(|row| Some(extents(&lists, row)?.len() as i32)).collect::<Int32Array>()))
}

/// The dimension may be left out, and is the first then.
fn length_types(types: &[DataType]) -> Option<Overload> {
    let (list, dimension) = types.split_first()?;
    let is_number = |ty: &DataType| ty.is_integer() || ty.is_null() || is_textual(ty);
    let fits = (element(list).is_some() || list.is_null()) && dimension.len() <= 1 && dimension.iter().all(is_number);
    fits.then(|| Overload::new([vec![list.clone()], vec![DataType::Int64; dimension.len()]].concat(), DataType::Int32))
}

fn length(call: &Call) -> Result<ArrayRef> {
    let lists = call.array(0)?;
    let dimensions = (call.args.len() > 1).then(|| call.array(1)).transpose()?;
    let length = |row| {
        let dimension = match &dimensions {
            Some(given) => given.is_valid(row).then(|| given.as_primitive::<Int64Type>().value(row))?,
            None => 1,
        };
        let outer = lists.as_list_opt::<i32>().filter(|outer| outer.is_valid(row))?;
        match dimension {
            1 => Some(outer.value_length(row)).filter(|length| *length > 0),
            _ => Some(*extents(&lists, row)?.get(usize::try_from(dimension).ok()?.checked_sub(1)?)? as i32),
        }
    };
    Ok(Arc::new((0..call.rows).map(length).collect::<Int32Array>()))
}

fn flat_types(types: &[DataType]) -> Option<Overload> {
    let [list] = types else { return None };
    let mut flat = element(list)?;
    while let Some(inner) = element(flat.data_type()) {
        flat = inner;
    }
    Some(Overload::new([list.clone()], DataType::List(Arc::clone(flat))))
}

pub(crate) fn flat(call: &Call) -> Result<ArrayRef> {
    Ok(Arc::new(flattened(call.array(0)?.as_list())?))
}

/// The Postgres type below all dimensions of the first argument.
fn element_type(args: &ReturnFieldArgs) -> Option<PgType> {
    let ty @ PgType::Array(_) = PgType::from_field(args.arg_fields.first()?)? else { return None };
    Some(ty.innermost().0.clone())
}

fn flat_list(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let Some(element) = element_type(args) else { return Ok(None) };
    let flat = flat_types(&[args.arg_fields[0].data_type().clone()]).map(|overload| overload.result);
    let field = PgType::Array(Box::new(element)).field("array", true);
    Ok((Some(field.data_type()) == flat.as_ref()).then(|| Arc::new(field)))
}

/// The array as it is, if its inner arrays are as long as each other.
fn even(call: &Call) -> Result<ArrayRef> {
    let arrays = call.array(0)?;
    for array in arrays.as_list::<i32>().iter().flatten() {
        if lengths(&array).is_none() {
            let message = "multidimensional arrays must have array expressions with matching dimensions";
            return Err(raise(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)));
        }
    }
    Ok(arrays)
}

/// What `array_agg` has made of arrays, if that is an array.
fn accumulated(call: &Call) -> Result<ArrayRef> {
    let arrays = call.array(0)?;
    let Some(ragged) = arrays.as_list::<i32>().iter().flatten().find(|array| lengths(array).is_none()) else {
        return Ok(arrays);
    };
    Err(raise(match ragged.as_list::<i32>() {
        parts if parts.null_count() > 0 => {
            Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays")
        }
        parts if parts.value_length(0) == 0 => {
            Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "cannot accumulate empty arrays")
        }
        _ => Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "cannot accumulate arrays of different dimensionality"),
    }))
}

/// How many elements an array has in each dimension; `None` where that differs, or is nothing.
fn lengths(elements: &ArrayRef) -> Option<Vec<usize>> {
    let mut lengths_of_all = vec![elements.len()];
    if let Some(inner) = elements.as_list_opt::<i32>() {
        let mut inner =
            inner.iter().map(|array| array.filter(|array| !array.is_empty()).and_then(|array| lengths(&array)));
        if let Some(first) = inner.next() {
            let first = first?;
            if inner.any(|other| other.as_ref() != Some(&first)) {
                return None;
            }
            lengths_of_all.extend(first);
        }
    }
    Some(lengths_of_all)
}

fn subscript_types(types: &[DataType]) -> Option<Overload> {
    let [list, subscripts @ ..] = types else { return None };
    let whole = |ty: &DataType| matches!(class(ty), Class::Integer | Class::Unknown);
    if element(list).is_none() || subscripts.is_empty() || !subscripts.iter().all(whole) {
        return None;
    }
    let mut args = vec![DataType::Int64; types.len()];
    args[0] = list.clone();
    Some(Overload::new(args, innermost(list).0.clone()))
}

/// Each subscript takes one dimension away, and the others remain.
fn inner_types(types: &[DataType]) -> Option<Overload> {
    let (list, subscripts) = types.split_first()?;
    let inner = subscripts.iter().try_fold(list, |ty, _| element(ty).map(|item| item.data_type()))?;
    Some(Overload::new([vec![list.clone()], vec![DataType::Int64; subscripts.len()]].concat(), inner.clone()))
}

/// The array's Postgres type, which the field names when Arrow does not tell it.
fn element_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let Some(element) = element_type(args) else { return Ok(None) };
    let ty = innermost(args.arg_fields[0].data_type()).0.clone();
    let field = element.field("array_subscript", true);
    Ok((*field.data_type() == ty).then(|| Arc::new(field)))
}

/// It takes one subscript for each dimension that the result lacks; fewer or more give NULL.
fn subscript(call: &Call) -> Result<ArrayRef> {
    let array = call.array(0)?;
    if innermost(array.data_type()).1 != innermost(call.result).1 + call.args.len() - 1 {
        return Ok(new_null_array(call.result, call.rows));
    }
    let subscripts = (1..call.args.len()).map(|index| call.array(index)).collect::<Result<Vec<_>>>()?;
    // Where each row's element lies, one dimension after the other.
    let mut places: Vec<Option<usize>> = (0..call.rows).map(Some).collect();
    let mut values = array;
    for subscripts in &subscripts {
        let (list, subscripts) = (values.as_list::<i32>().clone(), subscripts.as_primitive::<Int64Type>());
        for (row, place) in places.iter_mut().enumerate() {
            *place = place.filter(|at| list.is_valid(*at) && subscripts.is_valid(row)).and_then(|at| {
                let elements = bounds(&list, at);
                let index = usize::try_from(subscripts.value(row)).ok()?.checked_sub(1)?;
                (index < elements.len()).then(|| elements.start + index)
            });
        }
        values = Arc::clone(list.values());
    }
    let places: UInt32Array = places.into_iter().map(|place| place.map(|place| place as u32)).collect();
    Ok(take(&values, &places, None)?)
}

/// `(array, first, last)`.
fn range_types(types: &[DataType]) -> Option<Overload> {
    let [list, first, last] = types else { return None };
    let whole = |ty: &DataType| matches!(class(ty), Class::Integer | Class::Unknown);
    let fits = element(list).is_some() && whole(first) && whole(last);
    fits.then(|| Overload::new([list.clone(), DataType::Int64, DataType::Int64], list.clone()))
}

/// What of the array lies between; one end may be far beyond it.
fn range(call: &Call) -> Result<ArrayRef> {
    let (lists, first, last) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let (first, last) = (first.as_primitive::<Int64Type>(), last.as_primitive::<Int64Type>());
    let nulls = NullBuffer::union(NullBuffer::union(lists.nulls(), first.nulls()).as_ref(), last.nulls());
    let lists = with_nulls(lists.as_list(), nulls)?;
    chosen(&lists, |row, elements| {
        let count = elements.len() as i64;
        let (from, to) = (first.value(row).clamp(1, count + 1) - 1, last.value(row).clamp(0, count));
        let start = elements.start + from as usize;
        (start..(elements.start + to as usize).max(start)).collect()
    })
}

/// Two arrays of one type; a literal takes the other's.
fn two_lists(types: &[DataType]) -> Option<Overload> {
    let [left, right] = types else { return None };
    let list = match (element(left), element(right)) {
        (Some(a), Some(b)) if type_name(a.data_type()) == type_name(b.data_type()) => left,
        (Some(a), Some(b)) if class(a.data_type()) == Class::Integer && class(b.data_type()) == Class::Integer => {
            if wider_integer(a.data_type(), b.data_type()) == *a.data_type() {
                left
            } else {
                right
            }
        }
        (Some(a), Some(b)) if a.data_type().is_null() || b.data_type().is_null() => {
            if a.data_type().is_null() {
                right
            } else {
                left
            }
        }
        (Some(_), None) if matches!(class(right), Class::Unknown | Class::Text) => left,
        (None, Some(_)) if matches!(class(left), Class::Unknown | Class::Text) => right,
        _ => return None,
    };
    Some(Overload::new([list.clone(), list.clone()], DataType::Boolean))
}

/// The elements of one row on either side: their places, and all elements as bytes.
struct Side<'a> {
    values: &'a ArrayRef,
    rows: &'a Rows,
    places: Range<usize>,
}

impl Side<'_> {
    /// Without NULLs, which equal nothing.
    fn known(&self) -> HashSet<Row<'_>> {
        self.places.clone().filter(|place| self.values.is_valid(*place)).map(|place| self.rows.row(place)).collect()
    }
}

fn contains(left: Side, right: Side) -> bool {
    let has_null = right.places.clone().any(|place| right.values.is_null(place));
    !has_null && right.known().is_subset(&left.known())
}

fn overlaps(left: Side, right: Side) -> bool {
    !right.known().is_disjoint(&left.known())
}

fn compared(call: &Call, holds: fn(Side, Side) -> bool) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let (left, right) = (left.as_list::<i32>(), right.as_list::<i32>());
    let [left_rows, right_rows] = rows_of([left.values(), right.values()])?;
    let result = |row| {
        let left = Side { values: left.values(), rows: &left_rows, places: bounds(left, row) };
        holds(left, Side { values: right.values(), rows: &right_rows, places: bounds(right, row) })
    };
    let nulls = NullBuffer::union(left.nulls(), right.nulls());
    let valid = |row: usize| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
    Ok(Arc::new((0..call.rows).map(|row| valid(row).then(|| result(row))).collect::<BooleanArray>()))
}

/// `(array, separator [, what stands for NULL])`.
fn joined_types(types: &[DataType]) -> Option<Overload> {
    let [list, texts @ ..] = types else { return None };
    let fits = element(list).is_some() && matches!(texts.len(), 1 | 2) && texts.iter().all(is_textual);
    let mut args = vec![DataType::Utf8; types.len()];
    args[0] = list.clone();
    fits.then(|| Overload::new(args, DataType::Utf8))
}

/// The elements of all dimensions, one after the other.
fn joined(call: &Call) -> Result<ArrayRef> {
    let array = call.array(0)?;
    let (separators, nulls) = (call.array(1)?, if call.args.len() == 3 { Some(call.array(2)?) } else { None });
    let mut ranges: Vec<Range<usize>> = (0..call.rows).map(|row| bounds(array.as_list(), row)).collect();
    let mut values = Arc::clone(array.as_list::<i32>().values());
    while let DataType::List(_) = values.data_type() {
        let inner = values.as_list::<i32>();
        let at = |place: usize| inner.value_offsets()[place] as usize;
        ranges = ranges.into_iter().map(|range| at(range.start)..at(range.end)).collect();
        values = Arc::clone(inner.values());
    }
    let texts = to_text(&values, call.zone()?)?;
    let mut output = Output::new(call);
    for (row, range) in ranges.into_iter().enumerate() {
        let Some(separator) = text_at(&separators, row).filter(|_| array.is_valid(row)) else {
            output.null();
            continue;
        };
        let null = nulls.as_ref().and_then(|nulls| text_at(nulls, row));
        for (index, text) in range.filter_map(|place| text_at(&texts, place).or(null)).enumerate() {
            if index > 0 {
                output.push(separator)?;
            }
            output.push(text)?;
        }
        output.end();
    }
    output.texts()
}

fn any(types: &[DataType]) -> Option<Overload> {
    (!types.is_empty()).then(|| Overload::new(types, DataType::Int32))
}

fn counted(call: &Call, nulls: bool) -> Result<ArrayRef> {
    let arrays = call.arrays()?;
    let logical: Vec<Option<NullBuffer>> = arrays.iter().map(|array| array.logical_nulls()).collect();
    let is_null = |column: &Option<NullBuffer>, row| column.as_ref().is_some_and(|nulls| nulls.is_null(row));
    let count = |row| logical.iter().filter(|column| is_null(column, row) == nulls).count() as i32;
    Ok(Arc::new(Int32Array::from_iter_values((0..call.rows).map(count))))
}
