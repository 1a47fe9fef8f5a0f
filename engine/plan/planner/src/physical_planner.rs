//! From an optimized logical plan to operators. Repeated subplans are shared, joins are ordered by statistics, and each of our logical
//! nodes gets its operator.

use crate::context::Scope;
use crate::inner_plan::CutInnerPlans;
use crate::parameters::{TemplateValues, with_equals_united};
use crate::prometheus;
use crate::scans::catalog_table::narrow_catalog_scans;
use crate::scans::provider::is_plain_scan;
use crate::scans::statistics::{Needs, estimate};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result};
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::memory_pool::MemoryLimit;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use exec::parameter::placeholder::{opaque, parameter};
use exec::shuffle::SpoolScan;
use exec::widening::{FirstRows, Widening, WideningExec};
use functions::options::{QueryMemory, shortcuts};
use futures::future::{BoxFuture, ready};
use optimizer::rewrites::fallback::give_up;
use optimizer::rewrites::share_subplans::Sharing;
use optimizer::rewrites::stages;
use proto::Shortcut;
use semantics::as_of::{self, with_own_nodes};
use semantics::gapfill;
use semantics::plans::{Plan, TreeWalk};
use semantics::plans::{computed_limit, in_order};
use semantics::security::{self, without_barriers};
use std::sync::Arc;

/// A subplan is not shared if its rows are expected to take more than one part in so many of query memory. They would be spilled.
const SHARED_PART: usize = 8;

/// The rewrites that only some plans get.
#[derive(Clone, Copy, PartialEq)]
enum Rewrites {
    None,
    Widening,
    WideningAndSharing,
}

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
        planned(plan, session, Rewrites::WideningAndSharing)
    }
}

/// Adds no widening to those that the plan has.
pub(crate) fn without_guesses<'a>(plan: &'a LogicalPlan, session: &'a dyn Session) -> BoxFuture<'a, Result<Plan>> {
    planned(plan, session, Rewrites::None)
}

/// For a plan that may run many times.
pub(crate) fn without_sharing<'a>(plan: &'a LogicalPlan, session: &'a dyn Session) -> BoxFuture<'a, Result<Plan>> {
    planned(plan, session, Rewrites::Widening)
}

fn add_guesses(plan: &LogicalPlan, session: &dyn Session) -> Result<Option<LogicalPlan>> {
    let Some(scope) = session.config().get_extension::<Scope>() else { return Ok(None) };
    // The template of an attempt has further values, which the attempts of its subqueries do not get.
    let known_count = scope.values.get().map(Vec::len).or_else(|| Some(TemplateValues::of(session)?.0.len()));
    let known_count = known_count.unwrap_or(0);
    let further = |at: usize, field| opaque(parameter(known_count + at, field)).map(|call| call.data);
    stages::widening(plan, &*scope, &|scan| estimate(scan, session, &scope), &further, scope.shortcuts())
}

fn planned<'a>(plan: &'a LogicalPlan, session: &'a dyn Session, rewrites: Rewrites) -> BoxFuture<'a, Result<Plan>> {
    Box::pin(async move {
        let has_repeats = rewrites == Rewrites::WideningAndSharing
            && shortcuts(session.config_options()).allows(Shortcut::SharedSubplans)
            && optimizer::rewrites::share_subplans::has_repeats(plan, is_plain_scan);
        let needs = Needs::of(plan, has_repeats, session)?;
        if let Some(needs) = &needs {
            needs.gather().await;
        }
        let guessing = if rewrites != Rewrites::None { add_guesses(plan, session)? } else { None };
        let plan = guessing.as_ref().unwrap_or(plan);
        let shared = if has_repeats { with_subplans(plan, needs.as_ref(), session).await } else { Ok(None) };
        let operators = match shared {
            Ok(Some(shared)) => shared,
            unshared => {
                // If the error is the statement's own, the plain plan has it too.
                let plain = operators(plan, needs.as_ref(), session).await?;
                if let Err(error) = unshared {
                    give_up("sharing subplans", error)?;
                }
                plain
            }
        };
        // Templates, and the rules that mark scans, must see all operators.
        let opened = operators.transform_down(|node| {
            let spool = node.downcast_ref::<SpoolScan>().map(|scan| Arc::clone(&scan.spool));
            Ok(spool.map_or(Transformed::no(node), Transformed::yes))
        });
        opened.data()
    })
}

/// `None` if no subplan is worth sharing.
fn with_subplans<'a>(
    plan: &'a LogicalPlan,
    needs: Option<&'a Needs>,
    session: &'a dyn Session,
) -> BoxFuture<'a, Result<Option<Plan>>> {
    Box::pin(async move {
        let Some(Sharing { main, mut subplans }) = find_subplans(plan, session)? else { return Ok(None) };
        while let Some((subplan, plan)) = subplans.pop() {
            subplan.set_planned(operators(&plan, needs, session).await?, session.config().target_partitions());
        }
        operators(&main, needs, session).await.map(Some)
    })
}

fn find_subplans(plan: &LogicalPlan, session: &dyn Session) -> Result<Option<Sharing>> {
    let Some(scope) = session.config().get_extension::<Scope>() else { return Ok(None) };
    let plan = match TemplateValues::of(session) {
        Some(values) => with_equals_united(plan.clone(), &values.0)?,
        None => plan.clone(),
    };
    let pool = session.config_options().extensions.get::<QueryMemory>().and_then(QueryMemory::pool);
    let bytes_max = match pool.map(|pool| pool.memory_limit()) {
        Some(MemoryLimit::Finite(bytes)) => bytes / SHARED_PART,
        _ => usize::MAX,
    };
    stages::sharing(plan, is_plain_scan, &|scan| estimate(scan, session, &scope), bytes_max, scope.shortcuts())
}

fn operators<'a>(
    plan: &'a LogicalPlan,
    needs: Option<&'a Needs>,
    session: &'a dyn Session,
) -> BoxFuture<'a, Result<Plan>> {
    Box::pin(async move {
        let cheaper = needs.map_or(Ok(None), |needs| needs.optimized(plan, session))?;
        let plan = cheaper.as_ref().unwrap_or(plan);
        let buffered = stages::before_operators(plan, |plan| narrow_catalog_scans(plan, session))?;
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
            .or_else(|| in_order::physical(node, inputs))
            .or_else(|| computed_limit::physical(node, inputs).map(Ok))
            .or_else(|| security::physical(node, inputs).map(Ok))
            .or_else(|| prometheus::physical(node, inputs, context));
        match operator {
            Some(operator) => Box::pin(ready(operator.map(Some))),
            None => crate::apply::physical(planner, node, inputs, session, &CutInnerPlans),
        }
    }
}
