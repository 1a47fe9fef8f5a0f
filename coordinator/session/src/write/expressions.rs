//! Expressions over rows that are not stored yet: defaults, generated columns, checks, policies. An evaluator computes them, or
//! a query if they have sub-queries.

use super::renewal::{Basis, bound};
use crate::Session;
use crate::host::served;
use crate::query::{self, QueryPlan};
use crate::relations::{LocalRelations, StatementRelations};
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, UInt32Array, new_empty_array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::{FieldRef, Int64Type, Schema};
use binder::{BoundQuery, inline_expression};
use definitions::{ColumnDef, TableDef};
use futures::TryStreamExt;
use lowering::{Evaluator, Surroundings};
use planner::Relation;
use proto::{Error, Result};
use resources::Spool;
use std::sync::Arc;
use tree::{Builder, Column, Expr, ExprKind, FromItem, RelationName, Stored, StoredColumn};
use types::PgType;

/// The name of a row's number. No column of a table can have it.
pub(super) const NUMBER: &str = "\0n";

/// It is valid for one statement.
pub(crate) struct RowExpressions {
    compiled: Arc<Compiled>,
    surroundings: Surroundings,
    /// The host lives as long as these.
    relations: Arc<StatementRelations>,
}

struct Compiled {
    exprs: Vec<Expr>,
    inputs: Vec<Column>,
    method: Method,
    /// Of the routines that it calls, if there are any.
    basis: Option<Basis>,
}

#[expect(clippy::large_enum_variant, reason = "kept behind one Arc")]
enum Method {
    Evaluator(Arc<Evaluator>),
    /// It gives the number of each row, and then the values.
    Query(QueryPlan),
}

impl RowExpressions {
    /// The columns of the rows are the `inputs`, by position.
    ///
    /// # Errors
    /// For what the engine cannot compute, and of the rights on what the expressions read and call.
    pub async fn new(session: &mut Session, exprs: &[Expr], inputs: &[Column]) -> Result<RowExpressions> {
        let (method, basis) = match exprs.iter().all(Evaluator::serves) {
            true => evaluator(session, exprs, inputs).await?,
            false => (Method::Query(Box::pin(planned(session, exprs, inputs)).await?), None),
        };
        let compiled = Compiled { exprs: exprs.to_vec(), inputs: inputs.to_vec(), method, basis };
        RowExpressions::for_statement(session, Arc::new(compiled)).await
    }

    /// Definitions of a table, over its rows.
    ///
    /// # Errors
    /// As `new`; `55000` for one that could not be upgraded.
    pub async fn of_table(session: &mut Session, table: &TableDef, stored: &[&Stored]) -> Result<RowExpressions> {
        let inputs = row_of(table, &mut Builder::default());
        let column = |read: StoredColumn| {
            let at = table.columns.iter().position(|column| column.id == read.id);
            inputs[at.expect("a definition reads the columns of its table")].read()
        };
        let exprs = stored.iter().map(|stored| stored.over(&column)).collect::<Result<Vec<_>>>()?;
        RowExpressions::new(session, &exprs, &inputs).await
    }

    /// The same for a later statement of the session.
    pub async fn again(&self, session: &mut Session) -> Result<RowExpressions> {
        let Compiled { exprs, inputs, basis, .. } = &*self.compiled;
        match basis {
            Some(basis) if !basis.holds(session).await? => Box::pin(RowExpressions::new(session, exprs, inputs)).await,
            _ => RowExpressions::for_statement(session, Arc::clone(&self.compiled)).await,
        }
    }

    async fn for_statement(session: &mut Session, compiled: Arc<Compiled>) -> Result<RowExpressions> {
        let catalog = session.catalog().await;
        let (context, relations) = query::context(session, &catalog, &LocalRelations::default()).await?;
        Ok(RowExpressions { compiled, surroundings: session.server.engine.surroundings(&context), relations })
    }

    /// Whether computing them may read tables.
    pub fn run_queries(&self) -> bool {
        match &self.compiled.method {
            Method::Evaluator(evaluator) => evaluator.calls_session(),
            Method::Query(_) => true,
        }
    }

    /// A column for each expression, in the order of the rows.
    ///
    /// # Errors
    /// Of computing them.
    pub async fn values(&self, session: &mut Session, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        match &self.compiled.method {
            _ if rows.num_rows() == 0 => {
                Ok(self.compiled.exprs.iter().map(|it| new_empty_array(&it.ty.arrow())).collect())
            }
            Method::Evaluator(evaluator) if evaluator.calls_session() => {
                let (evaluator, rows, around) = (Arc::clone(evaluator), rows.clone(), self.surroundings.clone());
                let work = semantics::host::blocking(move || evaluator.evaluate(&rows, &around));
                Box::pin(served(session, &self.relations, work)).await
            }
            Method::Evaluator(evaluator) => evaluator.evaluate(rows, &self.surroundings),
            Method::Query(plan) => Box::pin(queried(session, plan, &self.compiled.inputs, rows)).await,
        }
    }

    /// As `values`, where no session is at hand.
    ///
    /// # Errors
    /// Also `0A000` for a function that needs the session.
    pub fn values_alone(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        match &self.compiled.method {
            Method::Evaluator(evaluator) => evaluator.evaluate(rows, &self.surroundings),
            Method::Query(_) => Err(Error::unsupported("a subquery in an expression that is computed without a query")
                .hint("Put the subquery into a function, or compute its value in a statement of its own.")),
        }
    }
}

async fn evaluator(session: &mut Session, exprs: &[Expr], inputs: &[Column]) -> Result<(Method, Option<Basis>)> {
    let (mut exprs, mut basis) = (exprs.to_vec(), None);
    if exprs.iter().any(calls_routine) {
        let inlined =
            bound(session, |environment| exprs.iter_mut().try_for_each(|expr| inline_expression(expr, environment)));
        basis = Some(inlined.await?.1);
    }
    Ok((Method::Evaluator(Arc::new(Evaluator::new(&exprs, inputs, &session.settings())?)), basis))
}

pub(super) fn calls_routine(expr: &Expr) -> bool {
    let mut found = false;
    expr.visit(&mut |part| found |= matches!(&part.kind, ExprKind::Call(call) if call.function.routine().is_some()));
    found
}

async fn planned(session: &mut Session, exprs: &[Expr], inputs: &[Column]) -> Result<QueryPlan> {
    let mut builder = Builder::after(inputs);
    let number = builder.column(NUMBER, PgType::Int8);
    let values = [&[number.read()], exprs].concat();
    let from = FromItem::relation("rows", RelationName::INCOMING, [inputs, &[number]].concat());
    let query = BoundQuery::of(builder.select(values, Some(from), None));
    let own = incoming(numbered(&RecordBatch::new_empty(schema_of(inputs)), 0)?);
    query::prepare_bindable(session, Arc::new(query), &own).await
}

async fn queried(
    session: &mut Session,
    plan: &QueryPlan,
    inputs: &[Column],
    rows: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    let options = arrow::array::RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
    let rows = RecordBatch::try_new_with_options(schema_of(inputs), rows.columns().to_vec(), &options);
    let own = incoming(numbered(&rows.map_err(internal)?, 0)?);
    let batches: Vec<RecordBatch> = query::rows_with(session, plan, &[], &own).await?.1.try_collect().await?;
    let first = batches.first().ok_or_else(|| Error::internal("rows came back without their values"))?;
    let mut all = concat_batches(&first.schema(), &batches).map_err(internal)?;
    let places = numbers(&all)?.values().to_vec();
    if !places.is_sorted() {
        let mut order = (0..places.len() as u32).collect::<Vec<_>>();
        order.sort_unstable_by_key(|row| places[*row as usize]);
        all = take_record_batch(&all, &UInt32Array::from(order)).map_err(internal)?;
    }
    Ok(all.columns()[1..].to_vec())
}

/// Columns that stand for those of the table.
pub(crate) fn row_of(table: &TableDef, builder: &mut Builder) -> Vec<Column> {
    table.columns.iter().map(|column: &ColumnDef| builder.column(&column.name, column.ty.clone())).collect()
}

/// The fields are numbered, since the names of columns may repeat.
pub(super) fn schema_of(columns: &[Column]) -> Arc<Schema> {
    let fields = columns.iter().enumerate().map(|(at, column)| column.ty.field(&format!("c{at}"), true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

pub(super) fn incoming(rows: RecordBatch) -> LocalRelations {
    vec![(RelationName::INCOMING, Relation::Rows(rows))]
}

pub(super) fn spooled(schema: Arc<Schema>, rows: &Spool) -> LocalRelations {
    vec![(RelationName::INCOMING, Relation::Spooled { schema, rows: Arc::new(rows.clone()) })]
}

/// The rows with their numbers after them, which begin at `first`.
pub(super) fn numbered(rows: &RecordBatch, first: i64) -> Result<RecordBatch> {
    let nullable = |field: &FieldRef| field.as_ref().clone().with_nullable(true);
    let mut fields = rows.schema().fields().iter().map(nullable).collect::<Vec<_>>();
    fields.push(PgType::Int8.field(NUMBER, false));
    let mut columns = rows.columns().to_vec();
    columns.push(Arc::new(Int64Array::from_iter_values(first..first + rows.num_rows() as i64)));
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(internal)
}

/// The first column of what a query over `numbered` rows has found.
pub(super) fn numbers(found: &RecordBatch) -> Result<&Int64Array> {
    let numbers = found.column(0).as_primitive_opt::<Int64Type>();
    numbers.ok_or_else(|| Error::internal("a row came without its number"))
}

pub(super) fn internal(error: arrow::error::ArrowError) -> Error {
    Error::internal(error.to_string())
}
