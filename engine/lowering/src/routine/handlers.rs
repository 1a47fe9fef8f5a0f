//! Which handler of an EXCEPTION clause takes an error, and what it can learn of that.

use proto::{Error, Result, SqlState};
use tree::program::Guard;

/// The first step of the first handler that names the error.
///
/// # Errors
/// `42704` for an unknown condition.
pub fn handler(guard: &Guard, error: &Error) -> Result<Option<usize>> {
    for (names, at) in &guard.handlers {
        for name in names {
            if catches(name, error)? {
                return Ok(Some(*at));
            }
        }
    }
    Ok(None)
}

/// OTHERS lets the server's own limitations through: its fallback would be an answer that PostgreSQL does not give.
fn catches(name: &str, error: &Error) -> Result<bool> {
    let code = error.code.as_str();
    if name == "others" {
        return Ok(
            ![SqlState::QUERY_CANCELED, SqlState::ASSERT_FAILURE].contains(&error.code) && !error.is_own_limitation()
        );
    }
    let unknown = || Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""));
    let caught = SqlState::from_condition(name).ok_or_else(unknown)?;
    // A code that ends in 000 stands for its whole class.
    Ok(code.starts_with(caught.as_str().strip_suffix("000").unwrap_or(caught.as_str())))
}

/// What GET STACKED DIAGNOSTICS says of an error.
///
/// # Errors
/// `0A000` for an item that errors do not have here.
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
        _ => {
            return Err(Error::unsupported(format!("\"{item}\" in GET STACKED DIAGNOSTICS"))
                .hint("Read RETURNED_SQLSTATE, MESSAGE_TEXT or PG_EXCEPTION_DETAIL instead."));
        }
    };
    Ok(text.unwrap_or_default().to_owned())
}
