//! Turns the logical node into the operator. The inner plan is optimised and planned by itself, at the same snapshot as the
//! statement.

use crate::apply::exec::{ApplyExec, InnerPlan};
use crate::apply::inner::{GenericInner, Inner, InnerPlans, Logical};
use crate::parameters::TemplateValues;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::UserDefinedLogicalNode;
use datafusion::physical_planner::PhysicalPlanner;
use functions::raise;
use futures::future::BoxFuture;
use optimizer::rewrites::subqueries::buffer_shared_rows::{Buffered, buffer_shared_rows};
use optimizer::rewrites::subqueries::node::Apply;
use proto::Error;
use semantics::as_of::with_own_nodes;
use semantics::plans::Plan;
use std::sync::Arc;

/// The operator of `node`, if it is an `Apply` or a buffer of shared rows.
pub fn physical<'a>(
    planner: &'a dyn PhysicalPlanner,
    node: &'a dyn UserDefinedLogicalNode,
    inputs: &'a [Plan],
    session: &'a dyn Session,
    plans: &'static dyn InnerPlans,
) -> BoxFuture<'a, Result<Option<Plan>>> {
    Box::pin(async move {
        if let Some(buffered) = node.as_any().downcast_ref::<Buffered>() {
            let mut inputs = inputs.to_vec();
            for (at, apart) in buffered.apart.iter().enumerate() {
                let Some(plan) = apart else { continue };
                let plan = with_own_nodes(buffer_shared_rows(plan)?.as_ref())?.into_owned();
                inputs.insert(at, planner.create_physical_plan(&plan, session).await?);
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
        let inner = if TemplateValues::of(session).is_some() {
            let uncut = plans.uncut(&optimized, state).await?;
            InnerPlan::Generic(Arc::new(GenericInner::new(apply, optimized, uncut, plans)))
        } else {
            let first = plans.planned(&optimized, state, false).await?;
            let logical = Logical { plan: optimized, state: state.clone() };
            InnerPlan::Ready(Arc::new(Inner::new(apply, logical, first, plans)))
        };
        let apply = ApplyExec::new(Arc::clone(&inputs[0]), apply, inner)?;
        Ok(Some(Arc::new(apply) as Plan))
    })
}
