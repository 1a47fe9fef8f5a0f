//! Arrays with other elements: `array_remove`, `array_replace`, `array_fill`, `trim_array`, and what `SET a[1] = x` and
//! `SET a[1:2] = x` do.

use crate::keys::nested_keys::keys;
use crate::lists::{bounds, chosen, element, innermost, rows_of, same_list, with_nulls};
use crate::raise;
use crate::scalar::output::too_long;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, class, wider_integer};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, new_null_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field, Int32Type, Int64Type};
use datafusion::common::Result;
use proto::budget::allowance;
use proto::footprint::array_bytes;
use proto::{Error, SqlState};
use std::ops::Range;
use std::sync::Arc;
use types::PgType;

/// No assignment makes an array longer.
pub const ELEMENTS_MAX: i64 = 1 << 20;
/// Of all that `array_fill` makes for one batch.
const FILLED_BYTES_MAX: usize = 256 << 20;

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("array_remove", remove_types, remove).field(same_list).typed(),
        Function::new("array_replace", replace_types, replace).field(same_list).typed(),
        Function::new("trim_array", trim_types, trim).field(same_list),
        Function::new("array_fill", fill_types, fill),
        Function::new("array_put", put_types, put).field(same_list),
        Function::new("array_put_slice", put_slice_types, put_slice).field(same_list),
    ]
}

/// The array and values of its elements' type; of two integer types the wider one.
fn with_elements(types: &[DataType]) -> Option<Overload> {
    let [list, values @ ..] = types else { return None };
    let item = element(list)?;
    let mut ty = item.data_type().clone();
    for value in values {
        match (class(&ty), class(value)) {
            (Class::Integer, Class::Integer) => ty = wider_integer(&ty, value),
            (_, Class::Unknown | Class::Text) => {}
            (a, b) if a == b => {}
            _ => return None,
        }
    }
    let list = match ty == *item.data_type() {
        true => list.clone(),
        false => DataType::List(Arc::new(item.as_ref().clone().with_data_type(ty.clone()))),
    };
    let mut args = vec![ty; types.len()];
    args[0] = list.clone();
    Some(Overload::new(args, list))
}

fn remove_types(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| with_elements(types)).flatten()
}

fn replace_types(types: &[DataType]) -> Option<Overload> {
    (types.len() == 3).then(|| with_elements(types)).flatten()
}

fn remove(call: &Call) -> Result<ArrayRef> {
    let (lists, removed) = (call.array(0)?, call.array(1)?);
    let lists = lists.as_list::<i32>();
    let ty = call.types[0].innermost().0;
    let [elements, removed] = rows_of([&keys(lists.values(), ty)?, &keys(&removed, ty)?])?;
    chosen(lists, |row, places| places.filter(|place| elements.row(*place) != removed.row(row)).collect())
}

fn replace(call: &Call) -> Result<ArrayRef> {
    let (lists, from, to) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let lists = lists.as_list::<i32>();
    let ty = call.types[0].innermost().0;
    let [elements, replaced] = rows_of([&keys(lists.values(), ty)?, &keys(&from, ty)?])?;
    // The new values lie behind the old ones.
    let old_count = lists.values().len();
    let both = concat(&[lists.values().as_ref(), to.as_ref()])?;
    let (item, offsets, _, nulls) = lists.clone().into_parts();
    let lists = ListArray::try_new(item, offsets, both, nulls)?;
    chosen(&lists, |row, places| {
        let place = |at| if elements.row(at) == replaced.row(row) { old_count + row } else { at };
        let places: Vec<usize> = places.map(place).collect();
        let copies_count = places.iter().filter(|at| **at >= old_count).count();
        if copies_count > 1 {
            allowance::count(copies_count.saturating_mul(array_bytes(to.slice(row, 1).as_ref())));
        }
        places
    })
}

fn trim_types(types: &[DataType]) -> Option<Overload> {
    let [list, count] = types else { return None };
    let fits = element(list).is_some() && matches!(class(count), Class::Integer | Class::Unknown);
    fits.then(|| Overload::new([list.clone(), DataType::Int64], list.clone()))
}

fn trim(call: &Call) -> Result<ArrayRef> {
    let (lists, counts) = (call.array(0)?, call.array(1)?);
    let counts = counts.as_primitive::<Int64Type>();
    let lists = with_nulls(lists.as_list(), NullBuffer::union(lists.nulls(), counts.nulls()))?;
    for row in (0..call.rows).filter(|row| lists.is_valid(*row)) {
        let length = lists.value_length(row);
        if !(0..=i64::from(length)).contains(&counts.value(row)) {
            let text = format!("number of elements to trim must be between 0 and {length}");
            return Err(raise(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, text)));
        }
    }
    chosen(&lists, |row, places| (places.start..places.end - counts.value(row) as usize).collect())
}

/// `(value, lengths[, lower bounds])`, for one dimension. Several dimensions take a call each.
fn fill_types(types: &[DataType]) -> Option<Overload> {
    let (value, sizes) = types.split_first().filter(|(_, sizes)| matches!(sizes.len(), 1 | 2))?;
    let wanted = |ty: &DataType| match innermost(ty).1 {
        0 | 1 => PgType::Array(Box::new(PgType::Int4)).arrow(),
        _ => ty.clone(),
    };
    let args = std::iter::once(value.clone()).chain(sizes.iter().map(wanted)).collect::<Vec<_>>();
    Some(Overload::new(args, DataType::List(Arc::new(Field::new("item", value.clone(), true)))))
}

/// The lengths or the lower bounds in a row.
fn sizes(lists: &ArrayRef, row: usize) -> Result<Vec<i32>, Error> {
    let null = |text: &str| Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, text);
    if lists.is_null(row) {
        return Err(null("dimension array or low bound array cannot be null"));
    }
    let sizes = lists.as_list::<i32>().value(row);
    let sizes = sizes.as_primitive_opt::<Int32Type>().ok_or_else(wrong_subscripts)?;
    sizes.iter().collect::<Option<_>>().ok_or_else(|| null("dimension values cannot be null"))
}

fn wrong_subscripts() -> Error {
    Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts")
}

fn null_subscript() -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array subscript in assignment must not be null")
}

fn other_lower_bound() -> Error {
    Error::unsupported("an array whose subscripts do not begin with 1")
        .hint("Leave the lower bounds out, and add the offset to the subscripts.")
}

fn too_many() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("array size exceeds the maximum allowed ({ELEMENTS_MAX})"))
}

fn fill(call: &Call) -> Result<ArrayRef> {
    let args = call.arrays()?;
    let length = |row| {
        let (lengths, lower) = (sizes(&args[1], row)?, args.get(2).map(|lower| sizes(lower, row)).transpose()?);
        match (&lengths[..], lower) {
            (_, Some(lower)) if lower.len() != lengths.len() => Err(wrong_subscripts()),
            (_, Some(lower)) if lower.iter().any(|bound| *bound != 1) => Err(other_lower_bound()),
            ([], _) => Ok(0),
            ([length], _) => usize::try_from(*length).map_err(|_| too_many()),
            _ => Err(Error::unsupported("array_fill with several lengths that are not written as ARRAY[…]")
                .hint("Write the lengths in the call, as in array_fill(0, ARRAY[m, n]).")),
        }
    };
    let lengths = (0..call.rows).map(length).collect::<Result<Vec<_>, Error>>().map_err(raise)?;
    let bytes_each = args[0].to_data().get_slice_memory_size()? / call.rows.max(1);
    if lengths.iter().sum::<usize>().saturating_mul(bytes_each.max(8)) > FILLED_BYTES_MAX {
        return Err(too_long());
    }
    let DataType::List(item) = call.result else { return Err(raise(Error::internal("a list that is no list"))) };
    let empty = OffsetBuffer::from_lengths(vec![0; call.rows]);
    chosen(&ListArray::try_new(Arc::clone(item), empty, Arc::clone(&args[0]), None)?, |row, _| vec![row; lengths[row]])
}

/// `(array, subscript, value)`.
fn put_types(types: &[DataType]) -> Option<Overload> {
    let [list, subscript, value] = types else { return None };
    let Overload { args, result, .. } = with_elements(&[list.clone(), value.clone()])?;
    let fits = matches!(class(subscript), Class::Integer | Class::Unknown);
    fits.then(|| Overload::new([args[0].clone(), DataType::Int64, args[1].clone()], result))
}

/// What lies between the array's end and the element is NULL.
fn put(call: &Call) -> Result<ArrayRef> {
    let (lists, subscripts, values) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let (lists, subscripts) = (lists.as_list::<i32>(), subscripts.as_primitive::<Int64Type>());
    for row in 0..call.rows {
        if subscripts.is_null(row) {
            return Err(raise(null_subscript()));
        }
        let (length, subscript) =
            (if lists.is_valid(row) { bounds(lists, row).len() as i64 } else { 0 }, subscripts.value(row));
        if subscript < 1 || (length == 0 && subscript > 1) {
            return Err(raise(other_lower_bound()));
        }
        if subscript > ELEMENTS_MAX.max(length) {
            return Err(raise(too_many()));
        }
    }
    // New values lie behind the old ones, and a NULL behind them.
    let old_count = lists.values().len();
    let null = new_null_array(values.data_type(), 1);
    let all = concat(&[lists.values().as_ref(), values.as_ref(), null.as_ref()])?;
    let nothing = all.len() - 1;
    let places = lists.clone().into_parts();
    let lengths = (0..call.rows).map(|row| if lists.is_valid(row) { bounds(lists, row) } else { 0..0 });
    let lengths = lengths.collect::<Vec<_>>();
    let whole = ListArray::try_new(places.0, OffsetBuffer::from_lengths(vec![0; call.rows]), all, None)?;
    chosen(&whole, |row, _| {
        let (old, subscript) = (lengths[row].clone(), subscripts.value(row) as usize - 1);
        let place = |at: usize| match at {
            _ if at == subscript => old_count + row,
            _ if at < old.len() => old.start + at,
            _ => nothing,
        };
        (0..old.len().max(subscript + 1)).map(place).collect()
    })
}

/// `(array, values, lower bound, upper bound)`.
fn put_slice_types(types: &[DataType]) -> Option<Overload> {
    let [list, _, _, _] = types else { return None };
    element(list).map(|_| Overload::new([list.clone(), list.clone(), DataType::Int64, DataType::Int64], list.clone()))
}

/// The places, from 0, that a slice names in an array of `length` elements. The least and the greatest bound mean its ends.
fn slice_places(lower: i64, upper: i64, length: usize, values_count: usize) -> Result<Range<usize>, Error> {
    if length == 0 && (lower == i64::MIN || upper == i64::MAX) {
        return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array slice subscript must provide both boundaries"));
    }
    let lower = if lower == i64::MIN { 1 } else { lower };
    let upper = if upper == i64::MAX { length as i64 } else { upper };
    if upper < lower {
        return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "upper bound cannot be less than lower bound"));
    }
    if upper > ELEMENTS_MAX.max(length as i64) {
        return Err(too_many());
    }
    if upper.abs_diff(lower) >= values_count as u64 {
        return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "source array too small"));
    }
    if lower < 1 || (length == 0 && lower > 1) {
        return Err(other_lower_bound());
    }
    Ok(lower as usize - 1..upper as usize)
}

/// Values beyond the length of the slice are ignored, and NULL in the place of all values changes nothing.
fn put_slice(call: &Call) -> Result<ArrayRef> {
    let (lists, values, lowers, uppers) = (call.array(0)?, call.array(1)?, call.array(2)?, call.array(3)?);
    let (lists, values) = (lists.as_list::<i32>(), values.as_list::<i32>());
    let (lowers, uppers) = (lowers.as_primitive::<Int64Type>(), uppers.as_primitive::<Int64Type>());
    let old_places = |row: usize| if lists.is_valid(row) { bounds(lists, row) } else { 0..0 };
    let slice = |row: usize| match (lowers.is_valid(row) && uppers.is_valid(row), values.is_valid(row)) {
        (false, _) => Err(null_subscript()),
        (true, false) => Ok(0..0),
        (true, true) => {
            slice_places(lowers.value(row), uppers.value(row), old_places(row).len(), bounds(values, row).len())
        }
    };
    let slices = (0..call.rows).map(slice).collect::<Result<Vec<_>, Error>>().map_err(raise)?;
    // New values lie behind the old ones, and a NULL behind them.
    let null = new_null_array(values.values().data_type(), 1);
    let all = concat(&[lists.values().as_ref(), values.values().as_ref(), null.as_ref()])?;
    let (old_count, nothing) = (lists.values().len(), all.len() - 1);
    let item = lists.clone().into_parts().0;
    let whole = ListArray::try_new(item, OffsetBuffer::from_lengths(vec![0; call.rows]), all, None)?;
    chosen(&whole, |row, _| {
        let (old, slice) = (old_places(row), &slices[row]);
        let place = |at: usize| match at {
            _ if slice.contains(&at) => old_count + bounds(values, row).start + at - slice.start,
            _ if at < old.len() => old.start + at,
            _ => nothing,
        };
        (0..old.len().max(slice.end)).map(place).collect()
    })
}
