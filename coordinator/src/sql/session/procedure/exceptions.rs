//! Errors in a block: RAISE makes them, EXCEPTION catches them by the names of conditions.

use super::sql::{Scope, Variable, run_sql};
use super::{Flow, run_steps};
use crate::sql::session::parse::procedure::{Block, Step};
use crate::sql::session::{Session, savepoint};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use proto::{Error, Result, SqlState};
use service::{Notice, Severity};

/// What EXCEPTION catches is taken back.
pub async fn run_guarded(session: &mut Session, scope: &mut Scope, block: &Block) -> Result<Flow> {
    let place = savepoint::open_unnamed(session).await?;
    let error = match run_steps(session, scope, &block.body).await {
        Ok(flow) => match savepoint::flush_and_release(session, place).await {
            Ok(()) => return Ok(flow),
            Err(error) => error,
        },
        Err(error) => error,
    };
    let handler = handler(block, &error);
    if !matches!(handler, Ok(Some(_))) {
        session.block.release(place);
    }
    let Some(steps) = handler? else { return Err(error) };
    savepoint::go_back(session, place).await?;
    session.block.release(place);
    let outer = scope.variables.len();
    let before = scope.caught.replace(error.clone());
    let text = |text: &str| ScalarValue::Utf8(Some(text.to_owned()));
    scope.variables.push(Variable::new("sqlerrm", PgType::Text, text(&error.message)));
    scope.variables.push(Variable::new("sqlstate", PgType::Text, text(error.code.as_str())));
    let flow = run_steps(session, scope, steps).await;
    scope.variables.truncate(outer);
    scope.caught = before;
    flow
}

/// What the block does about the error: the first of its handlers that names it.
fn handler<'a>(block: &'a Block, error: &Error) -> Result<Option<&'a [Step]>> {
    for (names, steps) in &block.handlers {
        for name in names {
            if catches(name, error)? {
                return Ok(Some(steps));
            }
        }
    }
    Ok(None)
}

const CONDITIONS: &[(&str, &str)] = &[
    ("assert_failure", "P0004"),
    ("cardinality_violation", "21000"),
    ("case_not_found", "20000"),
    ("check_violation", "23514"),
    ("data_exception", "22000"),
    ("datatype_mismatch", "42804"),
    ("datetime_field_overflow", "22008"),
    ("deadlock_detected", "40P01"),
    ("dependent_objects_still_exist", "2BP01"),
    ("division_by_zero", "22012"),
    ("duplicate_column", "42701"),
    ("duplicate_database", "42P04"),
    ("duplicate_function", "42723"),
    ("duplicate_object", "42710"),
    ("duplicate_schema", "42P06"),
    ("duplicate_table", "42P07"),
    ("feature_not_supported", "0A000"),
    ("foreign_key_violation", "23503"),
    ("insufficient_privilege", "42501"),
    ("integrity_constraint_violation", "23000"),
    ("invalid_datetime_format", "22007"),
    ("invalid_parameter_value", "22023"),
    ("invalid_schema_definition", "42P15"),
    ("invalid_schema_name", "3F000"),
    ("invalid_table_definition", "42P16"),
    ("invalid_text_representation", "22P02"),
    ("lock_not_available", "55P03"),
    ("no_data_found", "P0002"),
    ("not_null_violation", "23502"),
    ("null_value_not_allowed", "22004"),
    ("numeric_value_out_of_range", "22003"),
    ("object_not_in_prerequisite_state", "55000"),
    ("query_canceled", "57014"),
    ("raise_exception", "P0001"),
    ("serialization_failure", "40001"),
    ("string_data_right_truncation", "22001"),
    ("syntax_error", "42601"),
    ("syntax_error_or_access_rule_violation", "42000"),
    ("too_many_rows", "P0003"),
    ("transaction_rollback", "40000"),
    ("undefined_column", "42703"),
    ("undefined_function", "42883"),
    ("undefined_object", "42704"),
    ("undefined_table", "42P01"),
    ("unique_violation", "23505"),
    ("wrong_object_type", "42809"),
];

/// OTHERS lets the server's own limitations through: its fallback would be an answer that PostgreSQL does not give.
fn catches(name: &str, error: &Error) -> Result<bool> {
    let code = &error.code;
    if name == "others" {
        return Ok(!["57014", "P0004"].contains(&code.as_str()) && !error.is_own_limitation());
    }
    let caught = match CONDITIONS.iter().find(|(known, _)| *known == name) {
        Some((_, known)) => known,
        None if name.len() == 5 && name.chars().all(|c| c.is_ascii_alphanumeric()) => name,
        None => {
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\"")));
        }
    };
    // One that ends so stands for its whole class.
    Ok(code.as_str().starts_with(caught.strip_suffix("000").unwrap_or(caught)))
}

/// What GET STACKED DIAGNOSTICS says of an error.
pub fn diagnostic(error: &Error, item: &str) -> Result<String> {
    let place = error.place.as_deref();
    let text = match item {
        "returned_sqlstate" => Some(error.code.as_str()),
        "message_text" => Some(error.message.as_str()),
        "pg_exception_detail" => error.detail.as_deref(),
        "pg_exception_hint" => error.hint.as_deref(),
        "pg_exception_context" => error.context.as_deref(),
        "constraint_name" => error.violates(),
        "schema_name" => place.map(|place| place.schema.as_str()),
        "table_name" => place.map(|place| place.table.as_str()),
        "column_name" => place.and_then(|place| place.column.as_deref()),
        _ => return Err(Error::unsupported(format!("\"{item}\" in GET STACKED DIAGNOSTICS"))),
    };
    Ok(text.unwrap_or_default().to_owned())
}

pub async fn raise(
    session: &mut Session,
    scope: &mut Scope,
    (level, format, args): (&str, &str, &[String]),
    mut code: Option<String>,
    options: &[(String, String)],
) -> Result<()> {
    let mut message = String::new();
    let (mut args, mut rest) = (args.iter(), format.chars().peekable());
    while let Some(c) = rest.next() {
        if c != '%' || rest.next_if_eq(&'%').is_some() {
            message.push(c);
            continue;
        }
        let arg = args.next();
        let arg = arg.ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, "too few parameters specified for RAISE"))?;
        message.push_str(text_of(session, scope, arg).await?.as_deref().unwrap_or("<NULL>"));
    }
    if args.next().is_some() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "too many parameters specified for RAISE"));
    }
    let (mut detail, mut hint) = (None, None);
    for (option, value) in options {
        let null = || Error::new(SqlState::new("22004"), "RAISE statement option cannot be null");
        *match option.as_str() {
            "detail" => &mut detail,
            "hint" => &mut hint,
            _ => &mut code,
        } = Some(text_of(session, scope, value).await?.ok_or_else(null)?);
    }
    let notice = match level {
        "EXCEPTION" => {
            let error = detail.into_iter().fold(Error::new(code_of(code.as_deref()), message), Error::detail);
            return Err(hint.into_iter().fold(error, Error::hint));
        }
        "WARNING" => Notice::warning(SqlState::new("01000"), message),
        "NOTICE" => Notice::notice(message),
        "INFO" => Notice { severity: Severity::Info, ..Notice::notice(message) },
        "LOG" => Notice { severity: Severity::Log, ..Notice::notice(message) },
        _ => Notice { severity: Severity::Debug, ..Notice::notice(message) },
    };
    session.notice(hint.into_iter().fold(detail.into_iter().fold(notice, Notice::detail), Notice::hint));
    Ok(())
}

async fn text_of(session: &mut Session, scope: &mut Scope, value: &str) -> Result<Option<String>> {
    let value = run_sql(session, scope, &format!("SELECT ({value})::text")).await?.row(0)?.swap_remove(0);
    Ok(value.try_as_str().flatten().map(str::to_owned))
}

/// Of RAISE: a code, or the name of a condition.
pub fn code_of(code: Option<&str>) -> SqlState {
    let named = |name: &str| CONDITIONS.iter().find(|(known, _)| *known == name).map(|(_, code)| *code);
    SqlState::parse(code.map_or("P0001", |code| named(code).unwrap_or(code)))
}
