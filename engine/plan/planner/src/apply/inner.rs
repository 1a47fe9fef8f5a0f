//! An inner plan, with what all executions of its `Apply` share within one run of a statement.
//!
//! A template has a [`GenericInner`] instead. Its runs get copies of the physical plan, and need the logical one only for a batch or
//! to keep tables.

use crate::apply::batch::BatchPlan;
use crate::apply::idle_plans::IdlePlans;
use crate::apply::pace::Pace;
use arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use functions::error::from_datafusion;
use functions::options::shortcuts;
use futures::future::BoxFuture;
use optimizer::rewrites::fallback::give_up_if_internal;
use optimizer::rewrites::subqueries::node::Apply;
use optimizer::rewrites::subqueries::tables::TableOf;
use parking_lot::Mutex;
use proto::{Shortcut, Shortcuts};
use resources::workers::move_to_workers;
use semantics::plans::Plan;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tree::stack::with_large_stack;

/// The planner's part in running an inner plan.
pub trait InnerPlans: Sync {
    /// Makes the operators of which a template is made. `plan` is optimised already.
    fn uncut<'a>(&self, plan: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, Result<Plan>>;

    /// Makes a plan that is ready to run. `plan` is optimised already. The plan for a batch runs only once.
    fn planned<'a>(
        &self,
        plan: &'a LogicalPlan,
        state: &'a SessionState,
        is_for_batch: bool,
    ) -> BoxFuture<'a, Result<Plan>>;

    /// The estimated rows of the largest scan in a plan with joins, or 0 if nothing is known.
    fn largest_scan<'a>(&self, plan: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, usize>;

    /// Whether a plan that has just run can be run again when its operators are reset.
    fn is_reusable(&self, plan: &Plan) -> bool;

    /// The function that makes such a plan ready for another outer row.
    fn reset(&self) -> fn(Plan) -> Result<Plan>;

    fn table_of(&self) -> TableOf;
}

/// What the plan cache gives the run that `context` belongs to.
pub trait CachedInner: Send + Sync {
    /// Another plan for single rows. `None` if the template no longer fits the tables.
    fn copy(&self, context: &TaskContext) -> Result<Option<Plan>>;

    fn logical(&self, context: &TaskContext) -> Result<Logical>;
}

/// An optimised inner plan without parameters, and the state in which it is planned.
pub struct Logical {
    pub plan: LogicalPlan,
    pub state: SessionState,
}

/// The inner plan of a template. It has the statement's parameters, and holds nothing of a run.
pub struct GenericInner {
    pub plan: LogicalPlan,
    pub uncut: Plan,
    plans: &'static dyn InnerPlans,
    number: usize,
    is_scalar: bool,
}

/// One form of an inner plan, and the physical plans for single rows that were made of it.
pub(super) struct Version {
    /// If it is empty, there is a `cached` one.
    logical: OnceLock<Box<Logical>>,
    cached: Option<Arc<dyn CachedInner>>,
    pub idle: IdlePlans,
}

pub struct Inner {
    pub(super) original: Arc<Version>,
    /// What single rows run. It may read kept rows.
    pub(super) latest: Mutex<Arc<Version>>,
    /// It has an entry for each kept scan.
    pub(super) kept_memory: Mutex<Vec<MemoryReservation>>,
    pub(super) replans_count: AtomicUsize,
    pub(super) plans: &'static dyn InnerPlans,
    pub(super) shortcuts: Shortcuts,
    pub(super) number: usize,
    pub(super) is_scalar: bool,
    /// The plan for one row that was made first, for EXPLAIN.
    pub(super) first: Plan,
    /// It is made for the first batch.
    batch: OnceLock<Option<BatchPlan>>,
    pub(super) pace: Mutex<Pace>,
}

impl GenericInner {
    pub(super) fn new(apply: &Apply, plan: LogicalPlan, uncut: Plan, plans: &'static dyn InnerPlans) -> GenericInner {
        GenericInner { plan, uncut, plans, number: apply.number, is_scalar: apply.kind.is_scalar() }
    }

    /// `first` is a copy that `cached` has made for this run.
    pub fn for_run(&self, cached: Arc<dyn CachedInner>, first: Plan, shortcuts: Shortcuts) -> Inner {
        let idle = IdlePlans::new(Some(Arc::clone(&first)), self.plans.reset());
        let original = Version { logical: OnceLock::new(), cached: Some(cached), idle };
        Inner::of(original, first, (self.number, self.is_scalar), self.plans, shortcuts)
    }
}

impl Version {
    pub fn new(logical: Logical, first: Option<Plan>, plans: &dyn InnerPlans) -> Version {
        Version { logical: OnceLock::from(Box::new(logical)), cached: None, idle: IdlePlans::new(first, plans.reset()) }
    }

    /// Another plan for single rows, if that needs no planning.
    pub fn copy(&self, context: &TaskContext) -> Result<Option<Plan>> {
        self.cached.as_ref().map_or(Ok(None), |cached| cached.copy(context))
    }

    pub async fn logical(&self, context: &TaskContext) -> Result<&Logical> {
        if let Some(known) = self.logical.get() {
            return Ok(known.as_ref());
        }
        // Planning follows, and the run may have been expected to be small.
        move_to_workers().await;
        let cached = self.cached.as_ref().expect("an inner plan is logical or cached");
        let made = Box::new(with_large_stack(|| cached.logical(context))?);
        Ok(self.logical.get_or_init(|| made).as_ref())
    }
}

impl Inner {
    pub(super) fn new(apply: &Apply, logical: Logical, first: Plan, plans: &'static dyn InnerPlans) -> Inner {
        let shortcuts = shortcuts(logical.state.config_options());
        let original = Version::new(logical, Some(Arc::clone(&first)), plans);
        Inner::of(original, first, (apply.number, apply.kind.is_scalar()), plans, shortcuts)
    }

    fn of(
        original: Version,
        first: Plan,
        (number, is_scalar): (usize, bool),
        plans: &'static dyn InnerPlans,
        shortcuts: Shortcuts,
    ) -> Inner {
        let pace = Mutex::new(if original.cached.is_some() { Pace::CACHED } else { Pace::START });
        let original = Arc::new(original);
        Inner {
            latest: Mutex::new(Arc::clone(&original)),
            original,
            kept_memory: Mutex::default(),
            replans_count: AtomicUsize::new(0),
            plans,
            shortcuts,
            number,
            is_scalar,
            first,
            batch: OnceLock::new(),
            pace,
        }
    }

    pub(super) fn replans_and_kept_scans(&self) -> [usize; 2] {
        [self.replans_count.load(Ordering::Relaxed), self.kept_memory.lock().len()]
    }

    /// How many outer rows the next run should take.
    pub(super) fn rows_wanted(&self) -> usize {
        let is_allowed = self.shortcuts.allows(Shortcut::SubqueryBatches);
        if is_allowed && !matches!(self.batch.get(), Some(None)) { self.pace.lock().rows() } else { 1 }
    }

    pub(super) async fn batch_plan(&self, outer: &RecordBatch, context: &TaskContext) -> Result<Option<&BatchPlan>> {
        let Logical { plan, state } = self.original.logical(context).await?;
        let (row, mut given_up) = ((self.number, outer.schema_ref().as_ref()), Ok(()));
        let plan = || {
            let made = BatchPlan::new(plan, row, self.is_scalar, state, self.plans.table_of());
            made.map_err(|error| given_up = give_up_if_internal("planning a batch", from_datafusion(error))).ok()
        };
        let plan = || self.shortcuts.attempt(Shortcut::SubqueryBatches, plan);
        let plan = self.batch.get_or_init(|| with_large_stack(plan)).as_ref();
        given_up.map(|()| plan)
    }
}

impl fmt::Debug for GenericInner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GenericInner").field(&self.number).finish()
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Inner").field(&self.number).finish()
    }
}
