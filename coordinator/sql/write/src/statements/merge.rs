//! MERGE: one query over the source and, beside it, the target yields what is to be done for each row: the row's address, the
//! number of the WHEN clause that applies, the row as it is to be and, for triggers, as it is. In a hypertable, the time of the row follows.

use crate::assign::{RowCoercion, internal};
use crate::context::{QueryPlan, Session, View};
use crate::event::{Changes, Event, Writing};
use crate::nested_removals::merged_twice;
use crate::statements::new_row::updated;
use crate::target::Target;
use crate::writer::Writer;
use arrow::array::{Array, AsArray, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::Int32Type;
use binder::BoundWrite;
use datafusion::scalar::ScalarValue;
use futures::StreamExt;
use gateway::ingest::{Addresses, Met};
use planner::{PlanNode, Title};
use proto::{Error, Result, boxed};
use std::sync::Arc;
use tree::{Builder, Case, Column, Expr, ExprKind, FromItem, JoinKind, Merge, MergeAction, Test, Volatility};
use types::PgType;

/// Columns of an address and the clause's number, in front of all others.
const HEAD: usize = 4;

pub struct MergePlan {
    pub target: Target,
    pub query: QueryPlan,
    /// What each WHEN clause does; `None` is DO NOTHING.
    actions: Vec<Option<Writing>>,
    /// What those are to triggers: at most one of each kind.
    events: Vec<Event>,
    /// The positions of the columns that are read as they are, after the new row.
    old_columns: Vec<usize>,
}

impl MergePlan {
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
pub(crate) async fn prepare(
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
    let events = [Event::INSERT, Event::update(table, set).beside_inserts(table), Event::DELETE];
    let events = events.into_iter().map(|event| event.of_statement(bound));
    let events = events.filter(|event| actions.contains(&Some(event.writing))).collect::<Vec<_>>();
    let mut old_columns = events.iter().flat_map(|event| event.old_columns(table)).collect::<Vec<_>>();
    old_columns.sort_unstable();
    old_columns.dedup();

    let number = by_clause(merge, &PgType::Int4, |at| Expr::integer(PgType::Int4, at as i64));
    let mut values = bound.write.target.address.iter().map(Column::read).chain([number.clone()]).collect::<Vec<_>>();
    values.extend(
        old.iter().enumerate().map(|(place, column)| by_clause(merge, &column.ty, |at| rows[at][place].clone())),
    );
    values.extend(old_columns.iter().map(|at| old[*at].read()));
    // Rows keep the order of a join's left side, which takes a sort. Inserted rows (the join is then an outer one), triggers,
    // foreign keys and volatile calls can show that order. Without them, the source goes to the right, as in `UPDATE … FROM`.
    let mut from = merge.from.clone();
    if let FromItem::Join(join) = &mut from
        && join.kind == JoinKind::Inner
        && old_columns.is_empty()
        && values.iter().all(|value| value.volatility() != Volatility::Volatile)
    {
        std::mem::swap(&mut join.left, &mut join.right);
    }
    values.extend(table.time_column().map(|(time, _)| old[time].read()));
    let select = Builder::default().select(values, Some(from), Some(number.is(Test::Null, true)));
    let own = target.own(session).await?;
    let query = session.prepare(Arc::new(bound.query(select)), &own).await?;
    Ok(MergePlan { target, query, actions, events, old_columns })
}

/// The `value` for the position of the clause that applies to a row; NULL where none does.
fn by_clause(merge: &Merge, ty: &PgType, value: impl Fn(usize) -> Expr) -> Expr {
    let branches = merge.clauses.iter().enumerate().map(|(at, clause)| (clause.condition.clone(), value(at))).collect();
    Expr::new(ty.clone(), ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: None })))
}

/// # Errors
/// 21000 for a row of the target that is to be changed twice; of the query and of the nodes. The transaction is then to be
/// rolled back.
#[boxed]
pub async fn run(session: &mut Session, plan: &MergePlan, params: &[ScalarValue], writer: &mut Writer) -> Result<()> {
    let table = &plan.target.table;
    plan.target.refuse_policies(session, "MERGE").await?;
    writer.is_merge = true;
    writer.begin(session, &plan.target, &plan.events).await?;
    let own = plan.target.own(session).await?;
    let mut stream = writer.input(session.query(&plan.query, params, &own, View::Statement).await?).await?;
    let (coercion, mut met) = (RowCoercion::new(table, session.times()?), Met::default());
    while let Some(batch) = stream.next().await.transpose()? {
        // Rows are written clause by clause, unless triggers can tell.
        let step = if writer.shows_order() { 1 } else { batch.num_rows().max(1) };
        for start in (0..batch.num_rows()).step_by(step) {
            for number in 0..plan.actions.len() {
                if let Some(rows) = plan.changes(&batch.slice(start, step), number, &coercion, &mut met)? {
                    writer.write(Some(session), vec![rows]).await?;
                }
            }
        }
    }
    Ok(())
}

impl MergePlan {
    /// What the clause with this number does to its rows of the batch, if anything.
    fn changes(
        &self,
        batch: &RecordBatch,
        number: usize,
        coercion: &RowCoercion<'_>,
        met: &mut Met,
    ) -> Result<Option<Changes>> {
        let Some(writing) = self.actions[number] else { return Ok(None) };
        let (chosen, mut rows) = (chosen(batch, number)?, Changes::of(writing));
        let (new, old) = chosen.columns()[HEAD..].split_at(self.target.table.columns.len());
        if chosen.num_rows() == 0 {
            return Ok(None);
        }
        if writing != Writing::Insert {
            let mut addresses = Addresses::of(&chosen)?;
            if met.first(&addresses).len() < chosen.num_rows() {
                return Err(merged_twice());
            }
            let (old, time) = old.split_at(self.old_columns.len());
            if let Some(time) = time.first() {
                addresses = addresses.at_times(time)?;
            }
            (rows.addresses, rows.old) = (Some(addresses.into_batch()), coercion.partial(&self.old_columns, old)?);
        }
        rows.new = (writing != Writing::Delete).then(|| coercion.fit_columns(new)).transpose()?;
        Ok(Some(rows))
    }
}

/// The rows for one clause.
fn chosen(batch: &RecordBatch, number: usize) -> Result<RecordBatch> {
    let numbers = batch.column(HEAD - 1).as_primitive_opt::<Int32Type>();
    let numbers = numbers.ok_or_else(|| Error::internal("a clause's number is an integer"))?;
    let is_of = |row: &u32| numbers.is_valid(*row as usize) && numbers.value(*row as usize) as usize == number;
    let rows = (0..batch.num_rows() as u32).filter(is_of).collect::<UInt32Array>();
    take_record_batch(batch, &rows).map_err(internal)
}
