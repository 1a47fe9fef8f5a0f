//! From an optimized logical plan to operators: joins are ordered by statistics, and each of our logical nodes gets its operator.

use crate::context::Scope;
use crate::inner_plan::CutInnerPlans;
use crate::parameters::TemplateValues;
use crate::prometheus;
use crate::scans::catalog_table::narrowed;
use crate::scans::statistics::{Needs, estimate};
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::context::QueryPlanner;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use exec::widening::{FirstRows, Widening, WideningExec};
use futures::future::{BoxFuture, ready};
use proto::Shortcut;
use semantics::as_of::{self, with_own_nodes};
use semantics::gapfill;
use semantics::plans::Plan;
use semantics::rules::order;
use semantics::security::{self, without_barriers};
use std::sync::Arc;
use subqueries::with_buffers;

/// DataFusion's planner, with our nodes.
#[derive(Debug)]
pub(crate) struct OperatorPlanner;

impl QueryPlanner for OperatorPlanner {
    fn create_physical_plan<'a, 'b, 'c, 'future>(
        &'a self,
        plan: &'b LogicalPlan,
        session: &'c dyn Session,
    ) -> BoxFuture<'future, Result<Plan>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
    {
        planned(plan, session, true)
    }
}

/// Adds no widening to those that the plan has.
pub(crate) fn without_guesses<'a>(plan: &'a LogicalPlan, session: &'a dyn Session) -> BoxFuture<'a, Result<Plan>> {
    planned(plan, session, false)
}

fn widened(plan: &LogicalPlan, session: &dyn Session) -> Result<Option<LogicalPlan>> {
    let Some(scope) = session.config().get_extension::<Scope>() else { return Ok(None) };
    let guess = || cost::widened(plan, &*scope, &|scan| estimate(scan, session, &scope));
    scope.shortcuts().try_attempt(Shortcut::Widening, guess)
}

fn planned<'a>(plan: &'a LogicalPlan, session: &'a dyn Session, may_guess: bool) -> BoxFuture<'a, Result<Plan>> {
    Box::pin(async move {
        let needs = Needs::of(plan, session)?;
        if let Some(needs) = &needs {
            needs.gather().await;
        }
        let guessing = if may_guess { widened(plan, session)? } else { None };
        let plan = guessing.as_ref().unwrap_or(plan);
        let cheaper = needs.and_then(|needs| needs.optimized(plan, session));
        let plan = cheaper.as_ref().unwrap_or(plan);
        let narrowed = narrowed(plan, session)?;
        let buffered = with_buffers(narrowed.as_ref().unwrap_or(plan))?;
        let planner = DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(OwnNodes)]);
        without_barriers(planner.create_physical_plan(with_own_nodes(&buffered)?.as_ref(), session).await?)
    })
}

struct OwnNodes;

impl ExtensionPlanner for OwnNodes {
    fn plan_extension<'a, 'b, 'c, 'd, 'e, 'f, 'g, 'h, 'future>(
        &'a self,
        planner: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _: &'d [&'e LogicalPlan],
        inputs: &'f [Plan],
        session: &'g dyn Session,
        context: &'h PhysicalPlanningContext,
    ) -> BoxFuture<'future, Result<Option<Plan>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
        'e: 'future,
        'f: 'future,
        'g: 'future,
        'h: 'future,
    {
        let compile = |expr: &Expr| planner.create_physical_expr(expr, &DFSchema::empty(), session, context);
        let widening =
            |own: &Widening| Ok(Arc::new(WideningExec::new(own, TemplateValues::of(session).is_some())) as Plan);
        let first_rows = |own: &FirstRows| -> Result<Plan> {
            let keys =
                own.tie_keys.iter().map(|key| planner.create_physical_expr(key, node.schema(), session, context));
            Ok(own.planned(&inputs[0], keys.collect::<Result<_>>()?))
        };
        let operator = gapfill::physical(node, inputs, &compile, session.config_options())
            .or_else(|| node.as_any().downcast_ref().map(widening))
            .or_else(|| node.as_any().downcast_ref().map(first_rows))
            .or_else(|| as_of::physical(node, inputs))
            .or_else(|| order::physical(node, inputs).map(Ok))
            .or_else(|| security::physical(node, inputs).map(Ok))
            .or_else(|| prometheus::physical(node, inputs, context));
        match operator {
            Some(operator) => Box::pin(ready(operator.map(Some))),
            None => subqueries::physical(planner, node, inputs, session, &CutInnerPlans),
        }
    }
}
