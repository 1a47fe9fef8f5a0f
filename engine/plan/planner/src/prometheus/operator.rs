//! The operator of a call. It answers each row of arguments that its input gives, which is one at most.

use super::scan::{ScanRunner, Sources};
use crate::context::{Relation, Scope, session_catalog};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream, execute_stream,
};
use definitions::measurement::Measurements;
use exec::fragment::shards;
use functions::error::{from_datafusion, raise};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::{Shortcut, TimeRanges};
use resources::workers::Rows;
use samples::{Reading, SampleTable, Scan, Tables, parts_schema, points_schema};
use semantics::plans::{Plan, TreeWalk};
use semantics::{local_operator, operator_methods};
use std::future::ready;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tree::RelationName;

const SHOWN_MAX: usize = 32;

/// The plans of the scans so far. `None` unless EXPLAIN wants them.
type Shown = Arc<Mutex<Option<Vec<Plan>>>>;

#[derive(Debug)]
pub(crate) struct PromqlExec {
    arguments: Plan,
    sources: Sources,
    is_request: bool,
    shown: Shown,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl PromqlExec {
    pub(super) fn plan(arguments: Plan, sources: Sources, is_request: bool) -> Plan {
        let columns = EquivalenceProperties::new(if is_request { parts_schema() } else { points_schema() });
        let one = Partitioning::UnknownPartitioning(1);
        let properties = Arc::new(PlanProperties::new(columns, one, EmissionType::Final, Boundedness::Bounded));
        let (shown, metrics) = (Shown::default(), ExecutionPlanMetricsSet::new());
        Arc::new(PromqlExec { arguments, sources, is_request, shown, properties, metrics })
    }

    pub fn calls_session(&self) -> bool {
        self.sources.calls_session
    }

    /// The plans of its scans, after [`show_scans`].
    pub fn scans(&self) -> Vec<Plan> {
        self.shown.lock().clone().unwrap_or_default()
    }

    /// The arguments, if they are known before the plan runs.
    pub fn constants(&self) -> Option<Vec<ScalarValue>> {
        let columns = self.arguments.downcast_ref::<ProjectionExec>()?.expr().iter();
        columns.map(|column| Some(column.expr.downcast_ref::<Literal>()?.value().clone())).collect()
    }

    fn reading(&self, context: &Arc<TaskContext>) -> Reading {
        let config = context.session_config();
        let scans = Scans {
            sources: self.sources.clone(),
            scope: config.get_extension().expect("the engine executes with its scope in the config"),
            engine: config.get_extension().expect("the engine puts itself into the config"),
            shown: Arc::clone(&self.shown),
        };
        Reading { tables: Box::new(scans), context: Arc::clone(context) }
    }
}

/// A run of a template that only answers a request of the HTTP API. It needs no operators, and knows when to move to the query threads.
pub(crate) struct BareRequest {
    reading: Arc<Reading>,
    argument: ScalarValue,
}

impl BareRequest {
    pub fn of(plan: &Plan, values: &[ScalarValue], context: impl FnOnce() -> Arc<TaskContext>) -> Option<BareRequest> {
        if let Some(names) = plan.downcast_ref::<ProjectionExec>() {
            matches!(names.expr(), [only] if only.expr.is::<Column>()).then_some(())?;
            return BareRequest::of(names.input(), values, context);
        }
        let call = plan.downcast_ref::<PromqlExec>().filter(|call| call.is_request && !call.calls_session())?;
        let row = call.arguments.downcast_ref::<ProjectionExec>().filter(|it| it.input().is::<PlaceholderRowExec>())?;
        let argument = exec::parameter::constant(&row.expr().first()?.expr, &values)?;
        Some(BareRequest { reading: Arc::new(call.reading(&context())), argument })
    }

    pub fn rows(self, schema: SchemaRef) -> Rows {
        let renamed = move |parts: RecordBatch| {
            RecordBatch::try_new(Arc::clone(&schema), parts.into_parts().1).expect("only the column's name differs")
        };
        stream::once(self.reading.answer(vec![self.argument])).try_flatten().map_ok(renamed).boxed()
    }
}

/// Makes the calls in a plan keep their scans for EXPLAIN. If the plan is not going to run, these are planned here.
pub(crate) fn show_scans(
    plan: &Plan,
    context: &Arc<TaskContext>,
    will_run: bool,
) -> BoxFuture<'static, proto::Result<()>> {
    let mut calls = Vec::new();
    let walk = plan.apply(|node| {
        if let Some(call) = node.downcast_ref::<PromqlExec>() {
            *call.shown.lock() = Some(Vec::new());
            calls.extend(call.constants().filter(|_| !will_run).map(|arguments| (call.reading(context), arguments)));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    Box::pin(async move {
        walk.map_err(from_datafusion)?;
        for (reading, arguments) in calls {
            reading.explain(arguments).await?;
        }
        Ok(())
    })
}

fn arguments_of(row: &RecordBatch) -> Result<Vec<ScalarValue>> {
    assert_eq!(row.num_rows(), 1, "a call has one row of arguments");
    row.columns().iter().map(|column| ScalarValue::try_from_array(column, 0)).collect()
}

/// The scans of one call.
struct Scans {
    sources: Sources,
    scope: Arc<Scope>,
    engine: Arc<Box<dyn ScanRunner>>,
    shown: Shown,
}

impl Tables for Scans {
    fn samples(&self) -> proto::Result<Option<&SampleTable>> {
        if let Some(name) = &self.sources.refused {
            session_catalog(&*self.scope.context.relations).check_readable_source(name)?;
        }
        Ok(self.sources.samples.as_ref())
    }

    fn measurements(&self) -> Option<&dyn Measurements> {
        self.scope.context.relations.measurements()
    }

    fn borders_us(&self, table: &RelationName, times_us: RangeInclusive<i64>) -> Vec<i64> {
        let context = &self.scope.context;
        if !context.settings.shortcuts.allows(Shortcut::PushDown) {
            return Vec::new();
        }
        let relation = match context.relations.relation(table) {
            Some(Relation::Restricted(restricted)) => context.relations.relation(&restricted.source),
            relation => relation,
        };
        let Some(Relation::Table { chunks, .. }) = relation else { return Vec::new() };
        let times = TimeRanges::between(*times_us.start(), times_us.end().saturating_add(1));
        shards::borders(chunks.matching(&[times], |_| true))
    }

    fn scan(&self, scan: Scan, params: Vec<ScalarValue>) -> BoxFuture<'_, proto::Result<Rows>> {
        let is_shown = self.shown.lock().as_ref().is_some_and(|shown| shown.len() < SHOWN_MAX);
        Box::pin(async move {
            let (plan, parts) = self.engine.scan(scan, &params, &self.scope.context, is_shown).await?;
            if is_shown {
                self.shown.lock().get_or_insert_default().push(plan);
            }
            Ok(parts)
        })
    }
}

local_operator!(PromqlExec as "PromQL": [ReadsMuch, Copyable, CustomScan]);

impl ExecutionPlan for PromqlExec {
    operator_methods!(name("PromqlExec"), properties, input(arguments), no_expressions, metrics, no_repartition);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(PromqlExec::plan(children.swap_remove(0), self.sources.clone(), self.is_request))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (reading, metrics) = (Arc::new(self.reading(&context)), BaselineMetrics::new(&self.metrics, partition));
        let batches = execute_stream(Arc::clone(&self.arguments), context)?
            .try_filter(|row| ready(row.num_rows() > 0))
            .and_then(|row| ready(arguments_of(&row)))
            .map_err(from_datafusion)
            .and_then(move |arguments| Arc::clone(&reading).answer(arguments))
            .try_flatten()
            .inspect_ok(move |batch| metrics.record_output(batch.num_rows()))
            .map_err(raise);
        let batches = RecordBatchStreamAdapter::new(self.schema(), batches);
        Ok(datafusion::physical_plan::coop::make_cooperative(Box::pin(batches)))
    }
}
