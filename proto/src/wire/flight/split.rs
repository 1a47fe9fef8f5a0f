//! Splits the batches of a result into messages by the bytes of their rows. Clients refuse large messages, and equal numbers of
//! rows do not bound a message when a few rows are much longer than the rest.

use arrow::array::RecordBatch;

/// Clients take 4 MiB unless they were told otherwise.
const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// The rows in their order, in slices that each fit into a message. A row that is too long by itself is sent alone.
pub(super) fn split(batch: RecordBatch) -> Vec<RecordBatch> {
    crate::footprint::slices(batch, MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::super::data;
    use super::*;
    use arrow::array::{ArrayRef, ListBuilder, StringArray, StringBuilder};
    use arrow::compute::concat_batches;
    use arrow_flight::utils::flight_data_to_batches;
    use futures::{StreamExt, TryStreamExt, stream};
    use std::sync::Arc;

    #[tokio::test]
    async fn a_few_long_rows_among_many_make_no_large_message() {
        let texts = (0..8000).map(|row| "x".repeat(if row < 10 { 1_000_000 } else { 0 })).collect::<Vec<_>>();
        let mut lists = ListBuilder::new(StringBuilder::new());
        texts.iter().for_each(|text| lists.append_value([Some(text)]));
        for column in [Arc::new(StringArray::from(texts)) as ArrayRef, Arc::new(lists.finish())] {
            let batch = RecordBatch::try_from_iter([("v", column)]).unwrap();
            let messages = data(batch.schema(), stream::iter([Ok(batch.clone())]).boxed());
            let messages = messages.try_collect::<Vec<_>>().await.unwrap();
            assert!(messages.len() < 40, "{} messages", messages.len());
            assert!(messages.iter().all(|message| message.data_body.len() < MESSAGE_BYTES_MAX + 4096));
            let received = flight_data_to_batches(&messages).unwrap();
            assert!(concat_batches(&batch.schema(), &received).unwrap() == batch);
        }
    }
}
