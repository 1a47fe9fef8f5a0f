//! Arrays: subscripts, slices, and what is in them. Subscripts count from one; what lies outside is
//! NULL. Text forms are `types`'.

use super::output::Output;
use super::scalar::{Call, Function, Overload, raise, type_name};
use super::text::text_at;
use super::types::{Class, class, is_textual, wider_integer};
use crate::text_form::to_text;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int32Array, ListArray, StringArray, UInt32Array, new_null_array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use arrow::row::{Row, RowConverter, Rows, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use proto::{Error, SqlState};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use types::{PG_TYPE, PgType};

pub const ARRAY_SUBSCRIPT: SqlState = SqlState::new("2202E");

/// An array of one dimension with all elements of the argument.
pub const FLATTEN: &str = "array_flatten";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new(FLATTEN, flat_types, flat).field(flat_list).udf(),
        Function::new("array_subscript", subscript_types, subscript).field(element_field).udf(),
        Function::new("array_dims", one_list, dimensions).udf(),
        Function::new("array_length", length_types, length).udf(),
        Function::new("array_ndims", count_types, dimension_count).udf(),
        Function::new("accumulated_arrays", one_list_back, accumulated).field(same_list).udf(),
        Function::new("even_array", one_list_back, even).field(same_list).udf(),
        Function::new("array_range", range_types, range).field(same_list).udf(),
        Function::new("array_contains", two_lists, |call| compared(call, contains)).operator("@>").udf(),
        Function::new("array_overlaps", two_lists, |call| compared(call, overlaps)).operator("&&").udf(),
        Function::new("array_to_string", joined_types, joined).udf(),
        Function::new("num_nulls", any, |call| counted(call, true)).udf(),
        Function::new("num_nonnulls", any, |call| counted(call, false)).udf(),
    ]
}

pub(super) fn element(list: &DataType) -> Option<&FieldRef> {
    match list {
        DataType::List(item) => Some(item),
        _ => None,
    }
}

/// The type below all dimensions, and how many there are.
pub fn innermost(mut ty: &DataType) -> (&DataType, usize) {
    let mut dimensions = 0;
    while let Some(item) = element(ty) {
        ty = item.data_type();
        dimensions += 1;
    }
    (ty, dimensions)
}

fn one_list(types: &[DataType]) -> Option<Overload> {
    let [list] = types else { return None };
    element(list).map(|_| Overload::new([list.clone()], DataType::Utf8))
}

fn one_list_back(types: &[DataType]) -> Option<Overload> {
    one_list(types).map(|_| Overload::new(types, types[0].clone()))
}

/// How long the array of a row is in each dimension; `None` when it is NULL or has no elements.
pub(super) fn extents(lists: &ArrayRef, row: usize) -> Option<Vec<usize>> {
    let (mut list, mut extents) = (lists.slice(row, 1), Vec::new());
    while let Some(found) = list.as_list_opt::<i32>() {
        list = found.iter().next().flatten().filter(|elements| !elements.is_empty())?;
        extents.push(list.len());
    }
    (!extents.is_empty()).then_some(extents)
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

fn flat(call: &Call) -> Result<ArrayRef> {
    Ok(Arc::new(flattened(call.array(0)?.as_list())?))
}

pub(super) fn flattened(arrays: &ListArray) -> Result<ListArray> {
    let mut flat = arrays.clone();
    while let Some(inner) = Arc::clone(flat.values()).as_list_opt::<i32>() {
        let starts = flat.value_offsets().iter().map(|place| inner.value_offsets()[*place as usize]);
        let offsets = OffsetBuffer::new(starts.collect::<Vec<_>>().into());
        let DataType::List(item) = inner.data_type() else { break };
        flat = ListArray::try_new(Arc::clone(item), offsets, Arc::clone(inner.values()), flat.nulls().cloned())?;
    }
    Ok(flat)
}

fn flat_list(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let Some(PgType::Array(mut element)) = args.arg_fields.first().and_then(|field| PgType::from_field(field)) else {
        return Ok(None);
    };
    while let PgType::Array(inner) = *element {
        element = inner;
    }
    let flat = flat_types(&[args.arg_fields[0].data_type().clone()]).map(|overload| overload.result);
    let field = PgType::Array(element).field("array", true);
    Ok((Some(field.data_type()) == flat.as_ref()).then(|| Arc::new(field)))
}

/// The array as it is, if its inner arrays are as long as each other.
fn even(call: &Call) -> Result<ArrayRef> {
    let arrays = call.array(0)?;
    for array in arrays.as_list::<i32>().iter().flatten() {
        if lengths(&array).is_none() {
            let message = "multidimensional arrays must have array expressions with matching dimensions";
            return Err(raise(Error::new(ARRAY_SUBSCRIPT, message)));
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
        parts if parts.null_count() > 0 => Error::new(SqlState::new("22004"), "cannot accumulate null arrays"),
        parts if parts.value_length(0) == 0 => Error::new(ARRAY_SUBSCRIPT, "cannot accumulate empty arrays"),
        _ => Error::new(ARRAY_SUBSCRIPT, "cannot accumulate arrays of different dimensionality"),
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

/// The array's Postgres type, which the field names when Arrow does not tell it.
fn element_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let Some(PgType::Array(mut element)) = args.arg_fields.first().and_then(|field| PgType::from_field(field)) else {
        return Ok(None);
    };
    while let PgType::Array(inner) = *element {
        element = inner;
    }
    let ty = innermost(args.arg_fields[0].data_type()).0.clone();
    let field = element.field("array_subscript", true);
    Ok((*field.data_type() == ty).then(|| Arc::new(field)))
}

pub(super) fn same_list(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let metadata = args.arg_fields.first().and_then(|field| field.metadata().get(PG_TYPE).cloned());
    Ok(metadata.map(|name| {
        let field = Field::new("array", args.arg_fields[0].data_type().clone(), true);
        Arc::new(field.with_metadata([(PG_TYPE.to_owned(), name)]))
    }))
}

pub(super) fn bounds(list: &ListArray, row: usize) -> Range<usize> {
    let offsets = list.value_offsets();
    offsets[row] as usize..offsets[row + 1] as usize
}

/// As many subscripts as dimensions give an element; fewer or more give NULL.
fn subscript(call: &Call) -> Result<ArrayRef> {
    let array = call.array(0)?;
    if innermost(array.data_type()).1 != call.args.len() - 1 {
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

pub(super) fn with_nulls(lists: &ListArray, nulls: Option<NullBuffer>) -> Result<ListArray> {
    let (item, offsets, values, _) = lists.clone().into_parts();
    Ok(ListArray::try_new(item, offsets, values, nulls)?)
}

/// Lists made of the elements that `choose` names in each.
pub(super) fn chosen(lists: &ListArray, choose: impl Fn(usize, Range<usize>) -> Vec<usize>) -> Result<ArrayRef> {
    let (mut lengths, mut places) = (Vec::with_capacity(lists.len()), Vec::new());
    for row in 0..lists.len() {
        let elements = if lists.is_valid(row) { choose(row, bounds(lists, row)) } else { Vec::new() };
        lengths.push(elements.len());
        places.extend(elements.into_iter().map(|place| place as u32));
    }
    let values = take(lists.values(), &UInt32Array::from(places), None)?;
    let (item, _, _, nulls) = lists.clone().into_parts();
    Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), values, nulls)?))
}

/// Values as bytes that are equal where the values are; NULLs are equal here.
pub(super) fn rows_of<const N: usize>(arrays: [&ArrayRef; N]) -> Result<[Rows; N]> {
    let converter = RowConverter::new(vec![SortField::new(arrays[0].data_type().clone())])?;
    let rows = arrays.map(|array| converter.convert_columns(&[Arc::clone(array)]));
    let rows = rows.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(rows.try_into().unwrap_or_else(|_| unreachable!("as many come out as went in")))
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
    let arrays = (0..call.args.len()).map(|index| call.array(index)).collect::<Result<Vec<_>>>()?;
    let logical: Vec<Option<NullBuffer>> = arrays.iter().map(|array| array.logical_nulls()).collect();
    let is_null = |column: &Option<NullBuffer>, row| column.as_ref().is_some_and(|nulls| nulls.is_null(row));
    let count = |row| logical.iter().filter(|column| is_null(column, row) == nulls).count() as i32;
    Ok(Arc::new(Int32Array::from_iter_values((0..call.rows).map(count))))
}
