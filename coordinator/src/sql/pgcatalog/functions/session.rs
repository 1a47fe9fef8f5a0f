//! Who asks, from where, with which settings; the server's state.

use super::super::run::Context;
use super::super::value::Value;
use super::Eval;
use proto::{Error, Result, SqlState};

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    ("version() text", |ctx, _| Ok(Value::text(format!("PostgreSQL {}", ctx.catalog.server_version())))),
    ("current_database() name", |ctx, _| Ok(Value::text(ctx.catalog.current_database()))),
    ("current_catalog() name", |ctx, _| Ok(Value::text(ctx.catalog.current_database()))),
    ("current_user() name", |ctx, _| Ok(Value::text(ctx.catalog.current_user()))),
    ("current_role() name", |ctx, _| Ok(Value::text(ctx.catalog.current_user()))),
    ("user() name", |ctx, _| Ok(Value::text(ctx.catalog.current_user()))),
    ("session_user() name", |ctx, _| Ok(Value::text(ctx.catalog.session_user()))),
    ("current_schema() name", |ctx, _| Ok(existing_path(ctx).into_iter().next().map_or(Value::Null, Value::text))),
    ("current_schemas(bool) name[]", |ctx, args| {
        let implicit = args[0].is_true().then(|| "pg_catalog".to_owned());
        let path = existing_path(ctx);
        let implicit = implicit.filter(|name| !path.contains(name));
        Ok(Value::texts(implicit.into_iter().chain(path)))
    }),
    ("current_setting(text, bool?) text", |ctx, args| {
        let name = args[0].as_str();
        match ctx.catalog.setting(&name.to_ascii_lowercase()) {
            Some(value) => Ok(Value::text(value)),
            None if args.get(1).is_some_and(Value::is_true) => Ok(Value::Null),
            None => {
                Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\"")))
            }
        }
    }),
    ("getdatabaseencoding() name", |_, _| Ok(Value::text("UTF8"))),
    ("pg_backend_pid() int4", |ctx, _| Ok(Value::Int(ctx.catalog.backend_pid() as i64))),
    ("inet_server_addr() text", |_, _| Ok(Value::Null)),
    ("inet_server_port() int4", |ctx, _| {
        Ok(ctx.catalog.setting("port").and_then(|port| port.parse().ok()).map_or(Value::Null, Value::Int))
    }),
    ("inet_client_addr() text", |ctx, _| {
        let pid = ctx.catalog.backend_pid();
        let own = ctx.catalog.activity().into_iter().find(|backend| backend.pid == pid);
        Ok(Value::opt_text(own.and_then(|backend| backend.details?.client_addr)))
    }),
    ("inet_client_port() int4", |ctx, _| {
        let pid = ctx.catalog.backend_pid();
        let own = ctx.catalog.activity().into_iter().find(|backend| backend.pid == pid);
        Ok(own.and_then(|backend| backend.details?.client_port).map_or(Value::Null, |port| Value::Int(port as i64)))
    }),
    ("pg_is_in_recovery() bool", |ctx, _| Ok(Value::Bool(ctx.catalog.in_recovery()))),
    ("pg_is_wal_replay_paused() bool", |_, _| Ok(Value::Bool(false))),
    ("pg_postmaster_start_time() timestamptz", |ctx, _| Ok(Value::Timestamp(ctx.catalog.started_us()))),
    ("pg_conf_load_time() timestamptz", |ctx, _| Ok(Value::Timestamp(ctx.catalog.started_us()))),
    // Transactions have no xid here; a constant keeps tools going that only print it.
    ("txid_current() int8", |_, _| Ok(Value::Int(1))),
    ("txid_current_if_assigned() int8", |_, _| Ok(Value::Null)),
    ("pg_my_temp_schema() oid", |ctx, _| {
        let own = ctx.catalog.temporary_schema();
        let found = ctx.catalog.schemas().into_iter().find(|schema| Some(&schema.name) == own.as_ref());
        Ok(Value::Int(found.map_or(0, |schema| i64::from(schema.oid))))
    }),
    ("pg_is_other_temp_schema(oid) bool", |_, _| Ok(Value::Bool(false))),
    ("pg_client_encoding() name", |_, _| Ok(Value::text("UTF8"))),
    ("pg_encoding_to_char(int4) name", |_, args| {
        Ok(Value::text(match args[0].as_int() {
            Some(6) => "UTF8",
            Some(0) => "SQL_ASCII",
            _ => "",
        }))
    }),
    ("pg_char_to_encoding(name) int4", |_, args| {
        Ok(Value::Int(match args[0].as_str().to_ascii_uppercase().replace('-', "").as_str() {
            "UTF8" | "UNICODE" => 6,
            "SQL_ASCII" => 0,
            _ => -1,
        }))
    }),
    ("pg_database_size(text*) int8", |ctx, args| {
        let name = database_name(ctx, &args[0])?;
        Ok(Value::Int(ctx.catalog.database_bytes(&name) as i64))
    }),
];

/// The search path's schemas that exist, without that of temporary relations.
fn existing_path(ctx: &mut Context) -> Vec<String> {
    let (path, temporary) = (ctx.catalog.search_path(), ctx.catalog.temporary_schema());
    let path = path.into_iter().filter(|name| Some(name) != temporary.as_ref());
    path.filter(|name| !ctx.lookup("pg_namespace", "nspname", &Value::text(name)).is_empty()).collect()
}

pub(super) fn database_name(ctx: &mut Context, given: &Value) -> Result<String> {
    let by_oid = given.as_str().parse::<i64>().ok();
    let (column, key) = by_oid.map_or(("datname", given.clone()), |oid| ("oid", Value::Int(oid)));
    let name = ctx.lookup_value("pg_database", column, &key, "datname");
    name.map(|name| name.as_str().to_owned()).ok_or_else(|| {
        Error::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{}\" does not exist", given.as_str()))
    })
}
