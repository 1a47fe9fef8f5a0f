//! Expressions over rows that are not stored yet: defaults, generated columns, checks, policies. An evaluator computes them, or
//! a query if they have sub-queries.

use crate::assign::{internal, taken};
use crate::basis::{Basis, bound};
use crate::context::{LocalRelations, QueryPlan, Scope, Session, View};
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, new_empty_array};
use arrow::compute::{concat_batches, sort_to_indices};
use arrow::datatypes::{FieldRef, Int64Type, Schema};
use binder::{BoundQuery, inline_expression};
use datafusion::scalar::ScalarValue;
use definitions::{ColumnDef, TableDef};
use functions::error::to_error;
use futures::TryStreamExt;
use lowering::Evaluator;
use planner::Relation;
use proto::{Error, Result, boxed};
use resources::Spool;
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::{Builder, Column, Expr, ExprKind, FromItem, RelationName, Stored, StoredColumn, Volatility};
use types::PgType;

/// The name of a row's number. No column of a table can have it.
pub(crate) const NUMBER: &str = "\0n";

/// It is valid for one statement.
#[derive(Clone)]
pub struct RowExpressions {
    compiled: Arc<Compiled>,
    scope: Scope,
}

struct Compiled {
    exprs: Vec<Expr>,
    inputs: Vec<Column>,
    method: Method,
    /// Of the routines that it calls, if there are any.
    basis: Option<Basis>,
}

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
    #[boxed]
    pub async fn new(session: &mut Session, exprs: &[Expr], inputs: &[Column]) -> Result<RowExpressions> {
        let (method, basis) = match exprs.iter().all(Evaluator::serves) {
            true => evaluator(session, exprs, inputs).await?,
            false => (Method::Query(Box::pin(planned(session, exprs, inputs)).await?), None),
        };
        let compiled = Compiled { exprs: exprs.to_vec(), inputs: inputs.to_vec(), method, basis };
        Ok(RowExpressions { compiled: Arc::new(compiled), scope: session.scope().await? })
    }

    /// Definitions of a table, over its rows.
    ///
    /// # Errors
    /// As `new`; `55000` for one that could not be upgraded.
    #[boxed]
    pub async fn of_table(session: &mut Session, table: &TableDef, stored: &[&Stored]) -> Result<RowExpressions> {
        let inputs = row_of(table, &mut Builder::default());
        let exprs = stored.iter().map(|stored| stored.over(&reader(table, &inputs))).collect::<Result<Vec<_>>>()?;
        RowExpressions::new(session, &exprs, &inputs).await
    }

    /// Makes them valid for a later statement of the session.
    pub(crate) async fn renew(&mut self, session: &mut Session) -> Result<()> {
        let scope = session.scope().await?;
        self.renew_in(session, scope).await
    }

    /// As `renew`, with that statement's scope.
    pub(crate) async fn renew_in(&mut self, session: &mut Session, scope: Scope) -> Result<()> {
        let Compiled { exprs, inputs, basis, .. } = &*Arc::clone(&self.compiled);
        match basis {
            Some(basis) if !basis.holds(session).await? => *self = RowExpressions::new(session, exprs, inputs).await?,
            _ => self.scope = scope,
        }
        Ok(())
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
    /// Of computing them; `0A000` for what needs a session if there is none.
    #[boxed]
    pub async fn values(&self, session: Option<&mut Session>, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        match (&self.compiled.method, session) {
            _ if rows.num_rows() == 0 => {
                Ok(self.compiled.exprs.iter().map(|it| new_empty_array(&it.ty.arrow())).collect())
            }
            (Method::Evaluator(evaluator), Some(session)) if evaluator.calls_session() => {
                let (evaluator, rows, around) = (Arc::clone(evaluator), rows.clone(), self.scope.around.clone());
                let work = semantics::host::blocking(move || evaluator.evaluate(&rows, &around));
                session.serve(&self.scope, Box::pin(work)).await
            }
            (Method::Evaluator(evaluator), _) => evaluator.evaluate(rows, &self.scope.around),
            (Method::Query(plan), Some(session)) => queried(session, plan, &self.compiled.inputs, rows).await,
            (Method::Query(_), None) => {
                Err(Error::unsupported("a subquery in an expression that is computed without a query")
                    .hint("Put the subquery into a function, or compute its value in a statement of its own."))
            }
        }
    }
}

async fn evaluator(session: &mut Session, exprs: &[Expr], inputs: &[Column]) -> Result<(Method, Option<Basis>)> {
    let (mut exprs, mut basis) = (exprs.to_vec(), None);
    if exprs.iter().any(Expr::needs_inlining) {
        let inlined =
            bound(session, |environment| exprs.iter_mut().try_for_each(|expr| inline_expression(expr, environment)));
        basis = Some(inlined.await?.1);
    }
    let evaluator = session.server().engine.evaluators.compiled(&exprs, inputs, &session.settings())?;
    Ok((Method::Evaluator(evaluator), basis))
}

async fn planned(session: &mut Session, exprs: &[Expr], inputs: &[Column]) -> Result<QueryPlan> {
    let mut builder = Builder::after(inputs);
    let number = builder.column(NUMBER, PgType::Int8);
    let values = [&[number.read()], exprs].concat();
    let from = FromItem::relation("rows", RelationName::INCOMING, [inputs, &[number]].concat());
    let query = BoundQuery::of(builder.select(values, Some(from), None));
    let own = incoming(numbered(&RecordBatch::new_empty(schema_of(inputs)), 0)?);
    session.prepare(Arc::new(query), &own).await
}

async fn queried(
    session: &mut Session,
    plan: &QueryPlan,
    inputs: &[Column],
    rows: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    let rows = proto::batch_of(schema_of(inputs), rows.columns().to_vec(), rows.num_rows());
    let own = incoming(numbered(&rows.map_err(internal)?, 0)?);
    let batches: Vec<RecordBatch> = session.query(plan, &[], &own, View::Statement).await?.try_collect().await?;
    let first = batches.first().ok_or_else(|| Error::internal("rows came back without their values"))?;
    let mut all = concat_batches(&first.schema(), &batches).map_err(internal)?;
    if !numbers(&all)?.values().is_sorted() {
        all = taken(&all, &sort_to_indices(all.column(0), None, None).map_err(internal)?)?;
    }
    Ok(all.columns()[1..].to_vec())
}

/// Columns that stand for those of the table.
pub(crate) fn row_of(table: &TableDef, builder: &mut Builder) -> Vec<Column> {
    table.columns.iter().map(|column: &ColumnDef| builder.column(&column.name, column.ty.clone())).collect()
}

/// Reads a column that a definition of the table names from `row`.
pub(crate) fn reader(table: &TableDef, row: &[Column]) -> impl Fn(StoredColumn) -> Expr {
    |column| row[table.position(column.id).expect("a definition reads the columns of its table")].read()
}

/// Expressions that read only the parameters of their statement.
pub(crate) struct ParameterExpressions {
    /// It computes the immutable expressions first, as PostgreSQL does. If one fails, no number is drawn from a sequence.
    evaluator: Evaluator,
    /// Where the evaluator has each expression.
    positions: Vec<usize>,
    /// Those that it reads, and their positions among all. The parameters of a routine's statement are all its variables.
    parameters: Arc<Schema>,
    read: Vec<usize>,
    pub is_volatile: bool,
}

impl ParameterExpressions {
    pub fn new(session: &Session, mut values: Vec<Expr>, parameters: &[PgType]) -> Result<ParameterExpressions> {
        let (mut builder, mut inputs) = (Builder::default(), BTreeMap::<usize, Column>::new());
        for value in &mut values {
            value.visit_mut(&mut |part| {
                if let ExprKind::Parameter(at) = part.kind {
                    let input = inputs.entry(at).or_insert_with(|| builder.column("parameter", parameters[at].clone()));
                    *part = input.read();
                }
            });
        }
        let (read, inputs): (Vec<usize>, Vec<Column>) = inputs.into_iter().unzip();
        let is_volatile = values.iter().any(|value| value.volatility() == Volatility::Volatile);
        let mut ordered = Vec::from_iter(values.into_iter().enumerate());
        ordered.sort_by_cached_key(|(_, value)| value.volatility() != Volatility::Immutable);
        let mut positions = Vec::from_iter(0..ordered.len());
        positions.sort_by_key(|at| ordered[*at].0);
        let values = Vec::from_iter(ordered.into_iter().map(|(_, value)| value));
        let evaluator = Evaluator::new(&values, &inputs, &session.settings())?;
        Ok(ParameterExpressions { evaluator, positions, parameters: schema_of(&inputs), read, is_volatile })
    }

    /// Returns a column for each expression, with a row for each list of parameters.
    pub async fn evaluate(&self, session: &mut Session, all: &[&[ScalarValue]]) -> Result<Vec<ArrayRef>> {
        let mut inputs = Vec::with_capacity(self.parameters.fields().len());
        for (&at, field) in self.read.iter().zip(self.parameters.fields().iter()) {
            let values = all.iter().map(|params| match params[at].data_type() == *field.data_type() {
                true => Ok(params[at].clone()),
                false => params[at].cast_to(field.data_type()),
            });
            let column = values.collect::<Result<Vec<_>, _>>().and_then(|values| match &values[..] {
                [only] => only.to_array(),
                _ => ScalarValue::iter_to_array(values),
            });
            inputs.push(column.map_err(to_error)?);
        }
        let inputs = proto::batch_of(Arc::clone(&self.parameters), inputs, all.len()).map_err(internal)?;
        let values = self.evaluator.evaluate(&inputs, &session.scope().await?.around)?;
        Ok(self.positions.iter().map(|at| Arc::clone(&values[*at])).collect())
    }
}

/// The fields are numbered, since the names of columns may repeat.
pub fn schema_of(columns: &[Column]) -> Arc<Schema> {
    let fields = columns.iter().enumerate().map(|(at, column)| column.ty.field(&format!("c{at}"), true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

pub(crate) fn incoming(rows: RecordBatch) -> LocalRelations {
    vec![(RelationName::INCOMING, Relation::Rows(rows))]
}

pub(crate) fn spooled(schema: Arc<Schema>, rows: &Spool) -> LocalRelations {
    vec![(RelationName::INCOMING, Relation::Spooled { schema, rows: Arc::new(rows.clone()) })]
}

/// The rows with their numbers after them, which begin at `first`.
pub(crate) fn numbered(rows: &RecordBatch, first: i64) -> Result<RecordBatch> {
    let nullable = |field: &FieldRef| field.as_ref().clone().with_nullable(true);
    let mut fields = rows.schema().fields().iter().map(nullable).collect::<Vec<_>>();
    fields.push(PgType::Int8.field(NUMBER, false));
    let mut columns = rows.columns().to_vec();
    columns.push(Arc::new(Int64Array::from_iter_values(first..first + rows.num_rows() as i64)));
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(internal)
}

/// The first column of what a query over `numbered` rows has found.
pub(crate) fn numbers(found: &RecordBatch) -> Result<&Int64Array> {
    let numbers = found.column(0).as_primitive_opt::<Int64Type>();
    numbers.ok_or_else(|| Error::internal("a row came without its number"))
}
