//! The operator. Wants rows of one series in one stream, ordered by bucket; gives them back in that order.

use super::extent::Extent;
use super::filler::Filler;
use super::filling::{Filling, output};
use crate::plans::Plan;
use crate::{classify, operator_methods};
use arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalExpr, PhysicalSortExpr,
};
use datafusion::physical_plan::execution_plan::{EmissionType, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements,
    PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, stream};
use std::fmt;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct GapFillExec {
    input: Plan,
    filling: Arc<Filling>,
    /// Gives start and finish in the place of `filling`, if they depend on parameters or subqueries.
    extent: Option<Arc<Extent>>,
    /// Group keys, then the bucket.
    ordering: LexOrdering,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl GapFillExec {
    /// # Errors
    /// When the filling names columns that `input` has not.
    pub fn new(input: Plan, filling: Filling) -> Result<GapFillExec> {
        let columns = input.schema().fields().len();
        let named = filling.groups.iter().chain(filling.fills.iter().map(|fill| &fill.column)).chain([&filling.time]);
        if named.chain(&filling.labels).copied().any(|column| column >= columns) {
            return Err(functions::raise(proto::Error::internal("gaps of columns that are not there")));
        }
        let keys = filling.groups.iter().chain([&filling.time]);
        // As ORDER BY has it.
        let options = SortOptions { descending: false, nulls_first: false };
        let ordering = LexOrdering::new(keys.map(|key| PhysicalSortExpr::new(column(&input, *key), options)))
            .expect("the time is always a key");
        let schema = Arc::new(output(&input.schema(), &filling.fills));
        let properties = PlanProperties::new(
            EquivalenceProperties::new_with_orderings(schema, [ordering.clone()]),
            input.output_partitioning().clone(),
            EmissionType::Incremental,
            input.boundedness(),
        );
        let (filling, properties) = (Arc::new(filling), Arc::new(properties));
        Ok(GapFillExec { input, filling, extent: None, ordering, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    pub(super) fn within(self, extent: Option<Arc<Extent>>) -> GapFillExec {
        GapFillExec { extent, ..self }
    }

    /// The same with other expressions for start and finish. `None` if it has their values already.
    ///
    /// # Errors
    /// Those of `change`.
    pub fn with_bounds(
        &self,
        change: impl Fn(&Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>>,
    ) -> Result<Option<GapFillExec>> {
        let Some(mut extent) = self.extent.as_deref().cloned() else { return Ok(None) };
        for value in extent.values_mut() {
            *value = change(value)?;
        }
        Ok(Some(self.clone().within(Some(Arc::new(extent)))))
    }

    pub fn filling(&self) -> &Filling {
        &self.filling
    }

    /// What rows of one series have in common.
    pub fn keys(&self) -> Vec<Arc<dyn PhysicalExpr>> {
        self.filling.groups.iter().map(|key| column(&self.input, *key)).collect()
    }
}

fn column(input: &Plan, index: usize) -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(input.schema().field(index).name(), index))
}

impl DisplayAs for GapFillExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.extent {
            Some(extent) => write!(f, "GapFillExec: {}", extent.width),
            None => write!(f, "GapFillExec: {:?}", self.filling.grid),
        }
    }
}

// An extent cannot travel.
classify!(GapFillExec: [KeepsColumns, Travels, TakesParameters, CustomScan] if |gaps| gaps.extent.is_none());

impl ExecutionPlan for GapFillExec {
    operator_methods!(name("GapFillExec"), properties, input(input), metrics, keeps_order);

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        let values = self.extent.iter().flat_map(|extent| extent.values());
        let exprs = self.ordering.iter().map(|key| &key.expr).chain(values);
        datafusion::physical_plan::apply_expression_roots(exprs, f)
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![match self.filling.groups.is_empty() {
            true => Distribution::SinglePartition,
            false => Distribution::KeyPartitioned(self.keys()),
        }])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![Some(OrderingRequirements::from(self.ordering.clone()))]
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        assert_eq!(children.len(), 1, "gaps of one input are filled");
        Ok(Arc::new(
            GapFillExec::new(children.swap_remove(0), self.filling.as_ref().clone())?.within(self.extent.clone()),
        ))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        let rows_max = context.session_config().batch_size();
        let mut filling = Arc::clone(&self.filling);
        if let Some(extent) = &self.extent {
            let own = Arc::make_mut(&mut filling);
            (own.grid, own.start, own.finish) = extent.buckets(context.session_config().options())?;
        }
        let filler = Filler::new(filling, &self.input.schema(), self.schema(), rows_max)?;
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let batches = stream::try_unfold((input, filler), move |(mut input, mut filler)| {
            let metrics = metrics.clone();
            async move {
                loop {
                    let timer = metrics.elapsed_compute().timer();
                    let filled = filler.next_batch()?;
                    drop(timer);
                    if let Some(batch) = filled {
                        metrics.record_output(batch.num_rows());
                        // Gaps can go on for long without a read; whoever wants to end this has a chance here.
                        tokio::task::yield_now().await;
                        return Ok(Some((batch, (input, filler))));
                    }
                    if filler.is_done() {
                        return Ok(None);
                    }
                    match input.next().await {
                        Some(batch) => filler.push(&batch?)?,
                        None => filler.end(),
                    }
                }
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
