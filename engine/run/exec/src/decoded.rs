//! Decoded plans that may be kept and run again.

use crate::pipeline::Pipeline;
use arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use functions::types::{Class, class};
use functions::{ScalarKind, ScalarProperty};
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// In the long run, at most one in so many attempts in place or in a pipeline is given up.
const RUNS_PER_FAILURE: u32 = 16;
/// That number doubles so often for a pipeline that keeps failing, because it may read far more than the operators do.
const DOUBLINGS_MAX: u32 = 5;
/// So many more may be given up in a row: a run that meets cold pages says little about the next.
const FAILURES_TOLERATED: u32 = 4;

/// The plan of a fragment, as a node keeps it.
pub struct Decoded {
    plan: Plan,
    pub(crate) is_lasting: bool,
    has_subqueries: bool,
    /// For all runs, if no operator needs the clock, the admission or the memory of its own.
    pub(crate) context: Option<Arc<TaskContext>>,
    is_light: bool,
    in_place: Backoff,
    pipeline: Option<(Pipeline, Backoff)>,
    /// Since the pipeline last answered.
    failures_count: AtomicU32,
}

/// How many runs it takes to make up for the attempts that were given up.
#[derive(Default)]
struct Backoff(AtomicU32);

impl Backoff {
    fn allows(&self) -> bool {
        let left = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        left.unwrap_or(0) <= FAILURES_TOLERATED * RUNS_PER_FAILURE
    }

    fn start(&self, runs: u32) {
        self.0.fetch_add(runs, Ordering::Relaxed);
    }
}

impl Decoded {
    pub(crate) fn new(plan: Plan, is_light: bool, context: Option<Arc<TaskContext>>) -> Decoded {
        let has_subqueries = matches!(plan.exists(|node| Ok(node.is::<ScalarSubqueryExec>())), Ok(true));
        let is_lasting = is_lasting(&plan, is_light);
        let pipeline = (is_light && is_lasting).then(|| Pipeline::of(&plan)).flatten();
        Decoded {
            is_lasting,
            has_subqueries,
            plan,
            context,
            is_light,
            in_place: Backoff::default(),
            pipeline: pipeline.map(|pipeline| (pipeline, Backoff::default())),
            failures_count: AtomicU32::new(0),
        }
    }

    /// What one run binds.
    pub(crate) fn plan(&self) -> Result<Plan> {
        let plan = Arc::clone(&self.plan);
        if self.is_lasting && self.has_subqueries {
            crate::parameter::results::with_own_results(plan)
        } else {
            Ok(plan)
        }
    }

    /// Asked once for each brief run.
    pub fn begins_in_place(&self) -> bool {
        self.is_light && self.in_place.allows()
    }

    pub fn note_given_up(&self) {
        self.in_place.start(RUNS_PER_FAILURE);
    }

    pub(crate) fn in_pipeline<T>(&self, run: impl FnOnce(&Pipeline) -> Option<T>) -> Option<T> {
        let (pipeline, backoff) = self.pipeline.as_ref().filter(|(_, backoff)| backoff.allows())?;
        let answer = run(pipeline);
        if answer.is_none() {
            backoff.start(RUNS_PER_FAILURE << self.failures_count.fetch_add(1, Ordering::Relaxed).min(DOUBLINGS_MAX));
        } else {
            self.failures_count.store(0, Ordering::Relaxed);
        }
        answer
    }
}

/// Whether a decoded plan is the same whenever it is decoded, and may be run several times at once.
fn is_lasting(plan: &Plan, is_light: bool) -> bool {
    let mut lasting = true;
    let look = plan.apply(|node| {
        // Each run needs its own results, and other operators may not bear a new filter below them.
        lasting &= is_light || !node.is::<ScalarSubqueryExec>();
        let input = node.children().first().map(|child| child.schema());
        node.apply_expressions(&mut |expr| {
            expr.apply(|part| {
                lasting &= !part.is::<ScalarSubqueryExpr>() || node.has(Property::TakesParameters);
                if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() {
                    lasting &= !may_read_clock(call, input.as_deref());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    look.is_ok() && lasting
}

/// A decoded call keeps the `now()` of the request that it was decoded for.
fn may_read_clock(call: &ScalarFunctionExpr, input: Option<&Schema>) -> bool {
    let kind = ScalarKind::of(call.fun());
    if kind.has(ScalarProperty::CastsToTime) {
        let ty = input.and_then(|input| call.args().first()?.data_type(input).ok());
        return ty.is_none_or(|ty| class(&ty) == Class::Text);
    }
    // The elements of an array may be texts such as 'today'.
    kind == ScalarKind::CastArray || call.fun().signature().volatility == Volatility::Stable
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::Field;
    use datafusion::logical_expr::physical_planning_context::ScalarSubqueryResults;
    use datafusion::physical_expr::expressions::col;
    use datafusion::physical_plan::empty::EmptyExec;
    use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
    use functions::types::TIMESTAMP;
    use semantics::registry::FUNCTIONS;

    #[test]
    fn only_frequent_failures_stop_the_attempts() {
        let attempts = |fails: fn(u32) -> bool| {
            let (backoff, mut count) = (Backoff::default(), 0);
            for run in (0..1600).filter(|_| backoff.allows()) {
                count += 1;
                if fails(run) {
                    backoff.start(RUNS_PER_FAILURE);
                }
            }
            count
        };
        assert_eq!(attempts(|run| run % 40 < 2), 1600);
        assert!((100..=105).contains(&attempts(|_| true)));
    }

    #[test]
    fn a_heavy_plan_with_results_of_subqueries_is_not_kept() {
        let empty: Plan = Arc::new(EmptyExec::new(Arc::new(Schema::empty())));
        assert!(is_lasting(&empty, false));
        let subqueries = ScalarSubqueryExec::new(empty, Vec::new(), ScalarSubqueryResults::new(0));
        assert!(!is_lasting(&(Arc::new(subqueries) as _), false));
    }

    #[test]
    fn a_plan_that_asks_for_an_age_is_not_kept() {
        let schema = Arc::new(Schema::new(vec![Field::new("born", TIMESTAMP, true)]));
        let (age, born) = (Arc::clone(FUNCTIONS.scalar("age").unwrap()), col("born", &schema).unwrap());
        let expr = Arc::new(ScalarFunctionExpr::try_new(age, vec![born], &schema, Arc::default()).unwrap());
        let columns = vec![ProjectionExpr { expr, alias: "age".to_owned() }];
        let ages = ProjectionExec::try_new(columns, Arc::new(EmptyExec::new(schema))).unwrap();
        assert!(!is_lasting(&(Arc::new(ages) as _), true));
    }
}
