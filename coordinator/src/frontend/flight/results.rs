//! Rows that wait for their reader, by ticket. A result that was small enough to be complete can be read again; of a larger
//! one the rest is computed while it is read, once.

use super::session::{Place, Session, Transaction};
use crate::frontend::worker::Watch;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use proto::flight::BatchStream;
use proto::{Clock, Error, Result, SqlState};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Unread or not, a result is kept so long.
pub(super) const AGE_MAX: Duration = Duration::from_secs(300);
const RESULTS_MAX: usize = 10_000;
/// Of complete results together; the oldest go.
const BYTES_MAX: usize = 256 << 20;

pub(super) struct Results {
    clock: Arc<dyn Clock>,
    kept: Mutex<HashMap<Bytes, Kept>>,
    /// Those being read, to be cancelled.
    read: Mutex<HashMap<Bytes, (String, CancellationToken)>>,
}

struct Kept {
    user: String,
    since: Duration,
    schema: SchemaRef,
    head: Vec<RecordBatch>,
    /// `None`: the result is complete.
    rest: Option<Rest>,
    /// Reads all of it, each time anew.
    again: Option<Again>,
}

type Again = Arc<dyn Fn() -> BatchStream + Send + Sync>;

/// What has not been computed yet.
pub(super) struct Rest {
    pub stream: BatchStream,
    pub watch: Watch,
    pub owner: Owner,
}

/// Who has to know how the reading ends.
pub(super) enum Owner {
    /// The statement's own transaction ends with it.
    Own(Arc<Session>, Place),
    Inside(Arc<Transaction>),
}

fn bytes_of(batches: &[RecordBatch]) -> usize {
    batches.iter().map(RecordBatch::get_array_memory_size).sum()
}

impl Results {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Results {
        Results { clock, kept: Mutex::default(), read: Mutex::default() }
    }

    /// What nobody came for in time. Its conversation is closed.
    pub(super) fn forget_old(&self, now: Duration) {
        self.kept.lock().retain(|_, result| now.saturating_sub(result.since) < AGE_MAX);
    }

    /// # Errors
    /// `53400` when too many results wait.
    pub(super) fn keep(
        &self,
        ticket: Bytes,
        session: &Session,
        schema: SchemaRef,
        head: Vec<RecordBatch>,
        rest: Option<Rest>,
    ) -> Result<()> {
        let since = self.clock.elapsed();
        let mut kept = self.kept.lock();
        let mut bytes = kept.values().map(|result| bytes_of(&result.head)).sum::<usize>() + bytes_of(&head);
        while bytes > BYTES_MAX {
            let complete = kept.iter().filter(|(_, result)| result.rest.is_none());
            let Some(oldest) = complete.min_by_key(|(_, result)| result.since).map(|(ticket, _)| ticket.clone()) else {
                break;
            };
            bytes -= kept.remove(&oldest).map_or(0, |result| bytes_of(&result.head));
        }
        if kept.len() >= RESULTS_MAX {
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, "too many results wait to be read"));
        }
        kept.insert(ticket, Kept { user: session.user().to_owned(), since, schema, head, rest, again: None });
        Ok(())
    }

    /// Keeps a part of a result that its client may read here or at a data node.
    ///
    /// # Errors
    /// `53400` when too many results wait.
    pub(super) fn offer(&self, ticket: Bytes, session: &Session, schema: SchemaRef, again: Again) -> Result<()> {
        self.keep(ticket.clone(), session, schema, Vec::new(), None)?;
        if let Some(kept) = self.kept.lock().get_mut(&ticket) {
            kept.again = Some(again);
        }
        Ok(())
    }

    /// # Errors
    /// `34000` for a ticket that is not known, or was used.
    pub(super) fn read(self: &Arc<Self>, session: &Session, ticket: &Bytes) -> Result<(SchemaRef, BatchStream)> {
        let gone = || {
            Error::new(SqlState::INVALID_CURSOR_NAME, "this result was read, or nobody asked for it in time")
                .hint("Run the query again.")
        };
        let mut kept = self.kept.lock();
        let result = kept.get(ticket).filter(|result| result.user == session.user()).ok_or_else(gone)?;
        if let Some(again) = &result.again {
            return Ok((Arc::clone(&result.schema), again()));
        }
        if result.rest.is_none() {
            let batches = result.head.clone().into_iter().map(Ok);
            return Ok((Arc::clone(&result.schema), stream::iter(batches).boxed()));
        }
        let Kept { user, schema, head, rest, .. } = kept.remove(ticket).ok_or_else(gone)?;
        drop(kept);
        let mut rest = rest.ok_or_else(gone)?;
        let cancelled = CancellationToken::new();
        rest.watch.for_reader(cancelled.clone());
        self.read.lock().insert(ticket.clone(), (user, cancelled));
        let reader = Reader { results: Arc::clone(self), ticket: ticket.clone() };
        let rows = stream::iter(head.into_iter().map(Ok)).chain(read_on(rest, reader));
        Ok((schema, rows.boxed()))
    }

    /// Whether there was such a result.
    pub(super) fn cancel(&self, session: &Session, ticket: &Bytes) -> bool {
        let mut kept = self.kept.lock();
        if kept.get(ticket).is_some_and(|result| result.user == session.user()) {
            kept.remove(ticket);
            return true;
        }
        let read = self.read.lock();
        let running = read.get(ticket).filter(|(user, _)| user == session.user());
        running.inspect(|(_, cancelled)| cancelled.cancel()).is_some()
    }
}

/// A result's place among those being read.
struct Reader {
    results: Arc<Results>,
    ticket: Bytes,
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.results.read.lock().remove(&self.ticket);
    }
}

/// The rest of a result. When it is dropped in its middle, its conversation is closed, which rolls back.
fn read_on(rest: Rest, reader: Reader) -> impl Stream<Item = Result<RecordBatch>> + Send {
    stream::unfold(Some((rest, reader)), |state| async move {
        let (Rest { mut stream, mut watch, owner }, reader) = state?;
        let next = watch.guard(async { stream.next().await.transpose() });
        let next = match &owner {
            Owner::Own(..) => next.await,
            Owner::Inside(transaction) => tokio::select! {
                biased;
                () = transaction.over().cancelled() => {
                    let text = "the transaction ended before its rows were read";
                    Err(Error::new(SqlState::new("25000"), text))
                }
                next = next => next,
            },
        };
        match next {
            Ok(Some(batch)) => Some((Ok(batch), Some((Rest { stream, watch, owner }, reader)))),
            Ok(None) => {
                drop(stream);
                match owner {
                    Owner::Own(session, place) => {
                        let ended = tokio::spawn(async move { session.done(place, false, "SELECT").await }).await;
                        let ended = ended.unwrap_or_else(|_| Err(Error::internal("a transaction did not end")));
                        ended.err().map(|error| (Err(error), None))
                    }
                    Owner::Inside(_) => None,
                }
            }
            Err(error) => {
                drop(stream);
                match owner {
                    Owner::Own(session, place) => session.failed(place).await,
                    Owner::Inside(transaction) => transaction.fail().await,
                }
                Some((Err(error), None))
            }
        }
    })
}
