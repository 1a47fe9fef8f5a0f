//! Keeps the SQL types of the NULLs that DataFusion puts in place of the empty side of an outer join, which have only Arrow types.
//! ```text
//! SELECT b.doc FROM a LEFT JOIN (SELECT doc FROM t WHERE false) b ON true
//! Left join a, (no rows)   =>   Projection a.*, NULL::jsonb AS doc
//! ```
//! It is valid when DataFusion's rule has replaced the join by a projection.

use crate::rewrites::rule::LogicalRule;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;

pub fn keep_null_types(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let is_outer_join = matches!(&plan, LogicalPlan::Join(join) if join.join_type.is_outer());
    let mut rewritten = inner.rewrite(plan, config)?;
    if is_outer_join && let LogicalPlan::Projection(projection) = &mut rewritten.data {
        for (expr, field) in projection.expr.iter_mut().zip(projection.schema.fields()) {
            // The columns of the other side have no alias.
            if let Expr::Alias(null) = expr {
                let metadata = FieldMetadata::new_from_field(field);
                *null.expr = Expr::Literal(ScalarValue::try_from(field.data_type())?, Some(metadata));
            }
        }
    }
    Ok(rewritten)
}
