//! ORDER BY in a sub-select, view or WITH: SQL promises nothing, and people rely on what PostgreSQL does. One walk from the
//! top asks at each operator whether anybody sees the order of its rows. A sort that nobody sees is taken away; one that is
//! seen gets the node `InOrder` above it, because the planner would take a sort below an aggregate, a window or a join
//! for needless.
//!
//! An order is seen by the client and by LIMIT, by aggregates that collect (`array_agg`), by DISTINCT ON, and by window
//! functions without an ORDER BY of their own. Choosing rows and columns passes the question on; joins, groups, other sorts and set
//! operations answer it with no. The exception is a UNION ALL whose rows go straight to the client or to a LIMIT.
//!
//! The operator of `InOrder` only asks for its input in one stream and in that order, which also has data nodes hand out
//! rows instead of what is made of them. [`without_in_order`] takes it out of a plan that was cut.

use crate::plans::Plan;
use crate::{classify, display_by_name, node_methods, operator_methods};
use aggregates::{Kind, Property};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchemaRef, Result};
use datafusion::config::ConfigOptions;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::logical_plan::MaterializedCtePlan;
use datafusion::logical_expr::{
    Distinct, Expr, Extension, LogicalPlan, Sort, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_expr::{Distribution, LexOrdering, OrderingRequirements, PhysicalExpr};
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{
    ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements, PlanProperties, SendableRecordBatchStream,
};
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

pub fn visible_order(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let plan = optimizer::rewrites::order::sort_before_sets::moved(plan)?;
    // Most statements have no other sort than their own.
    let mut sorts = 0;
    plan.apply_with_subqueries(|node| {
        sorts += usize::from(matches!(node, LogicalPlan::Sort(_)));
        Ok(if sorts > 1 { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if sorts == 0 {
        return Ok(plan);
    }
    let plan = optimizer::rewrites::order::sort_before_effects::moved(plan)?;
    if sorts == 1 && sorted_last(&plan) { Ok(plan) } else { seen_by(plan, Seen::Last) }
}

/// Whether the plan's own sort is its last operator but for columns and LIMIT.
fn sorted_last(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(_) => true,
        LogicalPlan::Limit(limit) => sorted_last(&limit.input),
        LogicalPlan::Projection(projection) => sorted_last(&projection.input),
        _ => false,
    }
}

/// Who looks at the order of an operator's rows.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Seen {
    No,
    /// The client, or a LIMIT right above: the planner keeps a sort for them by itself.
    Last,
    Yes,
}

fn seen_by(plan: LogicalPlan, seen: Seen) -> Result<LogicalPlan> {
    // Numbering the rows would keep a condition above from reaching the scans, and a correlated sub-query from becoming a join.
    if let LogicalPlan::Union(union) = &plan
        && seen == Seen::Last
        && optimizer::rewrites::order::number_union_rows::is_sorted(&plan)
        && plan.all_out_ref_exprs().is_empty()
    {
        return seen_by(optimizer::rewrites::order::number_union_rows::in_sequence(union)?, seen);
    }
    if let LogicalPlan::Sort(sort) = plan {
        let input = Arc::new(seen_by(Arc::unwrap_or_clone(sort.input), Seen::No)?);
        return Ok(match seen {
            Seen::No if sort.fetch.is_none() => Arc::unwrap_or_clone(input),
            Seen::Yes => in_order(LogicalPlan::Sort(Sort { input, ..sort })),
            _ => LogicalPlan::Sort(Sort { input, ..sort }),
        });
    }
    let plan = plan.map_subqueries(|subquery| seen_by(subquery, Seen::No).map(Transformed::yes))?.data;
    let below = below(&plan, seen);
    let mut inputs = below.into_iter();
    plan.map_children(|input| {
        let seen = inputs.next().unwrap_or(Seen::Yes);
        seen_by(input, seen).map(Transformed::yes)
    })
    .data()
}

/// The same question for each input of an operator.
fn below(plan: &LogicalPlan, seen: Seen) -> Vec<Seen> {
    let if_seen = |yes: bool| if yes { Seen::Yes } else { Seen::No };
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) => vec![seen],
        LogicalPlan::Filter(_) | LogicalPlan::Unnest(_) => vec![if_seen(seen != Seen::No)],
        LogicalPlan::Limit(_) => vec![Seen::Last],
        LogicalPlan::Aggregate(aggregate) => vec![if_seen(aggregate.aggr_expr.iter().any(collects))],
        LogicalPlan::Window(window) => {
            let unordered = |expr: &Expr| match expr.clone().unalias() {
                Expr::WindowFunction(call) => call.params.order_by.is_empty(),
                _ => true,
            };
            vec![if_seen(window.window_expr.iter().any(unordered))]
        }
        // Of rows that its own ORDER BY does not tell apart it takes the first, too.
        LogicalPlan::Distinct(Distinct::On(_)) => vec![Seen::Yes],
        LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::Join(_)
        | LogicalPlan::AsOfJoin(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::RecursiveQuery(_)
        | LogicalPlan::Repartition(_) => vec![Seen::No; plan.inputs().len()],
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(_)) => vec![Seen::Yes, seen],
        LogicalPlan::Extension(node) if is_in_order(node.node.as_ref()) => vec![Seen::Last],
        _ => vec![Seen::Yes; plan.inputs().len()],
    }
}

/// Whether the result of an aggregate has the order of its rows.
pub fn collects(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => collects(&alias.expr),
        Expr::AggregateFunction(call) => {
            let kind = Kind::of(&call.func);
            call.params.order_by.is_empty() && (kind.has(Property::ShowsOrder) || kind == Kind::User)
        }
        _ => false,
    }
}

pub fn in_order(sort: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(InOrder { input: sort }) })
}

/// Whether it is the node that keeps a sort; it holds nothing of its own.
pub fn is_in_order(node: &dyn UserDefinedLogicalNode) -> bool {
    node.as_any().is::<InOrder>()
}

/// The rows of a sort, in their order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd)]
struct InOrder {
    input: LogicalPlan,
}

impl UserDefinedLogicalNodeCore for InOrder {
    node_methods!(name("InOrder"), input(input), no_expressions);

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    /// A condition may go below: what is left has the same order.
    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        HashSet::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "InOrder")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<InOrder> {
        assert_eq!(inputs.len(), 1, "rows of one input have an order");
        Ok(InOrder { input: inputs.swap_remove(0) })
    }

    fn necessary_children_exprs(&self, columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![columns.to_vec()])
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }
}

/// The operator of an `InOrder`, whose input begins with its sort.
pub fn physical(node: &dyn UserDefinedLogicalNode, inputs: &[Plan]) -> Option<Plan> {
    let input = inputs.first().filter(|_| is_in_order(node))?;
    // The order of its output lacks the keys that are constant within each stream, as in the inputs of a union.
    let order = input.downcast_ref::<SortExec>().map(SortExec::expr).or_else(|| input.output_ordering()).cloned();
    Some(Arc::new(InOrderExec { input: Arc::clone(input), order }))
}

/// A finished plan without the operators that kept its sorts.
pub fn without_in_order(plan: Plan) -> Result<Plan> {
    plan.transform_up(|node| match node.downcast_ref::<InOrderExec>() {
        Some(kept) => Ok(Transformed::yes(Arc::clone(&kept.input))),
        None => Ok(Transformed::no(node)),
    })
    .data()
}

#[derive(Debug)]
struct InOrderExec {
    input: Plan,
    /// `None` when all keys are constant.
    order: Option<LexOrdering>,
}

display_by_name!(InOrderExec);
classify!(InOrderExec: [Copyable, Repeatable]);

impl ExecutionPlan for InOrderExec {
    operator_methods!(name("InOrderExec"), input(input));

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        datafusion::physical_plan::apply_expression_roots(self.order.iter().flatten().map(|key| &key.expr), f)
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.order.clone().map(OrderingRequirements::from)]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        assert_eq!(children.len(), 1, "rows of one input have an order");
        Ok(Arc::new(InOrderExec { input: children.swap_remove(0), order: self.order.clone() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
