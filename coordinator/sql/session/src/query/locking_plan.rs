//! The plans of an outermost SELECT … FOR UPDATE or FOR SHARE, which the binder has split (`binder::bind_locking`).

use super::locked_keys::LockedKeys;
use super::row_locks::{Lock, internal};
use crate::query;
use crate::renewal::Renewal;
use crate::session::Session;
use crate::state::{Scan, values_at};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::datatypes::Schema;
use binder::{BoundLocking, BoundQuery, Environment, OverRows, RowsCount, Variables, bind_locking};
use catalog::{CatalogState, Privilege};
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use futures::TryStreamExt;
use lowering::fitted_array;
use planner::target::ADDRESS;
use planner::{Bindable, ForClient, Relation};
use proto::{Error, Result, Shortcut, SqlState, WriteKind};
use resources::Spool;
use service::{OutputColumn, RowStream};
use std::sync::{Arc, OnceLock};
use syntax::ast::{LockClauseStrength, SelectStmt};
use tree::{Column, LockStrength, LockWait, RelationName};
use types::PgType;
use write::{Basis, LocalRelations, QueryPlan, RowKey, Target, identity_columns, is_unchanged, schema_of};

/// A rollback does not undo all effects, so a query that has some begins with a guess that is seldom too small.
const SKIPPED_WITH_EFFECTS_MIN: usize = 1000;

pub struct LockingPlan {
    /// After the columns that were asked for come the addresses, and whatever else the session needs.
    pub(super) query: QueryPlan,
    columns: Vec<OutputColumn>,
    pub(super) locks: Vec<Lock>,
    /// All tables whose rows it locks, also through views.
    pub(super) tables: Vec<Arc<TableDef>>,
    /// Those that it names.
    targets: Vec<Target>,
    /// The LIMIT and the OFFSET, unless the query applies them.
    counts: [RowsCount; 2],
    /// The query with limits, each with the number of rows that it allows for skipping. No operator could tell whether such a
    /// guess was enough, because the rows are locked after the plan has ended.
    guesses: Vec<(usize, LazyPlan)>,
    select_list: Option<RowsPlan>,
    /// Only a cursor has one.
    pub(super) identity: Option<RowIdentity>,
    pub(super) by_keys: Option<ByKeys>,
    pub(super) keys: LockedKeys,
    /// The rows at which it queues.
    pub(super) row_key: Option<RowKey>,
    basis: Basis,
    variables: Arc<Variables>,
    pub(super) renewal: Renewal<LockingPlan>,
}

/// The queries that read some rows of a cursor again.
pub(super) struct ByKeys {
    /// It gives the newest version of each row that still meets the conditions.
    pub newest: RowsPlan,
    /// It gives a row for each key that still exists.
    pub present: RowsPlan,
}

/// What tells the rows of a cursor apart when they have new addresses.
pub(super) struct RowIdentity {
    /// Where the query's rows have it.
    pub positions: Vec<usize>,
    /// It consists of the primary keys of all sources.
    pub is_key: bool,
    /// The tables whose rows WHERE CURRENT OF can change.
    pub scans: Vec<Scan>,
}

/// A query that is planned when it is first needed.
struct LazyPlan {
    query: Arc<dyn Bindable>,
    plan: OnceLock<QueryPlan>,
}

/// The plan of an [`OverRows`].
pub(super) struct RowsPlan {
    plan: LazyPlan,
    positions: Vec<usize>,
    columns: Vec<Column>,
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
    if query.locks.is_empty() {
        return Ok(None);
    }
    Box::pin(prepare_for(session, query, declared, variables, false)).await
}

pub(super) async fn prepare_for(
    session: &mut Session,
    query: &SelectStmt,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
    is_cursor: bool,
) -> Result<Option<LockingPlan>> {
    let bind = |environment: &Environment| {
        bind_locking(query, declared, &Environment { variables, ..*environment }, is_cursor)
    };
    let (Some(mut bound), basis) = Box::pin(write::bound(session, bind)).await? else { return Ok(None) };
    let catalog = session.txn.catalog().await;
    let lock = |(number, lock): (usize, &tree::RowLock)| Lock {
        position: bound.shown_count + number * ADDRESS.len(),
        kind: if lock.strength == LockStrength::Share { WriteKind::Share } else { WriteKind::Lock },
        wait: lock.wait,
    };
    let locks = bound.locks.iter().enumerate().map(lock).collect::<Vec<_>>();
    let (mut targets, mut keys) = (Vec::new(), LockedKeys::default());
    let spares_keys = query.locks.iter().any(|lock| lock.strength == LockClauseStrength::NoKeyUpdate);
    for (source, target) in &bound.targets {
        let target = Target::of(&catalog, target)?;
        let exclusive = bound.locks.iter().find(|it| it.source == *source && it.strength == LockStrength::Update);
        if let Some(lock) = exclusive.filter(|_| !spares_keys) {
            keys.add(&catalog, &target, lock.wait, &mut bound.query);
        }
        targets.push(target);
    }
    let row_key = match (&targets[..], &locks[..]) {
        ([target], [Lock { kind: WriteKind::Lock, wait: LockWait::Wait, .. }]) => {
            RowKey::of_query(&target.table, &target.columns, &bound.query.query)
        }
        _ => None,
    };
    let identity = is_cursor.then(|| RowIdentity::add_to(&mut bound, &catalog, session.txn.current_user()));

    let BoundLocking { query: bound, shown_count, counts, guesses, select_list, .. } = bound;
    let basis = basis.with_time(bound.reads_zone, bound.reads_clock);
    let is_for_client = variables.is_empty() && select_list.is_none();
    // A client gets the names of objects, by which no row is found.
    let is_plain = |at: &usize| !bound.query.columns[*at].ty.innermost().0.is_object();
    let key = identity.as_ref().filter(|identity| identity.is_key && identity.positions.iter().all(is_plain));
    let by_keys = key.and_then(|key| {
        let newest = RowsPlan::new(OverRows::by_keys(&bound, key.positions.clone())?, is_for_client);
        Some(ByKeys { newest, present: RowsPlan::new(OverRows::present_keys(&bound, key.positions.clone())?, false) })
    });
    let guess = |(skipped, limit): (u16, tree::Expr)| {
        let mut limited = bound.clone();
        limited.query.limit = Some(limit);
        (usize::from(skipped), LazyPlan::new(limited, is_for_client))
    };
    let mut guesses = guesses.into_iter().map(guess).collect::<Vec<_>>();
    let own = relations(session, &targets).await?;
    let (plan, mut tables) = query::prepare_locking(session, bindable(bound, is_for_client), &own).await?;
    tables.extend(targets.iter().map(|target| Arc::clone(&target.table)));
    guesses.retain(|(skipped, _)| *skipped >= SKIPPED_WITH_EFFECTS_MIN || plan.prepared.may_repeat());

    let mut columns = plan.columns[..shown_count].to_vec();
    let select_list = select_list.map(|list| RowsPlan::new(list, variables.is_empty()));
    if let Some(list) = &select_list {
        let own = vec![incoming(RecordBatch::new_empty(schema_of(&list.columns)))];
        for (column, computed) in columns.iter_mut().zip(list.plan.get(session, &own).await?.columns()) {
            *column = OutputColumn { table_oid: column.table_oid, attnum: column.attnum, ..computed };
        }
    }
    Ok(Some(LockingPlan {
        query: plan,
        columns,
        locks,
        tables,
        targets,
        counts,
        guesses,
        select_list,
        identity,
        by_keys,
        keys,
        row_key,
        basis,
        variables: Arc::clone(variables),
        renewal: Renewal::default(),
    }))
}

impl LockingPlan {
    pub fn params(&self) -> Vec<PgType> {
        self.query.params()
    }

    pub fn columns(&self) -> Vec<OutputColumn> {
        self.columns.clone()
    }

    /// # Errors
    /// `25006`; of the locks.
    pub(super) async fn lock_tables(&self, session: &mut Session) -> Result<()> {
        let shares = self.locks.iter().all(|lock| lock.kind == WriteKind::Share);
        session.txn.check_writable(if shares { "SELECT FOR SHARE" } else { "SELECT FOR UPDATE" })?;
        for table in &self.tables {
            session.txn.lock_for_rows(table, Mode::RowShare).await?;
        }
        Ok(())
    }

    pub(super) async fn is_current(&self, session: &mut Session) -> Result<bool> {
        let catalog = session.txn.catalog().await;
        Ok(self.tables.iter().all(|table| is_unchanged(&catalog, table)) && self.basis.holds(session).await?)
    }

    /// The query planned anew, if a setting or one of its relations has changed. `kept` is the result for the last run.
    pub(super) async fn renewed(
        &self,
        session: &mut Session,
        query: &SelectStmt,
        kept: Option<LockingPlan>,
    ) -> Result<Option<LockingPlan>> {
        if self.is_current(session).await? {
            return Ok(None);
        }
        let declared = self.params().into_iter().map(Some).collect::<Vec<_>>();
        let renewed = match kept {
            Some(kept) if kept.is_current(session).await? => Some(kept),
            _ => Box::pin(prepare_for(session, query, &declared, &self.variables, self.identity.is_some())).await?,
        };
        let renewed = renewed.filter(|renewed| OutputColumn::are_alike(&self.columns, &renewed.columns));
        let renewed = renewed.ok_or_else(Error::result_changed)?;
        renewed.lock_tables(session).await?;
        Ok(Some(renewed))
    }

    /// # Errors
    /// `42501`; of policies.
    pub(super) async fn relations(&self, session: &mut Session) -> Result<LocalRelations> {
        relations(session, &self.targets).await
    }

    /// The plan of a guess that allows for at least `skipped_min` rows, and for more than `held_count` if one does. With it, the
    /// number that it allows for. Otherwise the plan for all rows.
    pub(super) async fn guess(
        &self,
        session: &mut Session,
        own: &LocalRelations,
        skipped_min: usize,
        held_count: usize,
    ) -> Result<(&QueryPlan, Option<usize>)> {
        let wide = &self.guesses[self.guesses.partition_point(|(skipped, _)| *skipped < skipped_min)..];
        let guess = wide.iter().find(|(skipped, _)| *skipped > held_count).or(wide.last());
        // A part of another statement cannot undo its effects.
        let guess = guess.filter(|_| !session.nesting.parts.rerun_together() || self.query.prepared.may_repeat());
        let guess = session.txn.variables.shortcuts().attempt(Shortcut::Widening, || guess);
        match guess {
            Some((skipped, plan)) => Ok((Box::pin(plan.get(session, own)).await?, Some(*skipped))),
            None => Ok((&self.query, None)),
        }
    }

    /// The limit and the offset that the session applies to these `rows` of the query.
    ///
    /// # Errors
    /// `2201W` and `2201X` if one is negative.
    pub(super) async fn counts(&self, params: &[ScalarValue], rows: &Spool) -> Result<(u64, u64)> {
        let mut values = [None, None];
        for (value, count) in values.iter_mut().zip(self.counts) {
            *value = match count {
                RowsCount::Absent => None,
                RowsCount::Known(count) => Some(ScalarValue::from(count)),
                RowsCount::Parameter(at) => params.get(at).cloned(),
                RowsCount::Column(at) => match rows.batches().next().await? {
                    Some(first) => values_at(&first, [at])?.pop(),
                    None => None,
                },
            };
        }
        let [limit, offset] = values;
        let limit = count_of(limit, "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?;
        let offset = count_of(offset, "OFFSET", SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?;
        Ok((limit.unwrap_or(u64::MAX), offset.filter(|_| limit != Some(0)).unwrap_or(0)))
    }

    /// The locked rows that come after the offset, with all their outputs computed.
    ///
    /// # Errors
    /// Those of the select list.
    pub(super) async fn completed(
        &self,
        session: &mut Session,
        params: &[ScalarValue],
        mut rows: Spool,
        offset: u64,
    ) -> Result<Spool> {
        if offset > 0 {
            let mut left = usize::try_from(offset).unwrap_or(usize::MAX);
            let rest = move |batch: RecordBatch| {
                let count = left.min(batch.num_rows());
                left -= count;
                Ok(batch.slice(count, batch.num_rows() - count))
            };
            rows = rows.mapped(rest).await?;
        }
        let Some(list) = &self.select_list else { return Ok(rows) };
        let (mut batches, mut completed) = (rows.batches(), rows.new_empty());
        while let Some(batch) = batches.next().await? {
            let (mut outputs, mut first) = (Box::pin(list.run(session, &batch, params, Vec::new())).await?, 0);
            while let Some(shown) = outputs.try_next().await? {
                let (rest, width) = (batch.slice(first, shown.num_rows()), shown.num_columns());
                let fields = [&shown.schema_ref().fields()[..], &rest.schema_ref().fields()[width..]].concat();
                let columns = [shown.columns(), &rest.columns()[width..]].concat();
                completed.push(&RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(internal)?)?;
                first += shown.num_rows();
            }
        }
        Ok(completed)
    }
}

impl RowIdentity {
    /// Has the query give the primary key of each table, or all columns of a locked table that has none. The values that the rows
    /// show stand in for any other source.
    fn add_to(bound: &mut BoundLocking, catalog: &CatalogState, role: &str) -> RowIdentity {
        let mut identity = RowIdentity { positions: Vec::new(), is_key: true, scans: Vec::new() };
        let mut needs_values = false;
        for (source, relation) in bound.relations.iter().enumerate() {
            let is_target = bound.targets.iter().any(|(own, _)| *own == source);
            let may_read_key = |table: &TableDef| {
                let key = table.primary_key();
                key.is_some_and(|key| catalog.may_with_columns(role, table.id, Privilege::Select, &key.columns))
            };
            let table = relation.and_then(|id| catalog.table_by_id(id));
            let Some(table) = table.filter(|table| is_target || may_read_key(table)) else {
                (identity.is_key, needs_values) = (false, true);
                continue;
            };
            let (ids, first) = (identity_columns(table), bound.query.query.columns.len());
            let values = write::columns(table, &bound.query.query.sources()[source].columns, &ids);
            bound.query.add_outputs(values);
            identity.positions.extend(first..first + ids.len());
            identity.is_key &= table.primary_key().is_some();
            if let Some(number) = bound.locks.iter().position(|lock| is_target && lock.source == source) {
                let (columns, address) =
                    (ids.into_iter().zip(first..).collect(), Some(bound.shown_count + number * ADDRESS.len()));
                identity.scans.push(Scan { table: table.id, columns, address, updated_in: None });
            }
        }
        if needs_values {
            let addresses_end = bound.shown_count + bound.locks.len() * ADDRESS.len();
            let read_end = bound.select_list.as_ref().map_or(addresses_end, |list| list.positions.len());
            identity.positions.extend((0..bound.shown_count).chain(addresses_end..read_end));
        }
        identity
    }
}

impl LazyPlan {
    fn new(query: BoundQuery, is_for_client: bool) -> LazyPlan {
        LazyPlan { query: bindable(query, is_for_client), plan: OnceLock::new() }
    }

    async fn get(&self, session: &mut Session, own: &LocalRelations) -> Result<&QueryPlan> {
        if let Some(plan) = self.plan.get() {
            return Ok(plan);
        }
        let plan = query::prepare_bindable(session, Arc::clone(&self.query), own).await?;
        Ok(self.plan.get_or_init(|| plan))
    }
}

impl RowsPlan {
    fn new(OverRows { query, positions, columns }: OverRows, is_for_client: bool) -> RowsPlan {
        RowsPlan { plan: LazyPlan::new(query, is_for_client), positions, columns }
    }

    /// `rows` are some of the locking query's, and `own` are the other relations that it reads.
    pub async fn run(
        &self,
        session: &mut Session,
        rows: &RecordBatch,
        params: &[ScalarValue],
        mut own: LocalRelations,
    ) -> Result<RowStream> {
        let (context, mut arrays) = (session.txn.times()?, Vec::<ArrayRef>::new());
        for (at, column) in self.positions.iter().zip(&self.columns) {
            arrays.push(fitted_array(&column.name, &column.ty, rows.column(*at), context)?);
        }
        arrays.push(Arc::new(Int64Array::from_iter_values(0..rows.num_rows() as i64)));
        own.push(incoming(RecordBatch::try_new(schema_of(&self.columns), arrays).map_err(internal)?));
        let plan = self.plan.get(session, &own).await?;
        Ok(query::rows_with(session, plan, params, &own).await?.1)
    }
}

fn bindable(query: BoundQuery, is_for_client: bool) -> Arc<dyn Bindable> {
    if is_for_client { Arc::new(ForClient(query)) } else { Arc::new(query) }
}

fn incoming(rows: RecordBatch) -> (RelationName, Relation) {
    (RelationName::INCOMING, Relation::Rows(rows))
}

async fn relations(session: &mut Session, targets: &[Target]) -> Result<LocalRelations> {
    let mut own = LocalRelations::new();
    for target in targets {
        target.check_rights(session).await?;
        own.extend(target.own(session).await?);
    }
    Ok(own)
}

/// `None` where there is no count, or it is NULL. `clause` is LIMIT or OFFSET, and `code` that of its error.
fn count_of(count: Option<ScalarValue>, clause: &str, code: SqlState) -> Result<Option<u64>> {
    let count = match count.map(|value| value.cast_to(&PgType::Int8.arrow())) {
        None => None,
        Some(Ok(ScalarValue::Int64(count))) => count,
        Some(_) => return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("{clause} must be a number"))),
    };
    let negative = |_| Error::new(code, format!("{clause} must not be negative"));
    count.map(|count| u64::try_from(count).map_err(negative)).transpose()
}
