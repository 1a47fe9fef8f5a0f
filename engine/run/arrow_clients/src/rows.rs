//! The rows of a result as a client gets them, by whoever sends them: the coordinator, or the data node that has them.

use super::{Forms, client_field, outgoing};
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use proto::data_node::cut_short;
use proto::{Error, FragmentMessage, FragmentRequest, FragmentStream, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::{PgType, Styles, TimeContext, TimeZone};

/// The columns of a result, and in which forms a client reads them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClientRows {
    columns: Vec<(String, PgType)>,
    forms: Forms,
}

impl ClientRows {
    pub fn new(columns: impl IntoIterator<Item = (String, PgType)>, forms: Forms) -> ClientRows {
        ClientRows { columns: columns.into_iter().collect(), forms }
    }

    pub fn schema(&self) -> SchemaRef {
        let fields = self.columns.iter().map(|(name, ty)| client_field(name, ty, self.forms));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// The same rows under `schema`, which is [`ClientRows::schema`].
    ///
    /// # Errors
    /// As of [`outgoing`].
    pub fn converted(&self, batch: &RecordBatch, schema: &SchemaRef, context: &TimeContext) -> Result<RecordBatch> {
        let arrays = self.columns.iter().zip(batch.columns());
        let arrays = arrays.map(|((_, ty), array)| outgoing(array, ty, context, self.forms));
        let converted = proto::batch_of(Arc::clone(schema), arrays.collect::<Result<_>>()?, batch.num_rows());
        converted.map_err(|error| Error::internal(error.to_string()))
    }

    /// What a fragment answers, for a client. An answer that ends early is an error: rows would be missing.
    ///
    /// # Errors
    /// For a time zone that is not known.
    pub fn of_fragment(
        self,
        fragment: &FragmentRequest,
        messages: FragmentStream,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let FragmentRequest { time_zone, styles, now_us, .. } = fragment;
        let zone = TimeZone::of_session(time_zone)?;
        let context = TimeContext { zone, styles: Styles::from_code(*styles), now_us: *now_us };
        let schema = self.schema();
        let batches = stream::unfold(Some((messages, self)), move |state| {
            let schema = Arc::clone(&schema);
            async move {
                let (mut messages, rows) = state?;
                loop {
                    match messages.next().await.unwrap_or_else(|| Err(cut_short())) {
                        Ok(FragmentMessage::Metrics(..)) => return None,
                        Ok(FragmentMessage::Memory(_)) => {}
                        Ok(FragmentMessage::Batch(batch)) => {
                            return Some((rows.converted(&batch, &schema, &context), Some((messages, rows))));
                        }
                        Err(error) => return Some((Err(error), None)),
                    }
                }
            }
        });
        Ok(batches.boxed())
    }

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("names and types always encode").into()
    }

    /// # Errors
    /// For bytes that another build wrote.
    pub fn decode(bytes: &[u8]) -> Result<ClientRows> {
        serde_json::from_slice(bytes).map_err(|error| Error::internal(format!("damaged columns of an offer: {error}")))
    }
}
