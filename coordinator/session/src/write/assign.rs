//! The form in which columns keep their values. The binder has given the values their types; a plan may hold them otherwise.

use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::DataType;
use arrow::datatypes::{Schema, SchemaRef};
use definitions::{ColumnDef, TableDef};
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use types::{ColumnBuilder, PgType, TimeContext, limited_column, numeric};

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

    /// # Errors
    /// `22001`, `22P02`, … where a value does not fit its column.
    pub fn fit(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let columns = batch.columns().iter().take(self.table.columns.len()).enumerate();
        let columns = columns.map(|(place, array)| self.column(place, array)).collect::<Result<Vec<_>>>()?;
        table_rows(self.schema(), columns)
    }

    /// `rows` with other values in the columns at these places.
    pub fn replaced(&self, rows: &RecordBatch, places: &[usize], values: &[ArrayRef]) -> Result<RecordBatch> {
        let mut columns = rows.columns().to_vec();
        for (place, values) in places.iter().zip(values) {
            columns[*place] = self.column(*place, values)?;
        }
        RecordBatch::try_new(self.schema(), columns).map_err(|error| Error::internal(error.to_string()))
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
    fitted.map_err(|error| Error::internal(error.to_string()))
}

/// # Errors
/// `0A000` for a table without columns, whose rows cannot be stored.
pub(super) fn table_rows(schema: SchemaRef, columns: Vec<ArrayRef>) -> Result<RecordBatch> {
    if columns.is_empty() {
        return Err(Error::unsupported("INSERT into a table without columns").hint("Add a column to the table first."));
    }
    RecordBatch::try_new(schema, columns).map_err(|error| Error::internal(error.to_string()))
}

fn fitted_column(column: &ColumnDef, array: &ArrayRef, context: TimeContext) -> Result<ArrayRef> {
    fitted_array(&column.name, &column.ty, array, context)
}

/// As [`RowCoercion::fit`], for the values of one type. `name` is their column's, for errors.
///
/// # Errors
/// `22001`, `22P02`, … where a value does not fit.
pub fn fitted_array(name: &str, ty: &PgType, array: &ArrayRef, context: TimeContext) -> Result<ArrayRef> {
    let (wanted, dimensions) = (ty.arrow(), |ty| functions::arrays::innermost(ty).1);
    let array = match array.data_type() == &wanted {
        true => array.clone(),
        // Arrow would make each element a row of its own.
        false
            if let Some(lists) = array.as_list_opt::<i32>()
                && dimensions(lists.data_type()) != dimensions(&wanted)
                && wanted.is_nested() =>
        {
            if lists.iter().flatten().any(|list| !list.is_empty()) {
                return Err(types::other_dimensions(dimensions(lists.data_type()), dimensions(&wanted)));
            }
            let mut builder = ColumnBuilder::new(ty, context, array.len());
            for list in lists.iter() {
                match list {
                    Some(_) => builder.append_str("{}")?,
                    None => builder.append_null(),
                }
            }
            builder.finish()
        }
        false
            if let (Some(lists), PgType::Array(element), DataType::List(item)) =
                (array.as_list_opt::<i32>(), ty, &wanted)
                && matches!(ty.innermost().0, PgType::Numeric(_)) =>
        {
            let (offsets, elements) = (lists.offsets().clone(), fitted_array(name, element, lists.values(), context)?);
            std::sync::Arc::new(ListArray::new(item.clone(), offsets, elements, lists.nulls().cloned()))
        }
        false if *array.data_type() == numeric::FREE => numeric::to_decimals(array, &wanted)?,
        false if wanted == numeric::FREE => numeric::to_free(array)?,
        // By default Arrow turns a value that it cannot convert into NULL.
        false => cast_with_options(array, &wanted, &CastOptions { safe: false, ..CastOptions::default() }).map_err(
            |error| Error::new(SqlState::DATATYPE_MISMATCH, format!("column \"{name}\" is of type {ty}: {error}")),
        )?,
    };
    match ty {
        ty if matches!(ty, PgType::Varchar(Some(_)) | PgType::Bpchar(_)) || ty.has_own_text() => {
            let mut builder = ColumnBuilder::new(ty, context, array.len());
            for text in array.as_string::<i32>() {
                match text {
                    Some(text) => builder.append_str(text)?,
                    None => builder.append_null(),
                }
            }
            Ok(builder.finish())
        }
        ty if ty.without_limits().is_some() => limited_column(&array, ty),
        _ => Ok(array),
    }
}
