//! What a function knows of its statement. It travels in DataFusion's configuration.

use datafusion::common::{Result, extensions_options};
use datafusion::config::{ConfigExtension, ConfigField, ConfigOptions, Visit};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::prelude::SessionConfig;
use definitions::Settings;
use proto::Shortcuts;
use proto::budget::allowance::Allowance;
use proto::data_node::SIMILARITY_THRESHOLDS;
use std::sync::{Arc, LazyLock};

extensions_options! {
    /// What functions need to know of the session. Travels with a plan.
    pub struct SqlOptions {
        /// As PostgreSQL spells it; DataFusion's own `execution.time_zone` does not know all of these.
        pub time_zone: String, default = "UTC".to_owned()
        /// The transaction's `now()`, microseconds since 1970-01-01 UTC (an i64, bit for bit).
        pub now_us: u64, default = 0
        /// The shortcuts that the statement may take.
        pub shortcuts: ShortcutsOption, default = ShortcutsOption::default()
        /// `DateStyle` and `IntervalStyle`, as `types::Styles` encodes them.
        pub styles: u64, default = 0
        /// The threshold of `%` between texts.
        pub similarity: f64, default = SIMILARITY_THRESHOLDS[0]
        /// That of `<%`.
        pub word_similarity: f64, default = SIMILARITY_THRESHOLDS[1]
        /// That of `<<%`.
        pub strict_word_similarity: f64, default = SIMILARITY_THRESHOLDS[2]
    }
}

/// [`Shortcuts`] as a field of DataFusion's configuration.
#[derive(Debug, Clone, Copy, Default)]
pub struct ShortcutsOption(pub Shortcuts);

impl ConfigField for ShortcutsOption {
    fn visit<V: Visit>(&self, visitor: &mut V, key: &str, description: &'static str) {
        visitor.some(key, self.0, description);
    }

    fn set(&mut self, _key: &str, value: &str) -> Result<()> {
        self.0 = Shortcuts::from_peer(value);
        Ok(())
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

    /// What one call of a function may make.
    pub fn allowance(&self) -> Allowance {
        resources::interrupt::allowance(match self.pool().map(|pool| pool.memory_limit()) {
            Some(MemoryLimit::Finite(bytes)) => bytes,
            _ => usize::MAX,
        })
    }
}

/// As [`QueryMemory::allowance`], for the statement with this configuration.
pub fn allowance_of(config: &ConfigOptions) -> Allowance {
    config.extensions.get::<QueryMemory>().unwrap_or(&QueryMemory(None)).allowance()
}

/// Lets a value travel with the configuration, although it has no settings.
macro_rules! without_settings {
    ($type:ty, $prefix:literal) => {
        impl datafusion::config::ConfigExtension for $type {
            const PREFIX: &'static str = $prefix;
        }

        impl datafusion::config::ExtensionOptions for $type {
            fn as_any(&self) -> &dyn std::any::Any {
                self
            }

            fn as_any_mut(&mut self) -> &mut dyn std::any::Any {
                self
            }

            fn cloned(&self) -> Box<dyn datafusion::config::ExtensionOptions> {
                Box::new(self.clone())
            }

            fn set(&mut self, key: &str, _value: &str) -> Result<()> {
                Err(datafusion::error::DataFusionError::Configuration(format!("there is no setting {key}")))
            }

            fn entries(&self) -> Vec<datafusion::config::ConfigEntry> {
                Vec::new()
            }
        }
    };
}
pub(crate) use without_settings;

without_settings!(QueryMemory, "seriatim_memory");

/// The configuration of a statement. A node that runs a part of the plan needs the time zone and `SqlOptions` of it.
pub fn config(settings: &Settings) -> SessionConfig {
    static CONFIG: LazyLock<SessionConfig> = LazyLock::new(base_config);
    let mut config = CONFIG.clone();
    let options = config.options_mut();
    options.execution.target_partitions = settings.parallelism.max(1);
    options.execution.time_zone = settings.time_zone.parse().ok();
    if let Some(ours) = options.extensions.get_mut::<SqlOptions>() {
        ours.now_us = settings.now_us.cast_unsigned();
        ours.time_zone.clone_from(&settings.time_zone);
        ours.shortcuts.0 = settings.shortcuts;
        [ours.similarity, ours.word_similarity, ours.strict_word_similarity] = settings.similarity_thresholds;
        ours.styles = u64::from(settings.styles.code());
    }
    if let Some(schema) = settings.search_path.first() {
        options.catalog.default_schema = schema.clone();
    }
    options.catalog.default_catalog = settings.database.clone();
    config
}

/// The shortcuts that the statement may take.
pub fn shortcuts(config: &ConfigOptions) -> Shortcuts {
    config.extensions.get::<SqlOptions>().map(|options| options.shortcuts.0).unwrap_or_default()
}

/// As [`Settings::similarity_thresholds`].
pub fn similarity_thresholds(config: &ConfigOptions) -> [f64; 3] {
    let ours = config.extensions.get::<SqlOptions>();
    ours.map_or(SIMILARITY_THRESHOLDS, |ours| [ours.similarity, ours.word_similarity, ours.strict_word_similarity])
}

/// The configuration before any session has changed it.
pub fn base_config() -> SessionConfig {
    let mut options = ConfigOptions::new();
    options.extensions.insert(SqlOptions::default());
    options.catalog.information_schema = false;
    options.catalog.create_default_catalog_and_schema = false;
    // It refuses `SELECT DISTINCT b IS TRUE`: plans disagree about whether that may be NULL.
    options.execution.skip_physical_aggregate_schema_check = true;
    // Streams of one join may run apart from each other, where its fallback would wait for all of them.
    options.execution.enable_nlj_coordinated_fallback = false;
    // Rows of one stream stay in their order, as in PostgreSQL: chunks are numbered as an INSERT meets them.
    options.optimizer.enable_round_robin_repartition = false;
    SessionConfig::from(options)
}
