//! One DataFusion state for the whole process, made once; a statement gets a clone with its session's settings.
//!
//! It has no file formats, no table factories and no object stores: no statement can reach a file or an address.

use super::bucket_ranges::BucketRanges;
use super::equality::EqualValues;
use super::interruptible;
use super::optimizer::optimizer_rules;
use super::order::VisibleOrder;
use super::windows::WindowCalls;
use crate::Settings;
use crate::functions::FUNCTIONS;
use crate::functions::sequences::{SequenceAccess, Sequences};
use crate::gapfill::{FillGaps, Planner};
use crate::host::{Host, KeepEffects, PlaceCalls, attach};
use crate::subquery::{Lift, Seal};
use chrono::DateTime;
use datafusion::common::{Result, extensions_options};
use datafusion::config::{ConfigEntry, ConfigExtension, ConfigOptions, ExtensionOptions};
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::prelude::SessionConfig;
use std::any::Any;
use std::sync::{Arc, LazyLock};

extensions_options! {
    /// What functions need to know of the session. Travels with a plan.
    pub struct SqlOptions {
        /// As PostgreSQL spells it; DataFusion's own `execution.time_zone` does not know all of these.
        pub time_zone: String, default = "UTC".to_owned()
        /// The transaction's `now()`, microseconds since 1970-01-01 UTC (an i64, bit for bit).
        pub now_us: u64, default = 0
        /// Whether sub-queries may become joins.
        pub unnest: bool, default = true
        /// `DateStyle` and `IntervalStyle`, as `types::Styles` encodes them.
        pub styles: u64, default = 0
    }
}

impl ConfigExtension for SqlOptions {
    const PREFIX: &'static str = "seriatim";
}

/// The memory that all queries of a process share, for functions whose results are large. Without it nothing is counted.
#[derive(Debug, Clone, Default)]
pub struct QueryMemory(Option<Arc<dyn MemoryPool>>);

impl QueryMemory {
    pub fn of(runtime: &RuntimeEnv) -> QueryMemory {
        QueryMemory(Some(Arc::clone(&runtime.memory_pool)))
    }

    pub fn pool(&self) -> Option<&Arc<dyn MemoryPool>> {
        self.0.as_ref()
    }
}

impl ConfigExtension for QueryMemory {
    const PREFIX: &'static str = "seriatim_memory";
}

/// It has no settings: it only travels with them.
impl ExtensionOptions for QueryMemory {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(self.clone())
    }

    fn set(&mut self, key: &str, _value: &str) -> Result<()> {
        Err(DataFusionError::Configuration(format!("there is no setting {key}")))
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}

static BASE: LazyLock<SessionState> = LazyLock::new(base);

/// A state with all functions and rules, for one statement under `settings`.
pub fn session_state(settings: &Settings, memory: QueryMemory) -> SessionState {
    let mut state = BASE.clone();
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

/// The configuration of a statement. A node that runs a part of the plan needs the time zone and `SqlOptions` of it.
pub fn config(settings: &Settings) -> SessionConfig {
    static CONFIG: LazyLock<SessionConfig> = LazyLock::new(base_config);
    let mut config = CONFIG.clone();
    let options = config.options_mut();
    options.execution.target_partitions = settings.partitions.max(1);
    options.execution.time_zone = settings.time_zone.parse().ok();
    if let Some(ours) = options.extensions.get_mut::<SqlOptions>() {
        ours.now_us = settings.now_us.cast_unsigned();
        ours.time_zone.clone_from(&settings.time_zone);
        ours.unnest = settings.unnest;
        ours.styles = u64::from(settings.styles.code());
    }
    if let Some(schema) = settings.search_path.first() {
        options.catalog.default_schema = schema.clone();
    }
    options.catalog.default_catalog = settings.database.clone();
    config
}

fn base_config() -> SessionConfig {
    let mut options = ConfigOptions::new();
    options.extensions.insert(SqlOptions::default());
    options.catalog.information_schema = false;
    options.catalog.create_default_catalog_and_schema = false;
    // It refuses `SELECT DISTINCT b IS TRUE`: plans disagree about whether that may be NULL.
    options.execution.skip_physical_aggregate_schema_check = true;
    // Partitions of one join may run apart from each other, where its fallback would wait for all of them.
    options.execution.enable_nlj_coordinated_fallback = false;
    // Rows of one stream stay in their order, as in PostgreSQL: chunks are numbered as an INSERT meets them.
    options.optimizer.enable_round_robin_repartition = false;
    SessionConfig::from(options)
}

/// `plan` with the types that analysis gives its columns.
///
/// # Errors
/// When there are none.
pub fn coerced(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    let rules: [&dyn AnalyzerRule; 2] = [&WindowCalls, &TypeCoercion::new()];
    rules.into_iter().try_fold(plan, |plan, rule| rule.analyze(plan, config))
}

fn base() -> SessionState {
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
    SessionStateBuilder::new()
        .with_config(base_config())
        .with_runtime_env(runtime())
        .with_analyzer_rules(interruptible::analyzer_rules(analyzer))
        .with_optimizer_rules(interruptible::optimizer_rules(optimizer_rules()))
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
