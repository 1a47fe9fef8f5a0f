//! Record batches as Arrow IPC stream bytes: whole bodies for writes, a growing stream for results.
//!
//! A body begins with its schema, which takes longer to write and to read than a few rows. So the process remembers the
//! schemas of small bodies, and writes and reads their `flat` columns itself.

mod flat;

use crate::footprint::with_own_views;
use crate::{Error, SqlState};
use arrow::array::RecordBatch;
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::error::ArrowError;
use arrow::ipc::reader::{StreamDecoder, read_record_batch};
use arrow::ipc::writer::{
    DictionaryTracker, IpcDataGenerator, IpcWriteContext, IpcWriteOptions, StreamEncoder, StreamWriter, write_message,
};
use arrow::ipc::{MetadataVersion, root_as_message};
use bytes::Bytes;
use parking_lot::RwLock;
use std::cell::RefCell;
use std::hash::Hash;
use std::sync::LazyLock;

/// In a larger body the schema does not matter, but another copy of the rows would.
const SMALL_BYTES_MAX: usize = 64 << 10;
/// Values of up to this size cost less to copy together than column by column.
const TINY_BYTES_MAX: usize = 2 << 10;
/// That of the widest type. Arrow's default of 64 would make most of a small body padding.
const SMALL_ALIGNMENT: usize = 16;
/// A schema takes about this many times as much memory as its encoding.
const SCHEMA_EXPANSION: usize = 8;
/// A batch of this many rows is measured first, so that its body is not copied as it grows.
const MEASURED_ROWS_MIN: usize = 256;
/// Behind the last batch: no further message.
const END: [u8; 8] = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0];

/// The head of a body is its encoded schema.
static HEADS: LazyLock<RwLock<SchemaCache<SchemaRef, Bytes>>> = LazyLock::new(SchemaCache::new);
static SCHEMAS: LazyLock<RwLock<SchemaCache<Bytes, SchemaRef>>> = LazyLock::new(SchemaCache::new);

thread_local! {
    static SCRATCH: RefCell<IpcWriteContext> = RefCell::default();
}

/// A full cache starts again empty.
struct SchemaCache<K, V> {
    entries: foldhash::HashMap<K, V>,
    bytes: usize,
}

impl<K: Hash + Eq, V> SchemaCache<K, V> {
    fn new() -> RwLock<Self> {
        RwLock::new(SchemaCache { entries: Default::default(), bytes: 0 })
    }

    fn insert(&mut self, key: K, value: V, head_bytes: usize) {
        if self.bytes > crate::budget::share(64, 4 << 20..=128 << 20) {
            self.entries.clear();
            self.bytes = 0;
        }
        self.bytes += head_bytes * SCHEMA_EXPANSION;
        self.entries.insert(key, value);
    }
}

fn damaged(error: ArrowError) -> Error {
    Error::new(SqlState::DATA_CORRUPTED, format!("damaged Arrow IPC bytes: {error}"))
}

fn unwritable(error: ArrowError) -> Error {
    Error::internal(error.to_string())
}

/// One batch as a complete IPC stream (schema, batch, end).
///
/// # Errors
/// When Arrow cannot encode the batch; never for the types Seriatim stores.
pub fn encode_body(batch: &RecordBatch) -> Result<Bytes, Error> {
    let batch = with_own_views(batch)?;
    let bytes = if batch.num_rows() < MEASURED_ROWS_MIN { 0 } else { crate::footprint::bytes_of(&batch) };
    let is_small = bytes <= SMALL_BYTES_MAX && is_one_message(&batch);
    let body = if is_small { encode_small(&batch) } else { encode_stream(&batch, bytes) };
    body.map(Bytes::from).map_err(unwritable)
}

fn encode_stream(batch: &RecordBatch, bytes: usize) -> Result<Vec<u8>, ArrowError> {
    let mut stream = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
    // Each column adds a bitmap of NULLs, padding and its part of the header.
    stream.get_mut().reserve(bytes + batch.num_columns() * (batch.num_rows() / 8 + 512));
    stream.write(batch)?;
    stream.into_inner()
}

fn encode_small(batch: &RecordBatch) -> Result<Vec<u8>, ArrowError> {
    let options = IpcWriteOptions::try_new(SMALL_ALIGNMENT, false, MetadataVersion::V5)?;
    let known = HEADS.read().entries.get(batch.schema_ref()).cloned();
    let head = match known {
        Some(head) => head,
        None => {
            let stream = StreamWriter::try_new_with_options(Vec::new(), batch.schema_ref(), options.clone())?;
            let head = Bytes::copy_from_slice(stream.get_ref());
            HEADS.write().insert(batch.schema(), head.clone(), head.len());
            head
        }
    };
    if let Some(body) = flat::encode(&head, batch) {
        return Ok(body);
    }
    let (_, rows) = SCRATCH.with_borrow_mut(|scratch| {
        IpcDataGenerator::default().encode(batch, &mut DictionaryTracker::new(false), &options, scratch)
    })?;
    // The rest is for prefixes, padding, the end, and the rules of an upsert.
    let added_bytes = 4 * SMALL_ALIGNMENT + batch.num_columns();
    let mut body = Vec::with_capacity(head.len() + rows.ipc_message.len() + rows.arrow_data.len() + added_bytes);
    body.extend_from_slice(&head);
    write_message(&mut body, rows, &options)?;
    body.extend_from_slice(&END);
    Ok(body)
}

/// Dictionaries travel in messages of their own.
fn is_one_message(batch: &RecordBatch) -> bool {
    !batch.schema_ref().fields().iter().any(|field| has_dictionary(field.data_type()))
}

fn has_dictionary(ty: &DataType) -> bool {
    match ty {
        DataType::Dictionary(..) => true,
        DataType::List(item) | DataType::LargeList(item) => has_dictionary(item.data_type()),
        ty => ty.is_nested(),
    }
}

/// The batch of [`encode_body`]. The arrays point into `body`, except those that do not lie there as their type wants.
///
/// # Errors
/// `DATA_CORRUPTED` unless the bytes hold exactly one batch.
pub fn decode_body(body: Bytes) -> Result<RecordBatch, Error> {
    let head = split_header(&body).map(|(_, rest)| &body[..body.len() - rest.len()]);
    let known = head.and_then(|head| Some((head.len(), SchemaRef::clone(SCHEMAS.read().entries.get(head)?))));
    let is_new = known.is_none();
    if let Some(batch) = known.and_then(|(start, schema)| decode_known(&body, start, schema)) {
        return Ok(batch);
    }
    let batch = only_batch(BatchDecoder::default().decode(body.clone())?)?;
    if let Some(head) = head.filter(|_| is_new && is_one_message(&batch)) {
        // A slice would keep the whole body.
        SCHEMAS.write().insert(Bytes::copy_from_slice(head), batch.schema(), head.len());
    }
    Ok(batch)
}

/// As [`decode_body`], but the arrays share one copy of the values, whose size is returned too. `None` unless the body is sound, and
/// has only a few values of flat types.
pub fn decode_tiny(body: &Bytes) -> Option<(RecordBatch, usize)> {
    let (_, rest) = split_header(body)?;
    let (header, values) =
        split_header(rest.strip_suffix(&END)?).filter(|(_, values)| values.len() <= TINY_BYTES_MAX)?;
    let message = root_as_message(header).ok().filter(|message| message.bodyLength() == values.len() as i64)?;
    let known = SCHEMAS.read().entries.get(&body[..body.len() - rest.len()]).cloned();
    let schema = known.or_else(|| Some(decode_body(body.clone()).ok()?.schema()))?;
    Some((flat::decode(&Buffer::from_slice_ref(values), message.header_as_record_batch()?, &schema)?, values.len()))
}

/// About the size of a body's values. In a row of a wide table, the schema and the header take far more.
pub fn values_bytes(body: &[u8]) -> usize {
    split_header(body).and_then(|(_, rest)| split_header(rest)).map_or(body.len(), |(_, values)| values.len())
}

/// `None` unless exactly one sound batch follows `start`.
fn decode_known(body: &Bytes, start: usize, schema: SchemaRef) -> Option<RecordBatch> {
    let (header, values) = split_header(body[start..].strip_suffix(&END)?)?;
    let message = root_as_message(header).ok().filter(|message| message.bodyLength() == values.len() as i64)?;
    // Arrow would copy each misaligned buffer by itself.
    let is_copied = values.len() <= SMALL_BYTES_MAX && !values.as_ptr().cast::<u64>().is_aligned();
    let values = if is_copied { Buffer::from_slice_ref(values) } else { Buffer::from(body.slice_ref(values)) };
    let header = message.header_as_record_batch()?;
    let flat = if values.len() <= SMALL_BYTES_MAX { flat::decode(&values, header, &schema) } else { None };
    flat.or_else(|| read_record_batch(&values, header, schema, &Default::default(), None, &message.version()).ok())
}

/// The header of the first message, and all that follows it.
fn split_header(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.strip_prefix(&END[..4])?.split_first_chunk::<4>()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

fn only_batch(mut batches: Vec<RecordBatch>) -> Result<RecordBatch, Error> {
    match (batches.pop(), batches.is_empty()) {
        (Some(batch), true) => Ok(batch),
        _ => Err(Error::new(SqlState::DATA_CORRUPTED, "an IPC body must hold exactly one batch")),
    }
}

/// Turns batches of one schema into successive pieces of one IPC stream.
pub struct BatchEncoder {
    encoder: StreamEncoder,
}

impl BatchEncoder {
    pub fn new(schema: &SchemaRef) -> Result<Self, Error> {
        Ok(BatchEncoder { encoder: StreamEncoder::try_new(schema).map_err(unwritable)? })
    }

    /// The pieces share the batch's buffers.
    pub fn encode(&mut self, batch: &RecordBatch) -> Result<Vec<Bytes>, Error> {
        let buffers = self.encoder.encode(with_own_views(batch)?.as_ref()).map_err(unwritable)?;
        Ok(buffers.into_iter().map(Bytes::from).collect())
    }

    /// The end-of-stream marker, with the schema in front when no batch was written.
    pub fn finish(self) -> Result<Bytes, Error> {
        let buffers = self.encoder.finish().map_err(unwritable)?;
        Ok(buffers.iter().flat_map(Buffer::as_slice).copied().collect())
    }
}

/// The other end of [`BatchEncoder`]. A batch without columns has no body, and comes out with the piece behind it only:
/// the end of the stream must be decoded too.
#[derive(Default)]
pub struct BatchDecoder {
    decoder: StreamDecoder,
}

impl BatchDecoder {
    pub fn decode(&mut self, piece: Bytes) -> Result<Vec<RecordBatch>, Error> {
        let mut buffer = Buffer::from(piece);
        let mut batches = Vec::new();
        while !buffer.is_empty() {
            batches.extend(self.decoder.decode(&mut buffer).map_err(damaged)?);
        }
        Ok(batches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Int64Array, StringArray};
    use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
    use std::sync::Arc;

    fn batch(values: &[i64]) -> RecordBatch {
        let schema = Schema::new(vec![Field::new("a", DataType::Int64, true), Field::new("b", DataType::Utf8, true)]);
        let text = values.iter().map(|v| format!("v{v}")).collect::<Vec<_>>();
        RecordBatch::try_new(
            Arc::new(schema),
            vec![Arc::new(Int64Array::from(values.to_vec())), Arc::new(StringArray::from(text))],
        )
        .unwrap()
    }

    #[test]
    fn a_body_comes_back_as_it_was() {
        let original = batch(&[1, 2, 3]);
        assert_eq!(decode_body(encode_body(&original).unwrap()).unwrap(), original);
    }

    #[test]
    fn a_stream_comes_back_batch_by_batch() {
        let (first, second) = (batch(&[1]), batch(&[2, 3]));
        let mut encoder = BatchEncoder::new(&first.schema()).unwrap();
        let mut decoder = BatchDecoder::default();
        assert_eq!(decoder.decode(Bytes::from(encoder.encode(&first).unwrap().concat())).unwrap(), vec![first]);
        assert_eq!(decoder.decode(Bytes::from(encoder.encode(&second).unwrap().concat())).unwrap(), vec![second]);
        assert!(decoder.decode(encoder.finish().unwrap()).unwrap().is_empty());
    }

    /// `count(*)` scans ship such batches; the last one of a stream was once lost.
    #[test]
    fn rows_without_columns_are_counted_to_the_last() {
        let rows = |count| crate::batch_of(Arc::new(Schema::empty()), vec![], count).unwrap();
        let mut encoder = BatchEncoder::new(&rows(0).schema()).unwrap();
        let mut decoder = BatchDecoder::default();
        let pieces = [
            Bytes::from(encoder.encode(&rows(5)).unwrap().concat()),
            Bytes::from(encoder.encode(&rows(7)).unwrap().concat()),
            encoder.finish().unwrap(),
        ];
        let batches = pieces.into_iter().flat_map(|piece| decoder.decode(piece).unwrap());
        assert_eq!(batches.map(|batch| batch.num_rows()).sum::<usize>(), 12);
    }

    #[test]
    fn flat_columns_are_decoded_as_arrow_does_even_if_a_byte_is_damaged() {
        use DataType::{Boolean, Float64, Int16, Int32, Int64, Timestamp, Utf8};
        let types = [Boolean, Float64, Int16, Int32, Int64, Timestamp(TimeUnit::Microsecond, None), Utf8];
        let all = (0..20_i64).map(|n| (n % 7 != 3).then_some(n % 5 * 99)).collect::<Int64Array>();
        let all =
            RecordBatch::try_from_iter(types.map(|ty| (ty.to_string(), arrow::compute::cast(&all, &ty).unwrap())))
                .unwrap();
        let decoded = |bytes: &[u8]| {
            let (header, values) = split_header(bytes)?;
            let (header, values) =
                (root_as_message(header).ok()?.header_as_record_batch()?, Buffer::from_slice_ref(values));
            let flat = flat::decode(&values, header, all.schema_ref())?;
            let plain =
                read_record_batch(&values, header, all.schema(), &Default::default(), None, &MetadataVersion::V5);
            assert_eq!(flat, plain.unwrap());
            Some(flat)
        };
        for (start, end) in (0..20).flat_map(|start| (start + 1..=20).map(move |end| (start, end))) {
            let rows = all.slice(start, end - start);
            let body = encode_body(&rows).unwrap();
            assert_eq!(decode_tiny(&body).unwrap().0, rows);
            assert_eq!(BatchDecoder::default().decode(body).unwrap(), [rows]);
        }
        for rows in [all.slice(1, 1), all.slice(3, 1), all.slice(2, 17)] {
            let sound = split_header(&encode_body(&rows).unwrap()).unwrap().1.to_vec();
            assert_eq!(decoded(&sound), Some(rows));
            for (at, bit) in (0..sound.len()).flat_map(|at| [(at, 1), (at, 128)]) {
                let mut bytes = sound.clone();
                bytes[at] ^= bit;
                decoded(&bytes);
            }
        }
    }

    #[test]
    fn a_cut_body_is_refused() {
        let body = encode_body(&batch(&[1, 2, 3])).unwrap();
        decode_body(body.clone()).unwrap();
        for length in 0..body.len() - END.len() {
            assert!(decode_tiny(&body.slice(..length)).is_none());
            assert!(decode_body(body.slice(..length)).is_err(), "the first {length} of {} bytes", body.len());
        }
        let twice = [&body[..body.len() - END.len()], &body[..]].concat();
        assert!(decode_body(twice.into()).is_err());
        assert_eq!(decode_body(body).unwrap(), batch(&[1, 2, 3]), "what was refused leaves nothing behind");
    }

    #[test]
    fn the_schemas_of_many_tables_are_decoded_once_and_arrow_reads_their_bodies() {
        let mut first = Vec::new();
        for round in 0..3 {
            for table in 0..300 {
                let columns = batch(&[round, table as i64]).columns().to_vec();
                let rows =
                    RecordBatch::try_from_iter([format!("c{table}"), "b".to_owned()].into_iter().zip(columns)).unwrap();
                let body = encode_body(&rows).unwrap();
                assert_eq!(BatchDecoder::default().decode(body.clone()).unwrap(), std::slice::from_ref(&rows));
                let offset = table % 16;
                let decoded =
                    decode_body(Bytes::from([&[0; 16][..offset], &body[..]].concat()).slice(offset..)).unwrap();
                assert_eq!(decoded, rows);
                first.extend((round == 0).then(|| decoded.schema()));
                assert!(Arc::ptr_eq(&first[table], decoded.schema_ref()));
            }
        }
    }
}
