//! SQL's arrays as Arrow's lists. An array of several dimensions is a list of lists.

use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::ReturnFieldArgs;
use std::ops::Range;
use std::sync::Arc;
use types::PG_TYPE;

pub(crate) fn element(list: &DataType) -> Option<&FieldRef> {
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

/// How long the array of a row is in each dimension; `None` when it is NULL or has no elements.
pub(crate) fn extents(lists: &ArrayRef, row: usize) -> Option<Vec<usize>> {
    let (mut list, mut extents) = (lists.slice(row, 1), Vec::new());
    while let Some(found) = list.as_list_opt::<i32>() {
        list = found.iter().next().flatten().filter(|elements| !elements.is_empty())?;
        extents.push(list.len());
    }
    (!extents.is_empty()).then_some(extents)
}

pub(crate) fn flattened(arrays: &ListArray) -> Result<ListArray> {
    let mut flat = arrays.clone();
    while let Some(inner) = Arc::clone(flat.values()).as_list_opt::<i32>() {
        let starts = flat.value_offsets().iter().map(|place| inner.value_offsets()[*place as usize]);
        let offsets = OffsetBuffer::new(starts.collect::<Vec<_>>().into());
        let DataType::List(item) = inner.data_type() else { break };
        flat = ListArray::try_new(Arc::clone(item), offsets, Arc::clone(inner.values()), flat.nulls().cloned())?;
    }
    Ok(flat)
}

pub(crate) fn same_list(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let metadata = args.arg_fields.first().and_then(|field| field.metadata().get(PG_TYPE).cloned());
    Ok(metadata.map(|name| {
        let field = Field::new("array", args.arg_fields[0].data_type().clone(), true);
        Arc::new(field.with_metadata([(PG_TYPE.to_owned(), name)]))
    }))
}

#[inline]
pub(crate) fn bounds(list: &ListArray, row: usize) -> Range<usize> {
    let offsets = list.value_offsets();
    offsets[row] as usize..offsets[row + 1] as usize
}

pub(crate) fn with_nulls(lists: &ListArray, nulls: Option<NullBuffer>) -> Result<ListArray> {
    let (item, offsets, values, _) = lists.clone().into_parts();
    Ok(ListArray::try_new(item, offsets, values, nulls)?)
}

/// Lists made of the elements that `choose` names in each.
pub(crate) fn chosen(lists: &ListArray, choose: impl Fn(usize, Range<usize>) -> Vec<usize>) -> Result<ArrayRef> {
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
pub(crate) fn rows_of<const N: usize>(arrays: [&ArrayRef; N]) -> Result<[Rows; N]> {
    let converter = RowConverter::new(vec![SortField::new(arrays[0].data_type().clone())])?;
    let rows = arrays.map(|array| converter.convert_columns(&[Arc::clone(array)]));
    let rows = rows.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(rows.try_into().unwrap_or_else(|_| unreachable!("as many come out as went in")))
}
