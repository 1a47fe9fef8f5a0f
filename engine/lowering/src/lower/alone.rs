//! Lowers expressions that belong to no query, for the `evaluator`.

use super::context::{Columns, Statement};
use super::relations::Relations;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::raise;
use proto::Error;
use std::collections::HashMap;
use std::sync::Arc;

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
    let fields = inputs.iter().map(|input| input.ty.field(&format!("c{}", input.id.0), true));
    let schema = DFSchema::from_unqualified_fields(fields.collect(), HashMap::new())?;
    let columns = inputs.iter().map(|input| input.id).zip(schema.columns().into_iter().map(Expr::Column));
    let columns = columns.collect::<Columns>();
    let exprs = {
        let statement = Statement::new(&NoRelations, config);
        let context = statement.outermost().over_columns(&schema, &columns);
        exprs.iter().map(|expr| context.expr(expr)).collect::<Result<_>>()?
    };
    Ok((Arc::new(schema), exprs))
}
