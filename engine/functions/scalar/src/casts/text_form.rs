//! A value becomes text inside a query: `x::text`, `||`, `concat`, `format`.

use crate::raise;
use crate::types::as_records;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, StringBuilder};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use proto::Error;
use std::sync::Arc;
use types::{ColumnText, PgType, Zone};

/// Each value as PostgreSQL prints it in a session of this zone and its styles; NULL stays NULL.
pub fn to_text(array: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    match PgType::from_arrow(array.data_type()) {
        Some(ty) => to_text_as(array, &ty, zone),
        None => Ok(cast(array, &DataType::Utf8)?),
    }
}

/// The same for a column of a known Postgres type.
pub fn to_text_as(array: &ArrayRef, ty: &PgType, zone: Zone) -> Result<ArrayRef> {
    if let Some(records) = as_records(array.data_type()) {
        return to_text_as(&structs_as_texts(array, zone)?, &records, zone);
    }
    let column = ColumnText::new(array.as_ref(), ty, &zone.formatter()).map_err(raise)?;
    let mut texts = StringBuilder::new();
    let mut bytes = Vec::new();
    for row in 0..array.len() {
        if column.is_null(row) {
            texts.append_null();
            continue;
        }
        bytes.clear();
        column.write(row, &mut bytes);
        let text = std::str::from_utf8(&bytes).map_err(|error| raise(Error::internal(error.to_string())))?;
        texts.append_value(text);
    }
    Ok(Arc::new(texts.finish()))
}

/// Rows become records, also as the elements of arrays.
pub fn structs_as_texts(array: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    if let Some(rows) = array.as_struct_opt() {
        let texts = rows.columns().iter().zip(rows.fields()).map(|(column, field)| match PgType::from_field(field) {
            Some(ty) => to_text_as(column, &ty, zone),
            None => to_text(column, zone),
        });
        return Ok(records(&texts.collect::<Result<Vec<_>>>()?, rows));
    }
    let Some(DataType::List(item)) = as_records(array.data_type()).map(|ty| ty.arrow()) else {
        return Err(raise(Error::internal("these are no rows")));
    };
    let (_, offsets, rows, nulls) = array.as_list::<i32>().clone().into_parts();
    Ok(Arc::new(ListArray::try_new(item, offsets, structs_as_texts(&rows, zone)?, nulls)?))
}

/// `(1,"two words",)` out of the texts of the fields; NULL where `there` is.
fn records(fields: &[ArrayRef], there: &dyn Array) -> ArrayRef {
    let record = |row: usize| {
        let texts = fields.iter().map(|field| field.is_valid(row).then(|| field.as_string::<i32>().value(row)));
        there.is_valid(row).then(|| types::record_text(texts))
    };
    Arc::new((0..there.len()).map(record).collect::<StringArray>())
}

/// As a cast shows it: booleans are spelled out.
pub fn cast_to_text(array: &ArrayRef, zone: Zone) -> Result<ArrayRef> {
    if *array.data_type() != DataType::Boolean {
        return to_text(array, zone);
    }
    let word = |value: bool| if value { "true" } else { "false" };
    let words: StringArray = array.as_boolean().iter().map(|value| value.map(word)).collect();
    Ok(Arc::new(words))
}
