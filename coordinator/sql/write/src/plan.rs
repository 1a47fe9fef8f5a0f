//! The plan of a statement that writes, how it is made and renewed, and one run of it.

use crate::assign::RowCoercion;
use crate::basis::{Basis, bound};
use crate::batching::{Batching, Handover};
use crate::context::{ComputedRows, QueryPlan, Session};
use crate::event::Writing;
use crate::returning::{Returned, Returning};
use crate::statements::change::{self, ChangePlan};
use crate::statements::constants::{Constants, Rows, has_clauses, rows_count, shortened};
use crate::statements::insert::{self, InsertPlan, Way};
use crate::statements::merge::{self, MergePlan};
use crate::statements::row_key::RowKey;
use crate::target::Target;
use crate::writer::Writer;
use arrow::array::RecordBatch;
use binder::{BoundWrite, Environment, Variables, bind_write};
use catalog::CatalogState;
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use definitions::Constraint::{Check, ForeignKey, Key};
use definitions::{Demand, TableDef};
use gateway::RowTurn;
use proto::{Error, Result, Shortcut, SqlState, boxed};
use service::{Outcome, OutputColumn, Tag};
use std::sync::Arc;
use syntax::ast::{InsertStmt, Statement};
use tree::stack::with_large_stack;
use types::PgType;

/// Each time somebody else has changed the table, or put another in its place.
const RENEWALS_MAX: usize = 100;

pub struct WritePlan {
    pub has_several_rows: bool,
    pub action: Action,
    /// `None` if its executions must run one by one.
    pub batching: Option<Batching>,
    /// `None` if they must run in their own sessions.
    pub handover: Option<Handover>,
    /// The only rows that it may change.
    row_key: Option<RowKey>,
    returning: Option<Returning>,
    params: Vec<PgType>,
    /// `None` for an INSERT of nothing but constants, which the binder has not seen, and for a part of another statement.
    basis: Option<Basis>,
    /// Those of the routine that it is a statement of.
    pub(crate) variables: Arc<Variables>,
    /// It may call functions that have effects or run statements.
    calls_session: bool,
}

#[expect(clippy::large_enum_variant, reason = "kept behind one Arc")]
pub enum Action {
    Insert(InsertPlan),
    Change(ChangePlan),
    Merge(MergePlan),
}

impl ComputedRows {
    pub fn new(plan: &WritePlan, rows: RecordBatch) -> ComputedRows {
        ComputedRows { table: Arc::clone(&plan.target().table), rows }
    }

    /// `None` if the table's columns have changed since.
    pub fn for_plan(&self, plan: &WritePlan) -> Option<RecordBatch> {
        ((self.table.id, &self.table.columns) == (plan.table().id, &plan.table().columns)).then(|| self.rows.clone())
    }
}

/// In a routine, the parameters are its `variables`, and RETURNING gives values in their own types.
///
/// # Errors
/// What PostgreSQL reports when it analyses the statement.
#[boxed]
pub async fn prepare(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
    way: Way,
) -> Result<WritePlan> {
    let (catalog, is_for_client) = (session.catalog().await, variables.is_empty());
    let plain = inserted(statement).filter(|_| way == Way::Shortest && is_for_client);
    let constants = session
        .shortcuts()
        .attempt(Shortcut::ConstantInserts, || Constants::of(session.caller(), &catalog, plain?, declared));
    match plain.zip(constants) {
        Some((insert, (_, constants))) if has_clauses(insert) => {
            let first_rows = with_large_stack(|| shortened(insert));
            let (mut write, basis) = Box::pin(bound_write(session, &first_rows, declared, variables)).await?;
            // Only a query draws numbers for RETURNING.
            if write.write.drawn().is_empty() {
                // What the first rows tell about domains and the clock need not hold for the others.
                write.passed.inserted.clear();
                let mut plan = plan_of(session, &write, is_for_client, way).await?;
                let Action::Insert(own) = &mut plan.action else { unreachable!("the statement is an INSERT") };
                own.take_rows_from(constants);
                let handover = plan.handover.map(|_| Handover::Rows);
                return Ok(WritePlan { handover, basis: Some(basis), variables: Arc::clone(variables), ..plan });
            }
        }
        Some((insert, (target, constants))) => {
            session.check_writable("INSERT")?;
            target.check_rights(session).await?;
            let batching = Batching::of_constants(&target.table);
            return Ok(WritePlan {
                has_several_rows: rows_count(insert) > 1,
                params: constants.params().to_vec(),
                calls_session: defines_calls(&target.table),
                batching,
                handover: batching.and_then(|_| Handover::of(&target.table, None)),
                action: Action::Insert(InsertPlan::of_constants(target, constants)),
                row_key: None,
                returning: None,
                basis: None,
                variables: Arc::clone(variables),
            });
        }
        None => {}
    }
    let (write, basis) = Box::pin(bound_write(session, statement, declared, variables)).await?;
    let plan = plan_of(session, &write, is_for_client, way).await?;
    Ok(WritePlan { basis: Some(basis), variables: Arc::clone(variables), ..plan })
}

async fn bound_write(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
) -> Result<(BoundWrite, Basis)> {
    let bind = |environment: &Environment| bind_write(statement, declared, &Environment { variables, ..*environment });
    let (write, basis) = bound(session, bind).await?;
    let basis = basis.with_time(write.reads_zone, write.reads_clock);
    Ok((write, basis))
}

/// The plan of a write that was just bound.
///
/// # Errors
/// `42501`, `25006`, and those of planning its queries.
#[boxed]
pub async fn plan_of(session: &mut Session, bound: &BoundWrite, is_for_client: bool, way: Way) -> Result<WritePlan> {
    let target = Target::of(&*session.catalog().await, &bound.write.target)?;
    let table = Arc::clone(&target.table);
    let mut action = match &bound.write.action {
        tree::Action::Insert(own) => Action::Insert(insert::prepare(session, bound, own, target, way).await?),
        tree::Action::Change(own) => Action::Change(change::prepare(session, bound, own, target, &[]).await?),
        tree::Action::Merge(own) => Action::Merge(merge::prepare(session, bound, own, target).await?),
    };
    let calls_session = defines_calls(&table) || action.queries().iter().any(|query| query.prepared.calls_session());
    let row_key = match &bound.write.action {
        _ if bound.write.target.is_view => None,
        tree::Action::Insert(own) => RowKey::of_upsert(&table, own),
        tree::Action::Change(own) if !own.is_joined && own.cursor.is_none() => {
            RowKey::of(&table, &bound.write.target.columns, own.filter.as_ref())
        }
        tree::Action::Change(_) | tree::Action::Merge(_) => None,
    };
    let batching = Batching::of(&table, &bound.write);
    let plan = WritePlan {
        row_key,
        batching,
        handover: batching.and_then(|_| Handover::of(&table, Some(&bound.write))),
        calls_session,
        returning: Returning::prepare(session, bound, &table, is_for_client).await?,
        action,
        has_several_rows: bound.has_several_rows(),
        params: bound.parameters.clone(),
        basis: None,
        variables: Arc::default(),
    };
    session.check_writable(plan.writing().command())?;
    plan.target().check_rights(session).await?;
    Ok(plan)
}

/// Whether a definition of the table may call a routine.
pub(crate) fn defines_calls(table: &TableDef) -> bool {
    catalog::expressions(table).iter().any(|(_, stored)| stored.expr().is_ok_and(tree::Expr::needs_inlining))
        || table.columns.iter().any(definitions::ColumnDef::has_domain_checks)
}

pub fn inserted(statement: &Statement) -> Option<&InsertStmt> {
    if let Statement::Insert(insert) = statement
        && insert.with.is_none()
    {
        Some(insert)
    } else {
        None
    }
}

impl Action {
    fn queries(&mut self) -> Vec<&mut QueryPlan> {
        match self {
            Action::Insert(plan) => plan.queries(),
            Action::Change(plan) => vec![&mut plan.query],
            Action::Merge(plan) => vec![&mut plan.query],
        }
    }
}

impl WritePlan {
    pub fn params(&self) -> Vec<PgType> {
        self.params.clone()
    }

    /// `None` without RETURNING.
    pub fn columns(&self) -> Option<Vec<OutputColumn>> {
        self.returning.as_ref().map(|returning| returning.query.columns())
    }

    /// For other sessions too.
    pub fn shared(mut self) -> WritePlan {
        for query in self.action.queries().into_iter().chain(self.returning.as_mut().map(|it| &mut it.query)) {
            *query = query.clone().shared();
        }
        self
    }

    /// The rows of an INSERT of constants; `None` for another plan.
    pub fn constant_rows(
        &self,
        session: &Session,
        of: &Statement,
        params: &[ScalarValue],
    ) -> Result<Option<RecordBatch>> {
        let Some((constants, insert)) = self.constants().zip(inserted(of)) else { return Ok(None) };
        let (table, context) = (self.table(), session.times()?);
        let mut rows = Rows::new(table, context, rows_count(insert));
        constants.append(insert, table, params, &mut rows)?;
        rows.finish(RowCoercion::new(table, context).schema()).map(Some)
    }

    /// The row of an INSERT that may be executed again, if computing it has effects.
    #[boxed]
    pub async fn computed_rows(&self, session: &mut Session, params: &[ScalarValue]) -> Result<Option<ComputedRows>> {
        let Action::Insert(plan) = &self.action else { return Ok(None) };
        let Some(row) = plan.row().filter(|row| row.is_volatile) else { return Ok(None) };
        let values = row.evaluate(session, &[params]).await?;
        Ok(Some(ComputedRows::new(self, RowCoercion::new(self.table(), session.times()?).fit_columns(&values)?)))
    }

    /// Waits in the queue at the rows that it may change, if it names them.
    pub async fn turn(&self, session: &mut Session, params: &[ScalarValue]) -> Result<Option<RowTurn>> {
        let Some(key) = &self.row_key else { return Ok(None) };
        key.turn(session, params).await
    }

    /// Stages its rows, which are `given` for an INSERT of constants. The caller has locked the table, and runs the deferred checks.
    ///
    /// # Errors
    /// Of the queries, the rules and the nodes; the run is then to be rolled back.
    #[boxed]
    pub async fn run(
        &self,
        session: &mut Session,
        given: Option<RecordBatch>,
        params: &[ScalarValue],
    ) -> Result<Writer> {
        let mut writer = self.writer(session).await?;
        match &self.action {
            Action::Insert(plan) => insert::run(session, plan, given, params, &mut writer).await?,
            Action::Change(plan) => Box::pin(change::run(session, plan, params, &mut writer)).await?,
            Action::Merge(plan) => Box::pin(merge::run(session, plan, params, &mut writer)).await?,
        }
        writer.finish_deletes(session).await.map(|()| writer)
    }

    pub(crate) async fn writer(&self, session: &mut Session) -> Result<Writer> {
        let mut writer = Writer::new(session, &self.target().table);
        if let Some(returning) = &self.returning {
            writer.returned = Some(Box::new(Returned::of(session, returning).await?));
        }
        Ok(writer)
    }

    pub fn tag(&self, rows_count: u64) -> String {
        let oid = if self.writing() == Writing::Insert { " 0" } else { "" };
        format!("{}{oid} {rows_count}", self.writing().command())
    }

    /// What the client is told of a run.
    pub async fn outcome(&self, session: &mut Session, params: &[ScalarValue], run: Writer) -> Result<Outcome> {
        let tag = self.tag(run.rows_count);
        let Some((returning, kept)) = self.returning.as_ref().zip(run.returned) else {
            return Ok(Outcome::Done { tag });
        };
        let stream = returning.rows(session, params, *kept).await?;
        Ok(Outcome::Rows { columns: returning.query.columns().into(), stream, tag: Tag::Bare(tag.into()) })
    }

    pub fn constants(&self) -> Option<&Constants> {
        if let Action::Insert(plan) = &self.action { plan.constants() } else { None }
    }

    /// Whether it is an INSERT whose rows need no query.
    pub fn only_inserts_values(&self) -> bool {
        matches!(&self.action, Action::Insert(plan) if plan.query().is_none() && plan.conflict.is_none())
    }

    pub fn target(&self) -> &Target {
        match &self.action {
            Action::Insert(plan) => &plan.target,
            Action::Change(plan) => &plan.target,
            Action::Merge(plan) => &plan.target,
        }
    }

    pub fn table(&self) -> &TableDef {
        &self.target().table
    }

    /// `None` for a write through a view.
    pub fn named_table(&self) -> Option<&TableDef> {
        (self.target().reader() == tree::Reader::Session && !self.table().has_instead_triggers()).then(|| self.table())
    }

    pub fn writing(&self) -> Writing {
        match &self.action {
            Action::Insert(_) => Writing::Insert,
            Action::Change(plan) => plan.event.writing,
            Action::Merge(_) => Writing::Merge,
        }
    }

    /// It only adds rows, and none of them can be somebody else's too.
    pub fn never_races(&self) -> bool {
        use Demand::{Constraint, GeneratedColumn, Partitioning, Policies, ReferencedBy};
        self.writing() == Writing::Insert
            && self.table().demands().all(|demand| {
                matches!(
                    demand,
                    Constraint(Check(_) | ForeignKey(_))
                        | GeneratedColumn(_)
                        | Demand::Domain(_)
                        | ReferencedBy(_)
                        | Policies(_)
                        | Partitioning(_)
                )
            })
    }

    /// Whether one of its queries or stable functions may run after the statement, a trigger or a function has written.
    pub fn may_read_after_writing(&self) -> bool {
        let runs_code =
            |demand: Demand<'_>| matches!(demand, Demand::Trigger(_) | Demand::RulesOfPartitions | Demand::Policies(_));
        self.returning.is_some()
            || self.calls_session
            || self.named_table().is_none()
            || self.table().demands().any(runs_code)
    }

    /// Whether its rows may travel with the commit: nothing reads or writes after them, and it shows none.
    pub fn can_end_with_commit(&self) -> bool {
        let only_adds = self.writing() == Writing::Insert && !self.upserts();
        let is_handled = |demand: Demand<'_>| match demand {
            Demand::Constraint(Key(_) | Check(_) | ForeignKey(_))
            | Demand::GeneratedColumn(_)
            | Demand::Domain(_)
            | Demand::Policies(_) => true,
            Demand::ReferencedBy(_) => only_adds,
            Demand::Partitioning(partition) => only_adds || partition.of.is_none(),
            _ => false,
        };
        self.returning.is_none() && !self.calls_session && self.table().demands().all(is_handled)
    }

    /// Whether it inserts one row, reads none, and has no effect before its commit.
    pub fn is_blind_insert(&self) -> bool {
        matches!(&self.action, Action::Insert(plan) if plan.row().is_none_or(|row| !row.is_volatile))
            && self.only_inserts_values()
            && !self.has_several_rows
            && self.batching.is_some()
            && self.table().foreign_keys.is_empty()
            && self.can_end_with_commit()
    }

    fn upserts(&self) -> bool {
        matches!(&self.action, Action::Insert(plan) if plan.conflict.is_some())
    }

    /// Whether ON CONFLICT may avoid this violation of a constraint if it looks again.
    pub fn may_have_raced(&self, error: &Error) -> bool {
        if error.code == SqlState::EXCLUSION_VIOLATION { self.violates_arbiter(error) } else { self.upserts() }
    }

    fn violates_arbiter(&self, error: &Error) -> bool {
        let Action::Insert(InsertPlan { conflict: Some(conflict), .. }) = &self.action else { return false };
        [SqlState::UNIQUE_VIOLATION, SqlState::EXCLUSION_VIOLATION].contains(&error.code)
            && error.violates().is_some_and(|key| conflict.arbitrates(key))
    }

    /// A conflicting row that ON CONFLICT did not find was added by a transaction it could not see.
    pub fn blamed(&self, error: Error) -> Error {
        if !self.violates_arbiter(&error) {
            return error;
        }
        let text = "could not serialize access due to concurrent update";
        Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("The transaction might succeed if retried.")
    }
}

/// Locks the statement's table. `renewed`, or else `prepared`, is then a plan for the table as it is.
///
/// # Errors
/// Of the lock, and of planning.
#[boxed]
pub async fn renew(
    session: &mut Session,
    statement: &Statement,
    prepared: &WritePlan,
    renewed: &mut Option<WritePlan>,
) -> Result<()> {
    for attempt in 0..RENEWALS_MAX {
        let plan = renewed.as_ref().unwrap_or(prepared);
        plan.target().lock(session, Mode::RowExclusive).await?;
        let is_good = match attempt {
            0 => is_current(session, plan).await,
            _ => is_unchanged(&*session.catalog().await, plan.table()),
        };
        if is_good {
            return Ok(());
        }
        *renewed = Some(plan_again(session, statement, prepared).await?);
    }
    Err(gateway::redefined(&prepared.table().name))
}

/// # Errors
/// Of planning; `0A000` if the statement would now return other columns.
#[boxed]
pub async fn plan_again(session: &mut Session, statement: &Statement, prepared: &WritePlan) -> Result<WritePlan> {
    proto::mark!("retry: a write is planned again");
    let declared = prepared.params().into_iter().map(Some).collect::<Vec<_>>();
    let analysis = prepared.main_query().and_then(|query| query.analysis.as_ref());
    let way = if analysis.is_some() { Way::Query } else { Way::Shortest };
    let mut plan = Box::pin(prepare(session, statement, &declared, &prepared.variables, way)).await?;
    if let Some(slot) = analysis {
        plan.analyze_into(slot);
    }
    if !OutputColumn::are_alike(&prepared.columns().unwrap_or_default(), &plan.columns().unwrap_or_default()) {
        return Err(Error::result_changed());
    }
    Ok(plan)
}

/// Whether the statement means to this session what it meant when its plan was made.
pub async fn is_current(session: &mut Session, plan: &WritePlan) -> bool {
    let catalog = session.catalog().await;
    if !is_unchanged(&catalog, plan.table()) {
        return false;
    }
    match (&plan.basis, plan.constants()) {
        (Some(basis), _) => Box::pin(basis.holds(session)).await.unwrap_or(false),
        (None, Some(constants)) => {
            session.shortcuts().allows(Shortcut::ConstantInserts)
                && session.caller().find(&catalog, &constants.name).is_some_and(|it| it.id() == plan.table().id)
        }
        (None, None) => true,
    }
}

/// Whether a plan for the table as it was is good for it as it is.
pub fn is_unchanged(catalog: &CatalogState, before: &TableDef) -> bool {
    let is_same = |now: &TableDef| {
        (&now.columns, now.next_column, &now.hypertable) == (&before.columns, before.next_column, &before.hypertable)
            && now.demands().eq(before.demands())
    };
    crate::target::written(catalog, before.id).is_some_and(|now| std::ptr::eq(&*now, before) || is_same(&now))
}
