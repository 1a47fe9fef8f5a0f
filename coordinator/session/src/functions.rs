//! PostgreSQL's functions that change the session, stop another one, or wait: settings, notifications, sleep and advisory locks.

use super::{Session, setting_statements};
use cluster::txn::locks::{AdvisoryKey, Mode, Object, Term, Wanted};
use ddl::timescale::{Arguments, interval_us, void};
use gateway::Signal;
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState};
use service::Notice;
use service::statistics::{Key, SessionWait};
use std::time::Duration;

/// `None` for any other function.
///
/// # Errors
/// The function's own.
pub(super) async fn call(session: &mut Session, args: &Arguments) -> Result<Option<Vec<Row>>> {
    let row = match args.function.implementation {
        "set_config" => set_config(session, args).await?,
        "pg_reload_conf" => reload(session).await?,
        "pg_stat_statements_reset" => reset_statistics(session, args).await?,
        "pg_sleep" | "pg_sleep_for" => {
            let seconds = match &args.given[0].value {
                Value::Interval(duration) => interval_us(duration) as f64 / 1e6,
                seconds => seconds.as_float().unwrap_or_default(),
            };
            session.presence.wait.set(Some(SessionWait::SLEEP));
            tokio::time::sleep(Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)).await;
            session.presence.wait.set(None);
            void()
        }
        "pg_cancel_backend" => signal(session, args, Signal::Cancel).await?,
        "pg_terminate_backend" => signal(session, args, Signal::Terminate).await?,
        "pg_export_snapshot" => vec![Value::text(super::snapshots::export(session).await?)],
        "pg_notify" => {
            session.notify(args.text("channel").unwrap_or_default(), args.text("payload").unwrap_or_default())?;
            void()
        }
        "pg_listening_channels" => {
            return Ok(Some(session.channels().into_iter().map(|name| vec![Value::text(name)]).collect()));
        }
        "advisory_lock" => advisory_lock(session, args).await?,
        _ => return Ok(None),
    };
    Ok(Some(vec![row]))
}

/// As SET, with its checks. NULL resets the setting.
async fn set_config(session: &mut Session, args: &Arguments) -> Result<Row> {
    let name = args.text("setting_name").unwrap_or_default().to_lowercase();
    let value = args.text("new_value").map(str::to_owned);
    setting_statements::assign(session, &name, value, args.bool("is_local", false)).await?;
    // A custom setting that was reset has no value to show.
    Ok(vec![Value::text(session.shown(&name).unwrap_or_default())])
}

/// PostgreSQL says `true` whatever is in the files, and the log has the rest. Here the client learns it, too.
async fn reload(session: &mut Session) -> Result<Row> {
    if !session.is_superuser().await {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied for function pg_reload_conf"));
    }
    for error in session.configuration().reload().err().into_iter().flatten() {
        session.notice(Notice::warning(SqlState::new("F0000"), error));
    }
    Ok(vec![Value::Bool(true)])
}

async fn reset_statistics(session: &mut Session, args: &Arguments) -> Result<Row> {
    if !session.is_superuser().await {
        let message = "permission denied for function pg_stat_statements_reset";
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    if let (Some(role), Some(database), Some(query_id)) = (args.int("userid")?, args.int("dbid")?, args.int("queryid")?)
    {
        session.server.statistics.reset(Key { role_oid: role as u32, database_oid: database as u32, query_id });
    }
    Ok(void())
}

/// Stops the session that the call names, on whichever server it is.
async fn signal(session: &mut Session, args: &Arguments, signal: Signal) -> Result<Row> {
    let pid = i32::try_from(args.int("pid")?.unwrap_or_default()).unwrap_or_default();
    let (gateway, cluster) = (session.server.gateway.clone(), session.cluster.clone());
    let catalog = cluster.catalog();
    if !catalog.is_superuser(session.current_user()) {
        let held = catalog.inherited(session.current_user());
        let signals_all = held.iter().any(|role| role == "pg_signal_backend");
        let owner = gateway.owner_of(&cluster, pid).await?;
        if !owner.is_some_and(|owner| held.contains(&owner) || (signals_all && !catalog.is_superuser(&owner))) {
            let message = "must be a member of the role whose process is being terminated";
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
    }
    session.failover.is_repeatable = false;
    let found = gateway.signal(&cluster, pid, signal).await?;
    found.warnings().into_iter().for_each(|warning| session.notice(warning));
    Ok(vec![Value::Bool(found.value)])
}

/// `pg_advisory_lock` and its family. Their names say what each does.
async fn advisory_lock(session: &mut Session, args: &Arguments) -> Result<Row> {
    let (name, owner, locks) = (args.function.name, session.lock_owner(), session.cluster().locks().clone());
    session.failover.is_repeatable &=
        !name.starts_with("pg_advisory_unlock") || session.failover.advisory_locks_count == 0;
    let key = match args.given.iter().filter_map(|key| key.value.as_int()).collect::<Vec<_>>()[..] {
        [whole] => AdvisoryKey::Whole(whole),
        [first, second] => AdvisoryKey::Pair(first as i32, second as i32),
        _ => {
            session.release_advisory_locks().await;
            return Ok(void());
        }
    };
    let object = Object::Advisory { database: session.database.clone(), key };
    let mode = if name.ends_with("_shared") { Mode::Share } else { Mode::Exclusive };
    let term = if name.contains("_xact_") { session.transaction_term().await } else { Term::Session };
    let wanted = Wanted { owner, object, mode, term };
    if name.starts_with("pg_advisory_unlock") {
        let taken = &mut session.block.advisory_locks;
        if let Some(at) = taken.iter().rposition(|held| held.object == wanted.object && held.mode == mode) {
            taken.remove(at);
        }
        let was_held = session.release_advisory_lock(&wanted);
        if !was_held {
            let text = format!("you don't own a lock of type {}", mode.name());
            session.notice(Notice::warning(SqlState::new("01000"), text));
        }
        return Ok(vec![Value::Bool(was_held)]);
    }
    let tries = name.starts_with("pg_try");
    let is_held = match tries {
        true => locks.try_acquire(&wanted)?,
        false => locks.acquire(wanted.clone(), session.lock_timeout()).await.map(|()| true)?,
    };
    if is_held && term == Term::Session {
        session.failover.advisory_locks_count += 1;
        session.block.advisory_locks.push(wanted);
        session.update_pin();
    }
    Ok(if tries { vec![Value::Bool(is_held)] } else { void() })
}
