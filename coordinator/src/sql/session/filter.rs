//! The condition of `COPY … FROM … WHERE`: which of the rows that come in are wanted. The engine decides, batch by batch.

use super::Session;
use super::expression::has_query;
use super::write::RowExpressions;
use arrow::array::{AsArray, RecordBatch};
use arrow::compute::filter_record_batch;
use engine::{PgType, TableDef};
use proto::{Error, Result, SqlState};
use sqlparser::ast::Expr;

pub(super) struct RowFilter(RowExpressions);

impl RowFilter {
    /// # Errors
    /// `0A000` for a sub-query; of names and types.
    pub async fn prepare(session: &mut Session, table: &TableDef, condition: &Expr) -> Result<RowFilter> {
        if has_query(condition) {
            let message = "cannot use subquery in COPY FROM WHERE condition";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let condition = RowExpressions::prepare(session, table, vec![condition.clone()]).await?;
        match condition.type_of(0) {
            PgType::Bool => Ok(RowFilter(condition)),
            other => {
                let text = format!("argument of WHERE must be type boolean, not type {other}");
                Err(Error::new(SqlState::DATATYPE_MISMATCH, text))
            }
        }
    }

    /// The rows for which the condition is true, in their order.
    ///
    /// # Errors
    /// Of evaluating it.
    pub async fn kept(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let values = self.0.values(rows).await?;
        filter_record_batch(rows, values[0].as_boolean()).map_err(|error| Error::internal(error.to_string()))
    }
}
