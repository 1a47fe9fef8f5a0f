//! SELECT … FOR UPDATE and FOR SHARE: the rows are read with their addresses, locked on their nodes until the transaction
//! ends, and shown then. Who meets one that another transaction holds waits, as a statement that writes does (`write::rerun`).
//!
//! What FROM names is locked, not what views and sub-queries read.

use super::Session;
use super::ddl::object_name;
use super::query::{self, QueryPlan};
use super::relations::LocalRelations;
use super::write::{Start, Target, Writing, is_unchanged, parsed_expr};
use arrow::array::{BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter_record_batch, is_not_null, take_record_batch};
use catalog::Relation;
use cluster::ingest::{Addresses, Met};
use cluster::txn::locks::{RowName, RowTurn};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use engine::plan::Memory;
use engine::plan::target::ADDRESS;
use futures::StreamExt;
use proto::{Error, Result, SqlState, WriteKind};
use service::{Outcome, OutputColumn, Tag};
use sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, LimitClause, LockClause, LockType, NonBlock, Query, Select, SelectItem,
    SetExpr, Statement, TableFactor, TableWithJoins,
};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use syntax::print;

/// So many locked rows are passed over in the search for free ones.
const SKIPPED_ROWS_MAX: i64 = 1000;
/// No client's name begins like this.
const HIDDEN: char = '\0';

pub struct LockingPlan {
    query: QueryPlan,
    targets: Vec<(Target, WriteKind)>,
    nonblock: Option<NonBlock>,
    /// How many rows SKIP LOCKED is to find, and to leave out before them.
    wanted: Option<(Count, Count)>,
}

/// A number in the statement, or its parameter at this place.
#[derive(Clone, Copy)]
enum Count {
    Known(u64),
    Param(usize),
}

impl Count {
    /// `None` for an expression.
    fn of(expr: &Expr) -> Option<Count> {
        let text = expr.to_string();
        match text.strip_prefix('$') {
            Some(number) => Some(Count::Param(number.parse::<usize>().ok()?.checked_sub(1)?)),
            None => Some(Count::Known(text.parse().ok()?)),
        }
    }

    fn value(self, params: &[ScalarValue]) -> Result<u64> {
        match self {
            Count::Known(value) => Ok(value),
            Count::Param(at) => {
                let value = params.get(at).and_then(|value| value.cast_to(&arrow::datatypes::DataType::Int64).ok());
                match value {
                    Some(ScalarValue::Int64(value)) => {
                        Ok(value.and_then(|value| u64::try_from(value).ok()).unwrap_or(u64::MAX))
                    }
                    _ => Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "LIMIT must be a number")),
                }
            }
        }
    }
}

impl LockingPlan {
    pub fn params(&self) -> Vec<PgType> {
        self.query.params()
    }

    /// Whether it skips rows at which another statement has the turn, without asking their nodes.
    fn skips_by_turns(&self) -> bool {
        self.nonblock == Some(NonBlock::SkipLocked) && matches!(self.targets[..], [(_, WriteKind::Lock)])
    }

    pub fn columns(&self) -> Vec<OutputColumn> {
        self.query.columns().into_iter().filter(|column| !column.name.starts_with(HIDDEN)).collect()
    }
}

/// `None` when the query locks no table's rows.
///
/// # Errors
/// `0A000` for what has no rows of a table to lock; `42501` without the right to change them.
pub(super) async fn prepare(
    session: &mut Session,
    query: &Query,
    declared: &[Option<PgType>],
) -> Result<Option<LockingPlan>> {
    let [first, ..] = &query.locks[..] else { return Ok(None) };
    let (asked, mut query) = (query, query.clone());
    let locks = std::mem::take(&mut query.locks);
    let SetExpr::Select(select) = &mut *query.body else {
        return Err(refused(first, "UNION/INTERSECT/EXCEPT"));
    };
    check(select, first)?;
    let named = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| cte.alias.name.value.clone());
    let named = named.collect::<Vec<_>>();
    let mut targets = targets(session, select, &locks, &named).await?;
    for (target, _) in &mut targets {
        target.note_read(Vec::new());
        target.note_read_by(asked);
        target.note_shown(&select.projection);
    }
    if targets.is_empty() {
        return Ok(None);
    }
    for (number, (target, _)) in targets.iter().enumerate() {
        for (part, (name, _)) in ADDRESS.iter().enumerate() {
            let expr = parsed_expr(&target.column(name))?;
            let alias = Ident::with_quote('"', hidden(number, part));
            select.projection.push(SelectItem::ExprWithAlias { expr, alias });
        }
    }
    let nonblock = first.nonblock;
    let wanted = match nonblock {
        Some(NonBlock::SkipLocked) => some_more(&mut query)?,
        _ => None,
    };
    let own = relations(session, &targets).await?;
    let statement = Statement::Query(Box::new(query));
    let query = query::prepare_with(session, &statement, declared, &own).await.map_err(|error| match error.code {
        SqlState::GROUPING_ERROR => refused(first, "aggregate functions"),
        _ => error,
    })?;
    Ok(Some(LockingPlan { query, targets, nonblock, wanted }))
}

fn hidden(target: usize, part: usize) -> String {
    format!("{HIDDEN}lock{target}.{part}")
}

fn refused(lock: &LockClause, with: &str) -> Error {
    let text = format!("FOR {} is not allowed with {with}", lock.lock_type);
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
}

fn check(select: &Select, lock: &LockClause) -> Result<()> {
    let grouped = !matches!(&select.group_by, sqlparser::ast::GroupByExpr::Expressions(by, _) if by.is_empty());
    match () {
        () if select.distinct.is_some() => Err(refused(lock, "DISTINCT clause")),
        () if grouped => Err(refused(lock, "GROUP BY clause")),
        () if select.having.is_some() => Err(refused(lock, "HAVING clause")),
        () => Ok(()),
    }
}

/// The tables whose rows are locked; in FROM they are named as targets then.
async fn targets(
    session: &mut Session,
    select: &mut Select,
    locks: &[LockClause],
    named: &[String],
) -> Result<Vec<(Target, WriteKind)>> {
    let natural = |operator: &JoinOperator| match operator {
        JoinOperator::Join(by) | JoinOperator::Inner(by) | JoinOperator::Left(by) | JoinOperator::LeftOuter(by) => {
            *by == JoinConstraint::Natural
        }
        _ => false,
    };
    if select.from.iter().flat_map(|from| &from.joins).any(|join| natural(&join.join_operator)) {
        return Err(refused(&locks[0], "NATURAL JOIN"));
    }
    let mut found = Vec::new();
    let factors = select.from.iter_mut().flat_map(|from| {
        std::iter::once(&mut from.relation).chain(from.joins.iter_mut().map(|join| &mut join.relation))
    });
    let factors = factors.collect::<Vec<_>>();
    for factor in factors {
        let TableFactor::Table { name, args: None, .. } = &*factor else { continue };
        let name = object_name(name);
        let catalog = session.catalog().await;
        let is_table = matches!(session.find(&catalog, &name), Some(Relation::Table(_)));
        if !is_table || (name.0.is_none() && named.contains(&name.1)) {
            continue;
        }
        let item = TableWithJoins { relation: factor.clone(), joins: Vec::new() };
        let target = Target::of(session, &item, Writing::Update).await?;
        let Some(lock) = clause_of(locks, &target) else { continue };
        *factor = target.in_from_clause()?.swap_remove(0).relation;
        found.push((target, if lock.lock_type == LockType::Share { WriteKind::Share } else { WriteKind::Lock }));
    }
    Ok(found)
}

fn clause_of<'a>(locks: &'a [LockClause], target: &Target) -> Option<&'a LockClause> {
    locks.iter().find(|lock| lock.of.as_ref().is_none_or(|of| object_name(of).1 == target.alias))
}

/// LIMIT and OFFSET count rows that are not locked: the query gives more.
fn some_more(query: &mut Query) -> Result<Option<(Count, Count)>> {
    let Some(LimitClause::LimitOffset { limit, offset, .. }) = &mut query.limit_clause else { return Ok(None) };
    let offset = offset.take().map(|offset| offset.value);
    let counts = match (&*limit, &offset) {
        (None, None) => return Ok(None),
        (limit, offset) => {
            let count = |expr: &Option<Expr>, none| expr.as_ref().map_or(Some(Count::Known(none)), Count::of);
            count(limit, u64::MAX).zip(count(offset, 0))
        }
    };
    let counts = counts.ok_or_else(|| Error::unsupported("SKIP LOCKED with a computed LIMIT or OFFSET"))?;
    if let Some(limit) = limit {
        let offset = offset.map_or_else(String::new, |offset| format!("+ {}", print(&offset)));
        *limit = parsed_expr(&format!("{} {offset} + {SKIPPED_ROWS_MAX}", print(limit)))?;
    }
    Ok(Some(counts))
}

/// # Errors
/// `55P03` for NOWAIT; `40001`, `40P01`, and those of the query.
pub(super) async fn run(
    session: &mut Session,
    query: &Query,
    plan: &LockingPlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    let shares = plan.targets.iter().all(|(_, kind)| *kind == WriteKind::Share);
    session.check_writable(if shares { "SELECT FOR SHARE" } else { "SELECT FOR UPDATE" })?;
    let tables = plan.targets.iter().map(|(target, _)| &*target.table).collect::<Vec<_>>();
    let mut start = Start::of_locking(session, &tables).await?;
    let (memory, batches) = loop {
        let renewed = renewed(session, query, plan).await?;
        match attempt(session, renewed.as_ref().unwrap_or(plan), params).await {
            Ok(locked) => break locked,
            Err(error) => start.again(session, error, false).await?,
        }
    };
    let columns = plan.columns().into();
    let stream = futures::stream::iter(batches).map(move |batch| {
        let _ = &memory;
        Ok(batch)
    });
    Ok(Outcome::Rows { columns, stream: stream.boxed(), tag: Tag::Counted("SELECT".into()) })
}

/// # Errors
/// `42501`; of policies.
async fn relations(session: &mut Session, targets: &[(Target, WriteKind)]) -> Result<LocalRelations> {
    let mut own = LocalRelations::new();
    for (target, _) in targets {
        target.check_rights(session).await?;
        own.extend(target.own(session).await?);
    }
    Ok(own)
}

/// The query planned anew, if one of its tables has changed.
async fn renewed(session: &mut Session, query: &Query, plan: &LockingPlan) -> Result<Option<LockingPlan>> {
    let catalog = session.catalog().await;
    if plan.targets.iter().all(|(target, _)| is_unchanged(&catalog, &target.table)) {
        return Ok(None);
    }
    let declared = plan.params().into_iter().map(Some).collect::<Vec<_>>();
    match Box::pin(prepare(session, query, &declared)).await? {
        Some(renewed) if renewed.columns() == plan.columns() => Ok(Some(renewed)),
        _ => Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")),
    }
}

async fn attempt(
    session: &mut Session,
    plan: &LockingPlan,
    params: &[ScalarValue],
) -> Result<(Memory, Vec<RecordBatch>)> {
    let own = relations(session, &plan.targets).await?;
    // These may be changed by the time they are tried, and would make the statement begin again.
    let held = if plan.skips_by_turns() { session.server.cluster.locks().row_queues.taken() } else { HashSet::new() };
    let (_, mut stream) = query::rows_with(session, &plan.query, params, &own).await?;
    let memory = session.server.engine.memory("locked rows");
    let mut batches = Vec::new();
    while let Some(batch) = stream.next().await {
        let batch = batch?;
        memory.grow(batch.get_array_memory_size())?;
        batches.push(batch);
    }
    drop(stream);
    let kept = match plan.nonblock {
        Some(NonBlock::SkipLocked) => free(session, plan, params, batches, &held).await?,
        _ => {
            lock(session, plan, &batches, plan.nonblock.is_some()).await?;
            batches
        }
    };
    let shown = |batch: RecordBatch| {
        let schema = batch.schema();
        let shown = (0..batch.num_columns()).filter(|at| !schema.field(*at).name().starts_with(HIDDEN));
        batch.project(&shown.collect::<Vec<_>>()).map_err(|error| Error::internal(error.to_string()))
    };
    Ok((memory, kept.into_iter().map(shown).collect::<Result<_>>()?))
}

/// Locks the rows of each table that the batches come from.
async fn lock(session: &mut Session, plan: &LockingPlan, batches: &[RecordBatch], at_once: bool) -> Result<()> {
    let limit = session.lock_timeout();
    let transaction = session.transaction();
    let mut transaction = transaction.lock().await;
    transaction.set_lock_timeout(if at_once { Some(Duration::ZERO) } else { limit });
    for (number, (target, kind)) in plan.targets.iter().enumerate() {
        let (mut met, mut found) = (Met::default(), Vec::new());
        for batch in batches {
            let addresses = addresses(batch, number)?;
            let first = met.first(&addresses);
            found.push(addresses.chosen(&first)?);
        }
        let locked = match transaction.claim(&target.table, &Addresses::all(&found), *kind).await {
            Ok(()) => transaction.flush().await,
            refused => refused,
        };
        locked.map_err(|error| match error.code {
            SqlState::LOCK_NOT_AVAILABLE if at_once => {
                let text = format!("could not obtain lock on row in relation \"{}\"", target.table.name);
                Error::new(SqlState::LOCK_NOT_AVAILABLE, text)
            }
            _ => error,
        })?;
    }
    Ok(())
}

/// The target's rows, without those that an outer join has made up.
fn addresses(batch: &RecordBatch, target: usize) -> Result<Addresses> {
    let schema = batch.schema();
    let failed = |error: arrow::error::ArrowError| Error::internal(error.to_string());
    let places = (0..ADDRESS.len()).map(|part| schema.index_of(&hidden(target, part)).map_err(failed));
    let addresses = batch.project(&places.collect::<Result<Vec<_>>>()?).map_err(failed)?;
    let there = is_not_null(addresses.column(0)).map_err(failed)?;
    let there: BooleanArray = there;
    match there.true_count() == there.len() {
        true => Addresses::of(&addresses),
        false => Addresses::of(&filter_record_batch(&addresses, &there).map_err(failed)?),
    }
}

/// SKIP LOCKED: the first rows that nobody else holds, now locked. Others had the turn at `held` when the statement began.
async fn free(
    session: &mut Session,
    plan: &LockingPlan,
    params: &[ScalarValue],
    batches: Vec<RecordBatch>,
    held: &HashSet<RowName>,
) -> Result<Vec<RecordBatch>> {
    let (limit, offset) = match plan.wanted {
        Some((limit, offset)) => (limit.value(params)?, offset.value(params)?),
        None => (u64::MAX, 0),
    };
    let as_count = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    // No more than is wanted: what is locked stays so.
    let (mut missing, mut offset) =
        (if limit == 0 { 0 } else { as_count(limit.saturating_add(offset)) }, as_count(offset));
    let mut kept = Vec::new();
    for batch in batches {
        let mut rows = 0..batch.num_rows();
        while missing > 0 && !rows.is_empty() {
            let candidates = candidates(session, plan, &batch, &mut rows, missing, held).await?;
            let locked = lock_free(session, plan, &batch, candidates).await?;
            let passed_over = offset.min(locked.len());
            (missing, offset) = (missing - locked.len(), offset - passed_over);
            if passed_over < locked.len() {
                kept.push(taken(&batch, &locked[passed_over..])?);
            }
        }
    }
    Ok(kept)
}

/// A row of a batch, with the turn at it.
type Candidate = (u32, Option<RowTurn>);

/// The next `count` of the `rows` that nobody else is known to hold.
async fn candidates(
    session: &mut Session,
    plan: &LockingPlan,
    batch: &RecordBatch,
    rows: &mut std::ops::Range<usize>,
    count: usize,
    held: &HashSet<RowName>,
) -> Result<Vec<Candidate>> {
    let addresses = addresses(batch, 0)?;
    if !plan.skips_by_turns() || addresses.len() != batch.num_rows() {
        return Ok(rows.take(count).map(|row| (row as u32, None)).collect());
    }
    let (queues, transaction) = (Arc::clone(&session.server.cluster.locks().row_queues), session.transaction());
    let transaction = transaction.lock().await;
    // A join may show one row several times.
    let mut own = HashSet::new();
    let candidate = |row: usize| {
        let name = RowName::Address(addresses.get(row));
        if own.contains(&name) || transaction.has_turn(name) {
            return Some((row as u32, None));
        }
        let turn = if held.contains(&name) { None } else { queues.try_enter(name) }?;
        own.insert(name);
        Some((row as u32, Some(turn)))
    };
    Ok(rows.filter_map(candidate).take(count).collect())
}

/// Those of the rows that could be locked. They are tried together; where one of them is held, by halves.
async fn lock_free(
    session: &mut Session,
    plan: &LockingPlan,
    batch: &RecordBatch,
    rows: Vec<Candidate>,
) -> Result<Vec<u32>> {
    let (mut tries, mut locked) = (vec![rows], Vec::new());
    while let Some(mut tried) = tries.pop().filter(|tried| !tried.is_empty()) {
        let rows = tried.iter().map(|(row, _)| *row).collect::<Vec<_>>();
        match lock(session, plan, &[taken(batch, &rows)?], true).await {
            Ok(()) => {
                locked.extend(rows);
                session.transaction().lock().await.keep_turns(tried.into_iter().filter_map(|(_, turn)| turn));
            }
            Err(error) if error.code != SqlState::LOCK_NOT_AVAILABLE => return Err(error),
            Err(_) if tried.len() == 1 => {}
            Err(_) => {
                let later = tried.split_off(tried.len() / 2);
                tries.extend([later, tried]);
            }
        }
    }
    Ok(locked)
}

fn taken(batch: &RecordBatch, rows: &[u32]) -> Result<RecordBatch> {
    take_record_batch(batch, &UInt32Array::from(rows.to_vec())).map_err(|error| Error::internal(error.to_string()))
}
