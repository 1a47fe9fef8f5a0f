//! Values on their way in and out: checked and brought to the stored form, shown with their unit.

use super::definitions::{DEFAULT_COLLATION, DISABLE_SHORTCUTS, Kind, TIMESCALEDB_VERSION, definition};
use super::{Variables, recorded, unit, unserved, zone};
use proto::{Error, Result, Shortcuts, SqlState};

pub(super) fn unknown(name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
}

/// `timescaledb.x`, `myapp.user_id`: names with a dot are free for extensions and applications.
pub(super) fn is_custom(name: &str) -> bool {
    name.contains('.')
}

pub(super) fn fixed(name: &str) -> Error {
    let when = match recorded::find(name).map(|setting| setting.context) {
        Some("postmaster") => " without restarting the server",
        Some("sighup") => " now",
        Some("backend" | "superuser-backend") => {
            let message = format!("parameter \"{name}\" cannot be set after connection start");
            return Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message);
        }
        _ => "",
    };
    Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{name}\" cannot be changed{when}"))
}

/// The key and the stored form of a value, once it is known to be acceptable. Some values change a part of what is set `now`.
pub(super) fn checked(name: &str, value: &str, now: &Variables) -> Result<(String, String)> {
    if let Some(definition) = definition(name).filter(|definition| !definition.is_of_sessions()) {
        return Err(fixed(definition.name));
    }
    of_any_kind(name, value, now)
}

/// As [`checked`], also for settings that are the server's and not a session's.
pub(super) fn of_any_kind(name: &str, value: &str, now: &Variables) -> Result<(String, String)> {
    let Some(definition) = definition(name) else {
        return match is_custom(name) {
            true => Ok((name.to_ascii_lowercase(), value.to_owned())),
            false => Err(unknown(name)),
        };
    };
    let stored = match definition.kind {
        Kind::Fixed => return Err(fixed(definition.name)),
        Kind::Bool if definition.name == "log_connections" && is_on(value).is_none() => connection_aspects(value)?,
        Kind::Bool => boolean(definition.name, value)?,
        Kind::Int { min, max, unit } => unit::integer(definition.name, value, (min, max), unit)?,
        Kind::Real { min, max, unit } => unit::real(definition.name, value, (min, max), unit)?,
        Kind::Choice(choices) => choice(definition.name, value, choices)?,
        Kind::TimeZone => zone::time_zone(value)?,
        Kind::Text if definition.name == "DateStyle" => {
            let mut styles = now.styles();
            styles.set_date(value)?;
            styles.date_setting()
        }
        Kind::Text => text(definition.name, value)?,
    };
    unserved::check(definition.name, &stored)?;
    Ok((definition.name.to_owned(), stored))
}

pub(super) fn invalid(name: &str, value: &str) -> Error {
    let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn boolean(name: &str, value: &str) -> Result<String> {
    match is_on(value) {
        Some(on) => Ok(if on { "on" } else { "off" }.to_owned()),
        None => {
            let message = format!("parameter \"{name}\" requires a Boolean value");
            Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

/// PostgreSQL 18 takes a list of the steps of a connection to log. Each of them turns on the one line that a login has here.
fn connection_aspects(list: &str) -> Result<String> {
    let is_known = |aspect: &str| {
        let known = ["all", "authentication", "authorization", "receipt", "setup_durations"];
        known.iter().any(|known| known.eq_ignore_ascii_case(aspect.trim()))
    };
    match list.trim() {
        "" => Ok("off".to_owned()),
        aspects if aspects.split(',').all(is_known) => Ok("on".to_owned()),
        _ => Err(invalid("log_connections", list)),
    }
}

/// A boolean may be shortened as long as it is no other.
pub fn is_on(value: &str) -> Option<bool> {
    let value = value.to_ascii_lowercase();
    let begins = |word: &str| !value.is_empty() && word.starts_with(&value);
    match value.as_str() {
        "on" | "1" => Some(true),
        "off" | "of" | "0" => Some(false),
        _ if begins("true") || begins("yes") => Some(true),
        _ if begins("false") || begins("no") => Some(false),
        _ => None,
    }
}

/// The largest unit that fits: `5000` milliseconds are shown as `5s`.
pub(super) fn with_unit(raw: &str, kind: Kind) -> String {
    match kind {
        Kind::Int { unit, .. } => unit::integer_shown(raw, unit),
        Kind::Real { unit, .. } => unit::real_shown(raw, unit),
        _ => raw.to_owned(),
    }
}

fn choice(name: &str, value: &str, choices: &[&str]) -> Result<String> {
    let lower = value.to_ascii_lowercase();
    // Where on and off are among them, the other words for them are too.
    let lower = match lower.as_str() {
        "true" | "yes" | "1" if choices.contains(&"on") => "on",
        "false" | "no" | "0" if choices.contains(&"off") => "off",
        "debug" if choices.contains(&"debug2") => "debug2",
        other => other,
    };
    match name {
        "password_encryption" if lower == "md5" => {
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "password encryption \"md5\" is not supported")
                .hint("Use scram-sha-256, the only form in which passwords are kept."));
        }
        _ => {}
    }
    match choices.iter().find(|choice| choice.eq_ignore_ascii_case(lower)) {
        Some(choice) => Ok((*choice).to_owned()),
        None => Err(invalid(name, value).hint(format!("Available values: {}.", choices.join(", ")))),
    }
}

fn text(name: &str, value: &str) -> Result<String> {
    match name {
        "client_encoding" => match value.trim_matches('\'').to_ascii_lowercase().replace(['-', '_'], "").as_str() {
            "utf8" | "unicode" => Ok("UTF8".to_owned()),
            "sqlascii" => Ok("SQL_ASCII".to_owned()),
            _ => Err(invalid(name, value).hint("Only UTF8 is served.")),
        },
        "timescaledb.default_chunk_time_interval" if !value.is_empty() => {
            types::parse_interval(value).map(|_| value.to_owned())
        }
        // Configuration files name other languages too. Only the functions that need the setting refuse them.
        "default_text_search_config" if let Ok(known) = textsearch::Configuration::parse(value) => {
            Ok(format!("pg_catalog.{}", known.name()))
        }
        TIMESCALEDB_VERSION => match value.split('.').map(str::parse::<u8>).collect::<Vec<_>>()[..] {
            [Ok(2), Ok(minor), Ok(patch)] => Ok(format!("2.{minor}.{patch}")),
            _ => Err(invalid(name, value).hint("Write a version such as '2.22.1'.")),
        },
        DEFAULT_COLLATION => match types::Collation::named(value) {
            Some(collation) => Ok(collation.name().to_owned()),
            None => Err(invalid(name, value).hint("The table pg_collation lists all collations.")),
        },
        DISABLE_SHORTCUTS => value.parse::<Shortcuts>().map(|_| value.to_owned()),
        _ => Ok(value.to_owned()),
    }
}
