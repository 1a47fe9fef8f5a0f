//! The IPC message of a small batch whose columns have the usual types of points. Arrow's own code allocates several times for each
//! column, which costs more than a few rows do.
//!
//! The header is a flatbuffer. We write it with a fixed layout, and read any.
//!
//! ```text
//!  0  offset of the message
//!  4  its vtable
//! 16  Message: vtable, offset of the batch, bytes of the values, version, kind
//! 36  the batch's vtable
//! 48  RecordBatch: vtable, offset of the nodes, rows, offset of the buffers
//! 68  the number of columns, and the rows and NULLs of each
//!     padding, the number of buffers, and the start and length of each
//! ```

use super::END;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, PrimitiveArray, RecordBatch, StringArray};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow::datatypes::{
    ArrowNativeType, ArrowPrimitiveType, DataType, Float64Type, Int16Type, Int32Type, Int64Type, SchemaRef, TimeUnit,
    TimestampMicrosecondType,
};
use arrow::ipc::{MessageHeader, MetadataVersion};
use std::borrow::Cow;
use std::sync::Arc;

/// Each has its own size, that of its table, and where the table has each field. The second is padded.
const MESSAGE_VTABLE: [u16; 6] = [12, 20, 16, 18, 4, 8];
const BATCH_VTABLE: [u16; 6] = [10, 20, 8, 4, 16, 0];
/// The size of a header without columns, and what each column and each buffer adds.
const HEADER_BYTES: usize = 80;
const ENTRY_BYTES: usize = 16;
const ALIGNMENT: usize = 8;

/// A whole stream that begins with `head`. `None` if the batch has no values, or a column of another type.
pub(super) fn encode(head: &[u8], batch: &RecordBatch) -> Option<Vec<u8>> {
    let (rows_count, columns_count) = (batch.num_rows(), batch.num_columns());
    let buffers = buffers_of(batch).filter(|_| rows_count > 0 && columns_count > 0)?;
    let values_bytes = buffers.iter().map(|buffer| buffer.len().next_multiple_of(ALIGNMENT)).sum::<usize>();
    let header_bytes = HEADER_BYTES + ENTRY_BYTES * (columns_count + buffers.len());
    // The rest is for the prefix, the end, and the rules of an upsert.
    let mut body = Vec::with_capacity(head.len() + header_bytes + values_bytes + 64 + columns_count);
    body.extend_from_slice(head);
    body.extend_from_slice(&END[..4]);
    put::<4>(&mut body, &[header_bytes, 16]);
    put::<2>(&mut body, &MESSAGE_VTABLE.map(usize::from));
    put::<4>(&mut body, &[size_of_val(&MESSAGE_VTABLE), 28]);
    put::<8>(&mut body, &[values_bytes]);
    put::<2>(&mut body, &[MetadataVersion::V5.0 as usize, MessageHeader::RecordBatch.0.into()]);
    put::<2>(&mut body, &BATCH_VTABLE.map(usize::from));
    put::<4>(&mut body, &[size_of_val(&BATCH_VTABLE), 16]);
    put::<8>(&mut body, &[rows_count]);
    put::<4>(&mut body, &[12 + ENTRY_BYTES * columns_count, columns_count]);
    batch.columns().iter().for_each(|array| put::<8>(&mut body, &[rows_count, array.null_count()]));
    put::<4>(&mut body, &[0, buffers.len()]);
    let mut start = 0;
    for buffer in &buffers {
        put::<8>(&mut body, &[start, buffer.len()]);
        start += buffer.len().next_multiple_of(ALIGNMENT);
    }
    for buffer in buffers {
        body.extend_from_slice(&buffer);
        body.resize(body.len().next_multiple_of(ALIGNMENT), 0);
    }
    body.extend_from_slice(&END);
    Some(body)
}

fn put<const BYTES: usize>(body: &mut Vec<u8>, numbers: &[usize]) {
    numbers.iter().for_each(|number| body.extend_from_slice(&(*number as u64).to_le_bytes()[..BYTES]));
}

/// A column without NULLs has an empty bitmap.
fn buffers_of(batch: &RecordBatch) -> Option<Vec<Cow<'_, [u8]>>> {
    fn values<T: ArrowPrimitiveType>(array: &ArrayRef) -> Cow<'_, [u8]> {
        Cow::Borrowed(array.as_primitive::<T>().values().inner().as_slice())
    }
    let bits = |bits: &BooleanBuffer| Cow::Owned(bits.sliced()[..bits.len().div_ceil(8)].to_vec());
    let mut buffers = Vec::<Cow<'_, [u8]>>::with_capacity(3 * batch.num_columns());
    for array in batch.columns() {
        let nulls = array.nulls().filter(|nulls| nulls.null_count() > 0);
        buffers.push(nulls.map(|nulls| bits(nulls.inner())).unwrap_or_default());
        match array.data_type() {
            DataType::Int16 => buffers.push(values::<Int16Type>(array)),
            DataType::Int32 => buffers.push(values::<Int32Type>(array)),
            DataType::Int64 => buffers.push(values::<Int64Type>(array)),
            DataType::Float64 => buffers.push(values::<Float64Type>(array)),
            DataType::Timestamp(TimeUnit::Microsecond, _) => buffers.push(values::<TimestampMicrosecondType>(array)),
            DataType::Boolean => buffers.push(bits(array.as_boolean().values())),
            DataType::Utf8 => {
                let texts = array.as_string::<i32>();
                let offsets = texts.offsets().inner();
                buffers.push(match offsets[0] {
                    0 => Cow::Borrowed(offsets.inner().as_slice()),
                    first => offsets.iter().flat_map(|offset| (offset - first).to_le_bytes()).collect(),
                });
                buffers.push(Cow::Borrowed(&texts.value_data()[offsets[0] as usize..offsets[texts.len()] as usize]));
            }
            _ => return None,
        }
    }
    Some(buffers)
}

/// As `read_record_batch`. `None` unless the batch is sound and aligned, and has only such columns.
pub(super) fn decode(values: &Buffer, header: arrow::ipc::RecordBatch<'_>, schema: &SchemaRef) -> Option<RecordBatch> {
    let is_plain = header.compression().is_none() && header.variadicBufferCounts().is_none();
    let len = u32::try_from(header.length()).ok().filter(|_| is_plain)? as usize;
    let mut buffers = header.buffers()?.iter().map_while(|buffer| {
        let (start, bytes) = (usize::try_from(buffer.offset()).ok()?, usize::try_from(buffer.length()).ok()?);
        (start.checked_add(bytes)? <= values.len()).then_some((start, bytes))
    });
    let slice = |(start, bytes)| values.slice_with_length(start, bytes);
    let bits = |buffer: Buffer| (len <= 8 * buffer.len()).then(|| BooleanBuffer::new(buffer, 0, len));
    let mut columns = Vec::<ArrayRef>::with_capacity(schema.fields().len());
    for (field, node) in schema.fields().iter().zip(header.nodes()?.iter()) {
        let (ty, validity, first) = (field.data_type(), buffers.next()?, slice(buffers.next()?));
        let nulls = if node.null_count() == 0 { None } else { Some(NullBuffer::new(bits(slice(validity))?)) };
        if (node.length(), node.null_count()) != (len as i64, nulls.as_ref().map_or(0, NullBuffer::null_count) as i64) {
            return None;
        }
        columns.push(match ty {
            DataType::Int16 => numbers::<Int16Type>(ty, scalars(first, len)?, nulls),
            DataType::Int32 => numbers::<Int32Type>(ty, scalars(first, len)?, nulls),
            DataType::Int64 => numbers::<Int64Type>(ty, scalars(first, len)?, nulls),
            DataType::Float64 => numbers::<Float64Type>(ty, scalars(first, len)?, nulls),
            DataType::Timestamp(TimeUnit::Microsecond, _) => {
                numbers::<TimestampMicrosecondType>(ty, scalars(first, len)?, nulls)
            }
            DataType::Boolean => Arc::new(BooleanArray::new(bits(first)?, nulls)),
            DataType::Utf8 => {
                let offsets =
                    scalars::<i32>(first, len + 1).filter(|offsets| offsets[0] >= 0 && offsets.is_sorted())?;
                Arc::new(StringArray::try_new(OffsetBuffer::new(offsets), slice(buffers.next()?), nulls).ok()?)
            }
            _ => return None,
        });
    }
    RecordBatch::try_new(Arc::clone(schema), columns).ok()
}

fn scalars<T: ArrowNativeType>(buffer: Buffer, len: usize) -> Option<ScalarBuffer<T>> {
    (buffer.len() == len * size_of::<T>() && buffer.as_ptr().cast::<T>().is_aligned()).then(|| buffer.into())
}

fn numbers<T: ArrowPrimitiveType>(
    ty: &DataType,
    values: ScalarBuffer<T::Native>,
    nulls: Option<NullBuffer>,
) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(values, nulls).with_data_type(ty.clone()))
}
