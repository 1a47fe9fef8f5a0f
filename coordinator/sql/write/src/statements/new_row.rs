//! The new rows of an UPDATE. What its query reads comes with the rows; what is the same for all of them is put in
//! afterwards, so that the query stays the same from one execution to the next.

use crate::assign::{RowCoercion, internal};
use crate::statements::constants::{is_value, value};
use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::take;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use proto::{ColumnId, Error, Result};
use tree::{Column, Expr};
use types::TimeContext;

/// Where each column of the table gets its new value from.
pub struct NewRow {
    columns: Vec<NewValue>,
    /// How many columns of the query they take.
    read: usize,
}

enum NewValue {
    /// At this place among the columns read.
    Read(usize),
    Constant(Box<Expr>),
}

/// The constants of one run, each as a column of one row.
pub struct Constants(Vec<Option<ArrayRef>>);

/// The value of each column of the table after `set`. `old` is the row as it is.
pub fn updated(table: &TableDef, old: &[Column], set: &[(ColumnId, Expr)]) -> Vec<Expr> {
    let given = |id: ColumnId| set.iter().find(|(column, _)| *column == id).map(|(_, value)| value.clone());
    table.columns.iter().zip(old).map(|(column, old)| given(column.id).unwrap_or_else(|| old.read())).collect()
}

impl NewRow {
    /// With those of the `values` that the query is to read.
    pub fn of(values: Vec<Expr>) -> (NewRow, Vec<Expr>) {
        let (mut columns, mut read) = (Vec::new(), Vec::new());
        for expr in values {
            if is_value(&expr) {
                columns.push(NewValue::Constant(Box::new(expr)));
            } else {
                columns.push(NewValue::Read(read.len()));
                read.push(expr);
            }
        }
        (NewRow { columns, read: read.len() }, read)
    }

    pub fn read(&self) -> usize {
        self.read
    }

    /// # Errors
    /// Of the first value that does not fit its column, whether or not a row is found.
    pub fn constants(&self, table: &TableDef, params: &[ScalarValue], context: &TimeContext) -> Result<Constants> {
        let values = self.columns.iter().zip(&table.columns).map(|(source, column)| match source {
            NewValue::Read(_) => Ok(None),
            NewValue::Constant(expr) => value(expr, &column.ty, params, context).map(Some),
        });
        Ok(Constants(values.collect::<Result<_>>()?))
    }

    /// Rows fit to be stored, out of the columns read.
    pub fn rows(&self, coercion: &RowCoercion<'_>, read: &RecordBatch, constants: &Constants) -> Result<RecordBatch> {
        let first = UInt32Array::from(vec![0; read.num_rows()]);
        let columns = self.columns.iter().zip(&constants.0).enumerate().map(|(place, column)| match column {
            (_, Some(constant)) => take(constant, &first, None).map_err(internal),
            (NewValue::Read(at), None) => coercion.column(place, read.column(*at)),
            (NewValue::Constant(_), None) => Err(Error::internal("a constant without a value")),
        });
        RecordBatch::try_new(coercion.schema(), columns.collect::<Result<_>>()?).map_err(internal)
    }
}
