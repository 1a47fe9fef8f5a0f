//! What the end of a lease does to work that is under way. It shows in many ways: the leader's stream breaks, a node refuses
//! an old epoch, or the leader's own node stops answering. Clients get one error for all of them, [`lease_lost`].

use arrow::array::RecordBatch;
use bytes::Bytes;
use cluster::errors::LEASE_LOST;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use gateway::Cluster;
use proto::{Error, Result, SqlState};
use service::{BatchSink, CopyFormat, CopySink, Outcome, OutputColumn, RowStream};
use std::sync::Arc;

pub fn lease_lost() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, LEASE_LOST).hint("Run the transaction again.")
}

pub fn is_lease_lost(error: &Error) -> bool {
    error.code == SqlState::SERIALIZATION_FAILURE && error.message == LEASE_LOST
}

/// [`lease_lost`] if the end of the lease may have caused `error`. An unknown outcome of a commit stays unknown.
pub async fn explained(cluster: &Cluster, error: Error) -> Error {
    if [SqlState::TRANSACTION_RESOLUTION_UNKNOWN, SqlState::QUERY_CANCELED].contains(&error.code) {
        return error;
    }
    // A node may learn of the new leader before this server does.
    let is_suspect = ["08", "40", "57", "72"].contains(&&error.code.as_str()[..2]);
    if cluster.has_ended() || (is_suspect && Box::pin(cluster.sync()).await.is_err()) {
        tracing::debug!(%error, "a transaction has lost its lease");
        return lease_lost();
    }
    error
}

/// Drops `work` if it has to wait after the lease has ended. It must not commit.
///
/// # Errors
/// Those of `work`, as [`explained`] gives them.
pub async fn unless_ended<T>(cluster: &Cluster, work: impl Future<Output = Result<T>>) -> Result<T> {
    let error = tokio::select! {
        biased;
        done = work => match done {
            Ok(value) => return Ok(value),
            Err(error) => error,
        },
        () = cluster.ended() => return Err(lease_lost()),
    };
    Err(explained(cluster, error).await)
}

/// Applies [`unless_ended`] to what a statement still has to do.
pub fn guarded(cluster: &Arc<Cluster>, outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Done { .. } => outcome,
        Outcome::Rows { columns, stream, tag } => {
            Outcome::Rows { columns, stream: guarded_stream(cluster, stream), tag }
        }
        Outcome::CopyOut { columns_count, format, stream } => {
            Outcome::CopyOut { columns_count, format, stream: guarded_stream(cluster, stream) }
        }
        Outcome::CopyIn(sink) => Outcome::CopyIn(Box::new(Guarded { cluster: Arc::clone(cluster), sink })),
    }
}

/// As [`guarded`].
pub fn guarded_batches(cluster: &Arc<Cluster>, sink: Box<dyn BatchSink>) -> Box<dyn BatchSink> {
    Box::new(Guarded { cluster: Arc::clone(cluster), sink })
}

fn guarded_stream<T: Send + 'static>(
    cluster: &Arc<Cluster>,
    items: BoxStream<'static, Result<T>>,
) -> BoxStream<'static, Result<T>> {
    let guarded = stream::try_unfold((Arc::clone(cluster), items), |(cluster, mut items)| async move {
        let item = unless_ended(&cluster, items.try_next()).await?;
        Ok::<_, Error>(item.map(|item| (item, (cluster, items))))
    });
    guarded.fuse().boxed()
}

/// The same rows, once the first of them is there.
///
/// # Errors
/// [`lease_lost`] before the first row. All other errors stay in the stream.
pub async fn started(mut rows: RowStream) -> Result<RowStream> {
    loop {
        match rows.next().await {
            None => return Ok(stream::empty().boxed()),
            Some(Ok(batch)) if batch.num_rows() == 0 => {}
            Some(Err(error)) if is_lease_lost(&error) => return Err(error),
            Some(first) => return Ok(stream::iter([first]).chain(rows).boxed()),
        }
    }
}

struct Guarded<S> {
    cluster: Arc<Cluster>,
    sink: S,
}

impl CopySink for Guarded<Box<dyn CopySink>> {
    fn columns_count(&self) -> usize {
        self.sink.columns_count()
    }

    fn format(&self) -> CopyFormat {
        self.sink.format()
    }

    fn write(&mut self, bytes: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(unless_ended(&self.cluster, self.sink.write(bytes)))
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        let Guarded { cluster, sink } = *self;
        Box::pin(async move { unless_ended(&cluster, sink.finish()).await })
    }
}

impl BatchSink for Guarded<Box<dyn BatchSink>> {
    fn columns(&self) -> &[OutputColumn] {
        self.sink.columns()
    }

    fn write(&mut self, batch: RecordBatch) -> BoxFuture<'_, Result<()>> {
        Box::pin(unless_ended(&self.cluster, self.sink.write(batch)))
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        let Guarded { cluster, sink } = *self;
        Box::pin(async move { unless_ended(&cluster, sink.finish()).await })
    }
}
