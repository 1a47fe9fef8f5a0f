//! PostgreSQL's functions that change the session, stop another one, or wait: settings, notifications, sleep and advisory locks.

use super::{setting_statements, snapshots};
use crate::state::{Client, Nesting, ServerState, TransactionState};
use cluster::locks::{AdvisoryKey, Mode, Object, Term, Wanted};
use ddl::interval_us;
use management::{Arguments, void};
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState};
use registry::Signal;
use service::Notice;
use service::statistics::{Key, SessionWait};
use std::time::Duration;

/// `None` for any other function.
///
/// # Errors
/// The function's own.
pub async fn call(
    server: &ServerState,
    txn: &mut TransactionState,
    client: &mut Client,
    nesting: &Nesting,
    args: &Arguments,
) -> Result<Option<Vec<Row>>> {
    let row = match args.function.implementation {
        "set_config" => set_config(txn, client, nesting, args).await?,
        "set_limit" => {
            let limit = args.given[0].value.as_float().map(|limit| (limit as f32).to_string());
            setting_statements::assign(txn, nesting, "pg_trgm.similarity_threshold", limit, false).await?;
            vec![args.given[0].value.clone()]
        }
        "pg_reload_conf" => reload(server, txn, client).await?,
        "pg_stat_statements_reset" => reset_statistics(server, txn, client, args).await?,
        "pg_sleep" | "pg_sleep_for" => {
            let seconds = match &args.given[0].value {
                Value::Interval(duration) => interval_us(duration) as f64 / 1e6,
                seconds => seconds.as_float().unwrap_or_default(),
            };
            client.presence.wait.set(Some(SessionWait::SLEEP));
            tokio::time::sleep(Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)).await;
            client.presence.wait.set(None);
            void()
        }
        "pg_cancel_backend" => signal(server, txn, client, args, Signal::Cancel).await?,
        "pg_terminate_backend" => signal(server, txn, client, args, Signal::Terminate).await?,
        "pg_export_snapshot" => vec![Value::text(snapshots::export(server, txn).await?)],
        "pg_notify" => {
            let [channel, payload] = ["channel", "payload"].map(|name| args.text(name).unwrap_or_default());
            client.subscription.notify(&mut txn.block.effects.channels, channel, payload)?;
            void()
        }
        "pg_listening_channels" => {
            return Ok(Some(client.subscription.listening().map(|name| vec![Value::text(name)]).collect()));
        }
        "pg_trigger_depth" => vec![Value::Int(i64::from(nesting.triggers_depth))],
        "advisory_lock" => advisory_lock(txn, client, args).await?,
        _ => return Ok(None),
    };
    Ok(Some(vec![row]))
}

/// As SET, with its checks. NULL resets the setting.
async fn set_config(
    txn: &mut TransactionState,
    client: &mut Client,
    nesting: &Nesting,
    args: &Arguments,
) -> Result<Row> {
    let name = args.text("setting_name").unwrap_or_default().to_lowercase();
    let value = args.text("new_value").map(str::to_owned);
    setting_statements::assign(txn, nesting, &name, value, args.bool("is_local", false)).await?;
    if let Some(warning) = settings::misspelled(&name) {
        client.notice(txn, warning);
    }
    // A custom setting that was reset has no value to show.
    Ok(vec![Value::text(txn.variables_now().show(&name).unwrap_or_default())])
}

/// PostgreSQL says `true` whatever is in the files, and the log has the rest. Here the client learns it, too.
async fn reload(server: &ServerState, txn: &mut TransactionState, client: &mut Client) -> Result<Row> {
    if !txn.is_superuser().await {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied for function pg_reload_conf"));
    }
    for error in server.options.configuration.reload().err().into_iter().flatten() {
        client.notice(txn, Notice::warning(SqlState::CONFIG_FILE_ERROR, error));
    }
    Ok(vec![Value::Bool(true)])
}

async fn reset_statistics(
    server: &ServerState,
    txn: &mut TransactionState,
    client: &mut Client,
    args: &Arguments,
) -> Result<Row> {
    if !txn.is_superuser().await {
        let message = "permission denied for function pg_stat_statements_reset";
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    if let (Some(role), Some(database), Some(query_id)) = (args.int("userid")?, args.int("dbid")?, args.int("queryid")?)
    {
        let which = Key { role_oid: role as u32, database_oid: database as u32, query_id };
        let reset = server.registry.reset_statistics(&txn.cluster, which).await?;
        reset.warnings("it keeps its statistics").into_iter().for_each(|warning| client.notice(txn, warning));
    }
    Ok(void())
}

/// Stops the session that the call names, on whichever server it is.
async fn signal(
    server: &ServerState,
    txn: &mut TransactionState,
    client: &mut Client,
    args: &Arguments,
    signal: Signal,
) -> Result<Row> {
    let pid = i32::try_from(args.int("pid")?.unwrap_or_default()).unwrap_or_default();
    Ok(vec![Value::Bool(send_signal(server, txn, client, pid, signal).await?)])
}

/// Returns whether there is such a session.
pub async fn send_signal(
    server: &ServerState,
    txn: &mut TransactionState,
    client: &mut Client,
    pid: i32,
    signal: Signal,
) -> Result<bool> {
    let (registry, cluster) = (server.registry.clone(), txn.cluster.clone());
    let catalog = cluster.catalog();
    if !catalog.is_superuser(txn.current_user()) {
        let held = catalog.inherited(txn.current_user());
        let signals_all = held.contains("pg_signal_backend");
        let owner = registry.owner_of(&cluster, pid).await?;
        if !owner.is_some_and(|owner| held.contains(&owner) || (signals_all && !catalog.is_superuser(&owner))) {
            let message = "must be a member of the role whose process is being terminated";
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
    }
    txn.failover.is_repeatable = false;
    let found = registry.signal(&cluster, pid, signal).await?;
    found.warnings("its sessions are left out").into_iter().for_each(|warning| client.notice(txn, warning));
    Ok(found.value)
}

/// `pg_advisory_lock` and its family. Their names say what each does.
async fn advisory_lock(txn: &mut TransactionState, client: &mut Client, args: &Arguments) -> Result<Row> {
    let (name, owner, locks) = (args.function.name, txn.lock_owner(), txn.cluster.locks().clone());
    txn.failover.is_repeatable &= !name.starts_with("pg_advisory_unlock") || client.advisory_locks_count == 0;
    let key = match args.given.iter().filter_map(|key| key.value.as_int()).collect::<Vec<_>>()[..] {
        [whole] => AdvisoryKey::Whole(whole),
        [first, second] => AdvisoryKey::Pair(first as i32, second as i32),
        _ => {
            client.release_advisory_locks(txn).await;
            return Ok(void());
        }
    };
    let object = Object::Advisory { database: txn.database.clone(), key };
    let mode = if name.ends_with("_shared") { Mode::Share } else { Mode::Exclusive };
    let term = if name.contains("_xact_") { txn.term().await } else { Term::Session };
    let wanted = Wanted { owner, object, mode, term };
    if name.starts_with("pg_advisory_unlock") {
        let taken = &mut txn.block.advisory_locks;
        if let Some(at) = taken.iter().rposition(|held| held.object == wanted.object && held.mode == mode) {
            taken.remove(at);
        }
        let was_held = client.release_advisory_lock(txn, &wanted);
        if !was_held {
            let text = format!("you don't own a lock of type {}", mode.name());
            client.notice(txn, Notice::warning(SqlState::WARNING, text));
        }
        return Ok(vec![Value::Bool(was_held)]);
    }
    let tries = name.starts_with("pg_try");
    let is_held = match tries {
        true => locks.try_acquire(&wanted)?,
        false => locks.acquire(wanted.clone(), txn.lock_timeout()).await.map(|()| true)?,
    };
    if is_held && term == Term::Session {
        client.advisory_locks_count += 1;
        txn.block.advisory_locks.push(wanted);
        client.update_pin(txn);
    }
    Ok(if tries { vec![Value::Bool(is_held)] } else { void() })
}
