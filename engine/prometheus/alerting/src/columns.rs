//! The columns of a rule in SQL: one may be the value, and the others are labels.

use proto::{Error, Result, SqlState};

pub const VALUE_COLUMN: &str = "value";

/// # Errors
/// A column has a name that no label can have, or that another has.
pub fn check_columns(columns: &[String]) -> Result<()> {
    for (at, name) in columns.iter().enumerate() {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !is_plain || name.starts_with(|first: char| first.is_ascii_digit()) {
            let text = format!("column \"{name}\" needs a name of letters, digits and _ to become a label");
            return Err(Error::new(SqlState::INVALID_NAME, text));
        }
        if columns[..at].contains(name) {
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, format!("two columns have the name \"{name}\"")));
        }
    }
    Ok(())
}
