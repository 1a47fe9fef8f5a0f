//! What every reader of a fragment's answer checks.

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use proto::Error;
use std::sync::Arc;

/// As [`conformed`], for a reader that takes dictionaries.
pub fn conformed_with_codes(batch: RecordBatch, schema: &SchemaRef) -> proto::Result<RecordBatch> {
    let mut fields = schema.fields().to_vec();
    for (field, column) in fields.iter_mut().zip(batch.columns()) {
        if matches!(column.data_type(), DataType::Dictionary(_, values) if **values == *field.data_type()) {
            *field = Arc::new(Field::clone(field).with_data_type(column.data_type().clone()));
        }
    }
    conformed(batch, &Arc::new(Schema::new(fields)))
}

/// The batch under the fragment's own schema; names and metadata may have changed on the way, types must not.
pub fn conformed(batch: RecordBatch, schema: &SchemaRef) -> proto::Result<RecordBatch> {
    proto::batch_of(schema.clone(), batch.columns().to_vec(), batch.num_rows())
        .map_err(|error| Error::internal(format!("a fragment answered with other columns than planned: {error}")))
}
