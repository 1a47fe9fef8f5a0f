//! The operator. Wants each side as one stream in the order of time.

use super::merge::Merge;
use crate::plans::{Plan, unordered};
use crate::{classify, operator_methods};
use arrow::compute::SortOptions;
use arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{Distribution, LexOrdering, OrderingRequirements, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, EmptyRecordBatchStream, ExecutionPlan, InputDistributionRequirements, PlanProperties,
    SendableRecordBatchStream,
};
use futures::{TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The first has all rows. The second stands for those of other nodes, so that what is above is planned in two steps.
const STREAMS: usize = 2;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Matching {
    /// Left and right.
    pub sides: [Columns; 2],
    /// The right row is the next one, not the last one.
    pub looks_ahead: bool,
    /// It may be of the same time.
    pub takes_equal: bool,
}

/// Positions in one input.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Columns {
    pub keys: Vec<usize>,
    pub time: usize,
    /// So many of the first go into the output.
    pub shown: usize,
}

impl Matching {
    pub(super) fn order(&self) -> SortOptions {
        SortOptions { descending: self.looks_ahead, nulls_first: self.looks_ahead }
    }
}

#[derive(Debug)]
pub struct AsOfMergeExec {
    pub inputs: Vec<Plan>,
    pub matching: Matching,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl AsOfMergeExec {
    /// # Errors
    /// When the matching names columns that the two inputs have not.
    pub fn over(inputs: &[Plan], matching: Matching) -> Result<Plan> {
        let mut fields = Vec::new();
        for ((input, side), may_lack) in inputs.iter().zip(&matching.sides).zip([false, true]) {
            let named = input
                .schema()
                .project(&(0..side.shown).chain(side.keys.clone()).chain([side.time]).collect::<Vec<_>>())?;
            fields.extend(
                named.fields()[..side.shown]
                    .iter()
                    .map(|field| field.as_ref().clone().with_nullable(may_lack || field.is_nullable())),
            );
        }
        let properties = unordered(Arc::new(Schema::new(fields)), STREAMS);
        Ok(Arc::new(AsOfMergeExec {
            inputs: inputs.to_vec(),
            matching,
            properties: Arc::new(properties),
            metrics: Default::default(),
        }))
    }

    /// Pairs that must be equal.
    pub fn keys(&self) -> Vec<(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)> {
        let [left, right] = &self.matching.sides;
        left.keys.iter().zip(&right.keys).map(|(left, right)| (self.column(0, *left), self.column(1, *right))).collect()
    }

    fn column(&self, side: usize, at: usize) -> Arc<dyn PhysicalExpr> {
        Arc::new(Column::new(self.inputs[side].schema().field(at).name(), at))
    }
}

impl DisplayAs for AsOfMergeExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AsOfMergeExec: {:?}", self.matching)
    }
}

classify!(AsOfMergeExec as "As-Of Join": [Travels]);

impl ExecutionPlan for AsOfMergeExec {
    operator_methods!(name("AsOfMergeExec"), properties, no_expressions, metrics);

    fn children(&self) -> Vec<&Plan> {
        self.inputs.iter().collect()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        let by_time = |side: usize| {
            PhysicalSortExpr::new(self.column(side, self.matching.sides[side].time), self.matching.order())
        };
        (0..2).map(|side| LexOrdering::new([by_time(side)]).map(OrderingRequirements::from)).collect()
    }

    fn replace_children(self: Arc<Self>, children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        AsOfMergeExec::over(&children, self.matching.clone())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if partition > 0 {
            return Ok(Box::pin(EmptyRecordBatchStream::new(self.schema())));
        }
        let memory = MemoryConsumer::new(self.name()).register(context.memory_pool());
        let (left, right) = (self.inputs[0].execute(0, Arc::clone(&context))?, self.inputs[1].execute(0, context)?);
        let merge =
            Merge::new(self.matching.clone(), right, self.schema(), memory, BaselineMetrics::new(&self.metrics, 0))?;
        let batches = stream::try_unfold((left, merge), |(mut left, mut merge)| async move {
            let Some(batch) = left.try_next().await? else { return Ok(None) };
            Ok(Some((merge.joined(&batch).await?, (left, merge))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
