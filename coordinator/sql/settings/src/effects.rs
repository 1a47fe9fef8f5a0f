//! Which settings reach cached plans. Each definition must say so, and [`Effect::Plans`] is the only way from a session's variables
//! into the [`Settings`] of a statement, from which all caches make their keys.

use super::Variables;
use Effect::{Ignored, Plans, Uncached};
use definitions::{AggregateUse, Settings, Shuffling};
use proto::{MemoryQuota, Shortcut, Shortcuts};

#[derive(Debug, Clone, Copy)]
pub(super) enum Effect {
    /// It is accepted and shown, and no code may read it.
    Ignored,
    /// It is read anew each time, so nothing that is bound, planned or compiled may depend on it.
    Uncached,
    /// The function puts its value into the settings of a statement.
    Plans(fn(&mut Settings, &str, &Variables)),
}

pub(super) const TIME_ZONE: Effect = Plans(|settings, value, _| value.clone_into(&mut settings.time_zone));
// Stored values have been checked. A default that came another way leaves the style as it is.
pub(super) const DATE_STYLE: Effect = Plans(|settings, value, _| _ = settings.styles.set_date(value));
pub(super) const INTERVAL_STYLE: Effect = Plans(|settings, value, _| _ = settings.styles.set_interval(value));
pub(super) const OUTPUT_STYLE: Effect =
    Plans(|settings, _, all| settings.styles.set_output(all.raw("bytea_output"), all.raw("extra_float_digits")));
pub(super) const USER: Effect = Plans(|settings, _, all| all.find_current_user().clone_into(&mut settings.user));
pub(super) const SEARCH_PATH: Effect =
    Plans(|settings, _, all| settings.search_path = all.search_path(all.find_current_user()));
pub(super) const BUILTINS_ONLY: Effect = Plans(|settings, value, _| settings.builtins_only = value == "on");
pub(super) const ROW_SECURITY: Effect = Plans(|settings, value, _| settings.row_security = value == "on");
pub(super) const DECIMAL_EXTRACT: Effect = Plans(|settings, value, _| settings.decimal_extract = value == "on");
pub(super) const PUSH_DOWN: Effect =
    Plans(|settings, value, _| settings.shortcuts = settings.shortcuts.with_push_down(value == "on"));

pub(super) const COLLATION: Effect = Plans(|settings, value, _| {
    settings.default_collation = types::Collation::named(value).filter(|own| own.is_linguistic());
});

pub(super) const SHORTCUTS: Effect = Plans(|settings, value, _| {
    settings.shortcuts = settings.shortcuts.intersection(value.parse::<Shortcuts>().unwrap_or_default());
});

pub(super) const UNNEST: Effect = Plans(|settings, value, _| {
    if value == "off" {
        settings.shortcuts = settings.shortcuts.without(Shortcut::Unnest);
    }
});

pub(super) const SHUFFLE: Effect = Plans(|settings, value, _| {
    settings.shuffle = match value {
        "on" => Shuffling::On,
        "off" => Shuffling::Off,
        _ => Shuffling::Auto,
    };
});

pub(super) const AGGREGATES: Effect = Plans(|settings, value, _| {
    settings.aggregates = match value {
        "on" => AggregateUse::On,
        "exact" => AggregateUse::Exact,
        _ => AggregateUse::Off,
    };
});

/// The quota is that of the role that has logged in, so SET ROLE gains no memory.
pub(super) const QUOTA: Effect = Plans(|settings, value, all| {
    let bytes_max = value.parse::<u64>().unwrap_or(0) << 10;
    settings.quota = (bytes_max > 0).then(|| MemoryQuota { role: all.login_user().to_owned(), bytes_max });
});

pub(super) const fn similarity_threshold<const AT: usize>() -> Effect {
    Plans(|settings, value, _| settings.similarity_thresholds[AT] = value.parse().unwrap_or_default())
}

pub(super) const fn reported_version<const AT: usize>() -> Effect {
    Plans(|settings, value, _| {
        settings.reported_versions[AT] =
            value.split('.').fold(0, |number, part| number << 8 | part.parse().unwrap_or(0));
    })
}

/// The effect of a setting whose definition is taken from PostgreSQL's list.
pub(super) fn of_recorded(name: &str) -> Effect {
    match name {
        "session_replication_role" => Plans(|settings, value, _| settings.is_replica = value == "replica"),
        "check_function_bodies"
        | "client_connection_check_interval"
        | "log_min_duration_statement"
        | "log_statement"
        | "tcp_keepalives_count"
        | "tcp_keepalives_idle"
        | "tcp_keepalives_interval"
        | "tcp_user_timeout"
        | "wal_sender_timeout" => Uncached,
        _ => Ignored,
    }
}
