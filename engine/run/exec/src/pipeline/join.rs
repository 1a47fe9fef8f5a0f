//! A hash join of two chains. It reads the build side, tells the scans of the probe side its keys, and then joins all rows at once.

use super::{Chain, ROWS_MAX, Run, united};
use crate::joins::definition::{Expr, JoinDef, LEFT, RIGHT};
use crate::joins::hash::HashJoin;
use crate::operators::keyed_scans;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::physical_plan::metrics::Time;
use futures::{FutureExt, TryStreamExt};
use semantics::plans::Plan;
use std::sync::Arc;

pub(super) struct Join {
    definition: JoinDef,
    schema: SchemaRef,
    sides: [Chain; 2],
    keys: Vec<ProbeKey>,
}

/// Of the column at `at` in a scan, only the values that `expr` has on the build side are wanted.
pub(super) struct ProbeKey {
    pub expr: Expr,
    pub scan: Plan,
    pub at: usize,
}

impl Join {
    pub fn of(plan: &Plan, sides: [Chain; 2]) -> Option<Join> {
        let definition = JoinDef::of(plan.as_ref()).filter(JoinDef::is_searchable)?;
        let keys = keyed_scans(&definition, plan.children()[RIGHT])
            .map(|(expr, scan, at)| ProbeKey { expr: Arc::clone(expr), scan: Arc::clone(scan), at })
            .collect();
        Some(Join { definition, schema: plan.schema(), sides, keys })
    }

    /// `None`: the run is given up.
    pub fn rows<'a>(&'a self, run: &mut Run<'a>) -> Option<RecordBatch> {
        let build = self.sides[LEFT].rows(run)?;
        if build.num_rows() == 0 && !self.definition.gives_alone(RIGHT, false) {
            return Some(build);
        }
        run.learnt.extend(self.keys.iter().map(|key| (key, build.clone())));
        let probe = self.sides[RIGHT].rows(run)?;
        run.is_in_time().then_some(())?;

        let [build, probe] = [build, probe].map(|rows| Vec::from_iter((rows.num_rows() > 0).then_some(rows)));
        let join = HashJoin::new(self.definition.clone(), LEFT, build, 1, Arc::clone(&self.schema)).ok()?;
        let probe = MemoryStream::try_new(probe, Arc::clone(&self.definition.inputs[RIGHT]), None).ok()?;
        let mut joined = join.joined(Box::pin(probe), ROWS_MAX, None, Time::new());
        let (mut parts, mut room) = (Vec::new(), ROWS_MAX);
        // With its input in memory, a join without a condition never waits.
        while let Some(part) = joined.try_next().now_or_never()?.ok()? {
            room = room.checked_sub(part.num_rows())?;
            parts.push(part);
        }
        united(&self.schema, parts)
    }
}
