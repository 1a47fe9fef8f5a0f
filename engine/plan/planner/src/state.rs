//! One DataFusion state for the whole process, made once; a statement gets a clone with its session's settings.
//!
//! It has no file formats, no table factories and no object stores: no statement can reach a file or an address.

use crate::context::Scope;
use crate::nesting::check_nesting;
use crate::physical_planner::OperatorPlanner;
use crate::scans::provider::{reads_written_rows, scanned_table};
use aggregates::Kind;
use chrono::DateTime;
use datafusion::common::{Result, TableReference};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::Analyzer;
use datafusion::prelude::SessionConfig;
use definitions::Settings;
use exec::executor::STREAMS_MAX;
use functions::options::{QueryMemory, base_config, config};
use functions::sequences::{SequenceAccess, Sequences};
use optimizer::rewrites::rule::{self, AnalysisRule};
use optimizer::rewrites::stages;
use optimizer::rewrites::subqueries::{JoinIsCheaper, Tables};
use proto::{Shortcut, Shortcuts};
use semantics::host::{Host, attach};
use std::sync::{Arc, LazyLock};

static BASE: LazyLock<SessionState> = LazyLock::new(|| base(Shortcuts::default()));
static PLAIN: LazyLock<SessionState> = LazyLock::new(|| base(Shortcuts::NONE));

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

/// DataFusion under the statement's settings. What the cut relies on is set here, whatever `semantics` chose.
pub(crate) fn state(scope: &Arc<Scope>, runtime: &RuntimeEnv) -> SessionState {
    let mut state = session_state(&scope.context.settings, QueryMemory::of(runtime));
    let config = state.config().clone();
    *state.config_mut() = configured(config, scope);
    with_session(&mut state, scope.context.relations.sequences(), scope.context.relations.host());
    state
}

pub(crate) fn configured(mut config: SessionConfig, scope: &Arc<Scope>) -> SessionConfig {
    let settings = &scope.context.settings;
    config.set_extension(Arc::clone(scope));
    let options = config.options_mut();
    // At least two, or there would be no exchanges to cut at.
    options.execution.target_partitions = settings.parallelism.clamp(2, STREAMS_MAX);
    options.optimizer.prefer_existing_union = true;
    options.optimizer.join_reordering = settings.shortcuts.takes_always(Shortcut::BuildSides);
    // Streams share the hash table of a side that may be broadcast, so that the other side need not be spread by hash.
    // The fewer streams wait for one to build it, the larger it may be.
    let factor = (8 / options.execution.target_partitions).max(1);
    options.optimizer.hash_join_single_partition_threshold_rows = crate::cut::SENT_ROWS_MAX * factor;
    // They are filled in while the plan runs, in one process.
    options.optimizer.enable_dynamic_filter_pushdown = false;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    options.optimizer.enable_join_dynamic_filter_pushdown = false;
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    config
}

/// Analyzed, and with the inner plans of sub-queries still in sight. The last arguments are those of [`Tables`].
pub fn unsealed(
    plan: LogicalPlan,
    state: &SessionState,
    aggregated: Vec<TableReference>,
    join_is_cheaper: Option<JoinIsCheaper>,
) -> Result<LogicalPlan> {
    let rules = analysis(tables(aggregated, join_is_cheaper));
    Analyzer::with_rules(rules).execute_and_check(plan, state.config_options(), |_, _| {})
}

fn analysis(tables: Tables) -> Vec<AnalysisRule> {
    let mut rules = stages::analysis(tables);
    rules.push(rule::analyzer(|plan, _| check_nesting(&plan).map(|()| plan)));
    rules
}

fn tables(aggregated: Vec<TableReference>, join_is_cheaper: Option<JoinIsCheaper>) -> Tables {
    Tables {
        table_of: scanned_table,
        reads_written_rows,
        is_promql: crate::prometheus::is_own,
        aggregated,
        join_is_cheaper,
    }
}

fn base(shortcuts: Shortcuts) -> SessionState {
    let mut analyzer = analysis(tables(Vec::new(), None));
    analyzer.push(rule::analyzer(stages::after_analysis));
    let named = [Kind::Count, Kind::FirstValue, Kind::Sum].map(Kind::function);
    SessionStateBuilder::new()
        .with_config(base_config())
        .with_runtime_env(runtime())
        .with_analyzer_rules(analyzer)
        .with_optimizer_rules(stages::logical(shortcuts))
        .with_physical_optimizer_rules(stages::physical(shortcuts))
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
