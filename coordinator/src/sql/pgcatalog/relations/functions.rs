//! `pg_proc`: the input and output functions of types, PostgreSQL's functions as far as they exist here, TimescaleDB's.

use super::model::Names;
use super::objects::int;
use super::oids;
use crate::sql::pgcatalog::functions;
use crate::sql::pgcatalog::schema::{self, Filler, PG_CATALOG};
use crate::sql::pgcatalog::system::SystemCatalog;
use crate::sql::pgcatalog::value::{Row, Value};
use engine::PgType;
use engine::functions::FUNCTIONS;
use std::collections::BTreeSet;

/// Languages.
const INTERNAL: i32 = 12;
const C: i32 = 13;
const SQL: i32 = 14;
/// As `pg_language` lists it.
const PLPGSQL: i32 = 13_563;

fn char(c: char) -> Value {
    Value::text(c.to_string())
}

fn number(text: &str) -> Value {
    text.parse().map_or(Value::Null, Value::Int)
}

fn oids_in(text: &str) -> Value {
    Value::array(text.split_whitespace().filter_map(|oid| oid.parse().ok()).map(Value::Int))
}

/// The functions of extensions.
pub(super) fn outside_pg_catalog(catalog: &dyn SystemCatalog) -> Vec<Value> {
    let Some(def) = schema::find(None, "pg_proc") else { return Vec::new() };
    let (Some(oid), Some(namespace)) = (def.index_of("oid"), def.index_of("pronamespace")) else { return Vec::new() };
    let rows = procedures(&Filler::new(def), catalog).into_iter();
    let rows = rows.filter(|row| row[namespace].as_int() != Some(i64::from(super::oids::PG_CATALOG)));
    let own = catalog.routines().iter().map(|own| i64::from(own.oid)).collect::<BTreeSet<_>>();
    let rows = rows.filter(|row| row[oid].as_int().is_none_or(|oid| !own.contains(&oid)));
    rows.map(|row| row[oid].clone()).collect()
}

pub(super) fn procedures(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let schemas = Names::schemas(catalog);
    let procedure = |oid: Value, name: &str, schema: &str, language: i32| {
        let values = [
            ("oid", oid),
            ("proname", Value::text(name)),
            ("pronamespace", Value::Int(schemas.oid(schema))),
            ("proowner", int(10)),
            ("prolang", int(language)),
            ("procost", Value::Float(1.0)),
            ("prokind", char('f')),
            ("proparallel", char('s')),
            ("prosrc", Value::text(name)),
        ];
        fill.row(values)
    };
    let mut rows = Vec::new();
    for recorded in schema::static_rows("pg_proc") {
        let mut row = procedure(number(recorded[0]), recorded[1], PG_CATALOG, INTERNAL);
        let set = [
            ("pronargs", number(recorded[2])),
            ("prorettype", number(recorded[3])),
            ("proargtypes", oids_in(recorded[4])),
            ("provolatile", Value::text(recorded[5])),
            ("proisstrict", Value::Bool(recorded[6] == "t")),
        ];
        set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        rows.push(row);
    }
    for recorded in schema::static_rows("functions").filter(|recorded| exists(recorded[1])) {
        let [oid, name, kind, set, returns, arguments, volatile, strict, defaults, variadic] = recorded[..] else {
            continue;
        };
        let mut row = procedure(number(oid), name, PG_CATALOG, INTERNAL);
        let set = [
            ("prokind", Value::text(kind)),
            ("proretset", Value::Bool(set == "t")),
            ("pronargs", Value::Int(arguments.split_whitespace().count() as i64)),
            ("prorettype", number(returns)),
            ("proargtypes", oids_in(arguments)),
            ("provolatile", Value::text(volatile)),
            ("proisstrict", Value::Bool(strict == "t")),
            ("pronargdefaults", number(defaults)),
            ("provariadic", number(variadic)),
        ];
        set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        rows.push(row);
    }
    let roles = Names::roles(catalog);
    for own in catalog.routines() {
        let language = if own.language == "sql" { SQL } else { PLPGSQL };
        let mut row = procedure(int(own.oid), &own.name, &own.schema, language);
        let given = || own.arguments.iter().map(|argument| (&argument.name, &argument.ty, 'i'));
        let mode = if own.has_out { 'o' } else { 't' };
        let has_modes = own.names_columns || own.has_out;
        let shown = own.columns.iter().filter(|_| has_modes).map(|(name, ty)| (name, ty, mode));
        let all = given().chain(shown).collect::<Vec<_>>();
        let (named, of_table) = (all.iter().any(|(name, ..)| !name.is_empty()), has_modes);
        let record = || int(2249);
        let returned = match &own.columns[..] {
            [] if own.is_trigger => int(2279),
            [] => int(PgType::Void.oid()),
            [(_, ty)] => int(ty.oid()),
            _ => record(),
        };
        let defaults = own.arguments.iter().filter_map(|argument| argument.default.clone()).collect::<Vec<_>>();
        let settings = own.settings.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>();
        let set = [
            ("proowner", Value::Int(roles.oid(&own.owner))),
            ("prosrc", Value::text(&own.body)),
            ("proacl", catalog.acl(own.oid, None).map_or(Value::Null, Value::texts)),
            ("prokind", char(if own.is_procedure { 'p' } else { 'f' })),
            ("proparallel", char('u')),
            ("procost", Value::Float(100.0)),
            ("prorows", Value::Float(if own.returns_set { 1000.0 } else { 0.0 })),
            ("proretset", Value::Bool(own.returns_set)),
            ("provolatile", char(own.volatility)),
            ("proisstrict", Value::Bool(own.strict)),
            ("prosecdef", Value::Bool(own.is_definer)),
            ("proconfig", if settings.is_empty() { Value::Null } else { Value::texts(settings) }),
            ("pronargs", Value::Int(own.arguments.len() as i64)),
            ("pronargdefaults", Value::Int(defaults.len() as i64)),
            ("proargdefaults", if defaults.is_empty() { Value::Null } else { Value::text(defaults.join(", ")) }),
            ("prorettype", returned),
            ("proargtypes", Value::array(given().map(|(_, ty, _)| int(ty.oid())))),
            ("proargnames", if named { Value::texts(all.iter().map(|(name, ..)| name.as_str())) } else { Value::Null }),
            (
                "proargmodes",
                if of_table { Value::array(all.iter().map(|(.., mode)| char(*mode))) } else { Value::Null },
            ),
            (
                "proallargtypes",
                if of_table { Value::array(all.iter().map(|(_, ty, _)| int(ty.oid()))) } else { Value::Null },
            ),
        ];
        set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        rows.push(row);
    }
    if catalog.timescaledb() {
        let mut blocker = procedure(int(oids::INSERT_BLOCKER), "insert_blocker", "_timescaledb_functions", C);
        // The pseudo-type trigger.
        fill.set(&mut blocker, "prorettype", int(2279));
        fill.set(&mut blocker, "provolatile", char('v'));
        rows.push(blocker);
        for (position, function) in catalog.functions().iter().enumerate() {
            let mut row = procedure(int(oids::function(position)), function.name, "public", C);
            let (arguments, names) = (&function.arguments, function.arguments.iter().map(|a| Value::text(a.name)));
            let optional = arguments.iter().filter(|argument| !argument.default.is_empty()).count();
            let set = [
                ("prokind", char(function.kind)),
                ("proretset", Value::Bool(function.set)),
                ("provolatile", char('v')),
                ("pronargs", Value::Int(arguments.len() as i64)),
                ("pronargdefaults", Value::Int(optional as i64)),
                ("prorettype", int(function.result_oid())),
                ("proargtypes", Value::array(function.argument_oids().into_iter().map(|oid| Value::Int(oid.into())))),
                ("proargnames", Value::array(names)),
            ];
            set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
            rows.push(row);
        }
    }
    rows
}

/// Whether PostgreSQL has a function of this name that gives one value for each row, and no other of that name.
pub(crate) fn is_of_single_rows(name: &str) -> bool {
    let mut found = schema::static_rows("pg_proc").filter(|row| row[1] == name).peekable();
    (found.peek().is_some() || FUNCTIONS.scalar(name).is_some()) && found.all(|row| row[2] == "f" && row[3] == "f")
}

/// Whether a function of PostgreSQL's can be called here, in whatever executor.
pub(crate) fn exists(name: &str) -> bool {
    /// The session's own.
    const SESSION: [&str; 5] = ["set_config", "pg_cancel_backend", "pg_terminate_backend", "pg_sleep", "pg_sleep_for"];
    functions::exists(name)
        || FUNCTIONS.scalar(name).is_some()
        || engine::functions::is_aggregate(name)
        || engine::functions::exists(name)
        || SESSION.contains(&name)
        || name.starts_with("pg_advisory_")
        || name.starts_with("pg_try_advisory_")
}
