//! The row locks of a cursor. It reads its query when it opens, and each FETCH locks only the rows that it reaches.
//!
//! If one of those has changed meanwhile, the FETCH begins again as any statement would (`state::Start`), and so does the query. It
//! then sees its own transaction's writes as of the opening, and the rows that the cursor has passed are left out.
//!
//! A cursor locks all its rows when it opens if it could not go on in this way: its query has effects or a limit, shows a locked row
//! twice, or lacks the identities of its rows.

use super::known_rows::{KnownRows, cannot_read_again, has_duplicates};
use super::locking::{self, LockingPlan, taken};
use super::skip_locked::lock_free;
use crate::query;
use crate::session::Session;
use crate::state::{Cursors, Locker, Opened, Opener, Reading, Scan, Sources, Start, TransactionState, Unlocked};
use arrow::array::RecordBatch;
use binder::{Variables, Waiting};
use datafusion::scalar::ScalarValue;
use futures::{StreamExt, stream};
use planner::target::ADDRESS;
use proto::{Error, OwnChanges, Result, SqlState};
use resources::Spool;
use resources::spool::Reader;
use service::RowStream;
use std::any::Any;
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use syntax::ast::{FetchDirection, SelectStmt};
use types::PgType;

/// The rows that a cursor has not locked yet.
struct Pending {
    plan: LockingPlan,
    params: Vec<ScalarValue>,
    /// The role that opened the cursor, and the transaction's writes at that time.
    user: String,
    own: Option<OwnChanges>,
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
    /// Tells which of them the transaction has changed since.
    sources: Sources,
    reader: Reader,
    /// What is left of the reader's last batch.
    rest: Option<RecordBatch>,
    /// How many of the rows were returned or skipped by fetches that have succeeded.
    passed_count: usize,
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
    if query.limit.is_some() || session.nesting.parts.is_running() {
        return Ok(None);
    }
    let Some(plan) = prepare(session, query, types, variables).await? else { return Ok(None) };
    locking::lock_tables(session, &plan).await?;
    let renewed = locking::renewed(session, query, &plan, None).await?;
    let plan = renewed.unwrap_or(plan);
    if plan.is_limited || !plan.query.prepared.may_repeat() || plan.identities.iter().flatten().any(Vec::is_empty) {
        return Ok(None);
    }
    let (_, own) = session.nesting.snapshot(&mut session.txn).await?;
    let rows = read(session, &plan, params).await?;
    let run = QueryRun::new(&mut session.txn, &plan, rows).await?;
    if has_duplicates(&run.rows, &run.sources).await? {
        return Ok(None);
    }
    let ((sender, receiver), none) = (channel(), session.txn.spool());
    let sources = Sources::of_locked(&mut session.txn, false, scans(&plan), &none).await?;
    let (columns, user) = (plan.columns().into(), session.txn.current_user().to_owned());
    let pending: Unlocked = Box::new(Pending {
        known: KnownRows::new(identity_positions(&plan)),
        plan,
        params: params.to_vec(),
        user,
        own,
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
    let Some(plan) = prepare(session, query, types, variables).await? else { return Ok(None) };
    let rows = locking::locked_rows(session, query, &plan, params).await?;
    let sources = Sources::of_locked(&mut session.txn, plan.is_limited, scans(&plan), &rows).await?;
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
    let unlocked: Box<dyn Any + Send> = unlocked;
    let mut pending = unlocked.downcast::<Pending>().expect("only `open` makes one");
    let count = usize::try_from(position.saturating_sub(pending.sent_count)).unwrap_or(usize::MAX);
    let has_ended = count > 0 && Box::pin(pending.send(session, count)).await? < count;
    let unlocked: Unlocked = pending;
    session.cursors.return_unlocked(name, (!has_ended).then_some(unlocked));
    Ok(())
}

impl Locker for Pending {
    fn keep(&mut self, is_alive: &dyn Fn(u64) -> bool) {
        self.has_released |= self.locked_in.is_some_and(|generation| !is_alive(generation));
    }
}

impl Pending {
    /// Locks the next `count` rows, and sends them to the cursor. Returns how many there were.
    async fn send(&mut self, session: &mut Session, count: usize) -> Result<usize> {
        let mut start = Start::from_here(&mut session.txn, &session.client, &session.nesting, false).await?;
        // A row may only have moved since the cursor was opened. A run on the same snapshot finds its new address.
        let mut may_have_moved = !session.txn.block.reads_committed() && !session.nesting.parts.rerun_together();
        let mut waits_count = 0;
        loop {
            match self.run.lock_next(&mut session.txn, &self.plan, count).await {
                Ok((locked, passed_count)) => {
                    if locking::lock_keys(session, &mut start, &self.plan, &locked, &mut waits_count).await? {
                        self.locked_in = Some(session.txn.block.savepoint_generation());
                        self.run.passed_count += passed_count;
                        self.sent_count += locked.rows_count() as u64;
                        let sent = self.sender.send(locked.batches().into_stream()).is_ok();
                        assert!(sent, "a cursor keeps its stream until its rows have ended");
                        return Ok(locked.rows_count());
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
        let rows = read(session, &self.plan, &self.params).await;
        session.nesting.reading = reading;
        let lacks_key = self.plan.targets.iter().any(|(target, _)| target.table.primary_key().is_none());
        let (rows, formerly) = self.known.recognize(&rows?, last, self.has_released && lacks_key).await?;
        let run = QueryRun::new(&mut session.txn, &self.plan, rows).await?;
        run.sources.inherit(last, &formerly).await?;
        self.run = run;
        Ok(())
    }
}

impl QueryRun {
    async fn new(txn: &mut TransactionState, plan: &LockingPlan, rows: Spool) -> Result<QueryRun> {
        let sources = Sources::of_locked(txn, false, scans(plan), &rows).await?;
        Ok(QueryRun { reader: rows.batches(), rows, sources, rest: None, passed_count: 0 })
    }

    /// The next `count` rows that it can lock, and how many it has passed on the way, including those.
    async fn lock_next(
        &mut self,
        txn: &mut TransactionState,
        plan: &LockingPlan,
        count: usize,
    ) -> Result<(Spool, usize)> {
        let (mut locked, mut passed_count) = (txn.spool(), 0);
        while locked.rows_count() < count {
            let Some(batch) = self.next(count - locked.rows_count()).await? else { break };
            passed_count += batch.num_rows();
            let mut rows = Vec::new();
            for row in 0..batch.num_rows() {
                if !self.sources.is_superseded(&batch, row).await? {
                    rows.push(row as u32);
                }
            }
            if matches!(plan.waiting, Waiting::Skip { .. }) {
                let candidates = rows.iter().map(|row| (*row, None)).collect();
                rows = lock_free(txn, plan, &batch, candidates).await?;
            } else if !rows.is_empty() {
                locking::lock(txn, plan, &taken(&batch, &rows)?, plan.waiting == Waiting::NoWait).await?;
            }
            locked.push(&taken(&batch, &rows)?)?;
        }
        Ok((locked, passed_count))
    }

    /// At most `count` rows.
    async fn next(&mut self, count: usize) -> Result<Option<RecordBatch>> {
        if self.rest.is_none() {
            self.rest = self.reader.next().await?;
        }
        let Some(batch) = self.rest.take() else { return Ok(None) };
        let count = count.min(batch.num_rows());
        self.rest = (count < batch.num_rows()).then(|| batch.slice(count, batch.num_rows() - count));
        Ok(Some(batch.slice(0, count)))
    }
}

async fn prepare(
    session: &mut Session,
    query: &SelectStmt,
    types: Vec<PgType>,
    variables: &Arc<Variables>,
) -> Result<Option<LockingPlan>> {
    let declared = types.into_iter().map(Some).collect::<Vec<_>>();
    match Box::pin(locking::prepare_for(session, query, &declared, variables, true)).await {
        Err(error) if error.code == SqlState::FEATURE_NOT_SUPPORTED => Ok(None),
        plan => plan,
    }
}

async fn read(session: &mut Session, plan: &LockingPlan, params: &[ScalarValue]) -> Result<Spool> {
    let own = locking::relations(session, &plan.targets).await?;
    let (_, stream) = Box::pin(query::rows_with(session, &plan.query, params, &own)).await?;
    session.txn.spool().filled(stream).await
}

/// Where the query's rows have the identities of all targets.
fn identity_positions(plan: &LockingPlan) -> Range<usize> {
    let first = plan.shown_count + plan.targets.len() * ADDRESS.len();
    first..first + plan.identities.iter().flatten().map(Vec::len).sum::<usize>()
}

fn scans(plan: &LockingPlan) -> Vec<Scan> {
    let (mut scans, mut positions) = (Vec::new(), identity_positions(plan));
    for (number, ids) in plan.identities.iter().flatten().enumerate() {
        let (table, address) = (plan.targets[number].0.table.id, Some(plan.shown_count + number * ADDRESS.len()));
        scans.push(Scan {
            table,
            columns: ids.iter().copied().zip(&mut positions).collect(),
            address,
            updated_in: None,
        });
    }
    scans
}

/// The rows that were sent. Each read is preceded by [`for_reading`], so it never has to wait for any.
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
