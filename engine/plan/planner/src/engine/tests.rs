//! What tests of plans need of the engine's insides.

use super::*;
use crate::cut::fragment;
use datafusion::physical_plan::execute_stream;
use exec::executor::task;
use futures::TryStreamExt;
use semantics::plans::Plan;

/// Runs a statement without parameters whose hash joins all collect their build side, which is the planner's choice for
/// small ones only. Also gives the cut plan.
pub(crate) async fn run_collecting_builds(
    engine: &Engine,
    prepared: &Prepared,
    context: &QueryContext,
) -> Result<(Plan, Vec<RecordBatch>)> {
    let scope = prepared.scope(context);
    let mut state = state(&scope, &engine.runtime);
    let optimizer = &mut state.config_mut().options_mut().optimizer;
    optimizer.hash_join_single_partition_threshold = usize::MAX;
    optimizer.hash_join_single_partition_threshold_rows = usize::MAX;
    let plan = state.create_physical_plan(&prepared.plan).await.map_err(from_datafusion)?;
    let plan = fragment(plan, &scope, state.config_options()).map_err(from_datafusion)?;
    let task = task(state.config().clone(), &engine.runtime, engine.scheduling());
    let rows = execute_stream(Arc::clone(&plan), task)
        .map_err(from_datafusion)?
        .try_collect()
        .await
        .map_err(from_datafusion)?;
    Ok((plan, rows))
}

/// The cut plan of a statement without parameters.
pub(crate) async fn physical_plan(engine: &Engine, prepared: &Prepared, context: &QueryContext) -> Plan {
    engine.plan(prepared, &[], context).await.expect("a test's statement can be planned").plan
}

/// Whether the statement's last run has found a cached plan, and for each of its cached plans whether it has a template.
pub(crate) fn cached(prepared: &Prepared) -> (bool, Vec<bool>) {
    prepared.cache.observed()
}

/// How many cuts the statement's templates keep.
pub(crate) fn cuts_count(prepared: &Prepared) -> usize {
    prepared.cache.cuts_count()
}
