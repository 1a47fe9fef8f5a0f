//! `WITH gone AS (DELETE … RETURNING *) INSERT …`. The binder splits such a statement into parts. They run one after another, each
//! with the rows of those before it. All read the data as it was when the statement began. If one loses a race, all run again.
//! A row that one part has changed is left alone by the later ones (`write::NestedRemovals`).

use crate::query;
use crate::renewal::Renewal;
use crate::session::Session;
use crate::state::{Start, WithParts};
use binder::{Environment, Part, Variables, bind_parts};
use catalog::Gate;
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use futures::StreamExt;
use lowering::fitted_array;
use planner::{Bindable, ForClient, TextForm};
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn};
use std::sync::Arc;
use syntax::ast::Statement;
use tree::Column;
use types::PgType;
use write::{Basis, QueryPlan, Way, WritePlan, schema_of};

/// Each time somebody else has changed one of the tables.
const RENEWALS_MAX: usize = 100;

pub struct WithPlan {
    /// With the columns that each gives. The last one is the statement itself.
    parts: Vec<(PartPlan, Vec<Column>)>,
    basis: Basis,
    variables: Arc<Variables>,
    renewal: Renewal<WithPlan>,
}

enum PartPlan {
    Write(Box<WritePlan>),
    Query(Box<QueryPlan>),
}

impl PartPlan {
    fn writing(&self) -> Option<&WritePlan> {
        if let PartPlan::Write(plan) = self { Some(plan) } else { None }
    }
}

impl WithPlan {
    fn last(&self) -> &PartPlan {
        &self.parts.last().expect("the statement itself is a part").0
    }

    pub fn params(&self) -> Vec<PgType> {
        match self.last() {
            PartPlan::Write(plan) => plan.params(),
            PartPlan::Query(plan) => plan.params(),
        }
    }

    pub fn columns(&self) -> Option<Vec<OutputColumn>> {
        match self.last() {
            PartPlan::Write(plan) => plan.columns(),
            PartPlan::Query(plan) => Some(plan.columns()),
        }
    }

    fn writes(&self) -> impl Iterator<Item = &WritePlan> {
        self.parts.iter().filter_map(|(part, _)| part.writing())
    }

    /// Locks the tables that it writes to, and tells whether the plan is good for them as they are then.
    async fn lock(&self, session: &mut Session) -> Result<bool> {
        let mut is_current = true;
        for plan in self.writes() {
            plan.target().lock(session, Mode::RowExclusive).await?;
            is_current &= write::is_unchanged(&*session.txn.catalog().await, plan.table());
        }
        Ok(is_current && self.basis.holds(session).await?)
    }
}

/// # Errors
/// What PostgreSQL reports when it analyses one of the parts.
pub async fn prepare(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
    variables: &Arc<Variables>,
) -> Result<WithPlan> {
    let bind = |environment: &Environment| bind_parts(statement, declared, &Environment { variables, ..*environment });
    let (bound, basis) = write::bound(session, bind).await?;
    let (reads_zone, reads_clock) = match &bound[0] {
        Part::Write(write) => (write.reads_zone, write.reads_clock),
        Part::Query(query) => (query.reads_zone, query.reads_clock),
    };
    let basis = basis.with_time(reads_zone, reads_clock);
    let outer = std::mem::replace(&mut session.nesting.parts, WithParts::planning());
    let parts = planned(session, &bound, variables.is_empty()).await;
    session.nesting.parts = outer;
    if change_one_table(&bound) {
        let what = "changing the rows of one table in two parts of a WITH";
        session.txn.catalog().await.require(Gate::SingleRemovals, what)?;
    }
    Ok(WithPlan { parts: parts?, basis, variables: Arc::clone(variables), renewal: Renewal::default() })
}

async fn planned(session: &mut Session, bound: &[Part], is_for_client: bool) -> Result<Vec<(PartPlan, Vec<Column>)>> {
    let mut parts = Vec::with_capacity(bound.len());
    for part in bound {
        let is_shown = is_for_client && parts.len() + 1 == bound.len();
        let (plan, columns) = match part {
            Part::Write(write) => {
                let columns = write.write.returning.as_ref().map_or_else(Vec::new, |it| it.query.columns.clone());
                (PartPlan::Write(Box::new(write::plan_of(session, write, is_shown, Way::Shortest).await?)), columns)
            }
            Part::Query(bound) => {
                let own = (**bound).clone();
                let own: Arc<dyn Bindable> = if is_shown { Arc::new(ForClient(own)) } else { Arc::new(own) };
                let plan = query::prepare_bindable(session, own, &Vec::new()).await?;
                (PartPlan::Query(Box::new(plan)), bound.query.columns.clone())
            }
        };
        let empty = session.txn.spool();
        session.nesting.parts.add(&columns, empty);
        parts.push((plan, columns));
    }
    Ok(parts)
}

/// Whether two parts update or delete rows of the same table.
fn change_one_table(bound: &[Part]) -> bool {
    let mut changed = Vec::new();
    for part in bound {
        let Part::Write(bound) = part else { continue };
        let table = bound.write.target.table;
        let changes = match &bound.write.action {
            tree::Action::Insert(insert) => insert.conflict.as_ref().is_some_and(|conflict| conflict.update.is_some()),
            tree::Action::Change(_) | tree::Action::Merge(_) => true,
        };
        if changes && changed.contains(&table) {
            return true;
        }
        changed.extend(changes.then_some(table));
    }
    false
}

/// # Errors
/// Of each part. The transaction is then to be rolled back.
pub async fn run(
    session: &mut Session,
    statement: &Statement,
    prepared: &WithPlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    session.autocommit.forget();
    let mut current = renewed(session, statement, prepared, prepared.renewal.take()).await?;
    let mut start = Start::from_here(&mut session.txn, &session.client, &session.nesting, false).await?;
    loop {
        let plan = current.as_ref().unwrap_or(prepared);
        let mut last_part = 0;
        let error = match attempt(session, plan, params, &mut last_part).await {
            Ok(outcome) => {
                prepared.renewal.keep(current);
                start.keep_turn(&mut session.txn).await;
                return write::run_deferred_checks(session, false).await.map(|()| outcome);
            }
            Err(error) => error,
        };
        session.writes.pending_keys.lock().forget_statement();
        session.writes.fired.lock().clear();
        // The ON CONFLICT of one part says nothing about a duplicate key in another.
        let failed = plan.parts[last_part].0.writing();
        let may_have_raced = failed.is_some_and(|part| part.may_have_raced(&error));
        let blamed = |error| failed.iter().fold(error, |error, part| part.blamed(error));
        start.again(&mut session.txn, &mut session.client, error, may_have_raced).await.map_err(blamed)?;
        proto::mark!("retry: all parts of a WITH run again");
        current = renewed(session, statement, prepared, current).await?;
    }
}

/// Sets `last_part` to the index of the last part that has begun.
async fn attempt(
    session: &mut Session,
    plan: &WithPlan,
    params: &[ScalarValue],
    last_part: &mut usize,
) -> Result<Outcome> {
    let first_write = session.txn.handle().lock().await.unchecked_count();
    let outer = session.nesting.pin(&mut session.txn, true).await?;
    let outcome = run_parts(session, plan, params).await;
    *last_part = session.nesting.parts.done_count();
    session.nesting.unpin(outer);
    // Nobody else has the rows of the parts.
    session.protocol.direct_rows = None;
    let outcome = outcome?;
    write::enforce_constraints(session, first_write).await.map(|()| outcome)
}

/// Locks the tables. `None`: `prepared` is still good. `renewed` is the result for the last run.
async fn renewed(
    session: &mut Session,
    statement: &Statement,
    prepared: &WithPlan,
    mut renewed: Option<WithPlan>,
) -> Result<Option<WithPlan>> {
    if let Some(kept) = &renewed
        && !kept.basis.holds(session).await?
    {
        renewed = None;
    }
    for _ in 0..RENEWALS_MAX {
        if renewed.as_ref().unwrap_or(prepared).lock(session).await? {
            return Ok(renewed);
        }
        let declared = prepared.params().into_iter().map(Some).collect::<Vec<_>>();
        let plan = Box::pin(prepare(session, statement, &declared, &prepared.variables)).await?;
        if !OutputColumn::are_alike(&prepared.columns().unwrap_or_default(), &plan.columns().unwrap_or_default()) {
            return Err(Error::result_changed());
        }
        renewed = Some(plan);
    }
    Err(Error::new(SqlState::SERIALIZATION_FAILURE, "the tables of the statement kept changing"))
}

async fn run_parts(session: &mut Session, plan: &WithPlan, params: &[ScalarValue]) -> Result<Outcome> {
    // One part, or its triggers, may change rows that a later one still sees.
    let tables = plan.writes().map(|part| Arc::clone(&part.target().table)).collect();
    let _remover = session.txn.block.effects.nested_removals.begin_parts(tables);
    for (part, columns) in &plan.parts[..plan.parts.len() - 1] {
        let outcome = run_one(session, part, params).await?;
        let (schema, context, mut rows) = (schema_of(columns), session.txn.times()?, session.txn.spool());
        if let Outcome::Rows { mut stream, .. } = outcome {
            while let Some(batch) = stream.next().await.transpose()? {
                let arrays = columns.iter().zip(batch.columns());
                let arrays = arrays.map(|(column, array)| fitted_array(&column.name, &column.ty, array, context));
                let batch = proto::batch_of(Arc::clone(&schema), arrays.collect::<Result<_>>()?, batch.num_rows());
                rows.push(&batch.map_err(|error| Error::internal(error.to_string()))?)?;
            }
        }
        session.nesting.parts.add(columns, rows);
    }
    run_one(session, plan.last(), params).await
}

async fn run_one(session: &mut Session, part: &PartPlan, params: &[ScalarValue]) -> Result<Outcome> {
    match part {
        PartPlan::Write(plan) => Box::pin(super::run_plan(session, None, plan, &mut None, params)).await,
        PartPlan::Query(plan) => query::run(session, plan, params, None, TextForm::Plain).await,
    }
}
