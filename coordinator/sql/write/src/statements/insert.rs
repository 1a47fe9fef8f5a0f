//! INSERT: its source yields every column of the table, in its order and of its type. The batches go straight to the
//! transaction, or through `conflict`. VALUES of constants need no binder (`constants`), and a single row needs no query.

use crate::assign::{RowCoercion, carried};
use crate::context::{LocalRelations, QueryPlan, Session, View};
use crate::event::{Changes, Event, Progress};
use crate::expressions::ParameterExpressions;
use crate::statements::conflict::{Conflict, Upsert};
use crate::statements::constants::Constants;
use crate::target::Target;
use crate::writer::Writer;
use arrow::array::{ArrayRef, RecordBatch};
use binder::BoundWrite;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use gateway::ingest::ScatteredRows;
use lowering::Evaluator;
use planner::{PlanNode, Title};
use proto::{Error, Result, Shortcut, boxed};
use service::RowStream;
use std::sync::Arc;
use tree::signatures::Place;
use tree::{Body, Expr, ExprKind, Query};
use types::TimeContext;

pub struct InsertPlan {
    pub target: Target,
    source: InsertInput,
    event: Event,
    pub conflict: Option<Conflict>,
}

enum InsertInput {
    Constants(Constants),
    Row(ParameterExpressions),
    Query(QueryPlan),
}

/// How the rows may be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    Shortest,
    /// For EXPLAIN, and as the other way's twin.
    Query,
}

impl InsertPlan {
    pub fn of_constants(target: Target, constants: Constants) -> InsertPlan {
        InsertPlan { target, source: InsertInput::Constants(constants), event: Event::INSERT, conflict: None }
    }

    /// For the plan of a statement that was bound with only some of these rows.
    pub(crate) fn take_rows_from(&mut self, constants: Constants) {
        self.source = InsertInput::Constants(constants);
    }

    pub fn queries(&mut self) -> Vec<&mut QueryPlan> {
        let source = if let InsertInput::Query(plan) = &mut self.source { Some(plan) } else { None };
        source.into_iter().chain(self.conflict.iter_mut().flat_map(Conflict::queries)).collect()
    }

    pub fn constants(&self) -> Option<&Constants> {
        if let InsertInput::Constants(constants) = &self.source { Some(constants) } else { None }
    }

    pub fn query(&self) -> Option<&QueryPlan> {
        if let InsertInput::Query(plan) = &self.source { Some(plan) } else { None }
    }

    pub(crate) fn query_mut(&mut self) -> Option<&mut QueryPlan> {
        if let InsertInput::Query(plan) = &mut self.source { Some(plan) } else { None }
    }

    pub(crate) fn row(&self) -> Option<&ParameterExpressions> {
        if let InsertInput::Row(row) = &self.source { Some(row) } else { None }
    }

    pub(crate) async fn begin(&self, session: &mut Session, writer: &mut Writer) -> Result<()> {
        if self.conflict.as_ref().is_some_and(|conflict| conflict.reads_tables) {
            writer.watch_removals(session);
        }
        writer.begin(session, &self.target, std::slice::from_ref(&self.event)).await
    }

    /// It follows `begin`.
    pub(crate) async fn write(
        &self,
        session: &mut Session,
        conflict: Option<&Conflict>,
        mut stream: BoxStream<'static, Result<Changes>>,
        params: &[ScalarValue],
        writer: &mut Writer,
    ) -> Result<()> {
        if let Some(conflict) = conflict {
            let incoming = Box::pin(conflict.propose(session, &self.target.table, stream, writer)).await?;
            return Box::pin(Upsert { conflict, target: &self.target, incoming, params }.run(session, writer)).await;
        }
        while let Some(rows) = stream.next().await.transpose()? {
            writer.write(Some(session), vec![rows]).await?;
        }
        Ok(())
    }

    /// For EXPLAIN.
    pub fn node(&self) -> PlanNode {
        let mut node = PlanNode::new(Title::new("Insert").on(&self.target.table.name));
        if let Some(conflict) = &self.conflict {
            conflict.tell(&mut node);
        }
        node
    }
}

/// # Errors
/// Of planning its queries.
pub(crate) async fn prepare(
    session: &mut Session,
    bound: &BoundWrite,
    insert: &tree::Insert,
    target: Target,
    way: Way,
) -> Result<InsertPlan> {
    let mut rows = insert.rows.clone();
    if let Body::Select(select) = &mut rows.body {
        select.outputs.extend_from_slice(bound.write.drawn());
        rows.columns.extend(bound.write.drawn().iter().map(|number| number.column.clone()));
    }
    let row = || plain_row(&rows).filter(|_| way == Way::Shortest);
    let source = match session.shortcuts().attempt(Shortcut::SingleRowInserts, row) {
        Some(values) => InsertInput::Row(ParameterExpressions::new(session, values, &bound.parameters)?),
        None => {
            let query = Arc::new(bound.query(rows));
            InsertInput::Query(session.prepare(query, &LocalRelations::default()).await?)
        }
    };
    let conflict = match insert.conflict.as_ref().filter(|_| !bound.write.target.is_view) {
        Some(conflict) => Some(Box::pin(Conflict::prepare(session, bound, conflict, &target, &[])).await?),
        None => None,
    };
    Ok(InsertPlan { target, source, event: Event::INSERT.of_statement(bound), conflict })
}

/// The values of a query that has one row, if an evaluator computes them by itself.
fn plain_row(rows: &Query) -> Option<Vec<Expr>> {
    let Body::Select(select) = &rows.body else { return None };
    let values = select.outputs.iter().map(|output| output.value.clone()).collect::<Vec<_>>();
    let mut is_plain = select.from.is_none() && select.sets.is_empty() && !values.is_empty();
    rows.visit(&mut |part| {
        is_plain &= !matches!(&part.kind, ExprKind::Call(call) if call.function.place == Place::Session)
    });
    (is_plain && values.iter().all(|value| Evaluator::serves(value) && !value.needs_inlining())).then_some(values)
}

/// `constants` are the rows of a plan that has such. They are read before any trigger fires.
#[boxed]
pub async fn run(
    session: &mut Session,
    plan: &InsertPlan,
    constants: Option<RecordBatch>,
    params: &[ScalarValue],
    writer: &mut Writer,
) -> Result<()> {
    plan.begin(session, writer).await?;
    let stream = match constants {
        Some(rows) => stream::iter([Ok(Changes::inserted(rows, Progress::Proposed))]).boxed(),
        None => proposed_rows(session, plan, params).await?,
    };
    plan.write(session, plan.conflict.as_ref(), stream, params, writer).await
}

/// The rows of a plan that the binder has seen, in their stored form.
pub async fn source_rows(session: &mut Session, plan: &InsertPlan, params: &[ScalarValue]) -> Result<RowStream> {
    let rows = proposed_rows(session, plan, params).await?;
    Ok(rows.map_ok(|rows| rows.new.expect("an INSERT has new rows")).boxed())
}

async fn proposed_rows(
    session: &mut Session,
    plan: &InsertPlan,
    params: &[ScalarValue],
) -> Result<BoxStream<'static, Result<Changes>>> {
    let (table, context) = (Arc::clone(&plan.target.table), session.times()?);
    let values = match &plan.source {
        InsertInput::Constants(_) => return Err(Error::internal("constants are read from their statement")),
        InsertInput::Query(query) => {
            let rows = session.query(query, params, &Vec::new(), View::Statement).await?;
            let rows = ScatteredRows::new(&table).gather(rows);
            return Ok(rows.map(move |batch| proposed(&table, context, batch?.columns())).boxed());
        }
        InsertInput::Row(row) => row.evaluate(session, &[params]).await?,
    };
    Ok(stream::iter([proposed(&table, context, &values)]).boxed())
}

/// The columns of the table are followed by those of [`tree::Returning::drawn`].
fn proposed(table: &TableDef, context: TimeContext, columns: &[ArrayRef]) -> Result<Changes> {
    let rows = RowCoercion::new(table, context).fit_columns(columns)?;
    let drawn = carried(columns[rows.num_columns()..].to_vec())?;
    Ok(Changes { carried: drawn, ..Changes::inserted(rows, Progress::Proposed) })
}
