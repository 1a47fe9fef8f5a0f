//! INSERT: its source yields every column of the table, in its order and of its type. The batches go straight to the
//! transaction, or through `conflict`. VALUES of constants need no binder (`constants`), and a single row needs no query.

use super::assign::RowCoercion;
use super::computed::{RowRules, begin, inserted, refer};
use super::conflict::{Conflict, Upsert};
use super::constants::{Constants, Rows, rows_count};
use super::expressions::{calls_routine, internal, schema_of};
use super::returning::Returned;
use super::row_checks::RowChecks;
use super::target::Target;
use super::triggers::Event;
use crate::Session;
use crate::query::{self, QueryPlan};
use crate::relations::LocalRelations;
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use binder::BoundWrite;
use catalog::row_security::Clause;
use cluster::ingest::ScatteredRows;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use definitions::policy::PolicyCommand;
use functions::error::to_error;
use futures::{StreamExt, stream};
use lowering::Evaluator;
use planner::{PlanNode, Title};
use proto::{Error, Result};
use service::RowStream;
use std::convert::Infallible;
use std::sync::Arc;
use syntax::ast::Insert;
use tree::signatures::Place;
use tree::{Body, Builder, Expr, ExprKind, Query};
use types::PgType;

pub struct InsertPlan {
    pub target: Target,
    source: Source,
    conflict: Option<Conflict>,
}

#[expect(clippy::large_enum_variant, reason = "kept behind one Arc")]
enum Source {
    Constants(Constants),
    /// One row. The inputs of its expressions are the parameters, which have this schema.
    Row(Evaluator, SchemaRef),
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
        InsertPlan { target, source: Source::Constants(constants), conflict: None }
    }

    pub fn queries(&self) -> Vec<&QueryPlan> {
        self.query().into_iter().chain(self.conflict.iter().flat_map(Conflict::queries)).collect()
    }

    /// For other sessions too.
    pub fn shared(self) -> Option<InsertPlan> {
        let source = match self.source {
            Source::Query(plan) => Source::Query(plan.shared()?),
            other => other,
        };
        let conflict = match self.conflict {
            Some(conflict) => Some(conflict.shared()?),
            None => None,
        };
        Some(InsertPlan { source, conflict, ..self })
    }

    pub fn may_conflict(&self) -> bool {
        self.conflict.is_some()
    }

    /// Whether ON CONFLICT looked for rows of this key.
    pub fn looked_for(&self, key: &str) -> bool {
        self.conflict.as_ref().is_some_and(|conflict| conflict.arbitrates(key))
    }

    pub fn constants(&self) -> Option<&Constants> {
        match &self.source {
            Source::Constants(constants) => Some(constants),
            Source::Row(..) | Source::Query(_) => None,
        }
    }

    /// `None` without one.
    pub fn query(&self) -> Option<&QueryPlan> {
        match &self.source {
            Source::Constants(_) | Source::Row(..) => None,
            Source::Query(plan) => Some(plan),
        }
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
pub(super) async fn prepare(
    session: &mut Session,
    bound: &BoundWrite,
    insert: &tree::Insert,
    target: Target,
    way: Way,
) -> Result<InsertPlan> {
    let source = match plain_row(&insert.rows).filter(|_| way == Way::Shortest) {
        Some(values) => row_source(session, values, &bound.parameters)?,
        None => {
            let query = Arc::new(bound.query(insert.rows.clone()));
            Source::Query(query::prepare_bindable(session, query, &LocalRelations::default()).await?)
        }
    };
    let conflict = match &insert.conflict {
        Some(conflict) => Some(Box::pin(Conflict::prepare(session, bound, conflict, &target)).await?),
        None => None,
    };
    Ok(InsertPlan { target, source, conflict })
}

/// The values of a query that has one row, if an evaluator computes them by itself.
fn plain_row(rows: &Query) -> Option<Vec<Expr>> {
    let Body::Select(select) = &rows.body else { return None };
    let values = select.outputs.iter().map(|output| output.value.clone()).collect::<Vec<_>>();
    let mut is_plain = select.from.is_none() && select.sets.is_empty() && !values.is_empty();
    rows.visit(&mut |part| {
        is_plain &= !matches!(&part.kind, ExprKind::Call(call) if call.function.place == Place::Session)
    });
    (is_plain && values.iter().all(|value| Evaluator::serves(value) && !calls_routine(value))).then_some(values)
}

fn row_source(session: &Session, mut values: Vec<Expr>, parameters: &[PgType]) -> Result<Source> {
    let mut builder = Builder::default();
    let inputs = parameters.iter().map(|ty| builder.column("parameter", ty.clone())).collect::<Vec<_>>();
    for value in &mut values {
        let Ok(()) = value.rewrite::<Infallible>(&mut |part| {
            if let ExprKind::Parameter(at) = part.kind {
                *part = inputs[at].read();
            }
            Ok(true)
        });
    }
    Ok(Source::Row(Evaluator::new(&values, &inputs, &session.settings())?, schema_of(&inputs)))
}

/// `written` is the statement, which a plan of constants needs.
///
/// # Errors
/// Of the source and of the nodes; the transaction is then to be rolled back.
pub(super) async fn run(
    session: &mut Session,
    written: Option<&Insert>,
    plan: &InsertPlan,
    params: &[ScalarValue],
    returned: &mut Returned,
) -> Result<u64> {
    let Source::Constants(constants) = &plan.source else {
        return Box::pin(run_bound(session, plan, params, returned)).await;
    };
    let rows = constant_rows(session, written, plan, constants, params)?;
    let rules = RowRules::of(session, &plan.target.table, Some(&Event::INSERT)).await?;
    begin(session, rules.as_ref()).await?;
    let checks = RowChecks::of(session, &plan.target, PolicyCommand::Insert).await?;
    let mut count = 0;
    for rows in in_turn(rules.as_ref(), &rows) {
        let rows = inserted(session, rules.as_ref(), rows).await?;
        checks.check(session, &rows).await?;
        refer(rules.as_ref(), &rows)?;
        count += store(session, &plan.target.table, rows).await?;
        session.fired.lock().has_unstored_rows = false;
    }
    Ok(count)
}

/// One by one where a trigger is to see those before; else all at once.
fn in_turn(rules: Option<&Arc<RowRules>>, rows: &RecordBatch) -> Vec<RecordBatch> {
    match rules.is_some_and(|rules| rules.triggers().see_earlier_rows()) {
        true => (0..rows.num_rows()).map(|at| rows.slice(at, 1)).collect(),
        false => vec![rows.clone()],
    }
}

/// All of the statement's rows: a value that does not fit is found before any row is on its way.
fn constant_rows(
    session: &Session,
    written: Option<&Insert>,
    plan: &InsertPlan,
    constants: &Constants,
    params: &[ScalarValue],
) -> Result<RecordBatch> {
    let insert = written.ok_or_else(|| Error::internal("a plan of constants is run without its statement"))?;
    let table = &plan.target.table;
    let context = session.times()?;
    let mut rows = Rows::new(table, context, rows_count(insert));
    constants.append(insert, table, params, &mut rows)?;
    rows.take(RowCoercion::new(table, context).schema())
}

pub(super) async fn store(session: &mut Session, table: &TableDef, rows: RecordBatch) -> Result<u64> {
    let transaction = session.transaction();
    let mut transaction = transaction.lock().await;
    let count = transaction.write(table, rows).await?;
    if table.checks_keys() {
        transaction.flush().await?;
    }
    Ok(count)
}

async fn source_rows(session: &mut Session, plan: &InsertPlan, params: &[ScalarValue]) -> Result<RowStream> {
    let (evaluator, schema) = match &plan.source {
        Source::Constants(_) => return Err(Error::internal("constants are read from their statement")),
        Source::Query(query) => {
            let (_, rows) = query::rows(session, query, params).await?;
            return Ok(ScatteredRows::new(&plan.target.table).gather(rows));
        }
        Source::Row(evaluator, schema) => (evaluator, schema),
    };
    let inputs = params.iter().zip(schema.fields()).map(|(value, field)| value.cast_to(field.data_type())?.to_array());
    let inputs = inputs.collect::<datafusion::common::Result<_>>().map_err(to_error)?;
    let one = RecordBatchOptions::new().with_row_count(Some(1));
    let inputs = RecordBatch::try_new_with_options(Arc::clone(schema), inputs, &one).map_err(internal)?;
    let catalog = session.catalog().await;
    let (context, _) = query::context(session, &catalog, &LocalRelations::default()).await?;
    let values = evaluator.evaluate(&inputs, &session.server.engine.surroundings(&context))?;
    let row = RecordBatch::try_new(RowCoercion::new(&plan.target.table, session.times()?).schema(), values);
    Ok(stream::iter([row.map_err(internal)]).boxed())
}

async fn run_bound(
    session: &mut Session,
    plan: &InsertPlan,
    params: &[ScalarValue],
    returned: &mut Returned,
) -> Result<u64> {
    let table = &plan.target.table;
    let transaction = session.transaction();
    let rules = RowRules::of(session, table, Some(&Event::INSERT)).await?;
    begin(session, rules.as_ref()).await?;

    // Policies judge each row that is proposed, and check options only those that are inserted.
    let checks = RowChecks::of_policies(session, &plan.target, PolicyCommand::Insert, Clause::Check).await?;
    let check_options = RowChecks::of_views(session, &plan.target).await?;
    let mut stream = source_rows(session, plan, params).await?;
    let coercion = RowCoercion::new(table, session.times()?);
    if let Some(conflict) = &plan.conflict {
        let mut incoming = session.spool();
        while let Some(batch) = stream.next().await {
            let rows = inserted(session, rules.as_ref(), coercion.fit(&batch?)?).await?;
            checks.check(session, &rows).await?;
            conflict.propose(session, table, rows, &mut incoming).await?;
        }
        drop(stream);
        let upsert = Upsert { conflict, target: &plan.target, rules, check_options, incoming, params };
        return upsert.run(session, returned).await;
    }
    let mut rows = 0;
    while let Some(batch) = stream.next().await {
        for batch in in_turn(rules.as_ref(), &coercion.fit(&batch?)?) {
            let batch = inserted(session, rules.as_ref(), batch).await?;
            checks.check(session, &batch).await?;
            check_options.check(session, &batch).await?;
            refer(rules.as_ref(), &batch)?;
            returned.push_inserted(&batch, |_| false)?;
            rows += transaction.lock().await.write(table, batch).await?;
            session.fired.lock().has_unstored_rows = false;
        }
    }
    if table.checks_keys() {
        transaction.lock().await.flush().await?;
    }
    Ok(rows)
}

/// The rows that a statement is about to store, on whichever way it was planned.
#[cfg(test)]
pub(super) async fn values_both_ways(
    session: &mut Session,
    insert: Option<&Insert>,
    plan: &InsertPlan,
    params: &[ScalarValue],
) -> Result<RecordBatch> {
    if let Some(constants) = plan.constants() {
        return constant_rows(session, insert, plan, constants, params);
    }
    let mut stream = source_rows(session, plan, params).await?;
    let coercion = RowCoercion::new(&plan.target.table, session.times()?);
    let mut batches = Vec::new();
    while let Some(batch) = stream.next().await {
        batches.push(coercion.fit(&batch?)?);
    }
    super::concat(&coercion.schema(), &batches)
}
