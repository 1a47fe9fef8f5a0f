//! Keeps the column `_series` in step with `metric` and `labels`, in a table whose constraint asks for that.
//!
//! A row with a metric and an object of labels has the key of that label set, unless it comes with an opaque key, as by line protocol.
//! Such keys may be all that tells rows apart. So they are kept, behind a prefix that puts them within the range of their metric.

use crate::key::{key_of, labels_of_columns};
use crate::{KEY, LABELS, METRIC};
use arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray, StringBuilder};
use arrow::compute::cast;
use arrow::compute::kernels::cmp::not_distinct;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use definitions::TableDef;
use definitions::series_key::{FUNCTION, SeriesKey};
use foldhash::HashMap;
use functions::scalar::Call;
use proto::series_key::Members;
use proto::{Error, Result};
use std::sync::Arc;

/// The constraint in SQL.
pub fn definition() -> String {
    format!("CONSTRAINT series_key CHECK (pg_catalog.{FUNCTION}({KEY}, {METRIC}, {LABELS}))")
}

/// Whether the table has the constraint, and on the columns that PromQL reads.
pub fn holds(table: &TableDef) -> bool {
    table.series_key().is_some_and(|SeriesKey { key, metric, labels }| {
        [KEY, METRIC, LABELS].map(|name| table.column(name).map(|column| column.id)) == [key, metric, labels].map(Some)
    })
}

/// The position of the key among whole rows of the table, and the values that it must have. `None` without the constraint.
///
/// # Errors
/// The rows do not have the table's types.
pub fn computed_keys(table: &TableDef, rows: &RecordBatch) -> Result<Option<(usize, ArrayRef)>> {
    let Some(SeriesKey { key, metric, labels }) = table.series_key() else { return Ok(None) };
    let [key, metric, labels] = [key, metric, labels].map(|id| {
        table.columns.iter().position(|column| column.id == id).expect("a check reads the columns of its table")
    });
    let keys = right_keys(rows.column(key), rows.column(metric), rows.column(labels));
    let keys: ArrayRef = Arc::new(keys.map_err(|error| Error::internal(error.to_string()))?);
    Ok(Some((key, keys)))
}

/// The constraint's function. It is never NULL.
pub(crate) fn are_right(call: &Call) -> datafusion::common::Result<ArrayRef> {
    let given = call.array(0)?;
    let right = right_keys(&given, &call.array(1)?, &call.array(2)?)?;
    Ok(Arc::new(not_distinct(given.as_string::<i32>(), &right)?))
}

fn right_keys(given: &ArrayRef, metrics: &ArrayRef, labels: &ArrayRef) -> std::result::Result<StringArray, ArrowError> {
    let texts = |array: &ArrayRef| cast(array, &DataType::Utf8).map(|array| array.as_string::<i32>().clone());
    let (given, metrics, labels) = (texts(given)?, texts(metrics)?, texts(labels)?);
    let (mut keys, mut known) = (StringBuilder::new(), HashMap::<(&str, &str), String>::default());
    for ((given, metric), labels) in given.iter().zip(&metrics).zip(&labels) {
        match (metric, labels.filter(|labels| labels.starts_with('{')), given) {
            (Some(metric), Some(labels), _)
                if given.is_none_or(|key| key.is_empty() || Members::of_key(key).is_some()) =>
            {
                let key = known.entry((metric, labels)).or_insert_with(|| key_of(&labels_of_columns(metric, labels)));
                keys.append_value(key.as_str());
            }
            (Some(metric), ..) => {
                let (prefix, given) = (format!("{metric}{{}}"), given.unwrap_or_default());
                keys.append_value([prefix.as_str(), given.strip_prefix(prefix.as_str()).unwrap_or(given)].concat());
            }
            (None, _, Some(given)) if Members::of_key(given).is_some() => keys.append_value(["{}", given].concat()),
            (None, ..) => keys.append_option(given),
        }
    }
    Ok(keys.finish())
}
