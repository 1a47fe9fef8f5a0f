//! Plans in one stream. For a few thousand rows, dividing the work among streams costs more than the work itself.

use super::scan::ChunkScan;
use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, replace_up};
use std::sync::Arc;

/// The same in one stream.
pub fn narrow(plan: Plan) -> Result<Plan> {
    replace_up(plan, |node| {
        if let Some(scan) = node.downcast_ref::<ChunkScan>() {
            return Ok(Some(Arc::new(scan.clone().in_one_stream()) as Plan));
        }
        let [input] = node.children()[..] else { return Ok(None) };
        let single = input.properties().partitioning.partition_count() == 1;
        if let Some(repartition) = node.downcast_ref::<RepartitionExec>() {
            let order = repartition.preserve_order().then(|| repartition.properties().output_ordering()).flatten();
            return Ok(Some(match order {
                _ if single => Arc::clone(input),
                Some(order) => Arc::new(SortPreservingMergeExec::new(order.clone(), Arc::clone(input))),
                None => Arc::new(CoalescePartitionsExec::new(Arc::clone(input))),
            }));
        }
        let unites = node.has(Property::Gathers);
        Ok((unites && single && node.fetch().is_none()).then(|| Arc::clone(input)))
    })
}
