//! Rows as texts, `(1,public,"a b",t)`, and in binary.
//!
//! A value of a composite type is held as its canonical text, whose fields are written in UTC and with ISO styles. It lacks the
//! fields that the type has gained since, which are NULL. For a `record`, the metadata of the column has the types of the fields.

use super::plain::{fixed, insufficient, utf8, wrong_length};
use super::{ColumnBuilder, ColumnText, DomainRef, Formatter, PgType, TimeContext, UserType, write_binary};
use arrow::array::{Array, ArrayRef, StringArray};
use arrow::datatypes::Field;
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use std::ops::Range;

type Texts = Vec<Option<String>>;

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
    let values = split(text, types.len()).ok().filter(|values| values.len() == types.len());
    let values = values.ok_or_else(|| {
        Error::unsupported("this record in binary")
            .hint("Select the fields as columns, cast the record to text, or ask for results in text format.")
    })?;
    write_fields(&values, types.iter().map(|ty| (ty.oid(), ty)), context, out)
}

fn write_fields<'a>(
    values: &[Option<String>],
    types: impl Iterator<Item = (u32, &'a PgType)>,
    context: &TimeContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    out.extend_from_slice(&(values.len() as i32).to_be_bytes());
    for (value, (oid, ty)) in values.iter().zip(types) {
        out.extend_from_slice(&oid.to_be_bytes());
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

impl UserType {
    /// The text of each field of a value.
    ///
    /// # Errors
    /// `22P02` for a malformed text.
    pub fn field_texts(&self, text: &str) -> Result<Texts> {
        let count = self.attributes().len();
        let mut fields = split(text, count)?;
        if fields.len() < self.fields_min.unwrap_or(count) {
            return Err(malformed(text, "Too few columns."));
        }
        fields.resize(count, None);
        Ok(fields)
    }

    /// A column for each of these fields. All fields of NULL are NULL.
    ///
    /// # Errors
    /// For a text that is no value of the type.
    pub fn unpack(&self, rows: &StringArray, positions: Range<usize>) -> Result<Vec<ArrayRef>> {
        let wanted =
            self.attributes().get(positions.clone()).ok_or_else(|| Error::internal("a row has lost a field"))?;
        let builders = wanted.iter().map(|(_, ty)| {
            // Values have passed their limits, and the keys of a collation may exceed them.
            let is_limited = matches!(ty, PgType::Varchar(_) | PgType::Name);
            ColumnBuilder::new(if is_limited { &PgType::Text } else { ty }, TimeContext::UTC, rows.len())
        });
        let mut columns = builders.collect::<Vec<_>>();
        for row in rows {
            let fields = row.map(|text| self.field_texts(text)).transpose()?.unwrap_or_default();
            for (column, position) in columns.iter_mut().zip(positions.clone()) {
                match fields.get(position) {
                    Some(Some(text)) => column.append_str(text)?,
                    _ => column.append_null(),
                }
            }
        }
        Ok(columns.iter_mut().map(ColumnBuilder::finish).collect())
    }

    /// The rows that have these fields, which are of exactly the declared types.
    ///
    /// # Errors
    /// For a column of another type.
    pub fn pack(&self, columns: &[ArrayRef], rows_count: usize) -> Result<StringArray> {
        let columns =
            columns.iter().zip(self.attributes()).map(|(column, (_, ty))| ColumnText::new(column, ty, &Formatter::UTC));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let field = |column: &ColumnText, row| {
            let mut text = (!column.is_null(row)).then(Vec::new)?;
            column.write(row, &mut text);
            Some(String::from_utf8_lossy(&text).into_owned())
        };
        Ok(StringArray::from_iter_values(
            (0..rows_count).map(|row| record_text(columns.iter().map(|column| field(column, row)))),
        ))
    }

    /// Reads each field in `context`, and writes it with `formatter`.
    pub(crate) fn reformat(&self, text: &str, context: &TimeContext, formatter: &Formatter) -> Result<String> {
        let mut fields = self.field_texts(text)?;
        for (field, (_, ty)) in fields.iter_mut().zip(self.attributes()).filter(|(_, (_, ty))| *ty != PgType::Text) {
            let Some(text) = field else { continue };
            let mut builder = ColumnBuilder::new(ty, *context, 1);
            builder.append_str(text)?;
            *text = only_text(builder, formatter)?;
        }
        Ok(record_text(fields))
    }

    pub(crate) fn write_binary(&self, text: &str, out: &mut Vec<u8>) -> Result<()> {
        write_fields(&self.field_texts(text)?, self.declared_types(), &TimeContext::UTC, out)
    }

    pub(crate) fn read_binary(&self, mut bytes: &[u8]) -> Result<String> {
        fn word(bytes: &mut &[u8]) -> Result<u32> {
            fixed(bytes.split_off(..4).ok_or_else(insufficient)?).map(u32::from_be_bytes)
        }
        let mismatch = |text: String| Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
        let (count, expected, mut fields) = (word(&mut bytes)?, self.attributes().len(), Vec::new());
        if count as usize != expected {
            return mismatch(format!("wrong number of columns: {count}, expected {expected}"));
        }
        for (declared, ty) in self.declared_types() {
            let (oid, length) = (word(&mut bytes)?, word(&mut bytes)?);
            // The oids of users' types differ between databases.
            if oid != declared && [oid, declared].into_iter().all(|oid| PgType::from_oid(oid).is_some()) {
                return mismatch(format!("binary data has type {oid} instead of expected {declared}"));
            }
            if length == u32::MAX {
                fields.push(None);
                continue;
            }
            let mut builder = ColumnBuilder::new(ty, TimeContext::UTC, 1);
            builder.append_binary(bytes.split_off(..length as usize).ok_or_else(insufficient)?)?;
            fields.push(Some(only_text(builder, &Formatter::UTC)?));
        }
        if bytes.is_empty() { Ok(record_text(fields)) } else { Err(wrong_length()) }
    }

    fn declared_types(&self) -> impl Iterator<Item = (u32, &PgType)> {
        self.attributes()
            .iter()
            .enumerate()
            .map(|(at, (_, ty))| (self.domain_of(at).map_or(ty.oid(), DomainRef::type_oid), ty))
    }
}

fn only_text(mut builder: ColumnBuilder, formatter: &Formatter) -> Result<String> {
    let (value, mut text) = (builder.finish(), Vec::new());
    formatter.format(&value, 0, builder.ty(), &mut text)?;
    utf8(&text).map(str::to_owned)
}

/// `(1,"two words",)` out of the texts of the fields.
pub fn record_text(fields: impl IntoIterator<Item = Option<impl AsRef<str>>>) -> String {
    let mut out = "(".to_owned();
    for (position, field) in fields.into_iter().enumerate() {
        out.extend((position > 0).then_some(','));
        let Some(field) = field else { continue };
        let text = field.as_ref();
        match text.is_empty() || text.contains(|c: char| c.is_ascii_whitespace() || "\"\\(),\x0b".contains(c)) {
            true => push_quoted(text, &mut out),
            false => out.push_str(text),
        }
    }
    out + ")"
}

/// Quotes and backslashes are doubled, so a text can double with each row around it.
fn push_quoted(text: &str, out: &mut String) {
    /// A field is held here, in the column of its level, and as the input of the next.
    const COPIES: usize = 4;
    const UNCOUNTED_BYTES_MAX: usize = 1 << 10;
    if text.len() > UNCOUNTED_BYTES_MAX {
        allowance::count(COPIES * text.bytes().filter(|byte| matches!(byte, b'"' | b'\\')).count());
    }
    out.push('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            out.push(c);
        }
        out.push(c);
    }
    out.push('"');
}

/// Nothing between two commas is NULL.
fn split(text: &str, count_max: usize) -> Result<Texts> {
    let inner = text.trim_ascii().strip_prefix('(').ok_or_else(|| malformed(text, "Missing left parenthesis."))?;
    let (mut chars, ended) = (inner.chars().peekable(), || malformed(text, "Unexpected end of input."));
    let (mut fields, mut field, mut quoted) = (Vec::new(), None::<String>, false);
    loop {
        match chars.next().ok_or_else(ended)? {
            ')' if !quoted => break,
            c if fields.len() + usize::from(c == ',' && !quoted) >= count_max => {
                return Err(malformed(text, "Too many columns."));
            }
            ',' if !quoted => fields.push(field.take()),
            '"' if quoted && chars.next_if_eq(&'"').is_some() => field.get_or_insert_default().push('"'),
            '"' => {
                quoted = !quoted;
                field.get_or_insert_default();
            }
            '\\' => field.get_or_insert_default().push(chars.next().ok_or_else(ended)?),
            c => field.get_or_insert_default().push(c),
        }
    }
    fields.extend((count_max > 0).then_some(field));
    chars.next().map_or(Ok(fields), |_| Err(malformed(text, "Junk after right parenthesis.")))
}

fn malformed(text: &str, detail: &str) -> Error {
    Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("malformed record literal: \"{text}\""))
        .detail(detail.to_owned())
}
