//! MERGE: one query over the source and, beside it, the target yields what is to be done for each row: the row's address, the
//! number of the WHEN clause that applies, the row as it is to be and, for triggers, as it is.

use super::assign::RowCoercion;
use super::change::columns;
use super::change_buffer::{ChangeBuffer, Effects};
use super::computed::RowRules;
use super::expressions::internal;
use super::foreign_keys::{referred_columns, take_away};
use super::new_row::updated;
use super::target::{Target, Writing};
use super::triggers::Event;
use crate::Session;
use crate::query::{self, QueryPlan};
use arrow::array::{Array, AsArray, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::Int32Type;
use binder::BoundWrite;
use cluster::ingest::{Addresses, Met};
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use futures::StreamExt;
use planner::{PlanNode, Title};
use proto::{ColumnId, Error, Result, SqlState};
use std::sync::Arc;
use tree::{Builder, Case, Column, Expr, ExprKind, Merge, MergeAction, Test};
use types::PgType;

/// Columns of an address and the clause's number, in front of all others.
const HEAD: usize = 4;

pub struct MergePlan {
    pub target: Target,
    query: QueryPlan,
    /// What each WHEN clause does; `None` is DO NOTHING.
    actions: Vec<Option<Writing>>,
    /// What those are to triggers: at most one of each kind.
    events: Vec<Event>,
    /// Columns that others refer to: read behind the head.
    referred: Vec<ColumnId>,
}

impl MergePlan {
    pub fn query(&self) -> &QueryPlan {
        &self.query
    }

    /// For other sessions too.
    pub fn shared(self) -> Option<MergePlan> {
        Some(MergePlan { query: self.query.shared()?, ..self })
    }

    /// For EXPLAIN.
    pub fn node(&self) -> PlanNode {
        let mut node = PlanNode::new(Title::new("Merge").on(&self.target.table.name));
        let name = |action: &Option<Writing>| action.map_or("DO NOTHING", Writing::command);
        node.tell_text("Actions", self.actions.iter().map(name).collect::<Vec<_>>().join(", "));
        node
    }
}

/// # Errors
/// Of planning its query; `0A000` where policies apply.
pub(super) async fn prepare(
    session: &mut Session,
    bound: &BoundWrite,
    merge: &Merge,
    target: Target,
) -> Result<MergePlan> {
    target.refuse_policies(session, "MERGE").await?;
    let (table, old) = (&target.table, &bound.write.target.columns);
    let (mut actions, mut rows, mut set) = (Vec::new(), Vec::new(), Vec::new());
    for clause in &merge.clauses {
        let none = || old.iter().map(|column| Expr::null(column.ty.clone())).collect();
        let (action, row) = match &clause.action {
            MergeAction::Nothing => (None, none()),
            MergeAction::Delete => (Some(Writing::Delete), none()),
            MergeAction::Insert(row) => (Some(Writing::Insert), row.clone()),
            MergeAction::Update(given) => {
                set.extend(given.iter().map(|(column, _)| *column));
                (Some(Writing::Update), updated(table, old, given))
            }
        };
        actions.push(action);
        rows.push(row);
    }
    let events = [Event::INSERT, Event::update(table, set), Event::DELETE].into_iter();
    let events = events.filter(|event| actions.contains(&Some(event.writing))).collect();
    let referred = referred_columns(&*session.catalog().await, table);

    let number = by_clause(merge, &PgType::Int4, |at| Expr::integer(PgType::Int4, at as i64));
    let mut values = bound.write.target.address.iter().map(Column::read).chain([number.clone()]).collect::<Vec<_>>();
    values.extend(columns(table, old, &referred));
    values.extend(
        old.iter().enumerate().map(|(place, column)| by_clause(merge, &column.ty, |at| rows[at][place].clone())),
    );
    values.extend(old.iter().filter(|_| needs_old(table)).map(Column::read));
    let select = Builder::default().select(values, Some(merge.from.clone()), Some(number.is(Test::Null, true)));
    let own = target.own(session).await?;
    let query = query::prepare_bindable(session, Arc::new(bound.query(select)), &own).await?;
    Ok(MergePlan { target, query, actions, events, referred })
}

/// The `value` for the position of the clause that applies to a row; NULL where none does.
fn by_clause(merge: &Merge, ty: &PgType, value: impl Fn(usize) -> Expr) -> Expr {
    let branches = merge.clauses.iter().enumerate().map(|(at, clause)| (clause.condition.clone(), value(at))).collect();
    Expr::new(ty.clone(), ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: None })))
}

/// # Errors
/// 21000 for a row of the target that is to be changed twice; of the query and of the nodes. The transaction is then to be
/// rolled back.
pub(super) async fn run(session: &mut Session, plan: &MergePlan, params: &[ScalarValue]) -> Result<u64> {
    let table = &plan.target.table;
    plan.target.refuse_policies(session, "MERGE").await?;
    let mut rules = Vec::new();
    for event in &plan.events {
        rules.extend(RowRules::of(session, table, Some(event)).await?.map(|of_event| (event.writing, of_event)));
    }
    RowRules::begin_all(session, &rules.iter().map(|(_, rules)| rules).collect::<Vec<_>>()).await?;
    let own = plan.target.own(session).await?;
    let keeps_keys = plan.events.iter().all(|event| event.keeps_keys(table));
    let runs_queries = rules.iter().any(|(_, rules)| rules.run_queries());
    let mut changes = ChangeBuffer::new(session, table, Effects { keeps_keys, runs_queries });
    let mut stream = changes.input(query::rows_with(session, &plan.query, params, &own).await?.1).await?;
    let (coercion, width) = (RowCoercion::new(table, session.times()?), table.columns.len());
    let (mut met, mut count) = (Met::default(), 0);
    while let Some(batch) = stream.next().await.transpose()? {
        for (number, action) in plan.actions.iter().enumerate() {
            let Some(writing) = *action else { continue };
            let mut chosen = chosen(&batch, number)?;
            if chosen.num_rows() == 0 {
                continue;
            }
            if writing != Writing::Insert && met.first(&Addresses::of(&chosen)?).len() < chosen.num_rows() {
                let hint = "Ensure that not more than one source row matches any one target row.";
                let text = "MERGE command cannot affect row a second time";
                return Err(Error::new(SqlState::CARDINALITY_VIOLATION, text).hint(hint));
            }
            let part = |nth: usize| {
                let first = HEAD + plan.referred.len() + nth * width;
                coercion.fit(&chosen.project(&(first..first + width).collect::<Vec<_>>()).map_err(internal)?)
            };
            let mut new = (writing != Writing::Delete).then(|| part(0)).transpose()?;
            let mut old = (writing != Writing::Insert && needs_old(table)).then(|| part(1)).transpose()?;
            let found = rules.iter().find(|(of, _)| *of == writing).filter(|_| new.is_some() || old.is_some());
            if let Some((_, of_event)) = found {
                let left = of_event.left(session, old.as_ref(), new).await?;
                new = (writing != Writing::Delete).then_some(left.rows);
                if let Some(places) = left.places {
                    chosen = take_record_batch(&chosen, &places).map_err(internal)?;
                    old = old.map(|old| take_record_batch(&old, &places)).transpose().map_err(internal)?;
                }
                of_event.note_references(old.as_ref(), new.as_ref(), false)?;
                match old.as_ref().zip(new.as_ref()).filter(|_| table.is_partitioned()) {
                    Some((old, new)) => note_moves(session, table, &rules, old, new).await?,
                    None => of_event.note_fired(old.as_ref(), new.as_ref())?,
                }
            }
            count += chosen.num_rows() as u64;
            if writing != Writing::Insert && chosen.num_rows() > 0 {
                let old = plan.referred.iter().copied().zip(chosen.columns()[HEAD..].iter().cloned());
                take_away(session, table, &old.collect::<Vec<_>>(), new.as_ref()).await?;
            }
            let removed = (writing != Writing::Insert).then(|| Addresses::of(&chosen)).transpose()?;
            changes.push(removed, new.as_ref()).await?;
        }
    }
    drop(stream);
    changes.finish().await?;
    Ok(count)
}

/// Gives updated rows to the transition tables of a partitioned table. As in PostgreSQL, a row that MERGE moves to another
/// partition counts as deleted and inserted.
async fn note_moves(
    session: &mut Session,
    table: &TableDef,
    rules: &[(Writing, Arc<RowRules>)],
    old: &RecordBatch,
    new: &RecordBatch,
) -> Result<()> {
    if !rules.iter().any(|(_, rules)| rules.triggers().need_rows()) {
        return Ok(());
    }
    let catalog = session.catalog().await;
    let router = session.cluster.router(&catalog, table)?;
    let (from, to) = (router.leaves(old)?, router.leaves(new)?);
    for (writing, rules) in rules {
        let is_own = |row: &u32| (from[*row as usize] == to[*row as usize]) == (*writing == Writing::Update);
        let places = (0..from.len() as u32).filter(is_own).collect::<UInt32Array>();
        let own = |rows: &RecordBatch, unless: Writing| {
            (*writing != unless).then(|| take_record_batch(rows, &places)).transpose().map_err(internal)
        };
        rules.note_fired(own(old, Writing::Insert)?.as_ref(), own(new, Writing::Delete)?.as_ref())?;
    }
    Ok(())
}

/// Whether the rows as they were are wanted.
fn needs_old(table: &TableDef) -> bool {
    !table.triggers.is_empty() || table.partition.has_rules_below()
}

/// The rows for one clause.
fn chosen(batch: &RecordBatch, number: usize) -> Result<RecordBatch> {
    let numbers = batch.column(HEAD - 1).as_primitive_opt::<Int32Type>();
    let numbers = numbers.ok_or_else(|| Error::internal("a clause's number is an integer"))?;
    let is_of = |row: &u32| numbers.is_valid(*row as usize) && numbers.value(*row as usize) as usize == number;
    let rows = (0..batch.num_rows() as u32).filter(is_of).collect::<UInt32Array>();
    take_record_batch(batch, &rows).map_err(internal)
}
