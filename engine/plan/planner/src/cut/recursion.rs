//! A recursive query that keeps the sides of its joins that do not read the work table.
//!
//! Its first steps run as they were cut: each sends its rows to the nodes, and reads only what they match. Once these steps have cost as
//! much as reading the other sides would, the coordinator reads and indexes these, and the further steps need no node. If a side is too
//! large for a broadcast, or reading all of it fails, the steps go on as before.

use super::cutter::fragment;
use super::joins::SENT_ROWS_MAX;
use crate::context::Scope;
use crate::exchange::bindings::Bindings;
use crate::exchange::build_side::{CollectedExec, Seen};
use crate::exchange::estimate::estimate;
use crate::exchange::remote::RemoteExec;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::execution_plan::{ReplaceChildrenOptions, reset_plan_states};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::work_table::WorkTableExec;
use datafusion::physical_plan::{
    ExecutionPlan, ExecutionPlanProperties, PlanProperties, replace_children_if_necessary,
};
use exec::fragment::narrow::narrow;
use exec::operators::{Feed, JoinDef, conditions_in_turn, on_coordinator, runnable, with_kept_side};
use futures::{TryStreamExt, stream};
use parking_lot::Mutex;
use resources::workers::move_to_workers;
use semantics::plans::class::{Classified, Property};
use semantics::plans::in_order::without_in_order;
use semantics::plans::{Plan, any_physical_expr, replace_input, replace_operators};
use semantics::{local_operator, operator_methods};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A step that calls the nodes costs about as much as keeping so many rows. So does the call for a side.
const CALL_ROWS: f64 = 4_000.0;
/// The same for a step whose fragments are brief.
const BRIEF_CALL_ROWS: f64 = 1_000.0;
/// What a row that a step reads costs, as a share of one that is kept.
const READ_SHARE: f64 = 0.25;

/// Stands above a recursive union that has been cut. Nothing is kept from one of its runs to the next.
#[derive(Debug)]
pub(crate) struct KeptSidesExec {
    union: Plan,
    term: Arc<Term>,
    /// If the term is that of a template: what its slots, scans and subqueries stand for in this run.
    bindings: Option<Arc<Bindings>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

/// The recursive term before the cut.
#[derive(Debug)]
pub(super) struct Term {
    plan: Plan,
    work_table: Plan,
    /// For each operator above it, from the top, the position of the input that leads to it.
    path: Vec<usize>,
    /// Of reading the other inputs, in rows.
    cost: f64,
    /// How many steps have run without kept rows, and with them.
    steps_counts: [AtomicU64; 2],
}

impl Term {
    /// `None` unless it has joins, and the other sides of all can be kept.
    pub fn of(union: &RecursiveQueryExec) -> Option<Term> {
        let (mut node, mut path, mut cost) = (union.recursive_term(), Vec::new(), 0.0);
        while !node.children().is_empty() {
            let at = match node.children()[..] {
                _ if node.is::<RemoteExec>() || any_physical_expr(node, is_volatile) => return None,
                [_] => 0,
                [left, right] if node.output_ordering().is_none() && node.fetch().is_none() => {
                    let kept = [left, right].into_iter().position(is_constant)?;
                    JoinDef::of(node.as_ref()).filter(|join| join.may_keep(kept))?;
                    cost += CALL_ROWS + estimate(node.children()[kept].as_ref()).cost;
                    1 - kept
                }
                _ => return None,
            };
            path.push(at);
            node = node.children()[at];
        }
        let is_own = node.downcast_ref::<WorkTableExec>()?.name() == union.name();
        (is_own && cost > 0.0).then(|| Term {
            plan: Arc::clone(union.recursive_term()),
            work_table: Arc::clone(node),
            path,
            cost,
            steps_counts: Default::default(),
        })
    }

    /// Reads the sides, and gives the term over them and `work_table`. `None` if one is too large.
    async fn with_kept_sides(
        &self,
        work_table: Plan,
        bindings: Option<&Bindings>,
        context: &Arc<TaskContext>,
    ) -> Result<Option<Plan>> {
        // The run may have been expected to be small.
        move_to_workers().await;
        let scope = context.session_config().get_extension::<Scope>();
        let scope = scope.expect("the engine executes with its scope in the config");
        let ready = |plan| runnable(on_coordinator(conditions_in_turn(plan)?, scope.shortcuts())?, scope.shortcuts());
        let mut nodes = vec![bindings.map_or_else(|| Ok(Arc::clone(&self.plan)), |own| own.applied(&self.plan))?];
        for (depth, at) in self.path.iter().enumerate() {
            nodes.push(Arc::clone(nodes[depth].children()[*at]));
        }
        let mut plan = work_table;
        for (node, at) in nodes.iter().zip(&self.path).rev() {
            let Some(join) = JoinDef::of(node.as_ref()) else {
                plan = narrow(replace_input(node, plan)?)?;
                continue;
            };
            let side = reset_plan_states(Arc::clone(node.children()[1 - at]))?;
            let side = ready(fragment(side, &scope, context.session_config().options())?)?;
            let head = CollectedExec::new(side, SENT_ROWS_MAX).head(Arc::clone(context));
            let Seen::All(rows) = head.await.map_err(DataFusionError::Shared)?.seen else { return Ok(None) };
            plan = with_kept_side(join, node, 1 - at, rows, plan, context)?;
        }
        ready(without_in_order(plan)?).map(Some)
    }
}

/// Whether it gives the same rows in each step. Shared rows are then defined outside of the recursion.
fn is_constant(plan: &Plan) -> bool {
    plan.has(Property::Repeatable)
        && !any_physical_expr(plan, is_volatile)
        && plan.children().into_iter().all(is_constant)
}

impl KeptSidesExec {
    pub(super) fn plan(union: Plan, term: Arc<Term>, bindings: Option<Arc<Bindings>>) -> Plan {
        let (properties, metrics) = (Arc::clone(union.properties()), ExecutionPlanMetricsSet::new());
        Arc::new(KeptSidesExec { union, term, bindings, properties, metrics })
    }

    /// For one run of a template, over its copy of the union.
    pub fn again(&self, union: Plan, bindings: Arc<Bindings>) -> Plan {
        KeptSidesExec::plan(union, Arc::clone(&self.term), Some(bindings))
    }

    /// How many steps have run without kept rows, and with them.
    pub fn steps_counts(&self) -> [u64; 2] {
        self.term.steps_counts.each_ref().map(|count| count.load(Ordering::Relaxed))
    }
}

local_operator!(KeptSidesExec: []);

impl ExecutionPlan for KeptSidesExec {
    operator_methods!(name("KeptSidesExec"), properties, input(union), no_expressions, metrics);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(KeptSidesExec::plan(
            children.pop().expect("it has one input"),
            Arc::clone(&self.term),
            self.bindings.clone(),
        ))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let [first, next] = [0, 1].map(|at| Arc::clone(self.union.children()[at]));
        let (feed, properties) = (Feed::like(&self.term.work_table), Arc::clone(next.properties()));
        let plan = replace_operators(next, |_: &WorkTableExec| Ok(Arc::clone(&feed) as Plan))?;
        let state = Mutex::new((plan, Phase::Calling { spent: 0.0 }));
        let steps = Arc::new(Steps { term: Arc::clone(&self.term), bindings: self.bindings.clone(), feed, state });
        let next = Arc::new(StepExec { work_table: Arc::clone(&self.term.work_table), steps, properties });
        let rows =
            replace_children_if_necessary(Arc::clone(&self.union), vec![first, next])?.execute(partition, context)?;
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let rows = rows.inspect_ok(move |batch| metrics.record_output(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

/// The steps of one run, which follow each other.
#[derive(Debug)]
struct Steps {
    term: Arc<Term>,
    bindings: Option<Arc<Bindings>>,
    /// Takes the place of the work table in their plans.
    feed: Arc<Feed>,
    /// With the plan of the last step.
    state: Mutex<(Plan, Phase)>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    Calling { spent: f64 },
    Kept,
    Refused,
}

impl Steps {
    async fn run(
        self: Arc<Self>,
        rows: SendableRecordBatchStream,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (mut plan, mut phase) = self.state.lock().clone();
        if let Phase::Calling { spent } = phase {
            let spent = spent + rows_read(&plan) as f64 * READ_SHARE;
            phase = Phase::Calling { spent: spent + if is_brief(&plan) { BRIEF_CALL_ROWS } else { CALL_ROWS } };
            if spent >= self.term.cost {
                // An error may be that of a row which no step reads. Any other comes again.
                let (feed, bindings) = (Arc::clone(&self.feed) as Plan, self.bindings.as_deref());
                let kept = Box::pin(self.term.with_kept_sides(feed, bindings, &context)).await;
                (plan, phase) = kept.ok().flatten().map_or((plan, Phase::Refused), |kept| (kept, Phase::Kept));
            }
        }
        self.term.steps_counts[usize::from(phase == Phase::Kept)].fetch_add(1, Ordering::Relaxed);
        let plan = reset_plan_states(plan)?;
        *self.state.lock() = (Arc::clone(&plan), phase);
        self.feed.put(0, rows);
        plan.execute(0, context)
    }
}

fn is_brief(plan: &Plan) -> bool {
    plan.downcast_ref::<RemoteExec>().is_none_or(RemoteExec::is_brief) && plan.children().into_iter().all(is_brief)
}

/// By the nodes, as far as they have answered.
fn rows_read(plan: &Plan) -> u64 {
    let own = plan.downcast_ref::<RemoteExec>().map_or(0, |remote| {
        (0..remote.fragment.parts.len()).filter_map(|part| Some(remote.answer(part)?.metrics.rows_most())).sum()
    });
    own + plan.children().into_iter().map(rows_read).sum::<u64>()
}

/// The recursive term as the union sees it.
#[derive(Debug)]
struct StepExec {
    work_table: Plan,
    steps: Arc<Steps>,
    properties: Arc<PlanProperties>,
}

local_operator!(StepExec: []);

impl ExecutionPlan for StepExec {
    operator_methods!(name("StepExec"), properties, input(work_table), no_expressions);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        let (steps, properties) = (Arc::clone(&self.steps), Arc::clone(&self.properties));
        Ok(Arc::new(StepExec { work_table: children.pop().expect("it has one input"), steps, properties }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = self.work_table.execute(partition, Arc::clone(&context))?;
        let step = stream::once(Arc::clone(&self.steps).run(rows, context)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), step)))
    }
}
