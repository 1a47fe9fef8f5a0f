//! Rows that wait for their reader, by ticket. A result that was small enough to be complete can be read again; of a larger
//! one the rest is computed while it is read, once.
//!
//! A complete result is never refused, since its statement may have committed. Older ones make room for it: first those that
//! have been read, then the others.

use super::session::{Place, Session, Transaction};
use crate::worker::Watch;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use proto::flight::BatchStream;
use proto::{Clock, Error, Result, SqlState};
use service::Spool;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Unread or not, a result is kept so long.
pub(super) const AGE_MAX: Duration = Duration::from_secs(300);
/// Of complete results, and as many of others.
const RESULTS_MAX: usize = 10_000;
/// Of complete results together.
const BYTES_MAX: usize = 256 << 20;

pub(super) struct Results {
    clock: Arc<dyn Clock>,
    complete: Mutex<CompleteResults>,
    running: Mutex<HashMap<Bytes, Running>>,
    /// Those being read, to be cancelled.
    read: Mutex<HashMap<Bytes, (u32, CancellationToken)>>,
}

#[derive(Default)]
struct CompleteResults {
    by_ticket: HashMap<Bytes, Complete>,
    /// Their tickets, in the order in which they are evicted.
    by_rank: BTreeMap<Rank, Bytes>,
    bytes: usize,
    added_count: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_unread: bool,
    number: u64,
}

struct Complete {
    role_oid: u32,
    since: Duration,
    rank: Rank,
    schema: SchemaRef,
    /// The memory that `rows` holds.
    bytes: usize,
    rows: Again,
}

/// A result whose statement has not ended.
struct Running {
    role_oid: u32,
    since: Duration,
    schema: SchemaRef,
    head: Vec<RecordBatch>,
    rest: Rest,
}

/// Reads all rows of a result, each time anew.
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

impl CompleteResults {
    fn remove(&mut self, ticket: &Bytes) {
        if let Some(result) = self.by_ticket.remove(ticket) {
            self.by_rank.remove(&result.rank);
            self.bytes -= result.bytes;
        }
    }

    fn make_room(&mut self, bytes: usize) {
        while (self.by_ticket.len() >= RESULTS_MAX || self.bytes + bytes > proto::budget::share(32, 0..=BYTES_MAX))
            && let Some((_, ticket)) = self.by_rank.pop_first()
        {
            self.remove(&ticket);
        }
    }

    /// A result of this role, which counts as read from now on.
    fn read(&mut self, role_oid: u32, ticket: &Bytes) -> Option<(SchemaRef, Again)> {
        let result = self.by_ticket.get_mut(ticket).filter(|result| result.role_oid == role_oid)?;
        self.by_rank.remove(&result.rank);
        result.rank.is_unread = false;
        self.by_rank.insert(result.rank, ticket.clone());
        Some((Arc::clone(&result.schema), Arc::clone(&result.rows)))
    }
}

impl Results {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Results {
        Results { clock, complete: Mutex::default(), running: Mutex::default(), read: Mutex::default() }
    }

    /// What nobody came for in time. Its conversation is closed.
    pub(super) fn forget_old(&self, now: Duration) {
        let is_old = |since: Duration| now.saturating_sub(since) >= AGE_MAX;
        self.running.lock().retain(|_, result| !is_old(result.since));
        let mut complete = self.complete.lock();
        let old = complete.by_ticket.iter().filter(|(_, result)| is_old(result.since));
        let old = old.map(|(ticket, _)| ticket.clone()).collect::<Vec<_>>();
        old.iter().for_each(|ticket| complete.remove(ticket));
    }

    /// Keeps all rows of a statement that has ended: `batches`, and then `tail`, which is on disk.
    pub(super) fn keep(&self, ticket: Bytes, role_oid: u32, schema: SchemaRef, batches: Vec<RecordBatch>, tail: Spool) {
        let bytes = batches.iter().map(RecordBatch::get_array_memory_size).sum();
        let rows: Again = Arc::new(move || {
            stream::iter(batches.clone().into_iter().map(Ok)).chain(tail.batches().into_stream()).boxed()
        });
        self.add(ticket, role_oid, schema, rows, bytes);
    }

    /// Keeps a part of a result that its client may read here or at a data node.
    pub(super) fn offer(&self, ticket: Bytes, role_oid: u32, schema: SchemaRef, rows: Again) {
        self.add(ticket, role_oid, schema, rows, 0);
    }

    fn add(&self, ticket: Bytes, role_oid: u32, schema: SchemaRef, rows: Again, bytes: usize) {
        let since = self.clock.elapsed();
        let mut complete = self.complete.lock();
        complete.make_room(bytes);
        let rank = Rank { is_unread: true, number: complete.added_count };
        complete.added_count += 1;
        complete.bytes += bytes;
        complete.by_rank.insert(rank, ticket.clone());
        complete.by_ticket.insert(ticket, Complete { role_oid, since, rank, schema, bytes, rows });
    }

    /// Keeps the first rows of a query, and the means to compute the rest.
    ///
    /// # Errors
    /// `53400` when too many such results wait.
    pub(super) fn keep_running(
        &self,
        ticket: Bytes,
        role_oid: u32,
        schema: SchemaRef,
        head: Vec<RecordBatch>,
        rest: Rest,
    ) -> Result<()> {
        let mut running = self.running.lock();
        if running.len() >= RESULTS_MAX {
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, "too many results wait to be read"));
        }
        running.insert(ticket, Running { role_oid, since: self.clock.elapsed(), schema, head, rest });
        Ok(())
    }

    fn take_running(&self, role_oid: u32, ticket: &Bytes) -> Option<Running> {
        let mut running = self.running.lock();
        running.get(ticket).filter(|result| result.role_oid == role_oid)?;
        running.remove(ticket)
    }

    /// # Errors
    /// `34000` for a ticket that is not known, or was used.
    pub(super) fn read(self: &Arc<Self>, role_oid: u32, ticket: &Bytes) -> Result<(SchemaRef, BatchStream)> {
        let complete = self.complete.lock().read(role_oid, ticket);
        if let Some((schema, rows)) = complete {
            return Ok((schema, rows()));
        }
        let Running { role_oid, schema, head, mut rest, .. } =
            self.take_running(role_oid, ticket).ok_or_else(|| {
                Error::new(SqlState::INVALID_CURSOR_NAME, "this result was read, or nobody asked for it in time")
                    .hint("Run the query again.")
            })?;
        let cancelled = CancellationToken::new();
        rest.watch.for_reader(cancelled.clone());
        self.read.lock().insert(ticket.clone(), (role_oid, cancelled));
        let reader = Reader { results: Arc::clone(self), ticket: ticket.clone() };
        let rows = stream::iter(head.into_iter().map(Ok)).chain(read_on(rest, reader));
        Ok((schema, rows.boxed()))
    }

    /// As `read`, for a ticket that nobody will present again.
    pub(super) fn take(self: &Arc<Self>, role_oid: u32, ticket: &Bytes) -> Result<(SchemaRef, BatchStream)> {
        let rows = self.read(role_oid, ticket)?;
        self.complete.lock().remove(ticket);
        Ok(rows)
    }

    /// Whether there was such a result.
    pub(super) fn cancel(&self, role_oid: u32, ticket: &Bytes) -> bool {
        let mut complete = self.complete.lock();
        if complete.by_ticket.get(ticket).is_some_and(|result| result.role_oid == role_oid) {
            complete.remove(ticket);
            return true;
        }
        drop(complete);
        if self.take_running(role_oid, ticket).is_some() {
            return true;
        }
        let read = self.read.lock();
        let running = read.get(ticket).filter(|(reader, _)| *reader == role_oid);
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
                    Err(Error::new(SqlState::INVALID_TRANSACTION_STATE, text))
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

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::Schema;
    use proto::SystemClock;

    #[test]
    fn results_that_were_read_make_room_first() {
        let (results, schema) = (Arc::new(Results::new(Arc::new(SystemClock::new()))), Arc::new(Schema::empty()));
        let ticket = |number: usize| Bytes::from(number.to_string());
        let (tail, ann, bob) = (Spool::new(&Arc::default()), 1, 2);
        let keep = |number: usize| results.keep(ticket(number), ann, Arc::clone(&schema), Vec::new(), tail.clone());
        let can_be_read = |number: usize| results.read(ann, &ticket(number)).is_ok();
        keep(0);
        for number in 1..=2 * RESULTS_MAX {
            keep(number);
            assert!(can_be_read(number), "{number}");
        }
        assert!(results.read(bob, &ticket(0)).is_err());
        assert!(can_be_read(0), "it was the oldest, but unread");
        assert!(!can_be_read(1));

        let unread = 3 * RESULTS_MAX..=4 * RESULTS_MAX;
        unread.clone().for_each(keep);
        assert_eq!(unread.filter(|number| !can_be_read(*number)).collect::<Vec<_>>(), [3 * RESULTS_MAX]);
    }
}
