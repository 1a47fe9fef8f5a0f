//! The settings there are: name, default, what values they take. Those of PostgreSQL that mean nothing here are recorded
//! (`recorded`), with the ranges they have there.

use super::effects::Effect::{Ignored, Uncached};
use super::effects::{self, Effect};
use super::recorded::{self, Recorded, recorded};
use super::unit::Unit;
use std::collections::HashMap;
use std::sync::LazyLock;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Bool,
    /// Stored in its unit, shown with the largest one that divides it.
    Int {
        min: i64,
        max: i64,
        unit: Unit,
    },
    Real {
        min: f64,
        max: f64,
        unit: Unit,
    },
    Choice(&'static [&'static str]),
    Text,
    TimeZone,
    /// Set when the server starts, or a property of it.
    Fixed,
}

#[derive(Debug, Clone, Copy)]
pub struct Definition {
    pub name: &'static str,
    pub(super) effect: Effect,
    pub default: &'static str,
    pub(super) kind: Kind,
    /// Sent to the client as ParameterStatus, at start and on change.
    pub reported: bool,
    pub description: &'static str,
}

impl Definition {
    /// Whether a session may set it, for itself.
    pub(super) fn is_of_sessions(&self) -> bool {
        let context = recorded::find(self.name).map(|setting| setting.context);
        self.kind != Kind::Fixed && context.is_none_or(|context| matches!(context, "user" | "superuser"))
    }
}

const fn var(
    name: &'static str,
    effect: Effect,
    default: &'static str,
    kind: Kind,
    description: &'static str,
) -> Definition {
    Definition { name, effect, default, kind, reported: false, description }
}

const fn reported(
    name: &'static str,
    effect: Effect,
    default: &'static str,
    kind: Kind,
    description: &'static str,
) -> Definition {
    Definition { name, effect, default, kind, reported: true, description }
}

/// These two are fixed for a session.
pub const POSTGRES_VERSION: &str = "seriatim.postgres_version";
pub const TIMESCALEDB_VERSION: &str = "seriatim.timescaledb_version";

/// A transaction of this name that was committed is not applied again.
pub const IDEMPOTENCY_KEY: &str = "seriatim.idempotency_key";

/// `on`: all joins that can be.
const SHUFFLE: &str = "seriatim.shuffle";

/// Whether queries of hypertables are answered from continuous aggregates.
const USE_AGGREGATES: &str = "seriatim.use_continuous_aggregates";

/// Whether Arrow Flight clients are sent to the data nodes for large results; `auto`: those that read more than one part.
pub const FLIGHT_ENDPOINTS: &str = "seriatim.flight_endpoints";

/// Whether `extract` gives a client decimals of one scale, and so fails for infinite results. Arrow Flight turns it on.
const DECIMAL_EXTRACT: &str = "seriatim.decimal_extract";

/// The query memory that the sessions of the login role share in each process. Only superusers set it.
pub const QUERY_MEMORY_LIMIT: &str = "seriatim.query_memory_limit";

/// How many series the login role may add over HTTP in an hour, on each server. Only superusers set it.
pub const NEW_SERIES_PER_HOUR: &str = "seriatim.new_series_per_hour";

/// `off`: a drop of chunks reads and writes no rows, and continuous aggregates keep only what they have stored.
pub const REFRESH_BEFORE_DROP: &str = "seriatim.refresh_before_drop";

pub use ::definitions::DEFAULT_COLLATION;

/// `off`: sub-queries do not become joins.
const UNNEST: &str = "seriatim.unnest";

/// `all`, or a list of the names of `proto::Shortcut`.
pub(super) const DISABLE_SHORTCUTS: &str = "seriatim.disable_shortcuts";

/// Of TimescaleDB's settings for its planner.
const PLANNER: &str = "Accepted without effect: there is another planner here.";

const INTERVAL_STYLES: &[&str] = &["postgres", "postgres_verbose", "sql_standard", "iso_8601"];
const ISOLATION: &[&str] = &["read committed", "read uncommitted", "repeatable read", "serializable"];
const LEVELS: &[&str] =
    &["debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error", "info", "fatal", "panic"];
const FRACTION: Kind = Kind::Real { min: 0.0, max: 1.0, unit: Unit::None };
const SLOTS: Kind = Kind::Int { min: 0, max: 262_143, unit: Unit::None };
const MILLISECONDS: Kind = Kind::Int { min: 0, max: i32::MAX as i64, unit: Unit::Milliseconds };

/// The settings that have an effect, or another default than PostgreSQL's.
const DEFINITIONS: &[Definition] = &[
    reported(
        "application_name",
        Uncached,
        "",
        Kind::Text,
        "Sets the application name to be reported in statistics and logs.",
    ),
    var("array_nulls", Ignored, "on", Kind::Choice(&["on"]), "Enable input of NULL elements in arrays."),
    var("block_size", Ignored, "8192", Kind::Fixed, "Shows the size of a disk block."),
    var(
        "bytea_output",
        effects::OUTPUT_STYLE,
        "hex",
        Kind::Choice(&["escape", "hex"]),
        "Sets the output format for bytea.",
    ),
    reported("client_encoding", Uncached, "UTF8", Kind::Text, "Sets the client's character set encoding."),
    var(
        "client_min_messages",
        Uncached,
        "notice",
        Kind::Choice(LEVELS),
        "Sets the message levels that are sent to the client.",
    ),
    var("data_directory_mode", Ignored, "0700", Kind::Fixed, "Shows the mode of the data directory."),
    reported(
        "DateStyle",
        effects::DATE_STYLE,
        "ISO, MDY",
        Kind::Text,
        "Sets the display format for date and time values.",
    ),
    var(
        "default_text_search_config",
        Uncached,
        "pg_catalog.english",
        Kind::Text,
        "Sets default text search configuration.",
    ),
    var(
        "default_transaction_deferrable",
        Uncached,
        "off",
        Kind::Bool,
        "Sets the default deferrable status of new transactions.",
    ),
    var(
        "default_transaction_isolation",
        Uncached,
        "read committed",
        Kind::Choice(ISOLATION),
        "Sets the default isolation level.",
    ),
    reported("default_transaction_read_only", Uncached, "off", Kind::Bool, "Sets the default read-only status."),
    var(
        "enable_partitionwise_aggregate",
        effects::PUSH_DOWN,
        "on",
        Kind::Bool,
        "Enables push-down of aggregation to the data nodes.",
    ),
    var(
        "extra_float_digits",
        effects::OUTPUT_STYLE,
        "1",
        Kind::Int { min: -15, max: 3, unit: Unit::None },
        "Sets the number of digits of floating-point values.",
    ),
    var(
        "idle_in_transaction_session_timeout",
        Uncached,
        "0",
        MILLISECONDS,
        "Sets the maximum idle time in a transaction.",
    ),
    var("idle_session_timeout", Uncached, "0", MILLISECONDS, "Sets the maximum idle time outside of a transaction."),
    reported("in_hot_standby", Ignored, "off", Kind::Fixed, "Shows whether hot standby is currently active."),
    reported("integer_datetimes", Ignored, "on", Kind::Fixed, "Shows whether datetimes are integer based."),
    reported(
        "IntervalStyle",
        effects::INTERVAL_STYLE,
        "postgres",
        Kind::Choice(INTERVAL_STYLES),
        "Sets the display format for interval values.",
    ),
    reported("is_superuser", Uncached, "off", Kind::Fixed, "Shows whether the current user is a superuser."),
    var("jit", Ignored, "off", Kind::Bool, "Allow JIT compilation."),
    var("lc_collate", Ignored, "C.UTF-8", Kind::Fixed, "Shows the collation order locale."),
    var("lc_ctype", Ignored, "C.UTF-8", Kind::Fixed, "Shows the character classification and case conversion locale."),
    var("lc_messages", Ignored, "C.UTF-8", Kind::Text, "Sets the language in which messages are displayed."),
    var("lc_monetary", Ignored, "C.UTF-8", Kind::Text, "Sets the locale for formatting monetary amounts."),
    var("lc_numeric", Ignored, "C.UTF-8", Kind::Text, "Sets the locale for formatting numbers."),
    var("lc_time", Ignored, "C.UTF-8", Kind::Text, "Sets the locale for formatting date and time values."),
    var("lock_timeout", Uncached, "0", MILLISECONDS, "Sets the maximum allowed duration of any wait for a lock."),
    var("max_connections", Uncached, "1000", Kind::Fixed, "Sets the maximum number of concurrent connections."),
    var("max_identifier_length", Ignored, "63", Kind::Fixed, "Shows the maximum identifier length."),
    var("max_index_keys", Ignored, "32", Kind::Fixed, "Shows the maximum number of index keys."),
    var("max_prepared_transactions", Ignored, "150", Kind::Fixed, "Sets the maximum number of prepared transactions."),
    var("max_replication_slots", Ignored, "64", SLOTS, "Shows the maximum number of replication slots."),
    var("max_wal_senders", Ignored, "64", SLOTS, "Shows the maximum number of streams of changes."),
    var(
        "password_encryption",
        Ignored,
        "scram-sha-256",
        Kind::Choice(&["scram-sha-256", "md5"]),
        "Chooses the password algorithm.",
    ),
    var("port", Uncached, "5433", Kind::Fixed, "Sets the TCP port the server listens on."),
    var("role", effects::USER, "none", Kind::Text, "Sets the current role."),
    var("row_security", effects::ROW_SECURITY, "on", Kind::Bool, "Enable row security."),
    reported(
        "scram_iterations",
        Ignored,
        "4096",
        Kind::Int { min: 1, max: i32::MAX as i64, unit: Unit::None },
        "Sets how often a new password is hashed.",
    ),
    reported(
        "search_path",
        effects::SEARCH_PATH,
        "\"$user\", public",
        Kind::Text,
        "Sets the schema search order for names.",
    ),
    var(
        "pg_trgm.similarity_threshold",
        effects::similarity_threshold::<0>(),
        "0.3",
        FRACTION,
        "Sets the threshold used by the % operator.",
    ),
    var(
        "pg_trgm.word_similarity_threshold",
        effects::similarity_threshold::<1>(),
        "0.6",
        FRACTION,
        "Sets the threshold used by the <% operator.",
    ),
    var(
        "pg_trgm.strict_word_similarity_threshold",
        effects::similarity_threshold::<2>(),
        "0.5",
        FRACTION,
        "Sets the threshold used by the <<% operator.",
    ),
    var(
        "seriatim.builtins_only",
        effects::BUILTINS_ONLY,
        "off",
        Kind::Bool,
        "Hides users' casts, and their functions and operators unless a statement writes the schema.",
    ),
    var(
        DECIMAL_EXTRACT,
        effects::DECIMAL_EXTRACT,
        "off",
        Kind::Bool,
        "Makes extract return decimals, which cannot be infinite.",
    ),
    var(DEFAULT_COLLATION, effects::COLLATION, "default", Kind::Text, "Sets the collation of texts that have none."),
    var(
        DISABLE_SHORTCUTS,
        effects::SHORTCUTS,
        "",
        Kind::Text,
        "Lists the caches, rewrites and other shortcuts that are not used.",
    ),
    var(
        IDEMPOTENCY_KEY,
        Uncached,
        "",
        Kind::Text,
        "Sets a name for the next transaction, under which it happens once.",
    ),
    var(
        SHUFFLE,
        effects::SHUFFLE,
        "auto",
        Kind::Choice(&["auto", "on", "off"]),
        "Sets which joins have data nodes send each other their rows.",
    ),
    var(
        USE_AGGREGATES,
        effects::AGGREGATES,
        "on",
        Kind::Choice(&["on", "exact", "off"]),
        "Sets which queries of hypertables are answered from continuous aggregates.",
    ),
    var(
        REFRESH_BEFORE_DROP,
        Uncached,
        "on",
        Kind::Bool,
        "Refreshes continuous aggregates before their chunks are dropped.",
    ),
    var(
        FLIGHT_ENDPOINTS,
        Uncached,
        "auto",
        Kind::Choice(&["auto", "one", "nodes"]),
        "Sets whether Arrow Flight clients fetch large results from the data nodes.",
    ),
    var(
        NEW_SERIES_PER_HOUR,
        Uncached,
        "-1",
        Kind::Int { min: -1, max: i32::MAX as i64, unit: Unit::None },
        "Sets the maximum number of series that a role adds over HTTP in an hour.",
    ),
    var(
        QUERY_MEMORY_LIMIT,
        effects::QUOTA,
        "0",
        Kind::Int { min: 0, max: i32::MAX as i64, unit: Unit::Kilobytes },
        "Sets the maximum query memory of a role's sessions in each process.",
    ),
    var(UNNEST, effects::UNNEST, "on", Kind::Bool, "Enables joins in the place of sub-queries."),
    reported("server_encoding", Ignored, "UTF8", Kind::Fixed, "Shows the server (database) character set encoding."),
    var(
        POSTGRES_VERSION,
        effects::reported_version::<0>(),
        "18",
        Kind::Choice(&["15", "18"]),
        "Sets the version of PostgreSQL that new sessions report.",
    ),
    var(
        TIMESCALEDB_VERSION,
        effects::reported_version::<1>(),
        proto::version::TIMESCALEDB,
        Kind::Text,
        "Sets the version of TimescaleDB that new sessions report.",
    ),
    var("transaction_timeout", Uncached, "0", MILLISECONDS, "Sets the maximum allowed duration of any transaction."),
    reported("server_version", Uncached, "18.6", Kind::Fixed, "Shows the server version."),
    var("server_version_num", Ignored, "180006", Kind::Fixed, "Shows the server version as an integer."),
    reported("session_authorization", effects::USER, "", Kind::Text, "Sets the session user name."),
    var(
        "shared_preload_libraries",
        Ignored,
        "timescaledb",
        Kind::Fixed,
        "Lists shared libraries to preload into server.",
    ),
    var("ssl", Uncached, "off", Kind::Fixed, "Enables SSL connections."),
    reported(
        "standard_conforming_strings",
        Ignored,
        "on",
        Kind::Choice(&["on"]),
        "Causes '...' strings to treat backslashes literally.",
    ),
    var("statement_timeout", Uncached, "0", MILLISECONDS, "Sets the maximum allowed duration of any statement."),
    var(
        "superuser_reserved_connections",
        Uncached,
        "0",
        Kind::Int { min: 0, max: 262_143, unit: Unit::None },
        "Sets the number of connection slots reserved for superusers.",
    ),
    var(
        "synchronous_commit",
        Uncached,
        "on",
        Kind::Choice(&["local", "remote_write", "remote_apply", "on", "off"]),
        "Sets the current transaction's synchronization level.",
    ),
    reported(
        "TimeZone",
        effects::TIME_ZONE,
        "UTC",
        Kind::TimeZone,
        "Sets the time zone for displaying and interpreting time stamps.",
    ),
    var(
        "timescaledb.default_chunk_time_interval",
        Uncached,
        "",
        Kind::Text,
        "Sets the chunk interval of new hypertables that name none.",
    ),
    var("timescaledb.enable_2pc", Ignored, "on", Kind::Bool, "Two-phase commit over nodes; always on here."),
    var("timescaledb.enable_chunk_append", Ignored, "on", Kind::Bool, PLANNER),
    var(
        "timescaledb.enable_chunk_skipping",
        Ignored,
        "on",
        Kind::Bool,
        "Skips rows by the statistics of any column; always on here.",
    ),
    var("timescaledb.enable_chunkwise_aggregation", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_constraint_aware_append", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_constraint_exclusion", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_now_constify", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_optimizations", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_ordered_append", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_parallel_chunk_append", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_qual_propagation", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_runtime_exclusion", Ignored, "on", Kind::Bool, PLANNER),
    var("timescaledb.enable_tiered_reads", Ignored, "on", Kind::Bool, "Reads tiered chunks too; always on here."),
    var(
        "timescaledb.license",
        Ignored,
        "timescale",
        Kind::Fixed,
        "Shows the edition of TimescaleDB whose functions are served.",
    ),
    var(
        "transaction_deferrable",
        Uncached,
        "off",
        Kind::Bool,
        "Whether to defer a read-only serializable transaction.",
    ),
    var(
        "transaction_isolation",
        Uncached,
        "read committed",
        Kind::Choice(ISOLATION),
        "Sets the current transaction's isolation level.",
    ),
    var("transaction_read_only", Uncached, "off", Kind::Bool, "Sets the current transaction's read-only status."),
    var("wal_level", Ignored, "logical", Kind::Fixed, "Sets the level of information written to the WAL."),
];

static ALL: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let own = |name: &str| DEFINITIONS.iter().any(|definition| definition.name == name);
    let others = recorded().iter().filter(|setting| !own(setting.name)).map(of_postgres);
    let mut all = DEFINITIONS.iter().copied().chain(others).collect::<Vec<_>>();
    all.sort_by_key(|definition| definition.name.to_ascii_lowercase());
    all
});

/// By name, as it is written and in lower case.
static BY_NAME: LazyLock<HashMap<String, &'static Definition>> = LazyLock::new(|| {
    let names = |definition: &'static Definition| {
        [definition.name.to_owned(), definition.name.to_ascii_lowercase()].map(|name| (name, definition))
    };
    ALL.iter().flat_map(names).collect()
});

/// Accepted and shown. Most have no effect; `unserved` refuses the values that somebody might rely on.
fn of_postgres(setting: &'static Recorded) -> Definition {
    let unit = Unit::parse(setting.unit).expect("recorded units are known");
    let limits = |text: &str| text.parse::<f64>().expect("recorded limits are numbers");
    let kind = match setting.vartype {
        "bool" => Kind::Bool,
        "integer" => Kind::Int { min: limits(setting.min) as i64, max: limits(setting.max) as i64, unit },
        // The greatest is printed with fewer digits than it has.
        "real" if setting.max.ends_with("e+308") => Kind::Real { min: limits(setting.min), max: f64::MAX, unit },
        "real" => Kind::Real { min: limits(setting.min), max: limits(setting.max), unit },
        "enum" => Kind::Choice(&setting.choices),
        _ => Kind::Text,
    };
    var(setting.name, effects::of_recorded(setting.name), setting.default, kind, setting.description)
}

/// Every setting that can be shown, sorted by name.
pub fn all_definitions() -> &'static [Definition] {
    &ALL
}

impl Kind {
    pub(super) fn vartype(self) -> &'static str {
        match self {
            Kind::Bool => "bool",
            Kind::Int { .. } => "integer",
            Kind::Real { .. } => "real",
            Kind::Choice(_) => "enum",
            Kind::Text | Kind::TimeZone | Kind::Fixed => "string",
        }
    }
}

/// `None` when there is none of that name, in any case.
pub(super) fn definition(name: &str) -> Option<&'static Definition> {
    BY_NAME.get(name).or_else(|| BY_NAME.get(&name.to_ascii_lowercase())).copied()
}
