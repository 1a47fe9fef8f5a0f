//! Gives the names of a union's columns to its new first input, after the former one was left out for having no rows.
//! ```text
//! SELECT a FROM t WHERE false UNION ALL SELECT b FROM u UNION ALL SELECT c FROM v
//! Union (u.b), (v.c)   =>   Union (u.b AS a), (v.c)
//! ```
//! It is valid when the union still has its former schema, since its inputs are matched by position.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::optimizer::OptimizerConfig;
use std::sync::Arc;

pub fn restore_union_names(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Union(mut union) = plan else { return Ok(Transformed::no(plan)) };
    let first = union.inputs[0].schema();
    if first.fields().iter().zip(union.schema.fields()).all(|(own, wanted)| own.name() == wanted.name()) {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }
    let named = first.columns().into_iter().zip(union.schema.fields());
    let named = named.map(|(column, wanted)| Expr::Column(column).alias(wanted.name())).collect();
    union.inputs[0] = Arc::new(LogicalPlan::Projection(Projection::try_new(named, Arc::clone(&union.inputs[0]))?));
    Ok(Transformed::yes(LogicalPlan::Union(union)))
}
