//! The rows of a SQL rule as samples: the column `value` is the value, and the others are the labels.

use alerting::{Sample, VALUE_COLUMN};
use frontend::http::TextRow;
use promql::Labels;
use proto::{Error, Result, SqlState};

/// Without that column each row has the value 1, and a NULL in it is NaN. A label that is NULL is left out.
///
/// # Errors
/// A column has a name that no label can have or that another has, or a value is no number.
pub(crate) fn samples(columns: &[String], rows: &[TextRow]) -> Result<Vec<Sample>> {
    alerting::check_columns(columns)?;
    let value_at = columns.iter().position(|name| name == VALUE_COLUMN);
    let sample = |row: &TextRow| -> Result<Sample> {
        let pairs = columns.iter().zip(row).filter(|(name, _)| *name != VALUE_COLUMN);
        let labels = Labels::new(pairs.filter_map(|(name, text)| Some((name.as_str(), text.as_deref()?))));
        let value = match value_at.map(|at| row[at].as_deref()) {
            None => 1.0,
            Some(None) => f64::NAN,
            Some(Some(text)) => text.parse().map_err(|_| {
                Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("column \"{VALUE_COLUMN}\" must be a number, but is \"{text}\""),
                )
            })?,
        };
        Ok(Sample::float(labels, value))
    };
    rows.iter().map(sample).collect()
}
