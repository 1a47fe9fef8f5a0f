//! Lowers expressions that belong to no query, for the `evaluator`.

use super::context::{Columns, Statement};
use super::expression::scalar;
use super::relations::Relations;
use super::value::holds;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use functions::raise;
use proto::Error;
use std::collections::HashMap;
use std::sync::Arc;
use tree::ColumnRef;
use types::PgType;

struct NoRelations;

impl Relations for NoRelations {
    fn plan(&self, _: &tree::RelationName) -> Result<LogicalPlan> {
        Err(raise(
            Error::unsupported("a subquery in an expression that is computed without a query")
                .hint("Put the subquery into a function, or compute its value in a statement of its own."),
        ))
    }
}

/// The schema of the inputs, and the expressions over it.
pub(crate) fn expressions(
    exprs: &[tree::Expr],
    inputs: &[tree::Column],
    config: &Arc<ConfigOptions>,
) -> Result<(DFSchemaRef, Vec<Expr>)> {
    let (schema, columns) = schema_of(inputs.iter().map(|input| (input.id, &input.ty)))?;
    let exprs = {
        let statement = Statement::new(&NoRelations, config);
        let context = statement.outermost().over_columns(&schema, &columns);
        exprs.iter().map(|expr| context.expr(expr)).collect::<Result<_>>()?
    };
    Ok((Arc::new(schema), exprs))
}

/// For tests: lowers an expression whose columns are numbered from 0 and have these types.
///
/// # Errors
/// If it cannot be lowered, or its values would not be of its declared type.
#[doc(hidden)]
pub fn check_type(expr: &tree::Expr, inputs: &[PgType]) -> Result<()> {
    let (schema, columns) = schema_of(inputs.iter().enumerate().map(|(at, ty)| (ColumnRef(at as u32), ty)))?;
    let config = Arc::clone(functions::options::config(&definitions::Settings::default()).options());
    let statement = Statement::new(&NoRelations, &config);
    let value = scalar::expression(expr, &statement.outermost().over_columns(&schema, &columns))?;
    let computed = value.expr.get_type(&schema)?;
    match computed == *value.data_type() && holds(&computed, &expr.ty) {
        true => Ok(()),
        false => Err(raise(Error::internal(format!("the result is a {computed}, and not a {}", expr.ty)))),
    }
}

fn schema_of<'a>(inputs: impl Iterator<Item = (ColumnRef, &'a PgType)> + Clone) -> Result<(DFSchema, Columns)> {
    let fields = inputs.clone().map(|(id, ty)| ty.field(&format!("c{}", id.0), true));
    let schema = DFSchema::from_unqualified_fields(fields.collect(), HashMap::new())?;
    let columns = inputs.map(|(id, _)| id).zip(schema.columns().into_iter().map(Expr::Column)).collect();
    Ok((schema, columns))
}
