//! Record batches as Arrow IPC stream bytes: whole bodies for writes, a growing stream for results.
//!
//! A body begins with its schema, which takes longer to write and to read than a few rows. Threads remember the last ones.

use crate::footprint::with_own_views;
use crate::{Error, SqlState};
use arrow::array::RecordBatch;
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::error::ArrowError;
use arrow::ipc::reader::StreamDecoder;
use arrow::ipc::writer::{StreamEncoder, StreamWriter};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::VecDeque;

/// Schemas that a thread remembers, of tables that are written to at the same time.
const SCHEMAS_MAX: usize = 8;
/// Of the bodies after which they do: what writes and reads a larger one keeps memory like it.
const REMEMBERED_BYTES_MAX: usize = 64 << 10;
/// A batch of this many rows is measured first, so that its body is not copied as it grows.
const MEASURED_ROWS_MIN: usize = 256;
/// Behind the last batch: no further message.
const END: [u8; 8] = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0];

thread_local! {
    static WRITTEN: RefCell<VecDeque<KnownWriter>> = const { RefCell::new(VecDeque::new()) };
    static READ: RefCell<VecDeque<KnownReader>> = const { RefCell::new(VecDeque::new()) };
}

/// A writer behind its schema.
struct KnownWriter {
    schema: SchemaRef,
    /// The schema as it is written.
    head: Vec<u8>,
    stream: StreamWriter<Vec<u8>>,
}

/// A reader behind its schema.
struct KnownReader {
    head: Bytes,
    decoder: BatchDecoder,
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
    let schema = batch.schema_ref();
    let is_same = |known: &KnownWriter| SchemaRef::ptr_eq(&known.schema, schema) || known.schema == *schema;
    let known = WRITTEN.with_borrow_mut(|known| known.iter().position(is_same).and_then(|at| known.remove(at)));
    let mut writer = match known {
        Some(known) => known,
        None => {
            let mut stream = StreamWriter::try_new(Vec::new(), schema).map_err(unwritable)?;
            let head = std::mem::take(stream.get_mut());
            KnownWriter { schema: SchemaRef::clone(schema), head, stream }
        }
    };
    if batch.num_rows() >= MEASURED_ROWS_MIN {
        // Each column adds a bitmap of NULLs, padding and its part of the header.
        let added_bytes = batch.num_columns() * (batch.num_rows() / 8 + 512);
        writer.stream.get_mut().reserve(writer.head.len() + crate::footprint::bytes_of(batch) + added_bytes);
    }
    writer.stream.get_mut().extend_from_slice(&writer.head);
    writer.stream.write(with_own_views(batch)?.as_ref()).map_err(unwritable)?;
    let mut bytes = std::mem::take(writer.stream.get_mut());
    bytes.extend_from_slice(&END);
    // Values that are sent once and meant later would be missing in the next body.
    if bytes.len() <= REMEMBERED_BYTES_MAX && !schema.fields().iter().any(|field| has_dictionary(field.data_type())) {
        WRITTEN.with_borrow_mut(|known| remember(known, writer));
    }
    Ok(bytes.into())
}

fn has_dictionary(ty: &DataType) -> bool {
    match ty {
        DataType::Dictionary(..) => true,
        DataType::List(item) | DataType::LargeList(item) => has_dictionary(item.data_type()),
        ty => ty.is_nested(),
    }
}

/// The one that was used last comes first.
fn remember<T>(known: &mut VecDeque<T>, one: T) {
    known.truncate(SCHEMAS_MAX - 1);
    known.push_front(one);
}

/// The batch of [`encode_body`]. The arrays point into `body`, except those that do not lie there as their type wants.
///
/// # Errors
/// `DATA_CORRUPTED` unless the bytes hold exactly one batch.
pub fn decode_body(body: Bytes) -> Result<RecordBatch, Error> {
    let Some((head, end)) = parts(&body) else { return only_batch(BatchDecoder::default().decode(body)?) };
    let is_same = |known: &KnownReader| known.head == body[..head];
    let known = READ.with_borrow_mut(|known| known.iter().position(is_same).and_then(|at| known.remove(at)));
    let mut reader = match known {
        Some(known) => known,
        None => {
            let mut decoder = BatchDecoder::default();
            // It points into nothing, and keeps no body.
            let head = Bytes::copy_from_slice(&body[..head]);
            if !decoder.decode(head.clone())?.is_empty() {
                return Err(Error::new(SqlState::DATA_CORRUPTED, "an IPC body begins with its schema"));
            }
            KnownReader { head, decoder }
        }
    };
    let batch = only_batch(reader.decoder.decode(body.slice(head..end))?)?;
    // One with a dictionary would find it there the next time.
    if end <= REMEMBERED_BYTES_MAX && !batch.schema_ref().fields().iter().any(|field| has_dictionary(field.data_type()))
    {
        READ.with_borrow_mut(|known| remember(known, reader));
    }
    Ok(batch)
}

/// Where the schema of a body ends, and its last batch.
fn parts(body: &[u8]) -> Option<(usize, usize)> {
    let length = body.strip_prefix(&END[..4])?.first_chunk::<4>()?;
    let head = u32::from_le_bytes(*length) as usize + END.len();
    let end = body.len().checked_sub(END.len())?;
    (head <= end && body[end..] == END).then_some((head, end))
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
    use arrow::array::{Int64Array, RecordBatchOptions, StringArray};
    use arrow::datatypes::{DataType, Field, Schema};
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
        let rows = |count| {
            let options = RecordBatchOptions::new().with_row_count(Some(count));
            RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options).unwrap()
        };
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
    fn a_cut_body_is_refused() {
        let body = encode_body(&batch(&[1, 2, 3])).unwrap();
        for length in 0..body.len() - END.len() {
            assert!(decode_body(body.slice(..length)).is_err(), "the first {length} of {} bytes", body.len());
        }
        let twice = [&body[..body.len() - END.len()], &body[..]].concat();
        assert!(decode_body(twice.into()).is_err());
        assert_eq!(decode_body(body).unwrap(), batch(&[1, 2, 3]), "what was refused leaves nothing behind");
    }

    #[test]
    fn bodies_are_the_same_whatever_was_written_before() {
        let whole = |batch: &RecordBatch| {
            let mut encoder = BatchEncoder::new(&batch.schema()).unwrap();
            [Bytes::from(encoder.encode(batch).unwrap().concat()), encoder.finish().unwrap()].concat()
        };
        let named = |name: &str, values: Vec<i64>| {
            let column: arrow::array::ArrayRef = Arc::new(Int64Array::from(values));
            RecordBatch::try_from_iter([(name.to_owned(), column)]).unwrap()
        };
        for round in 0..3 {
            for table in 0..2 * SCHEMAS_MAX as i64 {
                let rows = named(&format!("c{table}"), vec![round, table]);
                let body = encode_body(&rows).unwrap();
                assert_eq!(body, whole(&rows));
                assert_eq!(decode_body(body).unwrap(), rows);
            }
            assert_eq!(encode_body(&batch(&[round])).unwrap(), whole(&batch(&[round])));
        }
    }
}
