//! The new rows of an UPDATE. What its query reads comes with the rows; what is the same for all of them is put in
//! afterwards, so that the query stays the same from one execution to the next.

use super::assign::{RowCoercion, parsed_expr, stored_type};
use super::constants::{constant, is_constant};
use super::set::Assigned;
use super::target::Target;
use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::take;
use datafusion::scalar::ScalarValue;
use engine::{ColumnDef, PgType, TableDef};
use proto::{Error, Result};
use sqlparser::ast::Expr;
use types::TimeContext;

/// Where each column of the table gets its new value from.
pub struct NewRow {
    columns: Vec<Source>,
    /// How many columns of the query they take.
    read: usize,
}

enum Source {
    /// At this place among the columns read.
    Read(usize),
    Constant(Box<Expr>),
}

/// The constants of one run, each as a column of one row.
pub struct Constants(Vec<Option<ArrayRef>>);

impl NewRow {
    /// With the expressions that the query is to read, cast to the types of their columns.
    pub fn of(target: &Target, assigned: &[Assigned], declared: &[Option<PgType>]) -> Result<(NewRow, Vec<Expr>)> {
        let (mut columns, mut items) = (Vec::new(), Vec::new());
        for column in &target.table.columns {
            let value =
                assigned.iter().find(|assigned| assigned.column.id == column.id).map(|assigned| &assigned.value);
            columns.push(match value {
                Some(value) if is_constant(value, &column.ty, declared) => Source::Constant(Box::new(value.clone())),
                value => {
                    items.push(match value {
                        Some(value) => cast_to(column, value)?,
                        None => parsed_expr(&target.column(&column.name))?,
                    });
                    Source::Read(items.len() - 1)
                }
            });
        }
        Ok((NewRow { columns, read: items.len() }, items))
    }

    pub fn read(&self) -> usize {
        self.read
    }

    /// # Errors
    /// Of the first value that does not fit its column, whether or not a row is found.
    pub fn constants(&self, table: &TableDef, params: &[ScalarValue], context: &TimeContext) -> Result<Constants> {
        let values = self.columns.iter().zip(&table.columns).map(|(source, column)| match source {
            Source::Read(_) => Ok(None),
            Source::Constant(expr) => constant(expr, &column.ty, params, context).map(Some),
        });
        Ok(Constants(values.collect::<Result<_>>()?))
    }

    /// Rows fit to be stored, out of the columns read.
    pub fn rows(&self, coercion: &RowCoercion<'_>, read: &RecordBatch, constants: &Constants) -> Result<RecordBatch> {
        let internal = |error: arrow::error::ArrowError| Error::internal(error.to_string());
        let first = UInt32Array::from(vec![0; read.num_rows()]);
        let columns = self.columns.iter().zip(&constants.0).enumerate().map(|(place, column)| match column {
            (_, Some(constant)) => take(constant, &first, None).map_err(internal),
            (Source::Read(at), None) => coercion.column(place, read.column(*at)),
            (Source::Constant(_), None) => Err(Error::internal("a constant without a value")),
        });
        RecordBatch::try_new(coercion.schema(), columns.collect::<Result<_>>()?).map_err(internal)
    }
}

pub fn cast_to(column: &ColumnDef, value: &Expr) -> Result<Expr> {
    let mut cast = parsed_expr(&format!("CAST(NULL AS {})", stored_type(&column.ty)))?;
    if let Expr::Cast { expr, .. } = &mut cast {
        **expr = value.clone();
    }
    Ok(cast)
}
