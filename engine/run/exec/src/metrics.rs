//! What the operators of a fragment report when it has run.

use super::bind::BoundScan;
use super::operators::SequenceExec;
use crate::fragment::metrics::{FragmentMetrics, OperatorMetrics};
use datafusion::physical_plan::ExecutionPlan;
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};

pub(crate) fn fragment_metrics(plan: &dyn ExecutionPlan, elapsed_us: u64) -> FragmentMetrics {
    let mut operators = Vec::new();
    visit(plan, &mut operators);
    FragmentMetrics { elapsed_us, operators }
}

/// The totals of one operator.
pub fn operator_metrics(plan: &dyn ExecutionPlan) -> OperatorMetrics {
    let metrics = plan.metrics();
    OperatorMetrics {
        name: plan.name().to_owned(),
        rows: metrics.as_ref().and_then(|m| m.output_rows()).map(|rows| rows as u64),
        busy_us: metrics.as_ref().and_then(|m| m.elapsed_compute()).map(|ns| ns as u64 / 1_000),
        spilled_bytes: metrics.as_ref().and_then(|m| m.spilled_bytes()).map(|bytes| bytes as u64).filter(|b| *b > 0),
        scan: plan.downcast_ref::<BoundScan>().map(BoundScan::totals),
    }
}

fn visit(plan: &dyn ExecutionPlan, operators: &mut Vec<OperatorMetrics>) {
    if let Some(sequence) = plan.downcast_ref::<SequenceExec>() {
        let of_sort = |sort: &Plan| {
            let mut operators = Vec::new();
            visit(sort.as_ref(), &mut operators);
            operators
        };
        let together = sequence.sorts().iter().map(of_sort).reduce(|mut all, more| {
            all.iter_mut().zip(more).for_each(|(all, more)| all.add(more));
            all
        });
        operators.extend(together.unwrap_or_default());
        return;
    }
    if !plan.has(Property::Hidden) {
        operators.push(operator_metrics(plan));
    }
    plan.children().iter().for_each(|child| visit(child.as_ref(), operators));
}
