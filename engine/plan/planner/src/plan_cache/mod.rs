//! The plan cache. A statement's first run is planned with its values. Later runs share a plan that is right for all values:
//!
//! 1. `constants` finds the expressions that read no row and may differ from run to run: parameters, `now()`, `current_setting(…)`.
//!    Most become parameters that no optimizer can look into. The value of one that decides the plan is part of the plan's key.
//!    `lists` gives the elements of an array parameters of their own.
//! 2. `generic` analyzes and optimizes the result once. `infer_join_conditions` adds what DataFusion infers only from literals.
//! 3. `template` keeps the physical plan too, if a run can get its own copy of each operator, and a cut for each set of nodes.
//!    The inner plans of its `subqueries` have templates of their own.
//!    Otherwise each run puts its values into the generic plan and has only the physical plan made.
//!
//! A run that fits no cached plan is planned with its values, which is always right.

mod constants;
mod generic;
mod lists;
mod subqueries;
mod template;

pub(super) use constants::Evaluator;
pub(super) use generic::GenericPlan;
pub(super) use template::{Instance, Template};

use crate::context::Scope;
use datafusion::common::ScalarValue;
use datafusion::common::config::ConfigOptions;
use parking_lot::Mutex;
use std::sync::Arc;

/// Of one statement: under other settings, or with other values that decide the plan, it has another.
const PLANS_MAX: usize = 4;
/// After so many misses in a row, a statement's plans seem to be of no use, and only each `RETRY_MISSES`th run makes one.
const MISSES_MAX: u32 = 8;
const RETRY_MISSES: u32 = 32;

/// Gives the run's configuration, which most runs of a cached plan never need.
pub(super) type Options<'a> = &'a (dyn Fn() -> Arc<ConfigOptions> + Sync);

/// The generic plans of one statement.
#[derive(Default)]
pub(super) struct PlanCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// The newest first.
    plans: Arc<[Arc<GenericPlan>]>,
    /// A generic plan costs more than an ordinary one, so a statement that runs once gets none.
    runs_again: bool,
    /// Since the last hit.
    misses: u32,
}

impl PlanCache {
    /// For a statement that is known to run again.
    pub fn expecting_runs() -> PlanCache {
        PlanCache(Mutex::new(Cached { runs_again: true, ..Cached::default() }))
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().plans.is_empty()
    }

    /// The plan for this run, and the values of its parameters.
    pub fn find(&self, scope: &Scope, evaluator: &Evaluator) -> Option<(Arc<GenericPlan>, Vec<ScalarValue>)> {
        let plans = Arc::clone(&self.0.lock().plans);
        for plan in plans.iter().filter(|plan| plan.is_for(&scope.context.settings)) {
            let Some(values) = plan.values(evaluator) else { continue };
            if !plan.holds_in(scope) {
                let mut cached = self.0.lock();
                cached.plans = cached.plans.iter().filter(|other| !Arc::ptr_eq(other, plan)).cloned().collect();
            } else if plan.choices.iter().all(|choice| choice.holds_for(&values, scope)) {
                self.0.lock().misses = 0;
                return Some((Arc::clone(plan), values));
            }
        }
        None
    }

    /// Counts a run that has found no plan. Returns whether it should make one.
    pub fn missed(&self) -> bool {
        let mut cached = self.0.lock();
        cached.misses = cached.misses.wrapping_add(1);
        let is_due = cached.misses <= MISSES_MAX || cached.misses.is_multiple_of(RETRY_MISSES);
        std::mem::replace(&mut cached.runs_again, true) && is_due
    }

    pub fn keep(&self, plan: GenericPlan) {
        let mut cached = self.0.lock();
        cached.plans = [Arc::new(plan)].into_iter().chain(cached.plans.iter().cloned()).take(PLANS_MAX).collect();
    }

    /// Whether the last run has found a plan, and for each plan whether it has a template.
    #[cfg(test)]
    pub fn observed(&self) -> (bool, Vec<bool>) {
        let cached = self.0.lock();
        (cached.misses == 0, cached.plans.iter().map(|plan| plan.template().is_some()).collect())
    }

    #[cfg(test)]
    pub fn cuts_count(&self) -> usize {
        self.0.lock().plans.iter().filter_map(|plan| plan.template()).map(|template| template.cuts_count()).sum()
    }
}
