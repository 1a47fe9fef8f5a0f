//! The operator of a call. It answers each row of arguments that its input gives, which is one at most.

use super::reading::{Reading, Shown, holding};
use super::scan::Table;
use arrow::array::RecordBatch;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream, execute_stream,
};
use functions::error::{from_datafusion, raise};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use promql::{Budget, Filter, Grid, Query, When, is_quickly_read};
use proto::{Error, SqlState};
use resources::workers::{Rows, move_to_workers};
use samples::{Account, PartWriter, PointRows, Request, parts_schema, points_schema, write_answer};
use semantics::plans::Plan;
use semantics::{display_by_name, operator_methods};
use std::sync::Arc;

const DAY_MS: i64 = 86_400_000;
/// What a request takes for each byte of its text, once it is decoded and has become the parameters of scans.
const REQUEST_BYTES_PER_BYTE: usize = 16;
/// A longer request is decoded on the query threads.
const QUICK_REQUEST_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) struct PromqlExec {
    arguments: Plan,
    table: Option<Table>,
    is_request: bool,
    shown: Shown,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl PromqlExec {
    pub(super) fn plan(arguments: Plan, table: Option<Table>, is_request: bool) -> Plan {
        let columns = EquivalenceProperties::new(if is_request { parts_schema() } else { points_schema() });
        let one = Partitioning::UnknownPartitioning(1);
        let properties = Arc::new(PlanProperties::new(columns, one, EmissionType::Final, Boundedness::Bounded));
        let (shown, metrics) = (Shown::default(), ExecutionPlanMetricsSet::new());
        Arc::new(PromqlExec { arguments, table, is_request, shown, properties, metrics })
    }

    pub fn calls_session(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.calls_session)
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
        Reading { table: self.table.clone(), context: Arc::clone(context), shown: Arc::clone(&self.shown) }
    }
}

/// Whether the plan does nothing but answer a request of the HTTP API. It then knows when to move to the query threads.
pub(crate) fn is_bare_request(plan: &Plan) -> bool {
    match plan.downcast_ref::<ProjectionExec>() {
        Some(names) => names.expr().iter().all(|column| column.expr.is::<Column>()) && is_bare_request(names.input()),
        None => plan
            .downcast_ref::<PromqlExec>()
            .is_some_and(|call| call.is_request && exec::light::is_light(&call.arguments)),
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
            if let Some(query) = query_of(&arguments)? {
                reading.plan(&query).await?;
            }
        }
        Ok(())
    })
}

fn answer(reading: Arc<Reading>, row: RecordBatch) -> BoxFuture<'static, proto::Result<Rows>> {
    assert_eq!(row.num_rows(), 1, "a call has one row of arguments");
    let arguments =
        row.columns().iter().map(|column| ScalarValue::try_from_array(column, 0)).collect::<Result<Vec<_>>>();
    Box::pin(async move {
        let arguments = arguments.map_err(from_datafusion)?;
        if let [request] = &arguments[..]
            && let Some(request) = request.try_as_str().flatten()
        {
            let account = Account::new(&reading.context);
            account.resize(request.len() * REQUEST_BYTES_PER_BYTE)?;
            if request.len() > QUICK_REQUEST_BYTES_MAX {
                move_to_workers().await;
            }
            return serve(&reading, Request::decode(request)?).await;
        }
        let Some(query) = query_of(&arguments)? else { return Ok(stream::empty().boxed()) };
        let (answer, account) = reading.evaluate(&query).await?;
        Ok(holding(stream::iter(PointRows::new(answer.value)?).boxed(), account))
    })
}

async fn serve(reading: &Reading, request: Request) -> proto::Result<Rows> {
    let is_quick = match &request {
        Request::Evaluate { query, .. } => is_quickly_read(query),
        Request::List { selectors, .. } => selectors.iter().flatten().all(|matcher| is_quickly_read(&matcher.value)),
        Request::Read { .. } => false,
    };
    if !is_quick {
        move_to_workers().await;
    }
    match request {
        Request::Evaluate { query, mut when, lookback_ms } => {
            if let When::Range(Grid { start_ms, step_ms, count, rest_ms }) = when {
                let length_ms =
                    step_ms.saturating_mul(i64::try_from(count).unwrap_or(i64::MAX) - 1).saturating_add(rest_ms);
                when = When::Range(Grid::between(start_ms, start_ms.saturating_add(length_ms), step_ms)?);
            }
            let (mut answer, account) = reading.evaluate(&Query::with_lookback(&query, when, lookback_ms)?).await?;
            if reading.table.as_ref().is_some_and(|table| table.lacks_constraint) {
                let constraint = samples::constraint::definition();
                answer
                    .infos
                    .push(format!("PromQL info: queries are much faster if the table of samples has {constraint}"));
            }
            Ok(holding(stream::iter(write_answer(answer).map(Ok)).boxed(), account))
        }
        Request::List { listing, selectors, times_ms } => {
            // An invalid pattern is an error even if there is no table to read.
            selectors.iter().try_for_each(|matchers| Filter::new(matchers).map(drop))?;
            let (items, account) = reading.list(listing, selectors, times_ms).await?;
            Ok(holding(stream::iter(PartWriter(items.into_parts()).map(Ok)).boxed(), account))
        }
        Request::Read { matchers, times_ms } => {
            Filter::new(&matchers)?;
            reading.read(matchers, times_ms).await
        }
    }
}

/// The query that the arguments of `promql` describe. `None` if one of them is NULL.
fn query_of(arguments: &[ScalarValue]) -> proto::Result<Option<Query>> {
    use ScalarValue::{IntervalMonthDayNano as Interval, TimestampMicrosecond as Time};
    let when = match arguments {
        [_, Time(Some(time_us), _)] => When::Instant(time_us.div_euclid(1000)),
        [_, Time(Some(start_us), _), Time(Some(end_us), _), Interval(Some(step))] => {
            if step.months != 0 {
                let error =
                    Error::new(SqlState::INVALID_PARAMETER_VALUE, "the step of promql cannot have months or years");
                return Err(error.hint("Give the step in days."));
            }
            let step_ms = i64::from(step.days) * DAY_MS + step.nanoseconds / 1_000_000;
            When::Range(Grid::between(start_us.div_euclid(1000), end_us.div_euclid(1000), step_ms)?)
        }
        _ => return Ok(None),
    };
    arguments[0].try_as_str().flatten().map(|text| Query::parse(text, when)).transpose()
}

display_by_name!(PromqlExec);

impl ExecutionPlan for PromqlExec {
    operator_methods!(name("PromqlExec"), properties, input(arguments), no_expressions, metrics);

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(PromqlExec::plan(children.swap_remove(0), self.table.clone(), self.is_request))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (reading, metrics) = (Arc::new(self.reading(&context)), BaselineMetrics::new(&self.metrics, partition));
        let batches = execute_stream(Arc::clone(&self.arguments), context)?
            .map_err(from_datafusion)
            .try_filter(|row| std::future::ready(row.num_rows() > 0))
            .and_then(move |row| answer(Arc::clone(&reading), row))
            .try_flatten()
            .inspect_ok(move |batch| metrics.record_output(batch.num_rows()))
            .map_err(raise);
        let batches = RecordBatchStreamAdapter::new(self.schema(), batches);
        Ok(datafusion::physical_plan::coop::make_cooperative(Box::pin(batches)))
    }
}
