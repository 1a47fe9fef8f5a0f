//! Who asks, from where, with which settings; the server's state.

use super::{Eval, EvalSet};
use crate::Catalogs;
use crate::value::Value;
use cluster::leader::wait;
use proto::{Error, Result, SqlState};

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    ("version", |catalogs, _| Ok(Value::text(format!("PostgreSQL {}", catalogs.system().server_version())))),
    ("session_user", |catalogs, _| Ok(Value::text(catalogs.system().session_user()))),
    ("current_schema", |catalogs, _| Ok(existing_path(catalogs).into_iter().next().map_or(Value::Null, Value::text))),
    ("current_schemas", |catalogs, args| {
        let implicit = args[0].is_true().then(|| "pg_catalog".to_owned());
        let path = existing_path(catalogs);
        let implicit = implicit.filter(|name| !path.contains(name));
        Ok(Value::texts(implicit.into_iter().chain(path)))
    }),
    ("get_current_ts_config", |catalogs, _| {
        let name = catalogs.system().setting("default_text_search_config");
        Ok(Value::opt_text(name.map(|name| name.trim_start_matches("pg_catalog.").to_owned())))
    }),
    ("getdatabaseencoding", |_, _| Ok(Value::text("UTF8"))),
    ("pg_backend_pid", |catalogs, _| Ok(Value::Int(catalogs.system().backend_pid() as i64))),
    ("pg_blocking_pids", |catalogs, args| {
        let pid = args[0].as_int().unwrap_or_default() as i32;
        let pids = catalogs
            .system()
            .cluster()
            .map(|cluster| cluster.locks().blocking_pids(pid))
            .transpose()?
            .into_iter()
            .flatten();
        Ok(Value::array(pids.map(|pid| Value::Int(pid.into()))))
    }),
    ("seriatim_status", |catalogs, _| status(catalogs)),
    ("inet_server_addr", |_, _| Ok(Value::Null)),
    ("inet_server_port", |catalogs, _| {
        Ok(catalogs.system().setting("port").and_then(|port| port.parse().ok()).map_or(Value::Null, Value::Int))
    }),
    ("inet_client_addr", |catalogs, _| {
        Ok(Value::opt_text(catalogs.system().client_address().map(|address| address.ip().to_string())))
    }),
    ("inet_client_port", |catalogs, _| {
        Ok(catalogs.system().client_address().map_or(Value::Null, |address| Value::Int(address.port().into())))
    }),
    ("pg_is_in_recovery", |_, _| Ok(Value::Bool(false))),
    ("pg_is_wal_replay_paused", |_, _| Ok(Value::Bool(false))),
    ("pg_current_wal_lsn", |catalogs, _| current_lsn(catalogs)),
    // No server is a standby.
    ("pg_last_wal_replay_lsn", |_, _| Ok(Value::Null)),
    ("pg_last_xact_replay_timestamp", |_, _| Ok(Value::Null)),
    ("pg_postmaster_start_time", |catalogs, _| Ok(Value::Timestamp(catalogs.system().started_us()))),
    ("pg_conf_load_time", |catalogs, _| Ok(Value::Timestamp(catalogs.system().started_us()))),
    ("txid_current", |catalogs, _| Ok(Value::Int(transaction_number(catalogs)))),
    ("pg_current_xact_id", |catalogs, _| Ok(Value::text(transaction_number(catalogs).to_string()))),
    ("txid_current_if_assigned", |_, _| Ok(Value::Null)),
    // No row waits for a vacuum, and no part of an index for a summary.
    ("pg_stat_get_ins_since_vacuum", |_, _| Ok(Value::Int(0))),
    ("no_ranges", |_, _| Ok(Value::Int(0))),
    ("xid_age", |_, _| Ok(Value::Int(0))),
    ("pg_my_temp_schema", |catalogs, _| {
        let own = catalogs.system().temporary_schema();
        Ok(Value::Int(own.and_then(|name| catalogs.system().schema_oid(&name)).map_or(0, i64::from)))
    }),
    ("pg_is_other_temp_schema", |_, _| Ok(Value::Bool(false))),
    ("pg_client_encoding", |_, _| Ok(Value::text("UTF8"))),
    ("pg_encoding_to_char", |_, args| {
        Ok(Value::text(match args[0].as_int() {
            Some(6) => "UTF8",
            Some(0) => "SQL_ASCII",
            _ => "",
        }))
    }),
    ("pg_char_to_encoding", |_, args| {
        Ok(Value::Int(match args[0].as_str().to_ascii_uppercase().replace('-', "").as_str() {
            "UTF8" | "UNICODE" => 6,
            "SQL_ASCII" => 0,
            _ => -1,
        }))
    }),
    ("pg_database_size", |catalogs, args| {
        let name = database_name(catalogs, &as_text(&args[0]))?;
        Ok(Value::Int(catalogs.system().database_bytes(&name) as i64))
    }),
];

/// There is no control file, so only the identifier is known.
pub(super) const SETS: &[(&str, EvalSet)] = &[("pg_control_system", |catalogs, _| {
    let id = catalogs.system().cluster().map_or(Value::Null, |cluster| Value::Int(cluster.id().system_identifier()));
    Ok(vec![vec![Value::Null, Value::Null, id, Value::Null]])
})];

pub(super) fn current_lsn(catalogs: &Catalogs) -> Result<Value> {
    let position = catalogs.system().cluster().map(|cluster| wait(cluster.current_lsn())).transpose()?;
    Ok(Value::opt_text(position.map(|position| position.to_string())))
}

fn status(catalogs: &Catalogs) -> Result<Value> {
    let system = catalogs.system();
    if !system.reads_all_stats() {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied for function seriatim_status")
            .hint("Use a superuser or a member of pg_monitor."));
    }
    let status = system.cluster().map(|cluster| wait(cluster.status(Some(system.backend_pid())))).transpose()?;
    let report = status.map(|status| cluster::status::Report::of(status, None));
    serde_json::to_string(&report).map(Value::text).map_err(|error| Error::internal(error.to_string()))
}

/// Transactions have no xid, but audit tables and queues group their rows by it. This is the transaction's start in microseconds since
/// 2020, which fits until 2091, followed by 12 bits of the session's pid.
fn transaction_number(catalogs: &Catalogs) -> i64 {
    const YEAR_2020_US: i64 = 1_577_836_800_000_000;
    let system = catalogs.system();
    ((system.now_us() - YEAR_2020_US) << 12) | i64::from(system.backend_pid() & 0xfff)
}

/// The search path's schemas that exist, without that of temporary relations.
fn existing_path(catalogs: &Catalogs) -> Vec<String> {
    let (path, temporary) = (catalogs.system().search_path(), catalogs.system().temporary_schema());
    let path = path.into_iter().filter(|name| Some(name) != temporary.as_ref());
    path.filter(|name| !catalogs.lookup("pg_namespace", "nspname", &Value::text(name)).is_empty()).collect()
}

/// An object that is given by name or by oid, as a text.
pub(super) fn as_text(given: &Value) -> Value {
    if let Value::Int(number) = given { Value::text(number.to_string()) } else { given.clone() }
}

pub(super) fn database_name(catalogs: &Catalogs, given: &Value) -> Result<String> {
    let by_oid = given.as_str().parse::<i64>().ok();
    let (column, key) = by_oid.map_or(("datname", given.clone()), |oid| ("oid", Value::Int(oid)));
    let name = catalogs.lookup_value("pg_database", column, &key, "datname");
    name.map(|name| name.as_str().to_owned()).ok_or_else(|| {
        Error::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{}\" does not exist", given.as_str()))
    })
}
