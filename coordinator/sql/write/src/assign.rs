//! Whole rows in the form in which a table keeps them.

use arrow::array::{ArrayRef, RecordBatch, UInt32Array, new_null_array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::{Schema, SchemaRef};
use definitions::{ColumnDef, TableDef};
use lowering::fitted_array;
use proto::{Error, Result};
use std::sync::Arc;
use types::TimeContext;

/// # Errors
/// `42703` for a column the table does not have, `42701` for one named twice.
pub fn target_columns(table: &TableDef, names: Vec<String>) -> Result<Vec<ColumnDef>> {
    let all = table.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>();
    Ok(binder::column_positions(&table.name, &all, &names)?.into_iter().map(|at| table.columns[at].clone()).collect())
}

/// Brings batches to the form in which a table's rows are stored.
pub struct RowCoercion<'a> {
    table: &'a TableDef,
    context: TimeContext,
}

impl RowCoercion<'_> {
    pub fn new(table: &TableDef, context: TimeContext) -> RowCoercion<'_> {
        RowCoercion { table, context }
    }

    /// The table's columns, all of which may be NULL: that is checked later.
    pub fn schema(&self) -> SchemaRef {
        let fields = self.table.columns.iter().map(|column| column.field().with_nullable(true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// Rows out of the first columns of a batch.
    ///
    /// # Errors
    /// `22001`, `22P02`, … where a value does not fit its column.
    pub fn fit(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        self.fit_columns(batch.columns())
    }

    pub(crate) fn fit_columns(&self, columns: &[ArrayRef]) -> Result<RecordBatch> {
        let columns = columns.iter().take(self.table.columns.len()).enumerate();
        table_rows(self.schema(), columns.map(|(place, array)| self.column(place, array)).collect::<Result<_>>()?)
    }

    /// Rows with the first `values` at these ascending places, and NULL elsewhere. `None` without any place.
    pub(crate) fn partial(&self, places: &[usize], values: &[ArrayRef]) -> Result<Option<RecordBatch>> {
        let columns = self.table.columns.iter().enumerate().map(|(place, column)| match places.binary_search(&place) {
            Ok(at) => self.column(place, &values[at]),
            Err(_) => Ok(new_null_array(&column.ty.arrow(), values[0].len())),
        });
        (!places.is_empty()).then(|| table_rows(self.schema(), columns.collect::<Result<_>>()?)).transpose()
    }

    /// `rows` with other values in the columns at these places.
    pub fn replaced(&self, rows: &RecordBatch, places: &[usize], values: &[ArrayRef]) -> Result<RecordBatch> {
        let mut columns = rows.columns().to_vec();
        for (place, values) in places.iter().zip(values) {
            columns[*place] = self.column(*place, values)?;
        }
        RecordBatch::try_new(self.schema(), columns).map_err(internal)
    }

    /// As `fit`, of the column at this place.
    pub fn column(&self, place: usize, array: &ArrayRef) -> Result<ArrayRef> {
        fitted_column(&self.table.columns[place], array, self.context)
    }
}

/// As [`RowCoercion::fit`], for some columns of a table.
///
/// # Errors
/// `22001`, `22P02`, … where a value does not fit its column.
pub fn fitted(columns: &[ColumnDef], batch: &RecordBatch, context: TimeContext) -> Result<RecordBatch> {
    let arrays = columns.iter().zip(batch.columns()).map(|(column, array)| fitted_column(column, array, context));
    let fields = columns.iter().map(|column| column.field().with_nullable(true)).collect::<Vec<_>>();
    let fitted = RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays.collect::<Result<Vec<_>>>()?);
    fitted.map_err(internal)
}

/// # Errors
/// `0A000` for a table without columns, whose rows cannot be stored.
pub(crate) fn table_rows(schema: SchemaRef, columns: Vec<ArrayRef>) -> Result<RecordBatch> {
    if columns.is_empty() {
        return Err(Error::unsupported("INSERT into a table without columns").hint("Add a column to the table first."));
    }
    RecordBatch::try_new(schema, columns).map_err(internal)
}

fn fitted_column(column: &ColumnDef, array: &ArrayRef, context: TimeContext) -> Result<ArrayRef> {
    fitted_array(&column.name, &column.ty, array, context)
}

pub(crate) fn taken(rows: &RecordBatch, places: &UInt32Array) -> Result<RecordBatch> {
    take_record_batch(rows, places).map_err(internal)
}

/// Columns for `Changes::carried`.
pub(crate) fn carried(columns: Vec<ArrayRef>) -> Result<Option<RecordBatch>> {
    if columns.is_empty() {
        return Ok(None);
    }
    let fields = columns.into_iter().map(|column| ("", column, true));
    RecordBatch::try_from_iter_with_nullable(fields).map(Some).map_err(internal)
}

pub(crate) fn concat(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<RecordBatch> {
    concat_batches(schema, batches).map_err(internal)
}

pub(crate) fn internal(error: arrow::error::ArrowError) -> Error {
    Error::internal(error.to_string())
}
