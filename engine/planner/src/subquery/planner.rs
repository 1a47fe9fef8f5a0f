//! From the logical node to the operator. The inner plan is optimised and planned by itself, at the same snapshot as the
//! statement; when its runs go side by side, once for each of them.

use super::exec::ApplyExec;
use super::node::Apply;
use super::runs::{Inner, Runs};
use super::shared::{Buffered, with_buffers};
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use functions::raise;
use futures::future::BoxFuture;
use proto::Error;
use semantics::as_of::with_own_nodes;
use std::sync::Arc;

pub struct ApplyPlanner;

impl ExtensionPlanner for ApplyPlanner {
    fn plan_extension<'a, 'b, 'c, 'd, 'e, 'f, 'g, 'h, 'future>(
        &'a self,
        planner: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _: &'d [&'e LogicalPlan],
        inputs: &'f [Arc<dyn ExecutionPlan>],
        session: &'g dyn Session,
        _: &'h PhysicalPlanningContext,
    ) -> BoxFuture<'future, Result<Option<Arc<dyn ExecutionPlan>>>>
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
        planned(planner, node, inputs, session)
    }
}

fn planned<'a>(
    planner: &'a dyn PhysicalPlanner,
    node: &'a dyn UserDefinedLogicalNode,
    inputs: &'a [Arc<dyn ExecutionPlan>],
    session: &'a dyn Session,
) -> BoxFuture<'a, Result<Option<Arc<dyn ExecutionPlan>>>> {
    Box::pin(async move {
        if let Some(buffered) = node.as_any().downcast_ref::<Buffered>() {
            let mut inputs = inputs.to_vec();
            if let Some(rows) = &buffered.apart {
                let rows = with_own_nodes(with_buffers(rows)?.as_ref())?.into_owned();
                inputs.insert(0, planner.create_physical_plan(&rows, session).await?);
            }
            return Ok(Some(buffered.planned(&inputs)));
        }
        let Some(apply) = node.as_any().downcast_ref::<Apply>() else { return Ok(None) };
        let state = session.as_any().downcast_ref::<SessionState>();
        let state = state.ok_or_else(|| raise(Error::internal("an inner plan is planned without a state")))?;
        let mut optimized = apply.inner.as_ref().clone();
        if !apply.is_optimized {
            optimized = state.optimizer().optimize(optimized, state, |_, _| {})?;
        }
        let inner = Inner::new(optimized, state.clone());
        let first = inner.planned().await?;
        let runs = Runs::new(inner, first);
        let apply = ApplyExec::new(Arc::clone(&inputs[0]), apply, Arc::new(runs))?;
        Ok(Some(Arc::new(apply) as Arc<dyn ExecutionPlan>))
    })
}
