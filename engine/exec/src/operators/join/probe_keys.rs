//! A join on a node tells the scan of its probe side which keys and ranges the build side has. If both sides are on that node, the coordinator never
//! sees them. A scan that has already begun goes on without the keys.

use super::bounds::{ColumnBounds, hinted_values};
use crate::bind::BoundScan;
use crate::fragment::shards::{copied, outputs};
use crate::operators::filter::sieve::SieveExec;
use arrow::array::RecordBatch;
use datafusion::common::NullEquality;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::AggregateExec;
use joins::definition::{JoinDef, LEFT, RIGHT};
use proto::PredicateKind;
use resources::cooperative;
use semantics::plans::Plan;

/// `build` has all rows that any stream of `probe` will meet.
pub(super) fn tell(join: &JoinDef, is_by_range: bool, build: &[RecordBatch], probe: &Plan) {
    let wants_matches_only =
        !join.gives_alone(RIGHT, false) && !join.is_not_in && join.null_equality == NullEquality::NullEqualsNothing;
    if !wants_matches_only {
        return;
    }
    let rows_count = build.iter().map(RecordBatch::num_rows).sum();
    let gaining = |at: usize| source(probe, at).filter(|(scan, at)| scan.gains_by(*at, rows_count));
    for (own, other) in join.keys[LEFT].iter().zip(&join.keys[RIGHT]).filter(|(own, _)| !is_volatile(own)) {
        let Some((scan, at)) = copied(other, &probe.schema()).and_then(gaining) else { continue };
        scan.learn(at, || PredicateKind::covering(&hinted_values(own, build)?, usize::MAX));
    }
    for bounds in ColumnBounds::all(&join.inequalities(), LEFT, &probe.schema()).iter().filter(|_| is_by_range) {
        gaining(bounds.column).into_iter().for_each(|(scan, at)| scan.learn(at, || bounds.matching(build)));
    }
}

/// The scan behind a column and its place there, if rows with other values in it make no difference to those with a wanted one.
fn source(plan: &Plan, at: usize) -> Option<(&BoundScan, usize)> {
    if let Some(scan) = plan.downcast_ref::<BoundScan>() {
        return Some((scan, at));
    }
    if let Some(join) = JoinDef::of(plan.as_ref()).filter(|join| !join.is_not_in && plan.fetch().is_none()) {
        let (side, at) = join.origin(at).filter(|(side, _)| !join.tracks(1 - side))?;
        return source(plan.children()[side], at);
    }
    let has_all_groups = plan.downcast_ref::<AggregateExec>().is_some_and(|own| own.limit_options().is_none());
    let below = match plan.name() {
        _ if let Some(sieve) = plan.downcast_ref::<SieveExec>() => sieve.source_of(at)?,
        name if name == "ProjectionExec" || has_all_groups => (*outputs(plan.as_ref()).get(at)?)?,
        "RepartitionExec" | "CooperativeExec" | cooperative::NAME => at,
        _ => return None,
    };
    source(plan.children().pop()?, below)
}
