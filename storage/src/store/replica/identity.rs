//! Replica identity: what names a row on every replica. It is a hash of 128 bits over the row's commit and its values. Rows
//! that are equal in all of it are interchangeable. The hashes of a group leave out the dropped columns that its bounds name, so they
//! find their rows whether or not a purge has erased those columns.
//!
//! Backups keep identities, so that neither the hash nor these bytes may change. Integers are little-endian.
//!
//! ```text
//! hashed (XXH3)  commit u64, then for each column that is not NULL, by id:  id u32, value
//! value          floats: as f64, NaN all ones · boolean: 0 | 1 · other fixed widths: as in Arrow
//!                text, bytes: length u32, bytes · list: length u32, (0 | 1, value)…
//! ```

use super::history::{Versions, overlaps};
use crate::error::Result;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use bytes::BufMut;
use proto::purge::Columns;
use proto::{ColumnId, UniqueKey};
use segment::SegmentRecord;
use segment::keys::predicate;
use wal::replication::identity::{Bounds, Group, Identity};
use xxhash_rust::xxh3::xxh3_128;

/// Columns whose bounds travel along. More of them seldom narrow a search further.
const PREDICATES_MAX: usize = 8;
/// A column with a longer text has no bounds.
const TEXT_BYTES_MAX: usize = 256;
/// Bounds are stored beside the hashes, and must stay small. They list so many values of a unique key, and so many other texts.
const KEYS_MAX: usize = 1024;
const TEXTS_MAX: usize = 64;

/// Whether one of the rows may be in the segment, as far as its record tells.
pub(super) fn may_be_in(bounds: &Bounds, segment: &SegmentRecord, time: Option<ColumnId>) -> bool {
    overlaps(segment, &bounds.seqs) && segment.may_match(time, &bounds.predicates)
}

/// `None` for no rows.
pub(super) fn group_of(versions: &Versions, key: Option<&UniqueKey>, ignored: &Columns) -> Result<Option<Group>> {
    let Some((first, last)) = versions.seqs.iter().min().zip(versions.seqs.iter().max()) else { return Ok(None) };
    let is_short = |values: &ArrayRef| {
        values
            .as_string_opt::<i32>()
            .is_none_or(|texts| texts.iter().flatten().all(|text| text.len() <= TEXT_BYTES_MAX))
    };
    let columns = versions.ids.iter().zip(versions.batch.columns());
    let columns = columns.filter(|(id, values)| !ignored.contains(*id) && values.null_count() == 0 && is_short(values));
    let listed_max = |id: &ColumnId, values: &ArrayRef| match values.data_type() {
        ty if !ty.is_temporal() && key.is_some_and(|key| key.columns.contains(id)) => KEYS_MAX,
        DataType::Utf8 => TEXTS_MAX,
        _ => 0,
    };
    let predicates = columns.filter_map(|(id, values)| predicate(*id, values, listed_max(id, values)));
    let predicates = predicates.take(PREDICATES_MAX).collect();
    let bounds = Bounds { seqs: *first..=*last, predicates, ignored: ignored.clone() };
    Ok(Some(Group { bounds, rows: identities(versions, ignored)? }))
}

pub(super) fn identities(versions: &Versions, ignored: &Columns) -> Result<Vec<Identity>> {
    let columns = versions.ids.iter().zip(versions.batch.columns()).filter(|(id, _)| !ignored.contains(*id));
    let columns = columns.map(|(id, values)| Ok((*id, values.logical_nulls(), writer(values)?)));
    let mut columns = columns.collect::<Result<Vec<_>>>()?;
    columns.sort_by_key(|(id, ..)| *id);
    let mut bytes = Vec::new();
    let hashes = versions.seqs.iter().enumerate().map(|(row, seq)| {
        bytes.clear();
        bytes.put_u64_le(seq.0);
        for (id, _, write) in
            columns.iter().filter(|(_, nulls, _)| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)))
        {
            bytes.put_u32_le(id.0);
            write(row, &mut bytes);
        }
        xxh3_128(&bytes)
    });
    Ok(hashes.collect())
}

/// Appends the bytes of a row's value, which is not NULL.
type Writer = Box<dyn Fn(usize, &mut Vec<u8>)>;

fn writer(values: &ArrayRef) -> Result<Writer> {
    Ok(match (values.data_type(), values.data_type().primitive_width()) {
        (DataType::Boolean, _) => {
            let values = values.as_boolean().clone();
            Box::new(move |row, bytes| bytes.put_u8(values.value(row).into()))
        }
        (DataType::Float32 | DataType::Float64, _) => {
            let values = match values.as_primitive_opt::<Float32Type>() {
                Some(narrow) => narrow.unary(f64::from),
                None => values.as_primitive::<Float64Type>().clone(),
            };
            let bits = |value: f64| if value.is_nan() { u64::MAX } else { value.to_bits() };
            Box::new(move |row, bytes| bytes.put_u64_le(bits(values.value(row))))
        }
        (DataType::List(_), _) => {
            let lists = values.as_list::<i32>().clone();
            let write = writer(lists.values())?;
            Box::new(move |row, bytes| {
                let items = lists.value_offsets()[row] as usize..lists.value_offsets()[row + 1] as usize;
                bytes.put_u32_le(items.len() as u32);
                for item in items {
                    let is_valid = lists.values().is_valid(item);
                    bytes.put_u8(is_valid.into());
                    if is_valid {
                        write(item, bytes);
                    }
                }
            })
        }
        (_, Some(width)) => {
            let values = values.to_data();
            Box::new(move |row, bytes| {
                bytes.put_slice(&values.buffers()[0][(values.offset() + row) * width..][..width])
            })
        }
        (_, None) => {
            let values = cast(values, &DataType::LargeBinary)?.as_binary::<i64>().clone();
            Box::new(move |row, bytes| put_counted(bytes, values.value(row)))
        }
    })
}

fn put_counted(bytes: &mut Vec<u8>, value: &[u8]) {
    bytes.put_u32_le(value.len() as u32);
    bytes.put_slice(value);
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Float32Array, Int16Array, ListArray, RecordBatch, StringArray};
    use arrow::datatypes::Int16Type;
    use proto::CommitSeq;
    use std::sync::Arc;

    #[test]
    fn the_hashed_bytes_are_those_that_backups_count_on() {
        let columns: [ArrayRef; 5] = [
            Arc::new(StringArray::from(vec!["ab"])),
            Arc::new(Int16Array::from(vec![9, 258]).slice(1, 1)),
            Arc::new(Int16Array::from(vec![None])),
            Arc::new(Float32Array::from(vec![-f32::NAN])),
            Arc::new(ListArray::from_iter_primitive::<Int16Type, _, _>([Some([None, Some(3)])])),
        ];
        let batch = RecordBatch::try_from_iter(columns.map(|column| ("", column))).unwrap();
        let ids = [2, 1, 3, 4, 5].map(ColumnId).to_vec();
        let versions = Versions { batch, ids, seqs: vec![CommitSeq(7)], positions: vec![0] };
        let bytes: [&[u8]; 5] = [
            &[7, 0, 0, 0, 0, 0, 0, 0],
            &[1, 0, 0, 0, 2, 1],
            &[2, 0, 0, 0, 2, 0, 0, 0, b'a', b'b'],
            &[4, 0, 0, 0, 255, 255, 255, 255, 255, 255, 255, 255],
            &[5, 0, 0, 0, 2, 0, 0, 0, 0, 1, 3, 0],
        ];
        assert_eq!(identities(&versions, &Columns::new()).unwrap(), [xxh3_128(&bytes.concat())]);
    }
}
