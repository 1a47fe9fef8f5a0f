//! `has_table_privilege` and its family.

use super::Eval;
use super::session::{as_text, database_name};
use crate::schema::column_of;
use crate::value::Value;
use crate::{Catalogs, quote_ident};
use proto::{Error, Result, SqlState, TableId};
use types::PgType;

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    ("pg_has_role", |catalogs, args| privilege(catalogs, "role", args)),
    ("has_any_column_privilege", |catalogs, args| privilege(catalogs, "any column", args)),
    ("has_column_privilege", |catalogs, args| privilege(catalogs, "column", args)),
    ("has_table_privilege", |catalogs, args| privilege(catalogs, "table", args)),
    ("has_schema_privilege", |catalogs, args| privilege(catalogs, "schema", args)),
    ("has_database_privilege", |catalogs, args| privilege(catalogs, "database", args)),
    ("has_function_privilege", |catalogs, args| privilege(catalogs, "function", args)),
    ("has_sequence_privilege", |catalogs, args| privilege(catalogs, "sequence", args)),
    ("has_server_privilege", |catalogs, args| privilege(catalogs, "server", args)),
    ("has_foreign_data_wrapper_privilege", |catalogs, args| privilege(catalogs, "wrapper", args)),
    ("has_tablespace_privilege", |catalogs, args| privilege(catalogs, "tablespace", args)),
    ("has_type_privilege", |catalogs, args| privilege(catalogs, "type", args)),
    ("has_language_privilege", |catalogs, args| privilege(catalogs, "language", args)),
    ("has_parameter_privilege", |catalogs, args| privilege(catalogs, "parameter", args)),
    ("row_security_active", |catalogs, args| {
        let table = catalogs.object_oid(&PgType::Regclass, as_text(&args[0]).as_str())?.to_string();
        Ok(Value::Bool(!catalogs.system().has_privilege(&catalogs.system().current_user(), "rows", &table, "", false)))
    }),
];

/// Roles are given by name or by oid. One that is not there has what everybody has.
///
/// # Errors
/// `42704` for an unknown name.
fn role_name(catalogs: &Catalogs, given: &str) -> Result<String> {
    match given.parse::<i64>() {
        Ok(oid) => Ok(catalogs
            .lookup_value("pg_roles", "oid", &Value::Int(oid), "rolname")
            .map_or_else(String::new, |name| name.as_str().to_owned())),
        Err(_) if given == "public" || catalogs.system().role_oid(given).is_some() => Ok(given.to_owned()),
        Err(_) => Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("role \"{given}\" does not exist"))),
    }
}

/// `([role,] object, [column,] privilege)`.
fn privilege(catalogs: &Catalogs, object: &str, args: &[Value]) -> Result<Value> {
    let mut args = args.iter().map(as_text).collect::<Vec<_>>();
    let column = (object == "column").then(|| args.remove(args.len() - 2));
    let (role, name, wanted) = match &args[..] {
        [name, wanted] => (catalogs.system().current_user(), name, wanted),
        [role, name, wanted] => (role_name(catalogs, role.as_str())?, name, wanted),
        _ => return Ok(Value::Null),
    };
    let wanted = wanted.as_str().split(',').map(|one| asked(object, one)).collect::<Result<Vec<_>>>()?;
    let Some(name) = securable(catalogs, object, name, column.as_ref())? else {
        return Ok(Value::Null);
    };
    let system = catalogs.system();
    let holds = |asked: &Asked| match (object, asked.privilege.as_str()) {
        // Every membership allows SET ROLE.
        ("role", "SET") => system.has_privilege(&role, object, &name, "MEMBER", asked.to_grant),
        // It cannot be granted, so only the owner has it.
        (_, "MAINTAIN") => system.has_privilege(&role, "role", &relation_owner(catalogs, &name), "USAGE", false),
        (_, privilege) => system.has_privilege(&role, object, &name, privilege, asked.to_grant),
    };
    Ok(Value::Bool(wanted.iter().any(holds)))
}

/// `relation` is as [`securable`] returns it. The result is empty for one of the system, which only superusers own.
fn relation_owner(catalogs: &Catalogs, relation: &str) -> String {
    let owner = relation
        .parse::<i64>()
        .ok()
        .and_then(|oid| catalogs.lookup_value("pg_class", "oid", &Value::Int(oid), "relowner"));
    let name = owner.and_then(|owner| catalogs.lookup_value("pg_roles", "oid", &owner, "rolname"));
    name.map_or_else(String::new, |name| name.as_str().to_owned())
}

/// As `SystemCatalog::has_privilege` takes it; `None` for a number that nothing has.
fn securable(catalogs: &Catalogs, object: &str, given: &Value, column: Option<&Value>) -> Result<Option<String>> {
    let text = given.as_str();
    let (relation, field, oid) = match (object, text.parse::<i64>()) {
        ("table" | "sequence" | "column" | "any column", _) => {
            let oid = catalogs.object_oid(&PgType::Regclass, text)?;
            // The hypertable of a continuous aggregate is another name for its view.
            let aggregate = catalogs.system().state().and_then(|state| state.aggregate_in(TableId(oid as u32)));
            ("pg_class", "relname", aggregate.map_or(oid, |aggregate| i64::from(aggregate.view.0)))
        }
        ("function", _) => ("pg_proc", "proname", catalogs.object_oid(&PgType::Regproc, text)?),
        ("type", _) => {
            let oid = catalogs.object_oid(&PgType::Regtype, text)?;
            // An array has the privileges of its element.
            let element = catalogs.lookup_value("pg_type", "oid", &Value::Int(oid), "typelem");
            ("pg_type", "typname", element.and_then(|it| it.as_int()).filter(|it| *it != 0).unwrap_or(oid))
        }
        ("schema", Ok(oid)) => ("pg_namespace", "nspname", oid),
        ("schema", _) => ("pg_namespace", "nspname", catalogs.object_oid(&PgType::Regnamespace, &quote_ident(text))?),
        ("database", Ok(oid)) => ("pg_database", "datname", oid),
        ("database", _) => return database_name(catalogs, given).map(Some),
        ("server", Ok(oid)) => ("pg_foreign_server", "srvname", oid),
        ("role", _) => return role_name(catalogs, text).map(Some),
        _ => return Ok(Some(text.to_owned())),
    };
    let Some(name) = catalogs.lookup_value(relation, "oid", &Value::Int(oid), field) else {
        return Ok(None);
    };
    if object == "sequence"
        && catalogs.lookup_value(relation, "oid", &Value::Int(oid), "relkind") != Some(Value::text("S"))
    {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a sequence", name.as_str())));
    }
    let mut place = String::new();
    if let Some(column) = column.map(Value::as_str) {
        let (columns, field) =
            (catalogs.lookup("pg_attribute", "attrelid", &Value::Int(oid)), column_of("pg_attribute", "attname"));
        let found = match column.parse::<i64>() {
            Ok(number) => usize::try_from(number - 1).ok().filter(|at| *at < columns.len()),
            Err(_) => Some(columns.iter().position(|row| row[field].as_str() == column).ok_or_else(|| {
                let text = format!("column \"{column}\" of relation \"{}\" does not exist", name.as_str());
                Error::new(SqlState::UNDEFINED_COLUMN, text)
            })?),
        };
        let Some(found) = found else { return Ok(None) };
        place = format!(".{found}");
    }
    // Several may have its name.
    let is_own = ["pg_class", "pg_proc", "pg_type"].contains(&relation) && oid >= FIRST_OWN_OID;
    Ok(Some(if is_own { format!("{oid}{place}") } else { name.as_str().to_owned() }))
}

/// System relations have smaller ones.
const FIRST_OWN_OID: i64 = 16384;

struct Asked {
    privilege: String,
    /// `WITH GRANT OPTION`.
    to_grant: bool,
}

/// # Errors
/// `22023` for what is no privilege on such an object.
fn asked(object: &str, text: &str) -> Result<Asked> {
    let upper = text.trim().to_ascii_uppercase();
    let bare = upper.strip_suffix(" WITH GRANT OPTION").or_else(|| upper.strip_suffix(" WITH ADMIN OPTION"));
    let (privilege, to_grant) = bare.map_or((upper.as_str(), false), |privilege| (privilege, true));
    let known: &[&str] = match object {
        "table" => &["SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER", "RULE", "MAINTAIN"],
        "column" | "any column" => &["SELECT", "INSERT", "UPDATE", "REFERENCES"],
        "role" => &["USAGE", "MEMBER", "SET"],
        "sequence" => &["USAGE", "SELECT", "UPDATE"],
        "schema" => &["CREATE", "USAGE"],
        "database" => &["CREATE", "TEMPORARY", "TEMP", "CONNECT"],
        "function" => &["EXECUTE"],
        "tablespace" => &["CREATE"],
        "parameter" => &["SET", "ALTER SYSTEM"],
        _ => &["USAGE"],
    };
    match known.contains(&privilege) {
        true => Ok(Asked { privilege: privilege.to_owned(), to_grant }),
        false => {
            let text = format!("unrecognized privilege type: \"{}\"", text.trim());
            Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text))
        }
    }
}
