//! The conditions that hide rows from a query: those of row security policies, and of views that are security barriers.
//!
//! If they read only an aggregate's keys, all rows of a partial pass them or none. They are then applied to the partials as to the
//! raw rows, each below a barrier of its own, so that no other expression of the query sees a hidden row or group.

use super::grouping::{Step, joined};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use semantics::plans::projected;
use semantics::security::{Barrier, Passing, with_barrier};

/// The steps below one security barrier.
pub(super) struct Guard(pub Vec<Step>);

impl Guard {
    /// The same with other conditions; `None` if one has no replacement.
    pub fn translated(&self, translate: impl Fn(&Expr) -> Option<Expr>) -> Option<Guard> {
        let steps = self.0.iter().map(|step| {
            let mut step = step.clone();
            if let Some(condition) = step.condition_mut() {
                *condition = translate(condition)?;
            }
            Some(step)
        });
        steps.collect::<Option<Vec<_>>>().map(Guard)
    }
}

/// The rows of `plan` that pass all guards.
pub(super) fn guarded(mut plan: LogicalPlan, guards: &[Guard]) -> Result<LogicalPlan> {
    for Guard(steps) in guards {
        let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
        plan = with_barrier(projected(joined(plan, steps, Expr::clone)?, columns)?);
    }
    Ok(plan)
}

/// The input of a node that is a security barrier.
pub(super) fn behind_barrier(node: &LogicalPlan) -> Option<&LogicalPlan> {
    let LogicalPlan::Extension(own) = node else { return None };
    let Barrier(input, passing) = own.node.as_any().downcast_ref::<Barrier>()?;
    (*passing == Passing::Leakproof).then_some(input)
}
