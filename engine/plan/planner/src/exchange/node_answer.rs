//! Reads one node's answer to a fragment: its rows, and what it reports about them.

use crate::context::Scope;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::physical_plan::metrics::Time;
use exec::fragment::answer::{conformed, conformed_with_codes};
use futures::{StreamExt, stream};
use proto::data_node::cut_short;
use proto::{FragmentMessage, FragmentRequest, FragmentStream, NodeName, Result, Traffic};
use resources::workers::Rows;
use std::sync::Arc;

pub(super) struct NodeAnswer<F> {
    node: NodeName,
    schema: SchemaRef,
    /// It gets the metrics, and the microseconds that were spent waiting.
    answered: F,
    scope: Arc<Scope>,
    takes_dictionaries: bool,
    /// Until it has left.
    request: Option<FragmentRequest>,
    messages: FragmentStream,
    waited: Time,
}

impl<F: Fn(&Bytes, u64, Option<Traffic>) + Send + 'static> NodeAnswer<F> {
    pub fn rows(node: NodeName, request: FragmentRequest, schema: SchemaRef, scope: Arc<Scope>, answered: F) -> Rows {
        let (takes_dictionaries, messages, waited) = (request.takes_dictionaries, stream::empty().boxed(), Time::new());
        let answer =
            NodeAnswer { node, schema, answered, scope, takes_dictionaries, request: Some(request), messages, waited };
        let rows = stream::try_unfold(Box::new(answer), |mut answer| async move {
            match answer.next().await {
                Ok(batch) => Ok(batch.map(|batch| (batch, answer))),
                Err(error) => Err(error.on_node(&answer.node)),
            }
        });
        rows.boxed()
    }

    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(request) = self.request.take() {
            let node = self.scope.context.nodes.node(&self.node)?;
            self.messages = timed(&self.waited, node.execute(request)).await?;
        }
        let mut is_complete = false;
        while let Some(message) = timed(&self.waited, self.messages.next()).await {
            match message? {
                FragmentMessage::Batch(batch) => {
                    let conform = if self.takes_dictionaries { conformed_with_codes } else { conformed };
                    return conform(batch, &self.schema).map(Some);
                }
                FragmentMessage::Memory(share) => self.scope.meter.get().iter().for_each(|meter| meter.note(share)),
                FragmentMessage::Metrics(bytes, traffic) => {
                    is_complete = true;
                    (self.answered)(&bytes, self.waited.value() as u64 / 1_000, traffic);
                }
            }
        }
        // A stream that just stops must not pass for a shorter result.
        is_complete.then_some(None).ok_or_else(cut_short)
    }
}

/// Adds the time until `wanted` is there.
async fn timed<T>(waited: &Time, wanted: impl Future<Output = T>) -> T {
    let _waiting = waited.timer();
    wanted.await
}
