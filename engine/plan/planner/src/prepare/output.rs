//! What a query's rows look like to a client: names and types of its columns, and which of them are a table's own.

use crate::context::Scope;
use arrow::array::RecordBatch;
use arrow::datatypes::{Field, FieldRef, Schema};
use binder::{BoundQuery, Origin};
use futures::{StreamExt, TryStreamExt};
use proto::{ColumnId, TableId};
use resources::workers::Rows;
use std::sync::Arc;
use types::{Collation, PgType, set_record_fields};

/// A column of a result, as a RowDescription needs it.
#[derive(Debug, Clone, PartialEq)]
pub struct OutputColumn {
    pub name: String,
    pub ty: PgType,
    /// The type without the precision and scale in which the plan holds a computed `numeric`.
    pub declared: PgType,
    /// The scale of a sum whose `ty` is `numeric` without limits, if all its values have one.
    pub sum_scale: Option<u8>,
    pub domain: Option<tree::DomainRef>,
    pub collation: Option<Collation>,
    /// The name its relation has in the statement; `None` for a computed column.
    pub relation: Option<String>,
    /// Set when the column is one of a table's, unchanged.
    pub table: Option<TableId>,
    pub column: Option<ColumnId>,
    /// Of a `record`, the types of its fields.
    fields: Option<Vec<PgType>>,
}

/// `schema` is that of the rows which the query's plan gives.
pub(super) fn output_columns(bound: &BoundQuery, schema: &Schema, scope: &Scope) -> Vec<OutputColumn> {
    let output = |(((at, column), origin), field): (((usize, &tree::Column), &Option<Origin>), &FieldRef)| {
        let (table, id) = origin.as_ref().and_then(|origin| stored_column(origin, scope)).unzip();
        let relation = origin.as_ref().map(|origin| origin.source.clone()).filter(|source| !source.is_empty());
        let fields = match &column.ty {
            PgType::Composite(fields) => Some(fields.iter().map(|(_, ty)| ty.external()).collect()),
            _ => None,
        };
        OutputColumn {
            name: column.name.clone(),
            ty: client_type(&column.ty, field),
            declared: column.ty.external(),
            sum_scale: None,
            domain: bound.domains.get(at).copied().flatten(),
            collation: bound.collations.get(at).copied().flatten(),
            relation,
            table,
            column: id,
            fields,
        }
    };
    bound.query.columns.iter().enumerate().zip(&bound.origins).zip(schema.fields()).map(output).collect()
}

/// Records leave a plan as texts. This adds the types of their fields, which their binary form needs.
pub(crate) fn with_record_fields(rows: Rows, columns: &[OutputColumn]) -> Rows {
    if columns.iter().all(|column| column.fields.is_none()) {
        return rows;
    }
    let types = columns.iter().map(|column| column.fields.clone()).collect::<Vec<_>>();
    let described = move |batch: RecordBatch| {
        let mut fields = batch.schema().fields().iter().map(|field| Field::clone(field)).collect::<Vec<_>>();
        for (field, types) in fields.iter_mut().zip(&types) {
            types.iter().for_each(|types| set_record_fields(field, types));
        }
        RecordBatch::try_new(Arc::new(Schema::new(fields)), batch.columns().to_vec()).expect("only the metadata is new")
    };
    rows.map_ok(described).boxed()
}

/// A `numeric` that the plan holds as a decimal has the precision and scale of its field. Arrow clients then get decimals.
fn client_type(ty: &PgType, field: &Field) -> PgType {
    let ty = ty.external();
    let held = match ty.innermost().0 {
        PgType::Numeric(_) if ty.arrow() != *field.data_type() => PgType::from_arrow(field.data_type()),
        _ => None,
    };
    held.unwrap_or(ty)
}

fn stored_column(origin: &Origin, scope: &Scope) -> Option<(TableId, ColumnId)> {
    let (name, position) = origin.stored.as_ref()?;
    // All relations that stand for a table begin with its columns.
    let relation = scope.relation(name)?;
    let table = relation.table()?;
    Some((table.id, table.columns.get(*position)?.id))
}
