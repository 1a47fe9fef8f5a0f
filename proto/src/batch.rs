//! Batches that may have rows but no columns, as the input of `count(*)` has.

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;

/// # Errors
/// The columns do not fit the schema, or have another length.
pub fn batch_of(schema: SchemaRef, columns: Vec<ArrayRef>, rows_count: usize) -> Result<RecordBatch, ArrowError> {
    RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(rows_count)))
}
