//! The row locks of a cursor. It reads its query when it opens, and each FETCH locks only the rows that it reaches.
//!
//! If one of those has changed meanwhile, the FETCH begins again as any statement would (`state::Start`), and so does the query. It
//! then sees its own transaction's writes as of the opening, and the rows that the cursor has passed are left out. The same happens
//! when a query with a limit has run out of the rows of its guess.
//!
//! A cursor locks all its rows when it opens if it could not go on in this way: its query has effects or a computed limit, may show
//! a locked row twice, lacks the identities of its rows, or fails on a value within its guess.

use super::candidates::{Candidates, after_offset};
use super::known_rows::{KnownRows, cannot_read_again, has_duplicates};
use super::lock_guesses::Guess;
use super::locking::{self, LockingPlan, Purpose};
use crate::query;
use crate::session::Session;
use crate::state::{Cursors, Extent, Opened, Opener, Reading, Scan, Sources, Start, TransactionState};
use arrow::array::RecordBatch;
use binder::Variables;
use datafusion::scalar::ScalarValue;
use futures::{StreamExt, stream};
use proto::{Error, OwnChanges, Result, SqlState};
use resources::Spool;
use service::{Locker, RowStream, Unlocked};
use std::any::Any;
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use syntax::ast::{Const, ExprKind, FetchDirection, SelectStmt};
use types::PgType;

/// The rows that a cursor has not locked yet.
struct Pending {
    plan: LockingPlan,
    params: Vec<ScalarValue>,
    /// The role that opened the cursor, and the transaction's writes at that time.
    user: String,
    own: Option<OwnChanges>,
    /// The number of the guess that the query runs with. After the last one it gives all rows.
    guess: usize,
    run: QueryRun,
    known: KnownRows,
    /// To the cursor's stream.
    sender: Sender<RowStream>,
    sent_count: u64,
    /// The savepoint generation of the last fetch.
    locked_in: Option<u64>,
    /// A rollback has released rows that were returned, so others may have changed them.
    has_released: bool,
}

/// The result of one run of the query.
struct QueryRun {
    rows: Spool,
    /// Its guess may have left rows out.
    is_cut: bool,
    /// Tells which of the rows the transaction has changed since.
    sources: Sources,
    candidates: Candidates,
    /// How many of the rows were returned or skipped by fetches that have succeeded.
    passed_count: usize,
}

/// Whether the query's LIMIT is a number that is at most `count`. A first fetch of so many rows then needs no cursor.
pub fn is_limited_to(query: &SelectStmt, count: u64) -> bool {
    let Some(ExprKind::Const(Const::Number(digits))) = query.limit.as_ref().map(|limit| &limit.kind) else {
        return false;
    };
    digits.parse::<u64>().is_ok_and(|limit| limit <= count)
}

/// Opens a cursor that locks its rows as they are fetched. `None` if the query is not of that kind.
///
/// # Errors
/// As [`open_locked`].
pub async fn open(
    session: &mut Session,
    query: &SelectStmt,
    types: Vec<PgType>,
    variables: &Arc<Variables>,
    params: &[ScalarValue],
) -> Result<Option<Opened>> {
    if session.nesting.parts.is_running() {
        return Ok(None);
    }
    let Some(plan) = prepare(session, query, types, variables, Purpose::Fetches).await? else { return Ok(None) };
    locking::lock_tables(session, &plan).await?;
    let renewed = locking::renewed(session, query, &plan, None).await?;
    let plan = renewed.unwrap_or(plan);
    if !plan.query.prepared.may_repeat() || plan.identities.iter().flatten().any(Vec::is_empty) {
        return Ok(None);
    }
    let (_, own) = session.nesting.snapshot(&mut session.txn).await?;
    let (rows, is_cut) = match read(session, &plan, params, 0).await {
        // The row that has failed may lie beyond the limit.
        Err(error) if !plan.guesses.is_empty() && error.code.class() == "22" => return Ok(None),
        found => found?,
    };
    let run = QueryRun::new(&mut session.txn, &plan, rows, is_cut).await?;
    if has_duplicates(&run.rows, &run.sources).await? {
        return Ok(None);
    }
    let ((sender, receiver), none) = (channel(), session.txn.spool());
    let sources = Sources::of_locked(&mut session.txn, Extent::All, scans(&plan), &none).await?;
    let (columns, user) = (plan.columns().into(), session.txn.current_user().to_owned());
    let pending: Unlocked = Box::new(Pending {
        known: KnownRows::new(identity_positions(&plan)),
        plan,
        params: params.to_vec(),
        user,
        own,
        guess: 0,
        run,
        sender,
        sent_count: 0,
        locked_in: None,
        has_released: false,
    });
    Ok(Some(Opened { columns, stream: received(receiver), sources, unlocked: Some(pending) }))
}

/// Opens a cursor, and locks all its rows. `None` if it locks none, or is of a kind whose rows cannot be locked here.
///
/// # Errors
/// As [`locking::prepare`] and [`locking::run`].
pub async fn open_locked(
    session: &mut Session,
    query: &SelectStmt,
    types: Vec<PgType>,
    variables: &Arc<Variables>,
    params: &[ScalarValue],
) -> Result<Option<Opened>> {
    let Some(plan) = prepare(session, query, types, variables, Purpose::Cursor).await? else { return Ok(None) };
    let rows = locking::locked_rows(session, query, &plan, params).await?;
    let extent = if plan.is_limited { Extent::Limited } else { Extent::All };
    let sources = Sources::of_locked(&mut session.txn, extent, scans(&plan), &rows).await?;
    Ok(Some(Opened { columns: plan.columns().into(), stream: rows.batches().into_stream(), sources, unlocked: None }))
}

/// Locks the rows that the cursor `name` reaches in this direction. It must come before each read of a cursor.
///
/// # Errors
/// `55P03`, `40P01` and `40001`, after which the cursor has failed.
pub async fn for_reading<'a>(
    session: &'a mut Session,
    name: &str,
    direction: FetchDirection,
) -> Result<&'a mut Cursors> {
    lock_ahead(session, name, direction).await?;
    Ok(session.cursors.for_reading(&mut session.txn, &mut session.client, name))
}

/// The transaction is about to end within FOR loops, whose cursors go on without it.
///
/// # Errors
/// As [`for_reading`].
pub async fn finish_loops(session: &mut Session) -> Result<()> {
    let names: Vec<_> =
        session.cursors.iter().filter(|it| it.opener == Opener::Loop).map(|it| it.name.clone()).collect();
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
    let mut pending = unlocked.downcast::<Pending>().expect("only `open` makes one");
    let (limit, offset) = pending.plan.counts(&pending.params)?;
    let count = position.min(limit).saturating_sub(pending.sent_count);
    if count > 0 {
        // The first fetch also locks the rows that OFFSET passes over.
        let offset = if pending.sent_count == 0 { offset } else { 0 };
        let locked = Box::pin(pending.lock_next(session, count.saturating_add(offset))).await?;
        let rows = after_offset(locked, offset).await?;
        pending.sent_count += rows.rows_count() as u64;
        let sent = pending.sender.send(rows.batches().into_stream()).is_ok();
        assert!(sent, "a cursor keeps its stream until its rows have ended");
    }
    let has_ended = pending.sent_count < position;
    let unlocked: Unlocked = pending;
    Ok((!has_ended).then_some(unlocked))
}

impl Locker for Pending {
    fn keep(&mut self, is_alive: &dyn Fn(u64) -> bool) {
        self.has_released |= self.locked_in.is_some_and(|generation| !is_alive(generation));
    }
}

impl Pending {
    /// Locks the next `count` rows, or all that are left.
    async fn lock_next(&mut self, session: &mut Session, count: u64) -> Result<Spool> {
        let mut start = Start::from_here(&mut session.txn, &session.client, &session.nesting, false).await?;
        // A row may only have moved since the cursor was opened. A run on the same snapshot finds its new address.
        let mut may_have_moved = !session.txn.block.reads_committed() && !session.nesting.parts.rerun_together();
        let (mut waits_count, queued) = (0, HashSet::new());
        loop {
            let QueryRun { candidates, sources, .. } = &mut self.run;
            let locked = candidates.lock_next(&mut session.txn, &self.plan, count, &queued, sources).await;
            match locked {
                Ok(locked) if self.run.is_cut && (locked.rows_count() as u64) < count => {
                    self.guess += 1;
                    start.roll_back(&mut session.txn, &mut session.client).await?;
                }
                Ok(locked) => {
                    if locking::lock_keys(session, &mut start, &self.plan, &locked, &mut waits_count).await? {
                        self.locked_in = Some(session.txn.block.savepoint_generation());
                        self.run.passed_count = self.run.candidates.passed_count;
                        return Ok(locked);
                    }
                }
                Err(error) if error.code == SqlState::SERIALIZATION_FAILURE && may_have_moved => {
                    may_have_moved = false;
                    start.roll_back(&mut session.txn, &mut session.client).await?;
                }
                Err(error) => start.again(&mut session.txn, &mut session.client, error, false).await?,
            }
            Box::pin(self.run_again(session)).await?;
        }
    }

    async fn run_again(&mut self, session: &mut Session) -> Result<()> {
        if session.txn.current_user() != self.user || !locking::is_current(session, &self.plan).await? {
            return Err(cannot_read_again("the role, a setting or a definition has changed"));
        }
        let (last, engine) = (&self.run.sources, session.txn.engine());
        self.known.note(&self.run.rows, self.run.passed_count, last, &engine).await?;
        let reading = std::mem::replace(&mut session.nesting.reading, Reading::AsOf(self.own));
        let found = read(session, &self.plan, &self.params, self.guess).await;
        session.nesting.reading = reading;
        let (rows, is_cut) = found?;
        let lacks_key = self.plan.targets.iter().any(|(target, _)| target.table.primary_key().is_none());
        let (rows, formerly) = self.known.recognize(&rows, last, self.has_released && lacks_key).await?;
        let run = QueryRun::new(&mut session.txn, &self.plan, rows, is_cut).await?;
        run.sources.inherit(last, &formerly, is_cut).await?;
        self.run = run;
        Ok(())
    }
}

impl QueryRun {
    async fn new(txn: &mut TransactionState, plan: &LockingPlan, rows: Spool, is_cut: bool) -> Result<QueryRun> {
        let sources = Sources::of_locked(txn, Extent::Provisional, scans(plan), &rows).await?;
        Ok(QueryRun { candidates: Candidates::new(&rows), rows, is_cut, sources, passed_count: 0 })
    }
}

async fn prepare(
    session: &mut Session,
    query: &SelectStmt,
    types: Vec<PgType>,
    variables: &Arc<Variables>,
    purpose: Purpose,
) -> Result<Option<LockingPlan>> {
    let declared = types.into_iter().map(Some).collect::<Vec<_>>();
    match Box::pin(locking::prepare_for(session, query, &declared, variables, purpose)).await {
        Err(error) if error.code == SqlState::FEATURE_NOT_SUPPORTED => Ok(None),
        plan => plan,
    }
}

/// The rows of the query with the guess of this number, and whether that may have left some out.
async fn read(
    session: &mut Session,
    plan: &LockingPlan,
    params: &[ScalarValue],
    guess: usize,
) -> Result<(Spool, bool)> {
    let (limit, offset) = plan.counts(params)?;
    let own = locking::relations(session, &plan.targets).await?;
    let guess = Guess::above(0, plan.guesses.get(guess..).unwrap_or_default(), false, session);
    let chosen = if let Some(guess) = guess { Box::pin(guess.plan(session, &own)).await? } else { &plan.query };
    let (_, stream) = Box::pin(query::rows_with(session, chosen, params, &own)).await?;
    let rows = session.txn.spool().filled(stream).await?;
    let is_cut = guess.is_some_and(|guess| guess.has_cut(&rows, limit.saturating_add(offset)));
    Ok((rows, is_cut))
}

/// Where the query's rows have the identities of all targets.
fn identity_positions(plan: &LockingPlan) -> Range<usize> {
    let first = plan.address_position(plan.targets.len());
    first..first + plan.identities.iter().flatten().map(Vec::len).sum::<usize>()
}

fn scans(plan: &LockingPlan) -> Vec<Scan> {
    let (mut scans, mut positions) = (Vec::new(), identity_positions(plan));
    for (number, ids) in plan.identities.iter().flatten().enumerate() {
        let (table, address) = (plan.targets[number].0.table.id, Some(plan.address_position(number)));
        scans.push(Scan {
            table,
            columns: ids.iter().copied().zip(&mut positions).collect(),
            address,
            updated_in: None,
        });
    }
    scans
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
