//! Renumbers the values of `regclass` and its relatives in restored rows, also within arrays and composite values.

use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, StringArray};
use arrow::datatypes::UInt32Type;
use definitions::TableDef;
use proto::{Error, Result};
use std::sync::Arc;
use types::PgType;

/// `rows` has the columns of the table, with their types.
///
/// # Errors
/// For a composite value that is not of its type.
pub(super) fn renumbered_rows(
    table: &TableDef,
    rows: RecordBatch,
    new_oid: &dyn Fn(u32) -> u32,
) -> Result<RecordBatch> {
    if !table.columns.iter().any(|column| names_objects(&column.ty)) {
        return Ok(rows);
    }
    let columns =
        rows.columns().iter().zip(&table.columns).map(|(values, column)| renumbered(values, &column.ty, new_oid));
    RecordBatch::try_new(rows.schema(), columns.collect::<Result<_>>()?)
        .map_err(|error| Error::internal(error.to_string()))
}

fn names_objects(ty: &PgType) -> bool {
    match ty {
        PgType::Array(element) => names_objects(element),
        PgType::Row(row) => row.attributes().iter().any(|(_, ty)| names_objects(ty)),
        _ => ty.is_object(),
    }
}

fn renumbered(values: &ArrayRef, ty: &PgType, new_oid: &dyn Fn(u32) -> u32) -> Result<ArrayRef> {
    Ok(match ty {
        _ if !names_objects(ty) => Arc::clone(values),
        PgType::Array(element) => {
            let (field, offsets, elements, nulls) = values.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::new(field, offsets, renumbered(&elements, element, new_oid)?, nulls))
        }
        PgType::Row(row) => {
            let fields = row.unpack(values.as_string::<i32>(), 0..row.attributes().len())?;
            let fields = fields.iter().zip(row.attributes()).map(|(field, (_, ty))| renumbered(field, ty, new_oid));
            let (offsets, texts, _) = row.pack(&fields.collect::<Result<Vec<_>>>()?, values.len())?.into_parts();
            Arc::new(StringArray::new(offsets, texts, values.nulls().cloned()))
        }
        _ => Arc::new(values.as_primitive::<UInt32Type>().unary::<_, UInt32Type>(new_oid)),
    })
}
