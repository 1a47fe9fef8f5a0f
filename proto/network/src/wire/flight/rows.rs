//! The rows of a result as messages of Flight. Batches are split by the bytes of their rows: clients refuse large messages, and
//! equal numbers of rows do not bound a message when a few rows are much longer than the rest.

use super::Replies;
use super::status::to_status;
use crate::wire::framed::{self, FramedStream, Pieces};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow::ipc::writer::IpcWriteOptions;
use arrow::ipc::{MessageHeader, root_as_message};
use arrow_flight::{FlightData, SchemaAsIpc};
use bytes::{Buf, Bytes};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::flight::BatchStream;
use proto::footprint::slices;
use proto::ipc::BatchEncoder;
use proto::{Error, Result, SqlState};
use tonic::{Response, Status};

/// Clients take 4 MiB unless they were told otherwise.
const MESSAGE_BYTES_MAX: usize = 2 << 20;
/// The number of the field `FlightData::data_body`.
const BODY_FIELD: u32 = 1000;

/// The answer to `DoGet`.
pub(super) fn data(schema: &SchemaRef, batches: BatchStream) -> Result<Response<Replies<FlightData>>, Status> {
    messages(schema, batches).map(framed::reply).map_err(to_status)
}

fn messages(schema: &SchemaRef, batches: BatchStream) -> Result<FramedStream> {
    // The schema does not wait for the first batch.
    let mut first = Pieces::default();
    let head = FlightData::from(SchemaAsIpc::new(schema, &IpcWriteOptions::default()));
    first.push_message(&head.encode_to_vec(), Pieces::default());
    let mut encoder = BatchEncoder::new(schema)?;
    let rest = batches.map(move |batch| of_batch(batch?, &mut encoder)).map_err(to_status);
    Ok(stream::iter([Ok(first)]).chain(rest).boxed())
}

/// A row that is too long for a message is sent alone.
fn of_batch(batch: RecordBatch, encoder: &mut BatchEncoder) -> Result<Pieces> {
    let mut messages = Pieces::default();
    for rows in slices(batch, MESSAGE_BYTES_MAX).iter().filter(|rows| rows.num_rows() > 0) {
        let mut ipc = Pieces::from(encoder.encode(rows)?);
        if i32::try_from(ipc.len()).is_err() {
            let text = format!("row of a result is too big: {} bytes, maximum {} bytes", ipc.len(), i32::MAX);
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        // Each IPC message has a marker, the length of its header, the header and a body.
        while !ipc.is_empty() {
            let header_bytes = ipc.split_to(8).joined().slice(4..).get_u32_le();
            let data_header = ipc.split_to(header_bytes as usize).joined();
            let header = root_as_message(&data_header).map_err(|error| Error::internal(error.to_string()))?;
            let body = ipc.split_to(header.bodyLength() as usize);
            if header.header_type() != MessageHeader::Schema {
                let mut head = FlightData { data_header, ..FlightData::default() }.encode_to_vec();
                encode_key(BODY_FIELD, WireType::LengthDelimited, &mut head);
                encode_varint(body.len() as u64, &mut head);
                messages.push_message(&head, body);
            }
        }
    }
    Ok(messages)
}

/// A whole result as an IPC stream; `None` if it does not fit into a message.
pub(super) async fn inline(schema: &SchemaRef, mut batches: BatchStream) -> Result<Option<Bytes>> {
    let (mut encoder, mut ipc) = (BatchEncoder::new(schema)?, Pieces::default());
    while let Some(batch) = batches.try_next().await? {
        encoder.encode(&batch)?.into_iter().for_each(|piece| ipc.push(piece));
        if ipc.len() > MESSAGE_BYTES_MAX {
            return Ok(None);
        }
    }
    ipc.push(encoder.finish()?);
    Ok(Some(ipc.joined()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, ListBuilder, StringArray, StringBuilder};
    use arrow::compute::concat_batches;
    use arrow_flight::utils::flight_data_to_batches;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_few_long_rows_among_many_make_no_large_message() {
        let texts = (0..8000).map(|row| "x".repeat(if row < 10 { 1_000_000 } else { 0 })).collect::<Vec<_>>();
        let mut lists = ListBuilder::new(StringBuilder::new());
        texts.iter().for_each(|text| lists.append_value([Some(text)]));
        for column in [Arc::new(StringArray::from(texts)) as ArrayRef, Arc::new(lists.finish())] {
            let batch = RecordBatch::try_from_iter([("v", column)]).unwrap();
            let sent = messages(&batch.schema(), stream::iter([Ok(batch.clone())]).boxed()).unwrap();
            let messages = sent.map_ok(Pieces::decoded::<FlightData>).try_concat().await.unwrap();
            assert!(messages.len() < 40, "{} messages", messages.len());
            assert!(messages.iter().all(|message| message.data_body.len() < MESSAGE_BYTES_MAX + 4096));
            let received = flight_data_to_batches(&messages).unwrap();
            assert!(concat_batches(&batch.schema(), &received).unwrap() == batch);
        }
    }
}
