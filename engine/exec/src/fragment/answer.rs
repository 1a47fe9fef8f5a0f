//! What every reader of a fragment's answer checks.

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use proto::{Error, Reaction, SqlState};

pub fn cut_short() -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "the answer ended early").reaction(Reaction::Retry)
}

/// The batch under the fragment's own schema; names and metadata may have changed on the way, types must not.
pub fn conformed(batch: RecordBatch, schema: &SchemaRef) -> proto::Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(schema.clone(), batch.columns().to_vec(), &options)
        .map_err(|error| Error::internal(format!("a fragment answered with other columns than planned: {error}")))
}
