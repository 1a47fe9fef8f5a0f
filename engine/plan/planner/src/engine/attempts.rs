//! Plans the attempts of a `WideningExec` while its statement runs. In a cached statement, each has a template of its own.

use super::planning::{finished, limit_scans, state};
use crate::apply::ApplyExec;
use crate::context::Scope;
use crate::cut::fragment;
use crate::parameters::{TemplateValues, filled_in};
use crate::physical_planner::without_guesses;
use crate::plan_cache::{Instance, Template};
use crate::scans::provider::has_few_slices;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::LogicalPlan;
use exec::widening::{Attempt, AttemptPlanner, WideningExec};
use futures::future::BoxFuture;
use optimizer::rewrites::stages::Purpose;
use semantics::plans::{Plan, any_node};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tree::stack::with_large_stack_async;

pub(super) struct Attempts;

impl AttemptPlanner for Attempts {
    fn planned<'a>(
        &self,
        attempt: &'a Attempt,
        found: &'a [ScalarValue],
        context: &'a TaskContext,
    ) -> BoxFuture<'a, Result<(Plan, bool)>> {
        Box::pin(async move {
            let scope = scope(context);
            let values = [scope.values(), found].concat();
            let Instance { plan, small } = match from_template(attempt, &values, &scope, context)? {
                Some(instance) => instance,
                None => with_large_stack_async(Box::pin(newly_planned(attempt, &values, &scope, context))).await?,
            };
            Ok((finished(plan, scope.shortcuts())?, small))
        })
    }

    fn saves_little(&self, attempt: &Attempt, context: &TaskContext) -> bool {
        let scope = scope(context);
        let is_grouped =
            any_node(&attempt.plan, |node| matches!(node, LogicalPlan::Aggregate(own) if !own.group_expr.is_empty()));
        any_node(&attempt.plan, |node| match node {
            LogicalPlan::TableScan(scan) => has_few_slices(scan, is_grouped, &scope),
            _ => false,
        })
    }
}

fn scope(context: &TaskContext) -> Arc<Scope> {
    context.session_config().get_extension().expect("the engine executes with its scope in the config")
}

fn from_template(
    attempt: &Attempt,
    values: &[ScalarValue],
    scope: &Scope,
    context: &TaskContext,
) -> Result<Option<Instance>> {
    let template = attempt.template.lock().clone().and_then(|template| template.downcast::<Template>().ok());
    template.map_or(Ok(None), |template| {
        template.instance(values, scope, &|| Arc::clone(context.session_config().options()))
    })
}

async fn newly_planned(
    attempt: &Attempt,
    values: &[ScalarValue],
    scope: &Arc<Scope>,
    context: &TaskContext,
) -> Result<Instance> {
    let state = state(scope, &context.runtime_env());
    if attempt.is_cached.load(Ordering::Relaxed) {
        let mut state = state.clone();
        state.config_mut().set_extension(Arc::new(TemplateValues(values.to_vec())));
        let plan = without_guesses(&attempt.plan, &state).await?;
        let template = Template::new(plan, values, Purpose::Statement, state.config_options())?;
        attempt.is_cached.store(template.is_some(), Ordering::Relaxed);
        *attempt.template.lock() = template.map(|template| Arc::new(template) as _);
        if let Some(instance) = from_template(attempt, values, scope, context)? {
            return Ok(instance);
        }
    }
    let plan = without_guesses(&filled_in(attempt.plan.clone(), values)?, &state).await?;
    Ok(Instance { plan: fragment(limit_scans(plan, &state, scope)?, scope, state.config_options())?, small: false })
}

/// For an EXPLAIN that runs nothing.
pub(super) async fn plan_first_guesses(plan: &Plan, context: &TaskContext) -> Result<()> {
    let mut open = vec![Arc::clone(plan)];
    while let Some(node) = open.pop() {
        open.extend(node.children().into_iter().cloned().chain(node.downcast_ref().map(ApplyExec::inner)));
        if let Some(widening) = node.downcast_ref::<WideningExec>() {
            open.push(widening.first_plan(context).await?);
        }
    }
    Ok(())
}
