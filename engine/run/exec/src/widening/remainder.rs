//! The rows of a sort that its last guess has not given. The guess may have ended among rows that tie, and another run may order
//! those differently. So its rows are recognized by their values, which include the addresses of the rows to be locked.

use super::Rows;
use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::datatypes::SchemaRef;
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use functions::error::raise;
use futures::{StreamExt, TryStreamExt};
use proto::{Error, SqlState};
use resources::Spool;
use std::collections::HashMap;

/// `all` without the rows that were `given`. No row is passed on before all of those are found.
///
/// # Errors
/// `40001` if one is missing. It has got another address, under which it would be given twice.
pub(super) async fn remainder(mut all: Rows, given: Spool, schema: SchemaRef, context: &TaskContext) -> Result<Rows> {
    let memory = MemoryConsumer::new("Widening").register(context.memory_pool());
    memory.try_grow(given.bytes())?;
    let fields = schema.fields().iter().map(|field| SortField::new(field.data_type().clone())).collect();
    let converter = RowConverter::new(fields)?;
    let (mut counts, mut batches) = (HashMap::<Vec<u8>, usize>::new(), given.batches());
    while let Some(batch) = batches.next().await.map_err(raise)? {
        for row in converter.convert_columns(batch.columns())?.iter() {
            *counts.entry(row.data().to_vec()).or_default() += 1;
        }
    }
    let (mut missing_count, mut others) = (given.rows_count(), given.new_empty());
    while missing_count > 0 {
        let Some(batch) = all.try_next().await? else {
            let message = "rows have moved while locked rows were being skipped";
            return Err(raise(Error::new(SqlState::SERIALIZATION_FAILURE, message)));
        };
        let mut is_new = Vec::new();
        for row in converter.convert_columns(batch.columns())?.iter() {
            let count = counts.get_mut(row.data()).filter(|count| **count > 0);
            is_new.push(count.is_none());
            if let Some(count) = count {
                *count -= 1;
                missing_count -= 1;
            }
        }
        others.push(&filter_record_batch(&batch, &BooleanArray::from(is_new))?).map_err(raise)?;
    }
    Ok(others.batches().into_stream().map_err(raise).chain(all).boxed())
}
