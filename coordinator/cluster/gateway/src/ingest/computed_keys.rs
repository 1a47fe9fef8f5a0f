//! Unique indexes that are partial or over expressions are stored as extra columns. SQL computes their values.

use arrow::array::{ArrayRef, RecordBatch};
use async_trait::async_trait;
use definitions::TableDef;
use definitions::partition::{KeyItem, Scheme};
use proto::Result;

/// Supplied by the SQL layer: see `Cluster::compute_keys_with`.
#[async_trait]
pub trait ComputedKeys: Send + Sync + 'static {
    /// `rows` have the table's schema. The new columns come behind, key by key.
    ///
    /// # Errors
    /// Of evaluating the expressions.
    async fn appended(&self, table: &TableDef, rows: RecordBatch) -> Result<RecordBatch>;

    /// The values of one item of a partition key, for rows that have the table's columns.
    ///
    /// # Errors
    /// Of evaluating its expression.
    fn partition_values(
        &self,
        table: &TableDef,
        scheme: &Scheme,
        item: &KeyItem,
        rows: &RecordBatch,
    ) -> Result<ArrayRef>;
}
