//! A slice in several dimensions of an array: `a[1:2][2:3]`.

use crate::lists::{innermost, same_list};
use crate::scalar::{Call, Function, Overload};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use std::ops::Range;
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    vec![Function::new("array_block", types, block).field(same_list)]
}

/// The array, then the first and the last place of each dimension.
fn types(types: &[DataType]) -> Option<Overload> {
    let (list, bounds) = types.split_first().filter(|(list, _)| innermost(list).1 > 0)?;
    Some(Overload::new([vec![list.clone()], vec![DataType::Int64; bounds.len()]].concat(), list.clone()))
}

fn block(call: &Call) -> Result<ArrayRef> {
    let args = call.arrays()?;
    let nulls = args.iter().fold(None, |nulls, arg| NullBuffer::union(nulls.as_ref(), arg.logical_nulls().as_ref()));
    let bound = |at: usize, row| args.get(at).map(|bounds| bounds.as_primitive::<Int64Type>().value(row));
    // Of each row, what is kept of each dimension; nothing when one of them keeps nothing.
    let kept = |row: usize| {
        let (mut list, mut ranges) = (args[0].slice(row, 1), Vec::new());
        while let Some(inner) = list.as_list_opt::<i32>().map(|lists| lists.value(0)) {
            let (at, length) = (1 + 2 * ranges.len(), inner.len() as i64);
            let (first, last) = (bound(at, row).unwrap_or(1).max(1), bound(at + 1, row).unwrap_or(length).min(length));
            ranges.push((first <= last).then(|| first as u32 - 1..last as u32)?);
            list = inner;
        }
        (2 * ranges.len() + 1 >= args.len()).then_some(ranges)
    };
    let kept = (0..call.rows).map(|row| kept(row).unwrap_or_default()).collect::<Vec<_>>();
    let rows = kept.iter().zip(0..).map(|(ranges, row)| (row, &ranges[..])).collect::<Vec<_>>();
    cut(&args[0], &rows, nulls)
}

/// The values at these places, each with the ranges that are kept of its dimensions.
fn cut(values: &ArrayRef, places: &[(u32, &[Range<u32>])], nulls: Option<NullBuffer>) -> Result<ArrayRef> {
    let (DataType::List(field), Some(lists)) = (values.data_type(), values.as_list_opt::<i32>()) else {
        return Ok(take(values, &places.iter().map(|(place, _)| *place).collect::<UInt32Array>(), None)?);
    };
    let (mut inner, mut lengths) = (Vec::new(), Vec::new());
    for (place, ranges) in places {
        let (start, length) =
            (lists.value_offsets()[*place as usize] as u32, lists.value_length(*place as usize) as u32);
        let kept = ranges.first().map_or(0..0, |range| range.start..range.end.min(length));
        lengths.push(kept.len());
        inner.extend(kept.map(|at| (start + at, &ranges[1..])));
    }
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok(Arc::new(ListArray::try_new(Arc::clone(field), offsets, cut(lists.values(), &inner, None)?, nulls)?))
}
