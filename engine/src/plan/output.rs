//! What a query's rows look like to a client: names and types of its columns, and which of them are a table's own.

use crate::functions::arrays::innermost;
use crate::plan::context::Scope;
use crate::plan::prepare::scope_name;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use binder::{BoundQuery, Origin};
use proto::{ColumnId, TableId};
use types::PgType;

/// A column of a result, as a RowDescription needs it.
#[derive(Debug, Clone, PartialEq)]
pub struct OutputColumn {
    pub name: String,
    pub ty: PgType,
    /// The name its relation has in the statement; `None` for a computed column.
    pub relation: Option<String>,
    /// Set when the column is one of a table's, unchanged.
    pub table: Option<TableId>,
    pub column: Option<ColumnId>,
}

/// `schema` is that of the rows which the query's plan gives.
pub(super) fn output_columns(bound: &BoundQuery, schema: &Schema, scope: &Scope) -> Vec<OutputColumn> {
    let output = |((column, origin), field): ((&tree::Column, &Option<Origin>), &FieldRef)| {
        let (table, id) = origin.as_ref().and_then(|origin| stored_column(origin, scope)).unzip();
        let relation = origin.as_ref().map(|origin| origin.source.clone()).filter(|source| !source.is_empty());
        OutputColumn { name: column.name.clone(), ty: client_type(&column.ty, field), relation, table, column: id }
    };
    bound.query.columns.iter().zip(&bound.origins).zip(schema.fields()).map(output).collect()
}

/// The type of a stored column for the binder. Catalog rows hold a `regclass` or its like as the object's name, so in an
/// expression that is a text.
pub(super) fn value_type(field: &Field) -> Option<PgType> {
    match object_name_type(field) {
        Some(_) => PgType::from_arrow(field.data_type()),
        None => PgType::from_field(field),
    }
}

fn object_name_type(field: &Field) -> Option<PgType> {
    let is_text = *innermost(field.data_type()).0 == DataType::Utf8;
    PgType::from_field(field).filter(|ty| is_text && ty.innermost().0.arrow() != DataType::Utf8)
}

/// A `numeric` that the plan holds as a decimal has the precision and scale of its field. Arrow clients then get decimals, and
/// so do the columns of CREATE TABLE AS.
fn client_type(ty: &PgType, field: &Field) -> PgType {
    let ty = ty.external();
    let held = match ty.innermost().0 {
        PgType::Numeric(_) if ty.arrow() != *field.data_type() => PgType::from_arrow(field.data_type()),
        PgType::Text => object_name_type(field),
        _ => None,
    };
    held.unwrap_or(ty)
}

fn stored_column(origin: &Origin, scope: &Scope) -> Option<(TableId, ColumnId)> {
    let (name, position) = origin.stored.as_ref()?;
    // All relations that stand for a table begin with its columns.
    let relation = scope.relation(&scope_name(name))?;
    let table = relation.table()?;
    Some((table.id, table.columns.get(*position)?.id))
}
