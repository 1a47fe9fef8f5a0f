//! Renumbers the values of `regclass` and its relatives in restored rows, also within arrays. Composite types have no such fields.

use arrow::array::{ArrayRef, AsArray, ListArray, RecordBatch};
use arrow::datatypes::UInt32Type;
use definitions::TableDef;
use std::sync::Arc;
use types::PgType;

/// `rows` has the columns of the table, with their types.
pub(super) fn renumbered_rows(table: &TableDef, rows: RecordBatch, new_oid: &dyn Fn(u32) -> u32) -> RecordBatch {
    if !table.columns.iter().any(|column| column.ty.innermost().0.is_object()) {
        return rows;
    }
    let columns =
        rows.columns().iter().zip(&table.columns).map(|(values, column)| renumbered(values, &column.ty, new_oid));
    RecordBatch::try_new(rows.schema(), columns.collect()).expect("the columns keep their types and lengths")
}

fn renumbered(values: &ArrayRef, ty: &PgType, new_oid: &dyn Fn(u32) -> u32) -> ArrayRef {
    match ty {
        PgType::Array(element) => {
            let (field, offsets, elements, nulls) = values.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::new(field, offsets, renumbered(&elements, element, new_oid), nulls))
        }
        _ if ty.is_object() => Arc::new(values.as_primitive::<UInt32Type>().unary::<_, UInt32Type>(new_oid)),
        _ => Arc::clone(values),
    }
}
