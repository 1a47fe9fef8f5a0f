//! The rows of a SQL rule as samples: the column `value` is the value, and the others are the labels.

use alerting::Sample;
use frontend::http::TextRow;
use promql::Labels;
use proto::{Error, Result, SqlState};

const VALUE: &str = "value";

/// Without that column each row has the value 1, and a NULL in it is NaN. A label that is NULL is left out.
///
/// # Errors
/// A column has a name that no label can have or that another has, or a value is no number.
pub(crate) fn samples(columns: &[String], rows: &[TextRow]) -> Result<Vec<Sample>> {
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
    let value_at = columns.iter().position(|name| name == VALUE);
    let sample = |row: &TextRow| -> Result<Sample> {
        let pairs = columns.iter().zip(row).filter(|(name, _)| *name != VALUE);
        let labels = Labels::new(pairs.filter_map(|(name, text)| Some((name.as_str(), text.as_deref()?))));
        let value = match value_at.map(|at| row[at].as_deref()) {
            None => 1.0,
            Some(None) => f64::NAN,
            Some(Some(text)) => text.parse().map_err(|_| {
                Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("column \"{VALUE}\" must be a number, but is \"{text}\""),
                )
            })?,
        };
        Ok(Sample::float(labels, value))
    };
    rows.iter().map(sample).collect()
}
