//! One DataFusion state for the whole process, made once; a statement gets a clone with its session's settings.
//!
//! It has no file formats, no table factories and no object stores: no statement can reach a file or an address.

use crate::guarded_joins::GuardedJoins;
use crate::missed_order::MissedOrder;
use crate::prometheus::PromqlPlanner;
use crate::statistics::Needs;
use crate::subquery::{ApplyPlanner, Lift, Seal, with_buffers};
use crate::union_in_turn::UnionsInTurn;
use chrono::DateTime;
use cost::BuildSides;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use definitions::Settings;
use functions::FUNCTIONS;
use functions::options::{QueryMemory, base_config, config};
use functions::sequences::{SequenceAccess, Sequences};
use futures::future::BoxFuture;
use proto::Shortcut;
use semantics::as_of::{AsOfPlanner, with_own_nodes};
use semantics::gapfill::{FillGaps, GapFillPlanner};
use semantics::host::{Host, KeepEffects, PlaceCalls, attach};
use semantics::rules::bucket_ranges::BucketRanges;
use semantics::rules::equality::EqualValues;
use semantics::rules::interruptible;
use semantics::rules::optimizer::optimizer_rules;
use semantics::rules::order::VisibleOrder;
use semantics::rules::windows::WindowCalls;
use semantics::security::{BarrierPlanner, without_barriers};
use std::sync::{Arc, LazyLock};

static BASE: LazyLock<SessionState> = LazyLock::new(|| base(&[]));
static PLAIN: LazyLock<SessionState> = LazyLock::new(|| base(OPTIONAL_RULES));

/// The logical and physical rules that only gain speed. The others make a plan runnable, or decide as PostgreSQL's planner does
/// which rows an expression is computed for: they fold constants, find the keys of joins, and push down conditions and limits.
const OPTIONAL_RULES: &[&str] = &[
    "common_sub_expression_eliminate",
    "eliminate_aggregate_distinct",
    "eliminate_group_by_constant",
    "eliminate_join",
    "eliminate_outer_join",
    "extract_leaf_expressions",
    "filter_null_join_keys",
    "long_lists",
    "propagate_empty_relation",
    "push_down_leaf_projections",
    "single_distinct_aggregation_to_group_by",
    "unions_to_filter",
    "aggregate_statistics",
    "EliminateConstantJoin",
    "LimitAggregation",
    "LimitedDistinctAggregation",
    "LimitPushPastWindows",
    "PushdownSort",
    "TopKRepartition",
    "WindowTopN",
];

/// A state with all functions and rules, for one statement under `settings`.
pub fn session_state(settings: &Settings, memory: QueryMemory) -> SessionState {
    let mut state = if settings.shortcuts.allows(Shortcut::OptimizerRules) { BASE.clone() } else { PLAIN.clone() };
    *state.config_mut() = config(settings);
    state.config_mut().options_mut().extensions.insert(memory);
    let now = DateTime::from_timestamp_micros(settings.now_us).unwrap_or(DateTime::UNIX_EPOCH);
    // Functions see the configuration that the physical planner finds here.
    let options = Arc::clone(state.config().options());
    let props = state.execution_props_mut();
    props.mark_start_execution(options);
    props.query_execution_start_time = Some(now);
    state
}

/// Lets functions of the statement draw numbers and call its host.
pub fn with_session(state: &mut SessionState, sequences: Option<Arc<dyn Sequences>>, host: Option<Arc<dyn Host>>) {
    let options = state.config_mut().options_mut();
    sequences.into_iter().for_each(|sequences| options.extensions.insert(SequenceAccess(sequences)));
    host.into_iter().for_each(|host| attach(options, host));
    let options = Arc::clone(state.config().options());
    let props = state.execution_props_mut();
    let started = props.query_execution_start_time;
    props.mark_start_execution(options);
    props.query_execution_start_time = started;
}

/// `plan` with the types that analysis gives its columns.
///
/// # Errors
/// When there are none.
pub fn coerced(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    let rules: [&dyn AnalyzerRule; 2] = [&WindowCalls, &TypeCoercion::new()];
    rules.into_iter().try_fold(plan, |plan, rule| rule.analyze(plan, config))
}

fn base(omitted_rules: &[&str]) -> SessionState {
    let analyzer: Vec<Arc<dyn AnalyzerRule + Send + Sync>> = vec![
        Arc::new(PlaceCalls),
        Arc::new(Lift),
        Arc::new(WindowCalls),
        Arc::new(EqualValues),
        Arc::new(TypeCoercion::new()),
        Arc::new(BucketRanges),
        Arc::new(FillGaps),
        Arc::new(VisibleOrder),
        Arc::new(KeepEffects),
        Arc::new(Seal),
    ];
    let mut physical = PhysicalOptimizer::new().rules;
    let mended: [Arc<dyn PhysicalOptimizerRule + Send + Sync>; 2] =
        [Arc::new(BuildSides), Arc::new(GuardedJoins::default())];
    for ours in mended {
        physical.iter_mut().filter(|rule| rule.name() == ours.name()).for_each(|rule| *rule = Arc::clone(&ours));
    }
    let pushdown =
        physical.iter().position(|rule| rule.name() == "ProjectionPushdown").expect("DataFusion has this rule");
    physical.insert(pushdown + 1, Arc::new(MissedOrder));
    physical.insert(0, Arc::new(UnionsInTurn));
    let mut logical = optimizer_rules();
    let rules_count = logical.len() + physical.len();
    logical.retain(|rule| !omitted_rules.contains(&rule.name()));
    physical.retain(|rule| !omitted_rules.contains(&rule.name()));
    debug_assert_eq!(logical.len() + physical.len() + omitted_rules.len(), rules_count, "a rule has been renamed");
    SessionStateBuilder::new()
        .with_config(base_config())
        .with_runtime_env(runtime())
        .with_analyzer_rules(interruptible::analyzer_rules(analyzer))
        .with_optimizer_rules(interruptible::optimizer_rules(logical))
        .with_physical_optimizer_rules(physical)
        .with_query_planner(Arc::new(Planner))
        .with_scalar_functions(FUNCTIONS.scalars())
        .with_aggregate_functions(FUNCTIONS.aggregates())
        .with_window_functions(FUNCTIONS.windows())
        .build()
}

/// A runtime without any object store.
fn runtime() -> Arc<RuntimeEnv> {
    let runtime = RuntimeEnvBuilder::new().build().expect("the default runtime takes no resource that could fail");
    let files = ObjectStoreUrl::local_filesystem();
    runtime.deregister_object_store(files.as_ref()).expect("the default registry has a file store");
    Arc::new(runtime)
}

/// DataFusion's planner, with our nodes.
#[derive(Debug)]
struct Planner;

impl QueryPlanner for Planner {
    fn create_physical_plan<'a, 'b, 'c, 'future>(
        &'a self,
        plan: &'b LogicalPlan,
        session: &'c dyn Session,
    ) -> BoxFuture<'future, Result<Arc<dyn ExecutionPlan>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
    {
        planned(plan, session)
    }
}

fn planned<'a>(plan: &'a LogicalPlan, session: &'a dyn Session) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
    Box::pin(async move {
        let needs = Needs::of(plan, session)?;
        if let Some(needs) = &needs {
            needs.gather().await;
        }
        let cheaper = needs.and_then(|needs| needs.optimized(plan, session));
        let plan = cheaper.as_ref().unwrap_or(plan);
        let buffered = with_buffers(plan)?;
        let planner = DefaultPhysicalPlanner::with_extension_planners(vec![
            Arc::new(GapFillPlanner),
            Arc::new(ApplyPlanner),
            Arc::new(AsOfPlanner),
            Arc::new(BarrierPlanner),
            Arc::new(PromqlPlanner),
        ]);
        without_barriers(planner.create_physical_plan(with_own_nodes(&buffered)?.as_ref(), session).await?)
    })
}
