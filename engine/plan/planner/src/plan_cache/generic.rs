//! A generic plan: an optimized logical plan with parameters, and all that must be the same for another run to use it.

use super::constants::{Constant, Evaluator, Keys, is_stable_call, lift, released};
use super::template::{Template, locks_row};
use crate::choices::{self, Choice};
use crate::context::{Dependencies, Scope};
use crate::continuous::{self, Basis, Rewritten, Window};
use crate::parameters::{filled_in, map_expressions, map_inner, with_opaque_calls};
use crate::scans::catalog_table::reads_whole_catalog;
use datafusion::common::tree_node::TransformedResult;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::Optimizer;
use definitions::{Settings, SettingsKey, Stage};
use optimizer::rewrites::fallback::declined;
use optimizer::rewrites::stages;
use optimizer::rewrites::subqueries::Apply;
use parking_lot::Mutex;
use proto::{Shortcut, Shortcuts};
use semantics::gapfill::node::GapFill;
use semantics::host::{self, HostFunction};
use semantics::plans::{PlanWalk, TreeWalk, any_expr, any_node};
use std::sync::Arc;

pub(crate) struct GenericPlan {
    /// Its template and its cuts have no other key.
    settings: SettingsKey,
    pub dependencies: Dependencies,
    aggregates: Basis,
    /// The values of the statement's parameters, if it was lowered with them.
    params: Option<Vec<ScalarValue>>,
    constants: Vec<Constant>,
    windows: Vec<Window>,
    pub(super) choices: Vec<Choice>,
    plan: LogicalPlan,
    physical: Mutex<Physical>,
}

enum Physical {
    Untried,
    Template(Arc<Template>),
    /// Each run makes its own physical plan.
    EachRun,
}

impl GenericPlan {
    /// `lowered` is not analyzed, and has the statement's parameters.
    ///
    /// # Errors
    /// When the statement can have no generic plan, or none with the values of this run.
    pub fn new(
        lowered: &LogicalPlan,
        dependencies: Dependencies,
        params: Option<Vec<ScalarValue>>,
        evaluator: &Evaluator,
        state: &SessionState,
        scope: &Scope,
    ) -> Result<GenericPlan> {
        // Such calls are made in the order of the statement: one may change what another reads.
        if any_part(lowered, |_, part, _| host::calls_session(part)) && any_part(lowered, is_stable_host_call) {
            return Err(declined("a plan that calls the session, and reads its settings or catalog"));
        }
        let (Analyzed { plan, constants, windows, choices }, aggregates) =
            Basis::of(scope, || analyzed(lowered, evaluator, state, scope))?;
        let rules = stages::logical(scope.shortcuts());
        let plan = optimized(plan, &Optimizer::with_rules(rules), state)?;
        let has_template = scope.shortcuts().takes(Shortcut::PlanTemplates, !needs_its_run(&plan, scope.shortcuts()));
        let physical = Mutex::new(if has_template { Physical::Untried } else { Physical::EachRun });
        let settings = scope.context.settings.key(Stage::Planning);
        Ok(GenericPlan { settings, dependencies, aggregates, params, constants, windows, choices, plan, physical })
    }

    pub(super) fn is_for(&self, settings: &Settings) -> bool {
        self.settings.is_of(settings)
    }

    /// The values of its parameters; `None` when the run has other keys.
    pub fn values(&self, evaluator: &Evaluator) -> Option<Vec<ScalarValue>> {
        if self
            .params
            .as_ref()
            .is_some_and(|params| !params.iter().eq(evaluator.params.iter().map(|param| &param.value)))
        {
            return None;
        }
        evaluator.values(&self.constants).filter(|values| self.windows.iter().all(|window| window.holds_for(values)))
    }

    pub(super) fn holds_in(&self, scope: &Scope) -> bool {
        self.dependencies.hold_in(scope) && self.aggregates.holds_in(scope)
    }

    pub fn reads_partials(&self) -> bool {
        self.aggregates.is_used()
    }

    pub fn with_values(&self, values: &[ScalarValue]) -> Result<LogicalPlan> {
        filled_in(self.plan.clone(), values)
    }

    pub fn template(&self) -> Option<Arc<Template>> {
        if let Physical::Template(template) = &*self.physical.lock() { Some(Arc::clone(template)) } else { None }
    }

    /// What to make a template of; `None` when there can be none.
    pub fn for_template(&self) -> Result<Option<LogicalPlan>> {
        let is_possible = !matches!(*self.physical.lock(), Physical::EachRun);
        is_possible.then(|| with_opaque_calls(self.plan.clone())).transpose()
    }

    /// `None`: there can be none.
    pub fn set_template(&self, template: Option<Arc<Template>>) {
        *self.physical.lock() = template.map_or(Physical::EachRun, Physical::Template);
    }
}

struct Analyzed {
    plan: LogicalPlan,
    constants: Vec<Constant>,
    windows: Vec<Window>,
    choices: Vec<Choice>,
}

/// Also returns whether continuous aggregates answer it.
fn analyzed(
    lowered: &LogicalPlan,
    evaluator: &Evaluator,
    state: &SessionState,
    scope: &Scope,
) -> Result<(Analyzed, bool)> {
    let (plan, constants) = lift(lowered.clone(), Keys::Deciding, evaluator)?;
    let (literal, keys) = lift(lowered.clone(), Keys::All, evaluator)?;
    let values = evaluator.values(&constants).filter(|values| !values.is_empty());
    let Some(by_literals) = continuous::answer_from_aggregates(&literal, &[], state, scope)? else {
        let (plan, choices) = choices::analyzed(plan, values.unwrap_or_default(), state)?;
        return Ok((Analyzed { plan, constants, windows: Vec::new(), choices }, false));
    };
    let by_parameters =
        values.map(|values| continuous::answer_from_aggregates(&plan, &values, state, scope)).transpose()?.flatten();
    // A condition in the definition of an aggregate matches only the same literal in the query.
    let (Rewritten { plan, windows }, constants) = match by_parameters {
        Some(rewritten) if rewritten.windows.len() == by_literals.windows.len() => (rewritten, constants),
        _ => (by_literals, keys),
    };
    Ok((Analyzed { plan, constants, windows, choices: Vec::new() }, true))
}

fn optimized(analyzed: LogicalPlan, optimizer: &Optimizer, state: &SessionState) -> Result<LogicalPlan> {
    let finished = optimizer.optimize(analyzed, state, |_, _| {})?.change_nested_up(&mut |node| {
        let node = map_inner(node, |inner| optimized(inner, optimizer, state))?;
        node.transform_data(|node| map_expressions(node, released))
    });
    finished.data()
}

/// Whether a physical plan would hold something of one run: a value that its planner computes, or a call with that run's clock,
/// session and sequences. A template gives row locks to the session of each run.
fn needs_its_run(plan: &LogicalPlan, shortcuts: Shortcuts) -> bool {
    // The scans of catalogs in an inner plan hold the rows that were read for the plan around it.
    let is_stuck = |Apply { inner, .. }: &Apply| {
        !shortcuts.allows(Shortcut::SubqueryCache) || reads_whole_catalog(inner) || needs_its_run(inner, shortcuts)
    };
    any_node(plan, |node| Apply::of(node).is_some_and(is_stuck))
        || any_part(plan, |node, part, schema| match (node, part) {
            // The filter above has the same expressions.
            (LogicalPlan::TableScan(_), _) => false,
            (node, Expr::Placeholder(_)) if crate::prometheus::is_own(node) => false,
            (LogicalPlan::Extension(own), Expr::Placeholder(_)) => !own.node.as_any().is::<GapFill>(),
            (node, Expr::Placeholder(_)) => !matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Projection(_)),
            (LogicalPlan::Filter(_), Expr::ScalarFunction(call)) if locks_row(&call.func) => false,
            _ => part.is_volatile_node() || is_stable_call(part, schema),
        })
}

fn is_stable_host_call(_: &LogicalPlan, part: &Expr, _: &DFSchema) -> bool {
    matches!(part, Expr::ScalarFunction(call) if HostFunction::of(&call.func).is_some()) && !part.is_volatile_node()
}

/// Whether `is` holds for a part of an expression, with its node and the columns that it may read.
fn any_part(plan: &LogicalPlan, is: impl Fn(&LogicalPlan, &Expr, &DFSchema) -> bool) -> bool {
    any_node(plan, |node| {
        let schema = merge_schema(&node.inputs());
        any_expr(node, |expr| !matches!(expr.exists(|part| Ok(is(node, part, &schema))), Ok(false)))
    })
}
