//! Plans in one stream. For a few thousand rows, dividing the work among streams costs more than the work itself.

use super::scan::ChunkScan;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;

/// The same in one stream.
pub fn narrow(plan: Plan) -> Result<Plan> {
    let narrowed = plan.transform_up(|node| {
        if let Some(scan) = node.downcast_ref::<ChunkScan>() {
            return Ok(Transformed::yes(Arc::new(scan.clone().in_one_stream()) as Plan));
        }
        let [input] = node.children()[..] else { return Ok(Transformed::no(node)) };
        let single = input.properties().partitioning.partition_count() == 1;
        if let Some(repartition) = node.downcast_ref::<RepartitionExec>() {
            let order = repartition.preserve_order().then(|| repartition.properties().output_ordering()).flatten();
            return Ok(Transformed::yes(match order {
                _ if single => Arc::clone(input),
                Some(order) => Arc::new(SortPreservingMergeExec::new(order.clone(), Arc::clone(input))),
                None => Arc::new(CoalescePartitionsExec::new(Arc::clone(input))),
            }));
        }
        let unites = node.has(Property::Gathers);
        if unites && single && node.fetch().is_none() {
            return Ok(Transformed::yes(Arc::clone(input)));
        }
        Ok(Transformed::no(node))
    });
    Ok(narrowed?.data)
}
