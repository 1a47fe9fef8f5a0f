//! The outcomes that a statement makes without the engine: a bare command tag, or rows of texts as those of SHOW and EXPLAIN.

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow::datatypes::Schema;
use futures::StreamExt;
use proto::{Error, Result};
use service::{Outcome, OutputColumn, Tag};
use std::sync::Arc;

/// `values` has the texts of each column.
pub fn text_rows(columns: Vec<OutputColumn>, values: Vec<Vec<String>>, tag: &'static str) -> Result<Outcome> {
    let schema = Schema::new(columns.iter().map(|column| column.ty.field(&column.name, true)).collect::<Vec<_>>());
    let arrays = values.into_iter().map(|texts| Arc::new(StringArray::from(texts)) as ArrayRef).collect();
    let batch = RecordBatch::try_new(Arc::new(schema), arrays).map_err(|error| Error::internal(error.to_string()))?;
    let stream = futures::stream::iter([Ok(batch)]).boxed();
    Ok(Outcome::Rows { columns: columns.into(), stream, tag: Tag::Bare(tag.into()) })
}

pub fn done(tag: impl Into<String>) -> Result<Outcome> {
    Ok(Outcome::Done { tag: tag.into() })
}
