//! SELECT … FOR UPDATE and FOR SHARE: the rows are read with their addresses, locked on their nodes until the transaction
//! ends, and shown then. Who meets one that another transaction holds waits, as a statement that writes does (`state::Start`).
//!
//! This is the way of an outermost query over tables and simple views. All other plans lock their rows through `lock_calls`.
//! `cursor_locks` opens such a query for a cursor.

use super::candidates::{Candidates, after_offset};
use super::lock_guesses::Guess;
use super::locked_keys::LockedKeys;
use super::row_locks::{found_addresses, lock_rows, row_is_held};
use crate::query;
use crate::renewal::Renewal;
use crate::session::Session;
use crate::state::{Sources, Start, TransactionState};
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use binder::{BoundLocking, BoundQuery, Environment, RowsCount, Variables, bind_locking, computed_outputs};
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use exec::widening::{Verdict, widen};
use futures::StreamExt;
use gateway::ingest::Addresses;
use planner::target::ADDRESS;
use planner::{Bindable, ForClient};
use proto::{ColumnId, Error, Result, Shortcut, SqlState, WriteKind};
use resources::Spool;
use service::{Outcome, OutputColumn, RowStream, Tag};
use std::collections::HashSet;
use std::sync::Arc;
use syntax::ast::{LockClauseStrength, SelectStmt};
use tree::{LockStrength, LockWait, SKIPPED_GUESSES};
use types::PgType;
use write::{Basis, LocalRelations, QueryPlan, RowKey, Target, identity_columns, is_unchanged};

/// After so many waits for keys, a statement keeps each key that it gets, so that a stream of referring rows cannot starve it.
const KEY_WAITS_MAX: usize = 8;
/// A rollback does not undo all effects, so a query that has some begins with a guess that is seldom too small.
const SKIPPED_WITH_EFFECTS_MIN: usize = 1000;

/// What a query is planned for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Statement,
    /// A cursor that locks all its rows when it opens.
    Cursor,
    /// A cursor that locks its rows as they are fetched.
    Fetches,
}

pub struct LockingPlan {
    /// After the columns that were asked for come the addresses of each target's rows.
    pub(super) query: QueryPlan,
    /// How many columns come before them.
    pub(super) shown_count: usize,
    pub(super) targets: Vec<(Target, WriteKind)>,
    purpose: Purpose,
    pub(super) wait: LockWait,
    /// The LIMIT and the OFFSET, unless the query applies them.
    counts: (RowsCount, RowsCount),
    /// It has a LIMIT or an OFFSET.
    pub(super) is_limited: bool,
    pub(super) guesses: Vec<Guess>,
    /// For a cursor: the columns of each target that the query gives after all addresses.
    pub(super) identities: Option<Vec<Vec<ColumnId>>>,
    /// They come last in the query.
    keys: LockedKeys,
    /// The rows at which it queues.
    row_key: Option<RowKey>,
    basis: Basis,
    variables: Arc<Variables>,
    renewal: Renewal<LockingPlan>,
}

impl LockingPlan {
    pub fn params(&self) -> Vec<PgType> {
        self.query.params()
    }

    /// Whether it skips rows at which another statement has the turn, without asking their nodes.
    pub(super) fn skips_by_turns(&self, txn: &TransactionState) -> bool {
        txn.variables.shortcuts().allows(Shortcut::RowQueues)
            && matches!((self.wait, &self.targets[..]), (LockWait::Skip, [(_, WriteKind::Lock)]))
    }

    /// Where the query's rows have the address of a target's row.
    pub(super) fn address_position(&self, target: usize) -> usize {
        self.shown_count + target * ADDRESS.len()
    }

    /// The limit and the offset that the session applies.
    ///
    /// # Errors
    /// `2201W` and `2201X` if one is negative.
    pub(super) fn counts(&self, params: &[ScalarValue]) -> Result<(u64, u64)> {
        let (limit, offset) = self.counts;
        let limit = count_of(limit, params, "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?;
        let offset = count_of(offset, params, "OFFSET", SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?;
        Ok((limit.unwrap_or(u64::MAX), offset.filter(|_| limit != Some(0)).unwrap_or(0)))
    }

    pub fn columns(&self) -> Vec<OutputColumn> {
        self.query.columns().into_iter().take(self.shown_count).collect()
    }
}

/// `None` when the query is to be planned as any other.
///
/// # Errors
/// `0A000` for what has no rows of a table to lock; `42501` without the right to change them.
pub async fn prepare(
    session: &mut Session,
    query: &SelectStmt,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
) -> Result<Option<LockingPlan>> {
    prepare_for(session, query, declared, variables, Purpose::Statement).await
}

pub(super) async fn prepare_for(
    session: &mut Session,
    query: &SelectStmt,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
    purpose: Purpose,
) -> Result<Option<LockingPlan>> {
    if query.locks.is_empty() {
        return Ok(None);
    }
    let (is_cursor, is_fetched) = (purpose != Purpose::Statement, purpose == Purpose::Fetches);
    let bind = |environment: &Environment| {
        bind_locking(query, declared, &Environment { variables, ..*environment }, is_fetched)
    };
    let (Some(BoundLocking { query: mut bound, targets, wait, counts, guesses }), basis) =
        Box::pin(write::bound(session, bind)).await?
    else {
        return Ok(None);
    };
    // The rows that OFFSET passes over are locked too, and the query would not give them.
    if bound.query.offset.is_some() && !is_cursor {
        return Ok(None);
    }
    let shown_count = bound.query.columns.len() - ADDRESS.len() * targets.len();
    // The query would compute its select list for rows that are then skipped, or not needed.
    if wait == LockWait::Skip && !is_cursor && !computed_outputs(&bound.query, shown_count).is_empty() {
        return Ok(None);
    }
    // A join with rows that are not locked may show a locked row twice, and a guess would not tell.
    if is_fetched && !guesses.is_empty() && bound.query.sources().len() > targets.len() {
        return Ok(None);
    }
    let is_limited =
        counts != (RowsCount::Absent, RowsCount::Absent) || bound.query.limit.is_some() || bound.query.offset.is_some();
    let catalog = session.txn.catalog().await;
    let basis = basis.with_time(bound.reads_zone, bound.reads_clock);
    let targets = targets.iter().map(|(target, strength)| {
        let kind = if *strength == LockStrength::Share { WriteKind::Share } else { WriteKind::Lock };
        Ok((Target::of(&catalog, target)?, kind))
    });
    let targets = targets.collect::<Result<Vec<_>>>()?;
    let identities = is_cursor.then(|| {
        let identities = targets.iter().map(|(target, _)| {
            // The query does not have the columns of a table below a view.
            let ids =
                if target.reader() == tree::Reader::Session { identity_columns(&target.table) } else { Vec::new() };
            bound.add_outputs(write::columns(&target.table, &target.columns, &ids));
            ids
        });
        identities.collect()
    });
    let row_key = match (&targets[..], wait) {
        ([(target, WriteKind::Lock)], LockWait::Wait) if target.reader() == tree::Reader::Session => {
            RowKey::of_query(&target.table, &target.columns, &bound.query)
        }
        _ => None,
    };
    let mut keys = LockedKeys::default();
    let spares_keys = query.locks.iter().any(|lock| lock.strength == LockClauseStrength::NoKeyUpdate);
    for (target, _) in targets.iter().filter(|(_, kind)| *kind == WriteKind::Lock && !spares_keys) {
        keys.add(&catalog, target, &mut bound);
    }
    let bindable = |bound: BoundQuery| -> Arc<dyn Bindable> {
        if variables.is_empty() { Arc::new(ForClient(bound)) } else { Arc::new(bound) }
    };
    let mut guesses = Vec::from_iter(guesses.into_iter().map(|guess| Guess::new(&bound, guess, bindable)));
    let own = relations(session, &targets).await?;
    let query = query::prepare_bindable(session, bindable(bound), &own).await?;
    guesses.retain(|guess| guess.skipped >= SKIPPED_WITH_EFFECTS_MIN || query.prepared.may_repeat());
    Ok(Some(LockingPlan {
        query,
        shown_count,
        targets,
        purpose,
        wait,
        counts,
        is_limited,
        guesses,
        identities,
        keys,
        row_key,
        basis,
        variables: Arc::clone(variables),
        renewal: Renewal::default(),
    }))
}

/// `None` where there is no count, or it is NULL. `clause` is LIMIT or OFFSET, and `code` that of its error.
fn count_of(count: RowsCount, params: &[ScalarValue], clause: &str, code: SqlState) -> Result<Option<u64>> {
    let count = match count {
        RowsCount::Absent => None,
        RowsCount::Known(count) => Some(count),
        RowsCount::Parameter(at) => match params.get(at).map(|value| value.cast_to(&PgType::Int8.arrow())) {
            Some(Ok(ScalarValue::Int64(count))) => count,
            _ => return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("{clause} must be a number"))),
        },
    };
    let negative = |_| Error::new(code, format!("{clause} must not be negative"));
    count.map(|count| u64::try_from(count).map_err(negative)).transpose()
}

/// # Errors
/// `55P03` for NOWAIT; `40001`, `40P01`, and those of the query.
pub async fn run(
    session: &mut Session,
    query: &SelectStmt,
    plan: &LockingPlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    let rows = locked_rows(session, query, plan, params).await?;
    Ok(shown(plan.columns().into(), rows.batches().into_stream()))
}

/// The result for a client, without what the query's rows have after these columns.
pub(super) fn shown(columns: Arc<[OutputColumn]>, rows: RowStream) -> Outcome {
    let places = (0..columns.len()).collect::<Vec<_>>();
    let shown =
        move |batch: Result<RecordBatch>| batch?.project(&places).map_err(|error| Error::internal(error.to_string()));
    Outcome::Rows { columns, stream: rows.map(shown).boxed(), tag: Tag::Counted("SELECT".into()) }
}

pub(super) async fn lock_tables(session: &mut Session, plan: &LockingPlan) -> Result<()> {
    let shares = plan.targets.iter().all(|(_, kind)| *kind == WriteKind::Share);
    session.txn.check_writable(if shares { "SELECT FOR SHARE" } else { "SELECT FOR UPDATE" })?;
    for (target, _) in &plan.targets {
        target.lock(session, Mode::RowShare).await?;
    }
    Ok(())
}

pub(super) async fn locked_rows(
    session: &mut Session,
    query: &SelectStmt,
    plan: &LockingPlan,
    params: &[ScalarValue],
) -> Result<Spool> {
    let rows = locked_within(session, query, plan, params, u64::MAX).await?;
    Ok(rows.expect("no result has more rows"))
}

/// `None` if there may be more than `rows_max` rows. It has then locked none of them.
pub(super) async fn locked_within(
    session: &mut Session,
    query: &SelectStmt,
    plan: &LockingPlan,
    params: &[ScalarValue],
    rows_max: u64,
) -> Result<Option<Spool>> {
    lock_tables(session, plan).await?;
    let mut start = Start::from_here(&mut session.txn, &session.client, &session.nesting, false).await?;
    if let Some(key) = &plan.row_key {
        start.turn = key.turn(session, params).await?;
    }
    let mut locked = widen(SKIPPED_GUESSES.len(), (session, start), move |(session, start), guess| {
        try_guess(session, start, query, plan, params, guess, rows_max)
    });
    locked.next().await.expect("the attempt without a guess gives rows or an error")
}

/// What one guess hands to the next.
type Search<'a> = (&'a mut Session, Start);

/// Runs the query until no other transaction makes it begin again. Only SKIP LOCKED makes use of the guess.
async fn try_guess<'a>(
    session: &'a mut Session,
    mut start: Start,
    query: &SelectStmt,
    plan: &LockingPlan,
    params: &[ScalarValue],
    guess: Option<usize>,
    rows_max: u64,
) -> Result<(Option<Option<Spool>>, Verdict<Search<'a>>)> {
    let (renewal, mut current, mut waits_count) = (&plan.renewal, plan.renewal.take(), 0);
    let locked = loop {
        current = renewed(session, query, plan, current).await?;
        let plan = current.as_ref().unwrap_or(plan);
        let locked = match attempt(session, plan, params, guess, rows_max).await {
            Ok(Found::Locked(locked)) => locked,
            Ok(Found::TooMany) => {
                renewal.keep(current);
                return Ok((Some(None), Verdict::Enough));
            }
            Ok(Found::TooFew { is_widest }) => {
                start.roll_back(&mut session.txn, &mut session.client).await?;
                renewal.keep(current);
                let state = (session, start);
                return Ok((None, if is_widest { Verdict::GiveUp(state) } else { Verdict::TooSmall(state) }));
            }
            Err(error) => {
                start.again(&mut session.txn, &mut session.client, error, false).await?;
                continue;
            }
        };
        if lock_keys(session, &mut start, plan, &locked, &mut waits_count).await? {
            break locked;
        }
    };
    renewal.keep(current);
    if !locked.is_empty() {
        start.keep_turn(&mut session.txn).await;
    }
    Ok((Some(Some(locked)), Verdict::Enough))
}

/// Locks the referenced keys of the `locked` rows. `false`: it has rolled back to wait for one, and the query must run again.
pub(super) async fn lock_keys(
    session: &mut Session,
    start: &mut Start,
    plan: &LockingPlan,
    locked: &Spool,
    waits_count: &mut usize,
) -> Result<bool> {
    let busy = match (plan.keys.try_lock(&mut session.txn, locked).await?, plan.wait) {
        (None, _) | (_, LockWait::Skip) => return Ok(true),
        (Some(_), LockWait::Fail) => return Err(row_is_held(&plan.targets[0].0.table)),
        (Some(busy), LockWait::Wait) => busy,
    };
    start.turn = None;
    start.roll_back(&mut session.txn, &mut session.client).await?;
    let locks = Arc::clone(session.txn.cluster.locks());
    locks.acquire(busy.clone(), session.txn.lock_timeout()).await?;
    proto::mark!("retry: a row lock waited for a referring row");
    *waits_count += 1;
    if *waits_count <= KEY_WAITS_MAX {
        locks.release(busy.owner, &busy.object, busy.mode, busy.term);
    }
    session.txn.refresh().await.map(|()| false)
}

/// # Errors
/// `42501`; of policies.
pub(super) async fn relations(session: &mut Session, targets: &[(Target, WriteKind)]) -> Result<LocalRelations> {
    let mut own = LocalRelations::new();
    for (target, _) in targets {
        target.check_rights(session).await?;
        own.extend(target.own(session).await?);
    }
    Ok(own)
}

pub(super) async fn is_current(session: &mut Session, plan: &LockingPlan) -> Result<bool> {
    let catalog = session.txn.catalog().await;
    Ok(plan.targets.iter().all(|(target, _)| is_unchanged(&catalog, &target.table))
        && plan.basis.holds(session).await?)
}

/// The query planned anew, if a setting or one of its relations has changed. `kept` is the result for the last run.
pub(super) async fn renewed(
    session: &mut Session,
    query: &SelectStmt,
    plan: &LockingPlan,
    kept: Option<LockingPlan>,
) -> Result<Option<LockingPlan>> {
    if is_current(session, plan).await? {
        return Ok(None);
    }
    let declared = plan.params().into_iter().map(Some).collect::<Vec<_>>();
    let renewed = match kept {
        Some(kept) if is_current(session, &kept).await? => Some(kept),
        _ => Box::pin(prepare_for(session, query, &declared, &plan.variables, plan.purpose)).await?,
    };
    match renewed {
        Some(renewed)
            if OutputColumn::are_alike(&plan.columns(), &renewed.columns())
                && plan.identities == renewed.identities =>
        {
            for (target, _) in &renewed.targets {
                target.lock(session, Mode::RowShare).await?;
            }
            Ok(Some(renewed))
        }
        _ => Err(Error::result_changed()),
    }
}

enum Found {
    Locked(Spool),
    /// More rows than are wanted now.
    TooMany,
    /// Others hold more rows than a guess has allowed for.
    TooFew {
        is_widest: bool,
    },
}

/// Runs the query once. It takes a wider guess than `guess` if more rows are known to be held.
async fn attempt(
    session: &mut Session,
    plan: &LockingPlan,
    params: &[ScalarValue],
    guess: Option<usize>,
    rows_max: u64,
) -> Result<Found> {
    let (limit, offset) = plan.counts(params)?;
    let own = relations(session, &plan.targets).await?;
    // These may be changed by the time they are tried, and would make the statement begin again.
    let mut held = HashSet::new();
    if plan.skips_by_turns(&session.txn) {
        held = session.txn.cluster.locks().queued_rows();
        // A transaction gives up its turns when it skips a row, and must not then take them for another's.
        let transaction = session.txn.handle();
        let transaction = transaction.lock().await;
        held.retain(|row| !transaction.has_turn(*row));
    }
    let guesses = guess.and_then(|number| plan.guesses.get(number..)).unwrap_or_default();
    let guess = Guess::above(held.len(), guesses, !plan.query.prepared.may_repeat(), session);
    let chosen = if let Some(guess) = guess { Box::pin(guess.plan(session, &own)).await? } else { &plan.query };
    let (_, stream) = query::rows_with(session, chosen, params, &own).await?;
    let rows = session.txn.spool().filled(stream).await?;
    if limit.min(rows.rows_count() as u64) > rows_max {
        return Ok(Found::TooMany);
    }
    if plan.wait != LockWait::Skip {
        let mut portions = rows.portions();
        while let Some(portion) = portions.next().await? {
            lock(&mut session.txn, plan, &portion, plan.wait == LockWait::Fail).await?;
        }
        return Ok(Found::Locked(rows));
    }
    // A part of another statement is not rolled back as a whole, so it releases the locks of a failed guess here.
    let mut before = None;
    if guess.is_some() && session.nesting.parts.rerun_together() {
        before = Some(session.txn.handle().lock().await.savepoint().await?);
    }
    let (mut candidates, count) = (Candidates::new(&rows), limit.saturating_add(offset));
    let locked = candidates.lock_next(&mut session.txn, plan, count, &held, &Sources::default()).await?;
    let Some(guess) = guess.filter(|it| (locked.rows_count() as u64) < count && it.has_cut(&rows, count)) else {
        return after_offset(locked, offset).await.map(Found::Locked);
    };
    if let Some(before) = before {
        session.txn.handle().lock().await.rollback_to(before).await?;
    }
    Ok(Found::TooFew { is_widest: guesses.iter().all(|it| it.skipped <= guess.skipped) })
}

/// Locks the rows of each table that the batch comes from.
pub(super) async fn lock(
    txn: &mut TransactionState,
    plan: &LockingPlan,
    batch: &RecordBatch,
    at_once: bool,
) -> Result<()> {
    for (number, (target, kind)) in plan.targets.iter().enumerate() {
        lock_rows(txn, &target.table, &addresses(plan, batch, number)?, *kind, at_once).await?;
    }
    Ok(())
}

pub(super) fn addresses(plan: &LockingPlan, batch: &RecordBatch, target: usize) -> Result<Addresses> {
    found_addresses(&batch.columns()[plan.address_position(target)..])
}

pub(super) fn taken(batch: &RecordBatch, rows: &[u32]) -> Result<RecordBatch> {
    take_record_batch(batch, &UInt32Array::from(rows.to_vec())).map_err(|error| Error::internal(error.to_string()))
}
