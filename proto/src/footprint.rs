//! The memory of rows. A slice shares the buffers of its batch, and all columns of a batch from the wire share one buffer, so
//! Arrow's own figures count the same bytes many times. Whoever keeps rows takes them [`detached`] and counts [`bytes_of`].

use crate::{Error, Result};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, StructArray, UInt32Array, make_array};
use arrow::compute::take;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use std::borrow::Cow;
use std::sync::Arc;

/// A column may keep this many bytes of other rows alive, beyond as many as it has itself.
const SLACK_BYTES: usize = 1024;
/// A view holds a value up to this length itself.
const INLINE_BYTES_MAX: usize = 12;

/// The bytes of the batch's own rows, without other rows in the same buffers.
pub fn bytes_of(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| array_bytes(column.as_ref())).sum()
}

/// As [`bytes_of`], for one column.
pub fn array_bytes(array: &dyn Array) -> usize {
    let of_views = |views: &[u128]| {
        let lengths = views.iter().map(|view| *view as u32 as usize);
        size_of_val(views) + lengths.filter(|length| *length > INLINE_BYTES_MAX).sum::<usize>()
    };
    let nulls_bytes = if array.null_count() > 0 { array.len().div_ceil(8) } else { 0 };
    match array.data_type() {
        ty if let Some(width) = ty.primitive_width() => array.len() * width + nulls_bytes,
        DataType::Utf8 => {
            let offsets = array.as_string::<i32>().value_offsets();
            size_of_val(offsets) + (offsets[array.len()] - offsets[0]) as usize + nulls_bytes
        }
        DataType::Dictionary(..) => {
            let coded = array.as_any_dictionary();
            array_bytes(coded.keys()) + array_bytes(coded.values().as_ref())
        }
        DataType::BinaryView if array.as_binary_view().data_buffers().is_empty() => array.len() * size_of::<u128>(),
        DataType::List(_) => {
            let lists = array.as_list::<i32>();
            let offsets = lists.value_offsets();
            let (start, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
            size_of_val(offsets) + array_bytes(lists.values().slice(start, end - start).as_ref())
        }
        DataType::Struct(_) => array.as_struct().columns().iter().map(|field| array_bytes(field.as_ref())).sum(),
        DataType::BinaryView => of_views(&array.as_binary_view().views()[..]),
        DataType::Utf8View => of_views(&array.as_string_view().views()[..]),
        _ => array.to_data().get_slice_memory_size().unwrap_or_else(|_| array.get_buffer_memory_size()),
    }
}

/// The bytes that a client's batch gains when each row gets values of its own. Dictionaries, runs, views and columns of the type
/// `Null` can stand for any amount with a few bytes.
pub fn expansion_bytes(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| expansion(column.as_ref())).fold(0, usize::saturating_add)
}

fn expansion(array: &dyn Array) -> usize {
    let one = |values: &ArrayRef, at: usize| {
        let value = values.slice(at, 1);
        array_bytes(value.as_ref()).saturating_add(expansion(value.as_ref()))
    };
    match array.data_type() {
        DataType::Null => array.len().saturating_mul(size_of::<u64>()),
        DataType::Utf8View | DataType::BinaryView => array_bytes(array),
        DataType::List(_) => expansion(array.as_list::<i32>().values().as_ref()),
        DataType::LargeList(_) => expansion(array.as_list::<i64>().values().as_ref()),
        DataType::FixedSizeList(..) => expansion(array.as_fixed_size_list().values().as_ref()),
        DataType::Dictionary(..) => {
            let (coded, values) = (array.as_any_dictionary(), array.as_any_dictionary().values());
            if values.is_empty() {
                return 0;
            }
            let texts = values.as_string_opt::<i32>();
            let bytes = |at: usize| texts.map_or_else(|| one(values, at), |texts| texts.value(at).len());
            coded.normalized_keys().into_iter().map(bytes).fold(0, usize::saturating_add)
        }
        DataType::RunEndEncoded(..) => {
            let values = make_array(array.to_data().child_data()[1].clone());
            (0..values.len()).map(|at| one(&values, at)).max().unwrap_or(0).saturating_mul(array.len())
        }
        _ => 0,
    }
}

/// The same rows. A column whose buffers are mostly not its own is copied, so that it does not keep them alive.
///
/// # Errors
/// Never for the types of SQL.
pub fn detached(batch: &RecordBatch) -> Result<RecordBatch> {
    map_columns(batch, detached_array)
}

/// As [`detached`], for the columns that have views. Arrow IPC writes their buffers whole, however few rows refer to them.
pub(crate) fn with_own_views(batch: &RecordBatch) -> Result<Cow<'_, RecordBatch>> {
    match batch.columns().iter().any(|column| has_views(column.data_type())) {
        true => map_columns(batch, own_views).map(Cow::Owned),
        false => Ok(Cow::Borrowed(batch)),
    }
}

/// The views themselves are written only for the rows of a slice, so they need no copy.
fn own_views(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let Some(views) = array.as_binary_view_opt() else {
        return if has_views(array.data_type()) { detached_array(array) } else { Ok(Arc::clone(array)) };
    };
    let held: usize = views.data_buffers().iter().map(|buffer| buffer.len()).sum();
    if held <= SLACK_BYTES || held <= 2 * views.total_buffer_bytes_used() {
        return Ok(Arc::clone(array));
    }
    Ok(Arc::new(views.gc()))
}

fn has_views(ty: &DataType) -> bool {
    match ty {
        DataType::BinaryView | DataType::Utf8View => true,
        DataType::List(item) => has_views(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_views(field.data_type())),
        _ => false,
    }
}

fn map_columns(batch: &RecordBatch, own: fn(&ArrayRef) -> Result<ArrayRef, ArrowError>) -> Result<RecordBatch> {
    let columns = batch.columns().iter().map(own).collect::<Result<Vec<_>, ArrowError>>();
    let own = columns.and_then(|columns| crate::batch_of(batch.schema(), columns, batch.num_rows()));
    own.map_err(|error| Error::internal(error.to_string()))
}

fn detached_array(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let held = array.get_buffer_memory_size();
    if held <= SLACK_BYTES || held <= SLACK_BYTES + 2 * array_bytes(array.as_ref()) {
        return Ok(Arc::clone(array));
    }
    // It copies everything but the values of views.
    let copy = take(array.as_ref(), &UInt32Array::from_iter_values(0..array.len() as u32), None)?;
    let own: ArrayRef = match array.data_type() {
        DataType::BinaryView => Arc::new(copy.as_binary_view().gc()),
        DataType::Utf8View => Arc::new(copy.as_string_view().gc()),
        DataType::List(_) => {
            let (item, offsets, values, nulls) = copy.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::try_new(item, offsets, detached_array(&values)?, nulls)?)
        }
        DataType::Struct(fields) if !fields.is_empty() => {
            let columns = copy.as_struct().columns().iter().map(detached_array).collect::<Result<_, ArrowError>>()?;
            Arc::new(StructArray::try_new(fields.clone(), columns, copy.nulls().cloned())?)
        }
        _ => copy,
    };
    Ok(own)
}

/// The rows in their order, in slices of at most `bytes_max`. A row that is longer is alone in its slice.
pub fn slices(batch: RecordBatch, bytes_max: usize) -> Vec<RecordBatch> {
    let (mut slices, mut pending) = (Vec::new(), vec![batch]);
    while let Some(rows) = pending.pop() {
        if rows.num_rows() < 2 || bytes_of(&rows) <= bytes_max {
            slices.push(rows);
        } else {
            let half = rows.num_rows() / 2;
            pending.extend([rows.slice(half, rows.num_rows() - half), rows.slice(0, half)]);
        }
    }
    slices
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{BinaryViewArray, StringArray};
    use arrow::buffer::OffsetBuffer;
    use arrow::datatypes::Field;

    #[test]
    fn a_dictionary_counts_its_values_once_for_each_row() {
        let values = Arc::new(StringArray::from(vec!["x".repeat(1000), "y".to_owned()]));
        let coded = arrow::array::DictionaryArray::new(UInt32Array::from(vec![0, 0, 1, 0]), values.clone());
        let bytes = |column: ArrayRef| expansion_bytes(&RecordBatch::try_from_iter([("c", column)]).unwrap());
        assert_eq!((bytes(Arc::new(coded)), bytes(values)), (3001, 0));
    }

    #[test]
    fn a_slice_neither_counts_nor_keeps_the_rest_of_its_batch() {
        let texts = || (0..1000).map(|n| format!("{n:0100}"));
        let views: ArrayRef = Arc::new(BinaryViewArray::from_iter_values(texts().map(String::into_bytes)));
        let item = Arc::new(Field::new_list_field(DataType::BinaryView, true));
        let lists = ListArray::new(item, OffsetBuffer::from_lengths([1; 1000]), Arc::clone(&views), None);
        let columns: [ArrayRef; 3] = [Arc::new(StringArray::from_iter_values(texts())), views, Arc::new(lists)];
        for column in columns {
            let slice = RecordBatch::try_from_iter([("c", column)]).unwrap().slice(500, 10);
            assert!((1000..1300).contains(&bytes_of(&slice)));
            let own = detached(&slice).unwrap();
            assert_eq!(own, slice);
            assert!(own.get_array_memory_size() < 4000);
            assert!(crate::ipc::encode_body(&slice).unwrap().len() < 4000);
        }
    }
}
