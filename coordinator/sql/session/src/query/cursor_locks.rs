//! The row locks of a cursor. It reads its query when it opens, and each FETCH locks only the rows that it reaches.
//!
//! If one of those has changed meanwhile, the FETCH begins again, and reads them again by their primary keys. Nothing leads from a
//! row to its new version if it has no key or its key is gone, so then the whole query runs again, without the rows that the cursor
//! has passed. The same happens when a query with a limit has run out of the rows of its guess. Either way, the cursor sees its own
//! transaction's writes as of the opening.

use super::known_rows::{KnownRows, cannot_read_again};
use super::locking_plan::{LockingPlan, prepare_for};
use super::pending_rows::{Fetch, PendingRows};
use crate::session::Session;
use crate::state::{Cursors, Declared, Opened, Reading, Sources};
use arrow::array::RecordBatch;
use binder::Variables;
use datafusion::scalar::ScalarValue;
use futures::{StreamExt, stream};
use proto::{Error, OwnChanges, Result, SqlState};
use resources::Spool;
use service::{Locker, RowStream, Unlocked};
use std::any::Any;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use syntax::ast::{Const, ExprKind, FetchDirection, SelectStmt};
use types::PgType;

/// A row that was read by its key is not watched, and a watch notes only so many removals of other rows. After these, the whole
/// query runs again, which gives it a new watch.
const READ_BY_KEYS_MAX: usize = 50_000;

struct LockingCursor {
    plan: LockingPlan,
    params: Vec<ScalarValue>,
    /// The role that opened the cursor, and the transaction's writes at that time.
    user: String,
    own: Option<OwnChanges>,
    /// Those of the first run.
    limit: u64,
    offset: u64,
    pending: PendingRows,
    known: KnownRows,
    read_by_keys_count: usize,
    /// To the cursor's stream.
    sender: Sender<RowStream>,
    sent_count: u64,
    /// The savepoint generation of the last fetch.
    locked_in: Option<u64>,
    /// A rollback has released rows that were returned, so others may have changed them.
    has_released: bool,
}

/// Whether the query's LIMIT is a number that is at most `count`. A first fetch of so many rows then needs no cursor.
pub fn is_limited_to(query: &SelectStmt, count: u64) -> bool {
    let Some(ExprKind::Const(Const::Number(digits))) = query.limit.as_ref().map(|limit| &limit.kind) else {
        return false;
    };
    digits.parse::<u64>().is_ok_and(|limit| limit <= count)
}

/// Opens a cursor that locks its rows as they are fetched. `None` if the outermost query locks no rows.
///
/// # Errors
/// As [`prepare`](super::locking::prepare); those of the query.
pub async fn open(
    session: &mut Session,
    query: &SelectStmt,
    types: Vec<PgType>,
    variables: &Arc<Variables>,
    params: &[ScalarValue],
) -> Result<Option<Opened>> {
    if query.locks.is_empty() {
        return Ok(None);
    }
    let declared = types.into_iter().map(Some).collect::<Vec<_>>();
    let Some(mut plan) = Box::pin(prepare_for(session, query, &declared, variables, true)).await? else {
        return Ok(None);
    };
    plan.lock_tables(session).await?;
    let (_, own) = session.nesting.snapshot(&mut session.txn).await?;
    // A subquery may lock rows by itself, and lose a race.
    let mut start = Fetch::begin(session, 0).await?.start;
    let mut pending = loop {
        if let Some(renewed) = plan.renewed(session, query, None).await? {
            plan = renewed;
        }
        match Box::pin(PendingRows::read(session, &plan, params, 0)).await {
            Ok(pending) => break pending,
            Err(error) => Box::pin(start.again(&mut session.txn, &mut session.client, error, false)).await?,
        }
    };
    let rows = pending.rows.clone();
    pending.keep_watching(&mut session.txn, &plan, rows).await?;
    let sources = Sources::of_locked(plan.identity.iter().flat_map(|identity| identity.scans.clone()).collect());
    let (columns, (sender, receiver)) = (plan.columns().into(), channel());
    let cursor: Unlocked = Box::new(LockingCursor {
        plan,
        params: params.to_vec(),
        user: session.txn.current_user().to_owned(),
        own,
        limit: pending.limit,
        offset: pending.offset,
        pending,
        known: KnownRows::default(),
        read_by_keys_count: 0,
        sender,
        sent_count: 0,
        locked_in: None,
        has_released: false,
    });
    Ok(Some(Opened { columns, stream: received(receiver), sources, unlocked: Some(cursor) }))
}

/// Locks the rows that the cursor `name` reaches in this direction. It must come before each read of a cursor.
///
/// # Errors
/// `55P03`, `40P01`, `40001` and those of the select list, after which the cursor has failed.
pub async fn for_reading<'a>(
    session: &'a mut Session,
    name: &str,
    direction: FetchDirection,
) -> Result<&'a mut Cursors> {
    lock_ahead(session, name, direction).await?;
    Ok(session.cursors.for_reading(&mut session.txn, &mut session.client, name))
}

/// The transaction is about to end, so the cursors that outlive it lock the rest of their rows.
///
/// # Errors
/// As [`for_reading`].
pub async fn lock_rest(session: &mut Session, outlives: fn(&Declared) -> bool) -> Result<()> {
    let names: Vec<_> = session.cursors.iter().filter(|it| outlives(it)).map(|it| it.name.clone()).collect();
    for name in names {
        lock_ahead(session, &name, FetchDirection::Forward(u64::MAX)).await?;
    }
    Ok(())
}

async fn lock_ahead(session: &mut Session, name: &str, direction: FetchDirection) -> Result<()> {
    let Some((unlocked, position)) = session.cursors.take_unlocked(name, direction) else { return Ok(()) };
    let unlocked = lock_until(session, unlocked, position).await?;
    session.cursors.return_unlocked(name, unlocked);
    Ok(())
}

/// Locks the rows up to this position, and passes them to the stream that [`open`] has made. `None` if they have ended before it.
///
/// # Errors
/// As [`for_reading`].
pub async fn lock_until(session: &mut Session, unlocked: Unlocked, position: u64) -> Result<Option<Unlocked>> {
    let unlocked: Box<dyn Any + Send> = unlocked;
    let mut cursor = unlocked.downcast::<LockingCursor>().expect("only `open` makes one");
    let count = position.min(cursor.limit).saturating_sub(cursor.sent_count);
    if count > 0 {
        // The functions of a query cannot end the transaction, even if a procedure fetches from it.
        let may_commit = std::mem::take(&mut session.nesting.may_commit);
        let rows = Box::pin(cursor.fetch(session, count)).await;
        session.nesting.may_commit = may_commit;
        let rows = rows?;
        cursor.sent_count += rows.rows_count() as u64;
        // A function of the select list may have closed the cursor.
        drop(cursor.sender.send(rows.batches().into_stream()));
    }
    let has_ended = cursor.sent_count < position;
    let unlocked: Unlocked = cursor;
    Ok((!has_ended).then_some(unlocked))
}

impl Locker for LockingCursor {
    fn keep(&mut self, is_alive: &dyn Fn(u64) -> bool) {
        self.has_released |= self.locked_in.is_some_and(|generation| !is_alive(generation));
    }
}

impl LockingCursor {
    /// The next `count` rows, or all that are left.
    async fn fetch(&mut self, session: &mut Session, count: u64) -> Result<Spool> {
        // The first fetch also locks the rows that OFFSET passes over.
        let offset = if self.sent_count == 0 { self.offset } else { 0 };
        let reading = std::mem::replace(&mut session.nesting.reading, Reading::AsOf(self.own));
        let locked = self.lock_next(session, count.saturating_add(offset)).await;
        session.nesting.reading = reading;
        let locked = locked?;
        self.locked_in = Some(session.txn.block.savepoint_generation());
        self.plan.completed(session, &self.params, locked, offset).await
    }

    async fn lock_next(&mut self, session: &mut Session, count: u64) -> Result<Spool> {
        let mut fetch = Fetch::begin(session, self.pending.skipped).await?;
        // A row may only have moved since the cursor was opened. A read on the same snapshot finds its new address.
        let mut may_have_moved = !session.txn.block.reads_committed() && !session.nesting.parts.rerun_together();
        loop {
            match fetch.attempt(session, &self.plan, &self.params, &mut self.pending, count).await {
                Ok(Some(locked)) => {
                    self.read_by_keys_count += if fetch.reads_by_keys { locked.rows_count() } else { 0 };
                    return Ok(locked);
                }
                Ok(None) => {}
                Err(error) if error.code == SqlState::SERIALIZATION_FAILURE && may_have_moved => {
                    may_have_moved = false;
                    fetch.start.roll_back(&mut session.txn, &mut session.client).await?;
                }
                Err(error) => Box::pin(fetch.start.again(&mut session.txn, &mut session.client, error, false)).await?,
            }
            if session.txn.current_user() != self.user || !self.plan.is_current(session).await? {
                return Err(cannot_read_again("the role, a setting or a definition has changed"));
            }
            fetch.reads_by_keys = !std::mem::take(&mut fetch.has_lost_key)
                && self.plan.by_keys.is_some()
                && fetch.skipped_min <= self.pending.skipped
                && self.read_by_keys_count < READ_BY_KEYS_MAX;
            if !fetch.reads_by_keys {
                Box::pin(self.run_again(session, fetch.skipped_min)).await?;
            }
        }
    }

    async fn run_again(&mut self, session: &mut Session, skipped_min: usize) -> Result<()> {
        let mut next = PendingRows::read(session, &self.plan, &self.params, skipped_min).await?;
        let earlier = self.pending.watch().expect("a cursor watches its rows");
        self.known
            .note(&self.plan, &self.pending.rows, self.pending.passed_count, &earlier, &session.txn.engine())
            .await?;
        let (rows, formerly) = self.known.recognize(&self.plan, &next.rows, self.has_released).await?;
        next.keep_watching(&mut session.txn, &self.plan, rows).await?;
        let watch = next.watch().expect("it has begun to watch them");
        watch.inherit(&earlier, &formerly, next.is_cut).await?;
        self.pending = next;
        Ok(())
    }
}

/// The rows that were sent. Each read is preceded by [`lock_until`], so it never has to wait for any.
fn received(receiver: Receiver<RowStream>) -> RowStream {
    let next = move || match receiver.try_recv() {
        Ok(rows) => Some(rows),
        Err(TryRecvError::Disconnected) => None,
        Err(TryRecvError::Empty) => {
            let error = Error::internal("a cursor was read beyond the rows that it has locked");
            Some(stream::iter([Err::<RecordBatch, Error>(error)]).boxed())
        }
    };
    stream::iter(std::iter::from_fn(next)).flatten().boxed()
}
