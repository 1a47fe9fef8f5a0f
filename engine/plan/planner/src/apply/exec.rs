//! The operator of an `Apply`. `work` does what it stands for.

use crate::apply::inner::{GenericInner, Inner};
use crate::apply::work::Work;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::UserDefinedLogicalNodeCore;
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{EmissionType, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricBuilder};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream,
};
use functions::effects::Rewrite;
use functions::raise;
use futures::stream;
use optimizer::rewrites::effects::keep_effects::has_effects;
use optimizer::rewrites::subqueries::buffer_shared_rows::reads_buffer;
use optimizer::rewrites::subqueries::endless::may_be_endless;
use optimizer::rewrites::subqueries::node::{Apply, Kind};
use proto::Error;
use resources::memo::Part;
use semantics::plans::Plan;
use semantics::plans::effects::{all_nodes, node_may};
use semantics::{classify, operator_methods};
use std::fmt;
use std::sync::{Arc, OnceLock};

const COUNTS: [&str; 3] = ["runs", "known", "given up"];

/// What is the same for all runs.
#[derive(Debug, Clone)]
pub struct Shape {
    pub kind: Kind,
    /// Columns of the outer plan.
    pub keys: Vec<usize>,
    /// The relation of one row that the inner plan reads.
    pub row: SchemaRef,
    pub guard: Option<usize>,
    pub repeatable: bool,
    /// Others can notice a run, so none is made before its rows are asked for.
    pub has_effects: bool,
    /// Nobody can tell if further outer rows are read to fill a batch.
    pub reads_ahead: bool,
    /// The outer plan has a recursion, so it may neither end nor yield a further row.
    pub may_be_endless: bool,
    why: &'static str,
    pub schema: SchemaRef,
    /// The inner plan reads shared rows, which may be others in the next step of a recursion.
    reads_shared_rows: bool,
    /// The result of an inner plan that has no keys. Unlike the memo, it outlasts a shortage of memory and an execution.
    pub only: OnceLock<Part>,
}

#[derive(Debug, Clone)]
pub enum InnerPlan {
    Ready(Arc<Inner>),
    /// That of a template, which is never executed.
    Generic(Arc<GenericInner>),
}

#[derive(Debug)]
pub struct ApplyExec {
    outer: Plan,
    shape: Arc<Shape>,
    inner: InnerPlan,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl ApplyExec {
    /// # Errors
    /// When the outer plan has not the columns that the inner one was made for.
    pub fn new(outer: Plan, apply: &Apply, inner: InnerPlan) -> Result<ApplyExec> {
        let index = |column| apply.outer.schema().index_of_column(column);
        let keys = apply.keys.iter().map(index).collect::<Result<Vec<_>>>()?;
        let (below, wanted) = (outer.schema(), apply.row.fields());
        if keys.iter().zip(wanted).any(|(key, field)| below.field(*key).data_type() != field.data_type()) {
            return Err(raise(
                Error::unsupported("a sub-query beside columns whose type is found by that of others")
                    .hint("Cast the columns beside the subquery to their types."),
            ));
        }
        let more = apply.schema().fields().iter().skip(below.fields().len()).cloned();
        let schema = Arc::new(Schema::new(below.fields().iter().cloned().chain(more).collect::<Vec<_>>()));
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            outer.properties().boundedness,
        );
        let is_outer_repeatable = all_nodes(&apply.outer, |node| {
            node_may(Rewrite::Repeat, node) && Apply::of(node).is_none_or(|below| below.repeatable)
        });
        let shape = Shape {
            kind: apply.kind,
            keys,
            row: Arc::clone(&apply.row),
            guard: apply.guard.as_ref().map(index).transpose()?,
            repeatable: apply.repeatable,
            has_effects: has_effects(&apply.inner),
            reads_ahead: apply.repeatable && is_outer_repeatable,
            may_be_endless: may_be_endless(&apply.outer),
            why: apply.why,
            schema,
            reads_shared_rows: reads_buffer(&apply.inner),
            only: OnceLock::new(),
        };
        let metrics = ExecutionPlanMetricsSet::new();
        Ok(ApplyExec { outer, shape: Arc::new(shape), inner, properties: Arc::new(properties), metrics })
    }

    fn over(&self, outer: Plan, shape: Arc<Shape>) -> Plan {
        let (inner, properties) = (self.inner.clone(), Arc::clone(&self.properties));
        Arc::new(ApplyExec { outer, shape, inner, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// The same without the result that it has kept, which may depend on the outer row of an `Apply` around it.
    pub fn without_result(&self) -> Plan {
        self.anew(self.inner.clone())
    }

    /// The operator of a template for one run of its statement.
    pub fn with_inner(&self, inner: Arc<Inner>) -> Plan {
        self.anew(InnerPlan::Ready(inner))
    }

    fn anew(&self, inner: InnerPlan) -> Plan {
        let shape = Arc::new(Shape { only: OnceLock::new(), ..Shape::clone(&self.shape) });
        let (outer, properties) = (Arc::clone(&self.outer), Arc::clone(&self.properties));
        Arc::new(ApplyExec { outer, shape, inner, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// The inner plan as it was run first.
    pub fn inner(&self) -> Plan {
        Arc::clone(match &self.inner {
            InnerPlan::Ready(inner) => &inner.first,
            InnerPlan::Generic(generic) => &generic.uncut,
        })
    }

    /// The inner plan, if this is the operator of a template.
    pub fn generic(&self) -> Option<&Arc<GenericInner>> {
        if let InnerPlan::Generic(generic) = &self.inner { Some(generic) } else { None }
    }

    /// Why it is no join.
    pub fn why(&self) -> &'static str {
        self.shape.why
    }

    /// How often the inner plan was run, how many outer rows needed no run, and how many batches were given up.
    pub fn counts(&self) -> [usize; 3] {
        let metrics = self.metrics.clone_inner();
        COUNTS.map(|name| metrics.sum_by_name(name).map_or(0, |count| count.as_usize()))
    }

    /// How often the inner plan was planned again for a single row, and how many of its scans were replaced by rows in memory.
    pub fn replans_and_kept_scans(&self) -> [usize; 2] {
        if let InnerPlan::Ready(inner) = &self.inner { inner.replans_and_kept_scans() } else { [0; 2] }
    }
}

impl DisplayAs for ApplyExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApplyExec: {:?}", self.shape.kind)
    }
}

classify!(ApplyExec: [Reusable, CustomScan]);

impl ExecutionPlan for ApplyExec {
    operator_methods!(name("ApplyExec"), properties, input(outer), no_expressions, metrics, single_stream);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        assert_eq!(children.len(), 1, "an Apply has one outer plan");
        Ok(self.over(children.swap_remove(0), Arc::clone(&self.shape)))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(match self.shape.reads_shared_rows {
            true => self.without_result(),
            false => self.over(Arc::clone(&self.outer), Arc::clone(&self.shape)),
        })
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let InnerPlan::Ready(inner) = &self.inner else {
            return Err(raise(Error::internal("a template was run without its inner plans")));
        };
        let outer = self.outer.execute(partition, Arc::clone(&context))?;
        let counts = COUNTS.map(|name| MetricBuilder::new(&self.metrics).counter(name, partition));
        let work = Work::new(Arc::clone(&self.shape), Arc::clone(inner), outer, context, counts)?;
        let state = (work, BaselineMetrics::new(&self.metrics, partition));
        let batches = stream::try_unfold(state, |(mut work, metrics)| async move {
            let rows = work.next().await?.inspect(|rows| metrics.record_output(rows.num_rows()));
            Ok::<_, DataFusionError>(rows.map(|rows| (rows, (work, metrics))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
