//! DataFusion's push-down of filters, but for volatile conditions. `HAVING random() < 0.1` is to choose among groups: below the
//! grouping it would choose among their rows, and the counts would be wrong.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct PushDownStableFilters(PushDownFilter);

impl OptimizerRule for PushDownStableFilters {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let (mut conditions, mut input) = (Vec::new(), &plan);
        while let LogicalPlan::Filter(filter) = input {
            conditions.splice(..0, split_conjunction(&filter.predicate));
            input = &filter.input;
        }
        if let LogicalPlan::Join(join) = input
            && join.filter.iter().flat_map(split_conjunction).any(|condition| stays_above(input, condition))
        {
            return Ok(Transformed::no(plan));
        }
        let (staying, others) = conditions.into_iter().partition::<Vec<_>, _>(|it| stays_above(input, it));
        let Some(staying) = conjunction(staying.into_iter().cloned()) else { return self.0.rewrite(plan, config) };
        let Some(others) = conjunction(others.into_iter().cloned()) else { return Ok(Transformed::no(plan)) };
        // This one is visited next.
        let below = LogicalPlan::Filter(Filter::try_new(others, Arc::new(input.clone()))?);
        Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(staying, Arc::new(below))?)))
    }
}

/// As in PostgreSQL, a condition on one side of a join goes to that side, also a volatile one.
fn stays_above(input: &LogicalPlan, condition: &Expr) -> bool {
    match input {
        // Without keys there is a group even of no rows.
        LogicalPlan::Aggregate(_) => condition.is_volatile() || !condition.any_column_refs(),
        LogicalPlan::Distinct(_) | LogicalPlan::Unnest(_) | LogicalPlan::Window(_) => condition.is_volatile(),
        LogicalPlan::Join(_) | LogicalPlan::Extension(_) => condition.is_volatile() && !condition.any_column_refs(),
        _ => false,
    }
}
