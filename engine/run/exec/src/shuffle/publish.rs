//! Rows a node holds for others: the output of fragments that publish, stream by stream, until it is fetched. The rows of a shared
//! subplan can be fetched any number of times, until their fragment is dropped.

use super::SpoolExec;
use arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::{ExecutionPlanProperties, SendableRecordBatchStream};
use functions::error::{from_datafusion, raise};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use proto::{CommitSeq, Error, Reaction, SqlState};
use semantics::plans::Plan;
use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// Everything that is published at the moment.
#[derive(Default)]
pub struct Exchanges {
    open: Mutex<HashMap<Key, Streams>>,
}

/// Numbers of coordinators of different epochs are different ones.
type Key = (u64, u64);

enum Streams {
    /// Those nobody has fetched.
    Shuffled(HashMap<u32, Published>),
    /// Those of a [`SpoolExec`].
    Spooled(Plan, Arc<TaskContext>),
}

/// One stream. Nothing is computed before the first of all streams is polled.
struct Published {
    rows: SendableRecordBatchStream,
    /// Dropped with the rows; whoever publishes waits for all of them.
    taken: mpsc::Sender<()>,
    /// Until whoever publishes is gone.
    open: watch::Receiver<()>,
}

pub(crate) type Rows = BoxStream<'static, Result<RecordBatch>>;

impl Published {
    /// Polled once: an exchange only knows a reader that was there, and keeps rows for one it does not know.
    fn begun(self) -> Rows {
        let Published { mut rows, taken, open } = self;
        let rows = match rows.next().now_or_never() {
            None => rows.boxed(),
            Some(None) => return stream::empty().boxed(),
            Some(Some(first)) => stream::iter([first]).chain(rows).boxed(),
        };
        // What was fetched ends with the query as well, whether its reader has heard of that or not.
        let start = (rows.inspect(move |_| _ = &taken).boxed(), open);
        stream::unfold(start, |(mut rows, mut open)| async move {
            tokio::select! {
                biased;
                batch = rows.next() => Some((batch?, (rows, open))),
                _ = open.changed() => {
                    let ended = Err(raise(Error::internal("the query that published these rows has ended")));
                    Some((ended, (stream::empty().boxed(), open)))
                }
            }
        })
        .boxed()
    }
}

impl Exchanges {
    /// Takes a stream; that of a shuffle can be taken once. The rows of all streams are computed on the caller's runtime, if this
    /// is the first.
    ///
    /// # Errors
    /// When it is not here (any more).
    pub fn take(&self, snapshot: CommitSeq, exchange: u64, stream: u32) -> proto::Result<Rows> {
        let mut open = self.open.lock();
        let found = match open.get_mut(&(snapshot.epoch(), exchange)) {
            Some(Streams::Shuffled(streams)) => streams.remove(&stream),
            Some(Streams::Spooled(spool, context)) => {
                return Ok(spool.execute(stream as usize, Arc::clone(context)).map_err(from_datafusion)?.boxed());
            }
            None => None,
        };
        drop(open);
        // If the statement is still running, the node has restarted or lost its connection since.
        let text = "the rows to be fetched are gone: the query that published them has ended";
        found
            .map(Published::begun)
            .ok_or_else(|| Error::new(SqlState::CONNECTION_FAILURE, text).reaction(Reaction::Retry))
    }

    fn insert(self: &Arc<Self>, (snapshot, number): (CommitSeq, u64), streams: Streams) -> Result<Open> {
        let (key, mut all) = ((snapshot.epoch(), number), self.open.lock());
        if all.contains_key(&key) {
            return Err(raise(Error::internal(format!("exchange {number} is published already"))));
        }
        all.insert(key, streams);
        Ok(Open { exchanges: Arc::clone(self), key })
    }

    pub fn is_empty(&self) -> bool {
        self.open.lock().is_empty()
    }
}

/// Takes back what was published when it is dropped.
pub(crate) struct Open {
    exchanges: Arc<Exchanges>,
    key: Key,
}

impl Drop for Open {
    fn drop(&mut self) {
        let streams = self.exchanges.open.lock().remove(&self.key);
        // Outside the lock: dropping streams ends work.
        drop(streams);
    }
}

/// Publishes the output of `plan`, an exchange. The returned future ends when all streams were fetched and read, or
/// dropped; dropping it takes back those that were not fetched.
///
/// # Errors
/// When the plan is none that publishes, or the number is taken.
pub(crate) fn publish(
    exchanges: &Arc<Exchanges>,
    plan: &Plan,
    key: (CommitSeq, u64),
    context: &Arc<TaskContext>,
) -> Result<impl Future<Output = ()> + Send + use<>> {
    // Results of subqueries that came along are above it.
    let exchange = if plan.is::<ScalarSubqueryExec>() { plan.children()[0] } else { plan };
    if !exchange.is::<RepartitionExec>() {
        return Err(raise(Error::new(
            SqlState::PROTOCOL_VIOLATION,
            "a fragment that publishes must end in an exchange",
        )));
    }
    let (taken, mut all_taken) = mpsc::channel(1);
    let (is_open, open) = watch::channel(());
    let mut streams = HashMap::new();
    for (number, stream) in (0..).zip(0..plan.output_partitioning().partition_count()) {
        let rows = plan.execute(stream, Arc::clone(context))?;
        streams.insert(number, Published { rows, taken: taken.clone(), open: open.clone() });
    }
    let open = (exchanges.insert(key, Streams::Shuffled(streams))?, is_open);
    Ok(async move {
        // Nothing is ever sent: it ends when nobody could.
        all_taken.recv().await;
        drop(open);
    })
}

/// Publishes the rows of `plan` if it is a [`SpoolExec`]. The future ends when they have been computed, and leaves any error to their readers.
///
/// # Errors
/// When the number is taken.
pub(crate) fn publish_spool(
    exchanges: &Arc<Exchanges>,
    plan: &Plan,
    key: (CommitSeq, u64),
    context: &Arc<TaskContext>,
) -> Result<Option<(impl Future<Output = ()> + Send + use<>, Open)>> {
    let Some(spool) = plan.downcast_ref::<SpoolExec>() else { return Ok(None) };
    // Work that a reader began would be abandoned with that reader.
    let filled = spool.filled(context).result();
    let open = exchanges.insert(key, Streams::Spooled(Arc::clone(plan), Arc::clone(context)))?;
    Ok(Some((filled.map(drop), open)))
}
