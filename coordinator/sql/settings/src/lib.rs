//! The session's settings and who has set them to what.
//!
//! `definitions` which exist, with their defaults · `recorded` what PostgreSQL says of them · `check` what values they take,
//! and how they are shown · `unit` numbers · `zone` time zones · `facts` what every statement asks for ·
//! `effects` which of them reach cached plans · `roles` who the session is · `unserved` values that are refused because they would have no effect.
//!
//! It runs no statements: `SET` and `SHOW` are the session's.
//!
//! Invariants
//! - [`Variables`] is a plain value. `SET` is transactional because the transaction block keeps the copy to go back to.

mod check;
mod definitions;
mod effects;
mod facts;
mod recorded;
mod roles;
mod unit;
mod unserved;
mod versions;
mod zone;

pub use self::definitions::{
    DEFAULT_COLLATION, FLIGHT_ENDPOINTS, IDEMPOTENCY_KEY, NEW_SERIES_PER_HOUR, POSTGRES_VERSION, REFRESH_BEFORE_DROP,
    TIMESCALEDB_VERSION, all_definitions,
};
pub use check::is_on;
pub use roles::{role_of, stored_role};

use self::definitions::{Definition, Kind, QUERY_MEMORY_LIMIT, definition};
use check::{checked, fixed, is_custom, of_any_kind, unknown, with_unit};
use effects::Effect;
use facts::Facts;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState};
use roles::without_oid;
use service::{Notice, Severity};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// Of all that a session has set itself.
const OWN_BYTES_MAX: usize = 16 << 20;

/// One setting as `pg_settings` has it: values without their unit, and empty texts where it has NULL.
#[derive(Default)]
pub struct Shown {
    pub name: String,
    pub value: String,
    pub unit: &'static str,
    /// With its unit, as SHOW has it.
    pub text: String,
    pub category: &'static str,
    pub description: &'static str,
    /// `user`, `superuser`, `postmaster`, `internal`.
    pub context: &'static str,
    /// `bool`, `integer`, `string`, `enum`, `real`.
    pub vartype: &'static str,
    /// `session`, `client`, `default`.
    pub source: &'static str,
    /// Empty where there is none.
    pub min: String,
    pub max: String,
    pub choices: &'static [&'static str],
    pub default: String,
    /// What RESET goes back to.
    pub reset: String,
}

/// The values a session sees: what it set itself, over what the client sent at the start, over what its role and database
/// set, over the defaults. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Variables(Arc<Sets>);

#[derive(Debug, Clone, Default)]
struct Sets {
    values: BTreeMap<String, String>,
    /// What `RESET` goes back to, where that is not the definition's default.
    base: BTreeMap<String, String>,
    /// The custom settings that the session has ever set. As in PostgreSQL, each stays defined after a RESET or a rollback,
    /// with an empty value, so all clones share this.
    defined: Arc<Mutex<BTreeSet<String>>>,
    /// What follows from them, when somebody has asked.
    facts: OnceLock<Facts>,
}

impl PartialEq for Variables {
    fn eq(&self, other: &Variables) -> bool {
        self.is_same(other) || (&self.0.values, &self.0.base) == (&other.0.values, &other.0.base)
    }
}

impl Eq for Variables {}

impl std::hash::Hash for Variables {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (&self.0.values, &self.0.base).hash(state);
    }
}

/// The name under which a value is kept.
fn key(name: &str) -> String {
    definition(name).map_or_else(|| name.to_ascii_lowercase(), |definition| definition.name.to_owned())
}

impl Variables {
    fn change(&mut self) -> &mut Sets {
        let sets = Arc::make_mut(&mut self.0);
        sets.facts = OnceLock::new();
        sets
    }

    /// Whether one is the other's clone, and neither has changed since.
    fn is_same(&self, other: &Variables) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// # Errors
    /// `UNDEFINED_OBJECT` for a name nobody defined or set.
    pub fn show(&self, name: &str) -> Result<String> {
        let definition = definition(name);
        let key = key(name);
        let raw = self.0.values.get(&key).or_else(|| self.0.base.get(&key)).map(|stored| without_oid(stored));
        match (raw.or(definition.map(|definition| definition.default)), definition) {
            (Some(raw), Some(definition)) => Ok(with_unit(raw, definition.kind)),
            (Some(raw), None) => Ok(raw.to_owned()),
            (None, _) if self.0.defined.lock().contains(&key) => Ok(String::new()),
            (None, _) => Err(unknown(name)),
        }
    }

    /// The stored form: milliseconds and kilobytes as plain numbers. Of a role, it gives only the name.
    pub fn raw(&self, name: &str) -> &str {
        let definition = definition(name).expect("asked for by a name in the table");
        debug_assert!(!matches!(definition.effect, Effect::Ignored), "{name} is read, so it must declare its effect");
        self.stored(definition)
    }

    fn stored(&self, definition: &Definition) -> &str {
        let set = self.0.values.get(definition.name).or_else(|| self.0.base.get(definition.name));
        set.map_or(definition.default, |stored| without_oid(stored))
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.raw(name) == "on"
    }

    /// What a text means as the value of a Boolean setting; `None` when it is none.
    pub fn boolean(value: &str) -> Option<bool> {
        is_on(value)
    }

    /// # Errors
    /// Unknown name, a value outside the setting's domain, or a setting that only the server's start can set. `54000` if the
    /// session's settings would be too large.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let (key, value) = checked(name, value, self)?;
        check_not_of_database(&key)?;
        if key == POSTGRES_VERSION || key == TIMESCALEDB_VERSION {
            let message = format!("parameter \"{key}\" cannot be set after connection start");
            return Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message)
                .hint("Set it with ALTER DATABASE or ALTER ROLE, or in the options of the connection."));
        }
        self.check_room(&key, &value)?;
        if definition(&key).is_none() {
            self.0.defined.lock().insert(key.clone());
        }
        self.change().values.insert(key, value);
        Ok(())
    }

    fn check_room(&self, key: &str, value: &str) -> Result<()> {
        let names_bytes = self.0.defined.lock().iter().map(String::len).sum::<usize>();
        let others_bytes =
            self.0.values.iter().filter(|(other, _)| *other != key).map(|(_, value)| value.len()).sum::<usize>();
        if names_bytes + others_bytes + key.len() + value.len() <= OWN_BYTES_MAX {
            return Ok(());
        }
        let text = format!("the settings of a session cannot exceed {} MiB", OWN_BYTES_MAX >> 20);
        Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).hint("Keep large values in a temporary table."))
    }

    /// From before the session's first statement: of its role, its database, or the client's start-up packet. RESET goes
    /// back to it.
    ///
    /// # Errors
    /// As [`Variables::set`].
    pub fn set_start(&mut self, name: &str, value: &str) -> Result<()> {
        let (key, value) = checked(name, value, self)?;
        self.check_room(&key, &value)?;
        self.change().base.insert(key, value);
        Ok(())
    }

    /// From the server's configuration file, which may set what no session may. Facts are not changed by it.
    ///
    /// # Errors
    /// Unknown name, or a value outside the setting's domain.
    pub fn set_configured(&mut self, name: &str, value: &str) -> Result<()> {
        if let Some(fact) = definition(name).filter(|definition| definition.kind == Kind::Fixed) {
            return unserved::check(fact.name, value);
        }
        let (key, value) = of_any_kind(name, value, self)?;
        self.change().base.insert(key, value);
        Ok(())
    }

    /// What the server itself knows better than any default.
    pub fn set_base(&mut self, name: &str, value: &str) {
        if self.0.base.get(name).is_none_or(|known| known != value) {
            self.change().base.insert(key(name), value.to_owned());
        }
    }

    /// What the session itself has set; `None` when it has not.
    pub fn own(&self, name: &str) -> Option<&String> {
        self.0.values.get(&key(name))
    }

    /// Everything that the session itself has set.
    pub fn all_own(&self) -> &BTreeMap<String, String> {
        &self.0.values
    }

    /// Replaces that by what [`Variables::all_own`] returned, here or in another session.
    pub fn set_all_own(&mut self, values: BTreeMap<String, String>) {
        self.change().values = values;
    }

    /// Brings back what [`Variables::own`] said.
    pub fn set_own(&mut self, name: &str, value: Option<String>) {
        match value {
            Some(value) => self.change().values.insert(key(name), value),
            None => self.change().values.remove(&key(name)),
        };
    }

    pub fn reset(&mut self, name: &str) -> Result<()> {
        match definition(name) {
            Some(definition) if !definition.is_of_sessions() => Err(fixed(definition.name)),
            None if !is_custom(name) => Err(unknown(name)),
            _ => {
                self.change().values.remove(&key(name));
                Ok(())
            }
        }
    }

    pub fn reset_all(&mut self) {
        let keep = ["role", "session_authorization"];
        self.change().values.retain(|name, _| keep.contains(&name.as_str()));
    }

    /// The ParameterStatus values that differ between two states of a session.
    pub fn reported_changes(&self, before: &Variables) -> Vec<(String, String)> {
        if self.is_same(before) {
            return Vec::new();
        }
        let changed = |(name, value): &(String, String)| definition(name).is_some_and(|it| value != before.stored(it));
        self.reported().into_iter().filter(changed).collect()
    }

    pub fn reported(&self) -> Vec<(String, String)> {
        let reported = all_definitions().iter().filter(|definition| definition.reported);
        reported.map(|definition| (definition.name.to_owned(), self.stored(definition).to_owned())).collect()
    }

    /// Everything there is, for `SHOW ALL` and `pg_settings`.
    pub fn all(&self) -> Vec<Shown> {
        let custom = self.0.values.iter().chain(&self.0.base).filter(|(name, _)| definition(name).is_none());
        let custom = custom.collect::<BTreeMap<_, _>>();
        let custom = custom.into_keys().map(|name| Shown {
            value: self.show(name).unwrap_or_default(),
            text: self.show(name).unwrap_or_default(),
            category: "Customized Options",
            context: "user",
            vartype: "string",
            source: self.source(name),
            reset: self.0.base.get(name).cloned().unwrap_or_default(),
            name: name.clone(),
            unit: "",
            description: "",
            min: String::new(),
            max: String::new(),
            choices: &[],
            default: String::new(),
        });
        all_definitions().iter().map(|definition| self.shown(definition)).chain(custom).collect()
    }

    fn shown(&self, definition: &Definition) -> Shown {
        let recorded = recorded::find(definition.name);
        let (unit, min, max) = match definition.kind {
            Kind::Int { min, max, unit } => (unit.name(), min.to_string(), max.to_string()),
            Kind::Real { min, max, unit } => (unit.name(), unit::general(min), unit::general(max)),
            _ => ("", String::new(), String::new()),
        };
        let context = match definition.kind {
            Kind::Fixed => "internal",
            _ if definition.name == DEFAULT_COLLATION => "sighup",
            _ if [POSTGRES_VERSION, TIMESCALEDB_VERSION].contains(&definition.name) => "backend",
            _ if needs_superuser(definition.name) => "superuser",
            _ => "user",
        };
        Shown {
            name: definition.name.to_owned(),
            value: self.stored(definition).to_owned(),
            unit,
            text: with_unit(self.stored(definition), definition.kind),
            category: recorded.map_or("Customized Options", |recorded| recorded.category),
            description: definition.description,
            context: recorded.map_or(context, |recorded| recorded.context),
            vartype: definition.kind.vartype(),
            source: self.source(definition.name),
            min,
            max,
            choices: match definition.kind {
                Kind::Choice(choices) => choices,
                _ => &[],
            },
            default: definition.default.to_owned(),
            reset: self.0.base.get(definition.name).map_or(definition.default, |it| without_oid(it)).to_owned(),
        }
    }

    fn source(&self, name: &str) -> &'static str {
        match (self.0.values.contains_key(name), self.0.base.contains_key(name)) {
            // The session knows these itself.
            (_, true) if name.starts_with("transaction_") => "override",
            (true, _) => "session",
            (false, true) => "client",
            (false, false) => "default",
        }
    }

    /// Whether `client_min_messages` lets a notice through. `INFO` is always sent.
    pub fn sends(&self, severity: Severity) -> bool {
        let least = self.raw("client_min_messages");
        let is_debug = least.starts_with("debug");
        match severity {
            Severity::Debug => is_debug,
            Severity::Log => is_debug || least == "log",
            Severity::Info => true,
            Severity::Notice => is_debug || matches!(least, "log" | "info" | "notice"),
            Severity::Warning => !matches!(least, "error" | "fatal" | "panic"),
        }
    }

    /// `search_path` as names, `$user` replaced.
    pub fn search_path(&self, user: &str) -> Vec<String> {
        schemas_of(self.raw("search_path"), user)
    }
}

/// As [`Variables::search_path`], for any value of the setting.
pub fn schemas_of(search_path: &str, user: &str) -> Vec<String> {
    let names = names(search_path).into_iter().filter(|name| !name.is_empty());
    names.map(|name| if name == "$user" { user.to_owned() } else { name }).collect()
}

/// Names between commas, lower case unless quoted.
fn names(list: &str) -> Vec<String> {
    let (mut names, mut name, mut quoted) = (Vec::new(), String::new(), false);
    let mut chars = list.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if quoted && chars.peek() == Some(&'"') => name.extend(chars.next()),
            '"' => quoted = !quoted,
            ',' if !quoted => names.push(std::mem::take(&mut name)),
            c if quoted => name.push(c),
            c if c.is_whitespace() => {}
            c => name.extend(c.to_lowercase()),
        }
    }
    names.push(name);
    names
}

/// Whether a configuration file may say this.
///
/// # Errors
/// As [`Variables::set_configured`].
pub fn check_setting(name: &str, value: &str) -> Result<()> {
    Variables::default().set_configured(name, value)
}

/// What a setting is about.
pub enum Reach {
    /// A session may set it.
    Sessions,
    /// It changes only the speed or the capacity of PostgreSQL.
    Tuning,
    Server,
}

pub fn reach_of(name: &str) -> Reach {
    const TUNING: [&str; 7] = [
        "Autovacuum",
        "Lock Management",
        "Replication / Sending",
        "Resource Usage",
        "Statistics",
        "Write-Ahead Log / Checkpoints",
        "Write-Ahead Log / Settings",
    ];
    let name = spelled(name);
    let is_tuning = |own: &recorded::Recorded| TUNING.iter().any(|category| own.category.starts_with(category));
    match name {
        "role" | "session_authorization" | IDEMPOTENCY_KEY => Reach::Server,
        _ if definition(name).is_none_or(Definition::is_of_sessions) => Reach::Sessions,
        "shared_preload_libraries" | "log_checkpoints" | "log_autovacuum_min_duration" => Reach::Tuning,
        _ if name.starts_with("timescaledb.") || recorded::find(name).is_some_and(is_tuning) => Reach::Tuning,
        _ => Reach::Server,
    }
}

/// The name as `SHOW ALL` has it: `TimeZone`.
pub fn spelled(name: &str) -> &str {
    definition(name).map_or(name, |definition| definition.name)
}

/// The warning for an unknown name with our prefix. Like any name with a dot, it can be set.
pub fn misspelled(name: &str) -> Option<Notice> {
    let (prefix, _) = name.split_once('.')?;
    (prefix.eq_ignore_ascii_case("seriatim") && definition(name).is_none()).then(|| {
        Notice::warning(SqlState::UNDEFINED_OBJECT, unknown(name).message)
            .hint("It has no effect. SHOW ALL lists the settings.")
    })
}

/// For a value that only a session, a routine or a role would get.
///
/// # Errors
/// `55P02` for the default collation. All sessions must sort alike, or one could get past the checks and the indexes of another.
pub fn check_not_of_database(name: &str) -> Result<()> {
    if !name.eq_ignore_ascii_case(DEFAULT_COLLATION) {
        return Ok(());
    }
    let message = format!("parameter \"{DEFAULT_COLLATION}\" is the same for all sessions of a database");
    Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message).hint("Set it with ALTER DATABASE, or write COLLATE."))
}

/// Whether only superusers may set it.
pub fn needs_superuser(name: &str) -> bool {
    let name = spelled(name);
    name == QUERY_MEMORY_LIMIT
        || name == NEW_SERIES_PER_HOUR
        || recorded::find(name).is_some_and(|it| it.context == "superuser")
}

/// # Errors
/// `42501` when only superusers may set it and the role is none.
pub fn check_settable(name: &str, is_superuser: bool) -> Result<()> {
    if is_superuser || !needs_superuser(name) {
        return Ok(());
    }
    Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied to set parameter \"{name}\"")))
}

#[cfg(test)]
mod tests;
