//! Functions of PostgreSQL itself that change or stop a session.

use super::host::Host;
use super::signature::{Bound, void};
use super::value::{interval_us, span};
use crate::sql::pgcatalog::{Interval, Row, Value};
use catalog::Span;
use proto::{Error, Result, SqlState};
use service::Notice;
use std::time::Duration;

pub fn set_config(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let name = args.text("setting_name").unwrap_or_default().to_lowercase();
    let value = args.text("new_value").map(str::to_owned);
    let runtime = tokio::runtime::Handle::current();
    runtime.block_on(host.session.assign(&name, value, args.bool("is_local", false)))?;
    host.system.reread_settings(host.session);
    // A custom setting that was reset has no value to show.
    Ok(vec![vec![Value::text(host.session.shown(&name).unwrap_or_default())]])
}

/// The statement's rows come so much later: waiting here could not be interrupted.
pub fn sleep(host: &mut Host<'_>, seconds: Option<f64>) -> Result<Vec<Row>> {
    host.session.delay(Duration::try_from_secs_f64(seconds.unwrap_or_default().max(0.0)).unwrap_or(Duration::MAX));
    Ok(vec![if seconds.is_some() { void() } else { vec![Value::Null] }])
}

pub fn sleep_for(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let span = span(args.argument("duration"))?;
    let us = |span: Span| interval_us(&Interval { months: span.months, days: span.days, micros: span.micros }) as f64;
    sleep(host, span.map(|span| us(span) / 1e6))
}

/// A channel or a payload of NULL is an empty one.
pub fn notify(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    host.session.notify(args.text("channel").unwrap_or_default(), args.text("payload").unwrap_or_default())?;
    Ok(vec![void()])
}

pub fn cancel(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let pid = target(host, args)?;
    Ok(vec![vec![Value::Bool(host.session.cancels().cancel_backend(pid))]])
}

pub fn terminate(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let pid = target(host, args)?;
    Ok(vec![vec![Value::Bool(host.session.cancels().terminate_backend(pid))]])
}

/// PostgreSQL says `true` whatever is in the files, and the log has the rest. Here the client learns it, too.
pub fn reload(host: &mut Host<'_>) -> Result<Vec<Row>> {
    let runtime = tokio::runtime::Handle::current();
    if !runtime.block_on(host.session.is_superuser()) {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied for function pg_reload_conf"));
    }
    for error in host.session.configuration().reload().err().into_iter().flatten() {
        host.notice(Notice::warning(SqlState::new("F0000"), error));
    }
    Ok(vec![vec![Value::Bool(true)]])
}

/// One's own sessions, and for a superuser all.
fn target(host: &mut Host<'_>, args: &Bound<'_>) -> Result<i32> {
    let pid = i32::try_from(args.int("pid")?.unwrap_or_default()).unwrap_or_default();
    match host.session.may_stop(pid) {
        true => Ok(pid),
        false => Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "must be a member of the role whose process is being terminated",
        )),
    }
}
