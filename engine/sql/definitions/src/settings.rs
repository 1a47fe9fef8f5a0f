//! What a statement inherits from its session.

use proto::{MemoryQuota, Result, Shortcuts};
use types::{Collation, Styles, TimeContext, TimeZone};

/// The setting that takes the place of a database's locale.
pub const DEFAULT_COLLATION: &str = "seriatim.default_collation";

/// Which joins have their rows sent from node to node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Shuffling {
    /// Those that would be worse off otherwise: both sides are large, and lie apart.
    #[default]
    Auto,
    /// All that can be, also those whose rows are together as they are.
    On,
    Off,
}

/// Which queries of a hypertable are answered from its continuous aggregates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum AggregateUse {
    #[default]
    On,
    /// Not those whose result depends on the order of rows, as the last digits of a sum of floats do.
    Exact,
    Off,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// As the setting `TimeZone` has it; timestamps are shown and text without an offset is read in it.
    pub time_zone: String,
    /// `DateStyle` and `IntervalStyle`.
    pub styles: Styles,
    /// The transaction's `now()`, microseconds since 1970-01-01 UTC.
    pub now_us: i64,
    pub user: String,
    pub database: String,
    /// With the session's temporary schema, if it has one.
    pub search_path: Vec<String>,
    /// The statement is the product's own, so it finds a user's function, operator, cast or type only by naming it.
    pub builtins_only: bool,
    pub row_security: bool,
    /// Whether `session_replication_role` is `replica`, which decides what triggers fire, and turns foreign keys off.
    pub is_replica: bool,
    /// `seriatim.decimal_extract`.
    pub decimal_extract: bool,
    /// `seriatim.default_collation`, unless it sorts by bytes.
    pub default_collation: Option<Collation>,
    /// Those of `pg_trgm`, for `%`, `<%` and `<<%`.
    pub similarity_thresholds: [f64; 3],
    /// Those of PostgreSQL and TimescaleDB, as numbers. They only keep cached answers of the catalogs apart.
    pub reported_versions: [u32; 2],
    pub shortcuts: Shortcuts,
    /// `seriatim.shuffle`: whether data nodes may send each other rows of a join.
    pub shuffle: Shuffling,
    /// `seriatim.use_continuous_aggregates`.
    pub aggregates: AggregateUse,
    /// Parallel streams per process.
    pub parallelism: usize,
    /// `seriatim.query_memory_limit`.
    pub quota: Option<MemoryQuota>,
}

impl Settings {
    /// # Errors
    /// 22023 when the session's zone is not known.
    pub fn time_context(&self) -> Result<TimeContext> {
        let zone = TimeZone::of_session(&self.time_zone)?;
        Ok(TimeContext { zone, styles: self.styles, now_us: self.now_us })
    }
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            time_zone: "UTC".to_owned(),
            styles: Styles::ISO,
            now_us: 0,
            user: "postgres".to_owned(),
            database: "postgres".to_owned(),
            search_path: vec!["public".to_owned()],
            builtins_only: false,
            row_security: true,
            is_replica: false,
            decimal_extract: false,
            default_collation: None,
            reported_versions: [0; 2],
            similarity_thresholds: proto::data_node::SIMILARITY_THRESHOLDS,
            shortcuts: Shortcuts::default(),
            shuffle: Shuffling::default(),
            aggregates: AggregateUse::default(),
            parallelism: 2,
            quota: None,
        }
    }
}
