//! Results of one column that a statement makes itself, such as those of SHOW and EXPLAIN.

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow::datatypes::Schema;
use futures::StreamExt;
use proto::{Error, Result};
use service::{Outcome, OutputColumn, Tag};
use std::sync::Arc;
use types::PgType;

/// One text column.
pub(super) fn text_rows(name: &str, values: Vec<String>, tag: &'static str) -> Result<Outcome> {
    rows_of_type(name, PgType::Text, values, tag)
}

/// One column of a type that is kept as text.
pub(super) fn rows_of_type(name: &str, ty: PgType, values: Vec<String>, tag: &'static str) -> Result<Outcome> {
    let schema = Schema::new(vec![ty.field(name, true)]);
    let array: ArrayRef = Arc::new(StringArray::from(values));
    let batch = RecordBatch::try_new(Arc::new(schema), vec![array]).map_err(|e| Error::internal(e.to_string()))?;
    let columns = vec![OutputColumn::computed(name, ty)].into();
    Ok(Outcome::Rows { columns, stream: futures::stream::iter([Ok(batch)]).boxed(), tag: Tag::Bare(tag.into()) })
}
