//! Keeps DataFusion's rules from taking a part of a grouping key for the whole.
//! ```text
//! SELECT s.g, b.x FROM (SELECT g FROM a GROUP BY g) s JOIN b USING (g) GROUP BY s.g, b.x ORDER BY s.g, b.x
//! Aggregate by s.g, b.x, where s.g is unique   =>   Aggregate by s.g, b.x
//! ```
//! A schema lists functional dependencies: columns that determine others. After a join or a set-returning function, `s.g` still determines
//! the columns of `s`, but no others. DataFusion concludes that it determines all columns of an aggregate that has it among its keys.
//! Its rules would then drop sort keys, grouping keys, a `DISTINCT` or an outer join.
//!
//! Any rule that rebuilds the aggregate draws that conclusion again, so this wraps each rule that reads dependencies.
//! It is valid when those rules use them only to save work, as all do.

use crate::rewrites::rule::LogicalRule;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Dependency, FunctionalDependencies, Result};
use datafusion::logical_expr::logical_plan::{MaterializedCtePlan, MaterializedCteScan};
use datafusion::logical_expr::{Aggregate, AsOfJoin, Join, LogicalPlan, Projection, SubqueryAlias, Unnest, Window};
use datafusion::optimizer::OptimizerConfig;
use semantics::plans::{PlanWalk, TreeWalk, any_node};
use std::sync::Arc;

pub fn forget_false_keys(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    // Of the rules that are called for each node, only those for these two read dependencies.
    let reads_keys = inner.apply_order().is_none() || matches!(plan, LogicalPlan::Sort(_) | LogicalPlan::Distinct(_));
    let plan = if reads_keys && any_node(&plan, may_have_false_key) { forget(plan)?.data } else { plan };
    inner.rewrite(plan, config)
}

fn may_have_false_key(node: &LogicalPlan) -> bool {
    let claimed = node.schema().functional_dependencies();
    match node {
        LogicalPlan::Aggregate(groups) => {
            claimed.iter().any(|it| it.source_indices.len() < groups.group_expr.len())
                && groups.input.schema().functional_dependencies().iter().any(|it| it.mode == Dependency::Multi)
        }
        // It has copied the schema of a plan that may be out of sight.
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(_)) => !claimed.is_empty(),
        _ => false,
    }
}

/// Removes the dependencies of each node that may have a false key, and of all nodes above it.
fn forget(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let below = plan.change_subqueries(&mut forget)?.transform_sibling(|plan| plan.map_children(forget))?;
    if !below.transformed && !may_have_false_key(&below.data) {
        return Ok(below);
    }
    let mut node = below.data;
    // The other nodes have no dependencies, or show the schema of their input.
    if let LogicalPlan::Aggregate(Aggregate { schema, .. })
    | LogicalPlan::AsOfJoin(AsOfJoin { schema, .. })
    | LogicalPlan::Join(Join { schema, .. })
    | LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(MaterializedCteScan { schema, .. }))
    | LogicalPlan::Projection(Projection { schema, .. })
    | LogicalPlan::SubqueryAlias(SubqueryAlias { schema, .. })
    | LogicalPlan::Unnest(Unnest { schema, .. })
    | LogicalPlan::Window(Window { schema, .. }) = &mut node
    {
        *schema = Arc::new(DFSchema::clone(schema).with_functional_dependencies(FunctionalDependencies::empty())?);
    }
    Ok(Transformed::yes(node))
}
