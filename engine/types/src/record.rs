//! Records in binary. They are kept as texts, `(1,public,"a b",t)`; the types of their fields stand in the metadata of the
//! column, where they are known.

use super::{ColumnBuilder, PgType, TimeContext, write_binary};
use arrow::datatypes::Field;
use proto::{Error, Result};

const FIELDS: &str = "pg.fields";

pub fn set_record_fields(column: &mut Field, types: &[PgType]) {
    let mut metadata = column.metadata().clone();
    metadata.insert(FIELDS.to_owned(), serde_json::to_string(types).expect("types are plain data"));
    column.set_metadata(metadata);
}

pub fn record_fields(column: &Field) -> Option<Vec<PgType>> {
    serde_json::from_str(column.metadata().get(FIELDS)?).ok()
}

/// ```text
/// fields i32 | per field: type oid u32, length i32, bytes
/// ```
///
/// # Errors
/// `0A000` for a field that has no binary form.
pub fn write_record_binary(text: &str, types: &[PgType], context: &TimeContext, out: &mut Vec<u8>) -> Result<()> {
    let values = fields(text).filter(|values| values.len() == types.len());
    let values = values.ok_or_else(|| {
        Error::unsupported("this record in binary")
            .hint("Select the fields as columns, cast the record to text, or ask for results in text format.")
    })?;
    out.extend_from_slice(&(types.len() as i32).to_be_bytes());
    for (value, ty) in values.iter().zip(types) {
        out.extend_from_slice(&ty.oid().to_be_bytes());
        let Some(value) = value else {
            out.extend_from_slice(&(-1_i32).to_be_bytes());
            continue;
        };
        let mut builder = ColumnBuilder::new(ty, *context, 1);
        builder.append_text(value.as_bytes())?;
        let array = builder.finish();
        let mut bytes = Vec::new();
        write_binary(&array, 0, ty, &mut bytes)?;
        out.extend_from_slice(&(bytes.len() as i32).to_be_bytes());
        out.extend_from_slice(&bytes);
    }
    Ok(())
}

/// Nothing between two commas is NULL.
fn fields(text: &str) -> Option<Vec<Option<String>>> {
    let mut chars = text.strip_prefix('(')?.strip_suffix(')')?.chars().peekable();
    let (mut fields, mut field, mut quoted) = (Vec::new(), None::<String>, false);
    while let Some(c) = chars.next() {
        match c {
            ',' if !quoted => fields.push(field.take()),
            '"' if quoted && chars.next_if_eq(&'"').is_some() => field.get_or_insert_default().push('"'),
            '"' => {
                quoted = !quoted;
                field.get_or_insert_default();
            }
            '\\' => field.get_or_insert_default().push(chars.next()?),
            c => field.get_or_insert_default().push(c),
        }
    }
    fields.push(field);
    Some(fields)
}
