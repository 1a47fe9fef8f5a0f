//! What follows from the settings and every statement asks for: worked out once for each change of them.

use super::effects::Effect;
use super::{IDEMPOTENCY_KEY, Variables, all_definitions};
use definitions::Settings;
use proto::{Result, Shortcuts};
use service::TcpSettings;
use std::sync::Arc;
use std::time::Duration;
use types::{Styles, TimeContext, TimeZone};

/// So much of `application_name` is kept in statistics and logs, as in PostgreSQL.
const APPLICATION_BYTES_MAX: usize = 63;

/// A transaction's isolation level, and whether it is read-only and deferrable.
type Modes = (String, bool, bool);

#[derive(Debug, Clone)]
pub(super) struct Facts {
    zone: Result<TimeZone>,
    settings: Settings,
    statement_timeout: Option<Duration>,
    lock_timeout: Option<Duration>,
    transaction_timeout: Option<Duration>,
    idle_in_transaction_timeout: Option<Duration>,
    idle_timeout: Option<Duration>,
    application: Arc<str>,
    logged_from: Option<Duration>,
    tcp: TcpSettings,
    commits_asynchronously: bool,
    has_key: bool,
    default_modes: Modes,
    shown_modes: Modes,
    held_roles: Vec<(String, u32)>,
}

impl Facts {
    fn of(variables: &Variables) -> Facts {
        let limit = |name| {
            let millis = variables.raw(name).parse::<u64>().unwrap_or(0);
            (millis > 0).then(|| Duration::from_millis(millis))
        };
        let positive = |name| variables.raw(name).parse::<u32>().ok().filter(|number| *number > 0);
        let seconds = |name| positive(name).map(|number| Duration::from_secs(u64::from(number)));
        let modes = |level, read_only, deferrable| {
            (variables.raw(level).to_owned(), variables.is_on(read_only), variables.is_on(deferrable))
        };
        let mut settings = Settings::default();
        for definition in all_definitions() {
            if let Effect::Plans(apply) = definition.effect {
                apply(&mut settings, variables.stored(definition), variables);
            }
        }
        let application = variables.raw("application_name");
        Facts {
            zone: TimeZone::of_session(&settings.time_zone),
            settings,
            statement_timeout: limit("statement_timeout"),
            lock_timeout: limit("lock_timeout"),
            transaction_timeout: limit("transaction_timeout"),
            idle_in_transaction_timeout: limit("idle_in_transaction_session_timeout"),
            idle_timeout: limit("idle_session_timeout"),
            application: application[..application.floor_char_boundary(APPLICATION_BYTES_MAX)].into(),
            logged_from: variables.raw("log_min_duration_statement").parse().ok().map(Duration::from_millis),
            tcp: TcpSettings {
                keepalives_idle: seconds("tcp_keepalives_idle"),
                keepalives_interval: seconds("tcp_keepalives_interval"),
                keepalives_count: positive("tcp_keepalives_count"),
                user_timeout: limit("tcp_user_timeout"),
                check_interval: limit("client_connection_check_interval"),
            },
            commits_asynchronously: variables.raw("synchronous_commit") == "off",
            has_key: !variables.raw(IDEMPOTENCY_KEY).is_empty(),
            default_modes: modes(
                "default_transaction_isolation",
                "default_transaction_read_only",
                "default_transaction_deferrable",
            ),
            shown_modes: modes("transaction_isolation", "transaction_read_only", "transaction_deferrable"),
            held_roles: variables.find_held_roles(),
        }
    }
}

impl Variables {
    fn facts(&self) -> &Facts {
        self.0.facts.get_or_init(|| Facts::of(self))
    }

    /// The names and oids of the roles that the session acts as, or can go back to.
    pub fn held_roles(&self) -> &[(String, u32)] {
        &self.facts().held_roles
    }

    /// The settings of a statement, as far as the variables decide them.
    pub fn settings(&self) -> &Settings {
        &self.facts().settings
    }

    /// The values of `default_transaction_*`.
    pub fn default_modes(&self) -> &Modes {
        &self.facts().default_modes
    }

    /// The values of `transaction_*`.
    pub fn shown_modes(&self) -> &Modes {
        &self.facts().shown_modes
    }

    pub fn shortcuts(&self) -> Shortcuts {
        self.settings().shortcuts
    }

    /// How values are written, and in which order days and months are read.
    pub fn styles(&self) -> Styles {
        self.settings().styles
    }

    /// How times are read and written in a transaction that began then.
    ///
    /// # Errors
    /// 22023 when the session's zone is not known.
    pub fn times(&self, now_us: i64) -> Result<TimeContext> {
        let Facts { zone, settings, .. } = self.facts();
        Ok(TimeContext { zone: zone.clone()?, styles: settings.styles, now_us })
    }

    /// The `application_name` for statistics and logs.
    pub fn application(&self) -> &Arc<str> {
        &self.facts().application
    }

    /// A statement that takes so long is logged.
    pub fn logged_from(&self) -> Option<Duration> {
        self.facts().logged_from
    }

    pub fn statement_timeout(&self) -> Option<Duration> {
        self.facts().statement_timeout
    }

    pub fn transaction_timeout(&self) -> Option<Duration> {
        self.facts().transaction_timeout
    }

    pub fn lock_timeout(&self) -> Option<Duration> {
        self.facts().lock_timeout
    }

    /// How long the session may wait for its client's next statement.
    pub fn idle_timeout(&self, in_transaction: bool) -> Option<Duration> {
        let facts = self.facts();
        if in_transaction { facts.idle_in_transaction_timeout } else { facts.idle_timeout }
    }

    pub fn tcp_settings(&self) -> TcpSettings {
        self.facts().tcp
    }

    /// `synchronous_commit` is off.
    pub fn commits_asynchronously(&self) -> bool {
        self.facts().commits_asynchronously
    }

    /// Whether the next transaction that writes has an idempotency key.
    pub fn has_idempotency_key(&self) -> bool {
        self.facts().has_key
    }
}
