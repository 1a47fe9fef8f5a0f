//! One DataFusion state for the whole process, made once; a statement gets a clone with its session's settings.
//!
//! It has no file formats, no table factories and no object stores: no statement can reach a file or an address.

use crate::physical_planner::OperatorPlanner;
use optimizer::rewrites::effects::push_down_projections::guarded_joins;
use optimizer::rewrites::order::replan_missed_order::{missed_order, with_missing_sorts};
use optimizer::rewrites::effects::run_unions_in_turn::unions_in_turn;
use crate::scans::provider::scanned_table;
use aggregates::Kind;
use chrono::DateTime;
use datafusion::common::{Result, TableReference};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::optimizer::{Analyzer, AnalyzerRule};
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use definitions::Settings;
use functions::options::{QueryMemory, base_config, config};
use functions::sequences::{SequenceAccess, Sequences};
use optimizer::cost::choose_build_sides;
use optimizer::rewrites::subqueries::{JoinIsCheaper, Tables, lift_subqueries, seal_subqueries};
use proto::Shortcut;
use semantics::gapfill::fill_gaps;
use semantics::host::{Host, attach, keep_effects, place_calls};
use optimizer::rewrites::rule;
use optimizer::rewrites::filters::add_bucket_ranges::bucket_ranges;
use optimizer::rewrites::meaning::compare_by_keys::equal_values;
use optimizer::rewrites::groups::group_distinct_values::optimizer_rules;
use semantics::plans::in_order::visible_order;
use optimizer::rewrites::meaning::wrap_window_calls::window_calls;
use std::sync::{Arc, LazyLock};

const LIFT_RULE: &str = "lift_subqueries";
const SEAL_RULE: &str = "seal_subqueries";

static BASE: LazyLock<SessionState> = LazyLock::new(|| base(&[]));
static PLAIN: LazyLock<SessionState> = LazyLock::new(|| base(OPTIONAL_RULES));

/// The logical and physical rules that only gain speed. The others make a plan runnable, or decide as PostgreSQL's planner does
/// which rows an expression is computed for: they fold constants, find the keys of joins, and push down conditions and limits.
const OPTIONAL_RULES: &[&str] = &[
    "common_sub_expression_eliminate",
    "eliminate_aggregate_distinct",
    "eliminate_duplicated_expr",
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
    "CombinePartialFinalAggregate",
    "EliminateConstantJoin",
    "FilterPushdown",
    "FilterPushdown(Post)",
    "LimitedDistinctAggregation",
    "LimitPushPastWindows",
    "OptimizeAggregateOrder",
    "PushdownSort",
    "TopKRepartition",
    "WindowTopN",
];

/// A state with all rules, for one statement under `settings`.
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

/// Analyzed, and with the inner plans of sub-queries still in sight. The last arguments are those of [`Tables`].
pub fn unsealed(
    plan: LogicalPlan,
    state: &SessionState,
    aggregated: Vec<TableReference>,
    join_is_cheaper: Option<JoinIsCheaper>,
) -> Result<LogicalPlan> {
    let lift = lift_rule(Tables { table_of: scanned_table, aggregated, join_is_cheaper });
    let rules = state.analyzer().rules.iter().filter(|rule| rule.name() != SEAL_RULE);
    let rules = rules.map(|rule| if rule.name() == LIFT_RULE { &lift } else { rule });
    Analyzer::with_rules(rules.cloned().collect()).execute_and_check(plan, state.config_options(), |_, _| {})
}

fn lift_rule(tables: Tables) -> Arc<dyn AnalyzerRule + Send + Sync> {
    rule::analyzer(LIFT_RULE, move |plan, config| lift_subqueries(plan, config, &tables))
}

fn base(omitted_rules: &[&str]) -> SessionState {
    let analyzer = vec![
        rule::analyzer("place_host_calls", place_calls),
        lift_rule(Tables { table_of: scanned_table, aggregated: Vec::new(), join_is_cheaper: None }),
        rule::analyzer("window_calls", window_calls),
        rule::analyzer("equal_values", equal_values),
        rule::analyzer("type_coercion", |plan, config| TypeCoercion::new().analyze(plan, config)),
        rule::analyzer("bucket_ranges", bucket_ranges),
        rule::analyzer("fill_gaps", fill_gaps),
        rule::analyzer("visible_order", visible_order),
        rule::analyzer("keep_effects", keep_effects),
        rule::analyzer(SEAL_RULE, seal_subqueries),
    ];
    let mut physical = PhysicalOptimizer::new().rules;
    // It keeps only the first groups for a sort with a limit, and lets a NaN evict a better one.
    physical.retain(|rule| rule.name() != "LimitAggregation");
    for ours in
        [rule::physical("join_selection", choose_build_sides), rule::physical("ProjectionPushdown", guarded_joins)]
    {
        physical.iter_mut().filter(|rule| rule.name() == ours.name()).for_each(|rule| *rule = Arc::clone(&ours));
    }
    let pushdown =
        physical.iter().position(|rule| rule.name() == "ProjectionPushdown").expect("DataFusion has this rule");
    physical.insert(pushdown + 1, rule::physical("missed_order", missed_order));
    physical.insert(0, rule::physical("UnionsInTurn", unions_in_turn));
    physical.push(rule::physical("missing_sorts", |plan, _| with_missing_sorts(plan)));
    let mut logical = optimizer_rules();
    let rules_count = logical.len() + physical.len();
    logical.retain(|rule| !omitted_rules.contains(&rule.name()));
    physical.retain(|rule| !omitted_rules.contains(&rule.name()));
    debug_assert_eq!(logical.len() + physical.len() + omitted_rules.len(), rules_count, "a rule has been renamed");
    let named = [Kind::Count, Kind::FirstValue, Kind::Sum].map(Kind::function);
    SessionStateBuilder::new()
        .with_config(base_config())
        .with_runtime_env(runtime())
        .with_analyzer_rules(analyzer)
        .with_optimizer_rules(logical)
        .with_physical_optimizer_rules(physical)
        .with_query_planner(Arc::new(OperatorPlanner))
        // Each statement copies the state's functions, and DataFusion's rules look up no others by name.
        .with_aggregate_functions(named.into())
        .build()
}

/// A runtime without any object store.
fn runtime() -> Arc<RuntimeEnv> {
    let runtime = RuntimeEnvBuilder::new().build().expect("the default runtime takes no resource that could fail");
    let files = ObjectStoreUrl::local_filesystem();
    runtime.deregister_object_store(files.as_ref()).expect("the default registry has a file store");
    Arc::new(runtime)
}
