//! DataFusion computes equal parts of expressions once. It takes a `timestamp` constant for equal to a `timestamptz` with the same
//! microseconds, so a plan with such a pair is left as it is.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::common_subexpr_eliminate::CommonSubexprEliminate;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::collections::HashMap;

#[derive(Debug, Default)]
pub(super) struct CommonParts(CommonSubexprEliminate);

impl OptimizerRule for CommonParts {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut is_zoned = HashMap::new();
        let mut look = |part: &Expr| match part {
            Expr::Literal(ScalarValue::TimestampMicrosecond(us, zone), _)
                if is_zoned.insert(*us, zone.is_some()) == Some(zone.is_none()) =>
            {
                Ok(TreeNodeRecursion::Stop)
            }
            _ => Ok(TreeNodeRecursion::Continue),
        };
        match plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut look)))? {
            TreeNodeRecursion::Stop => Ok(Transformed::no(plan)),
            _ => self.0.rewrite(plan, config),
        }
    }
}
