//! A partial may hold a list of arrays of different lengths, or of NULLs. SQL has no such array, so a dump has the list as text.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use proto::{Error, Result, SqlState};
use types::{ColumnBuilder, PgType, TimeContext};

/// # Errors
/// `22P02` for a text that is no value of the type.
pub(super) fn parse(texts: &dyn Array, ty: &PgType) -> Result<ArrayRef> {
    let texts = cast(texts, &DataType::Utf8).map_err(|error| Error::internal(error.to_string()))?;
    let mut builder = ColumnBuilder::new(ty, TimeContext::UTC, texts.len());
    for text in texts.as_string::<i32>() {
        append(&mut builder, text.unwrap_or("NULL"))?;
    }
    Ok(builder.finish())
}

fn append(builder: &mut ColumnBuilder, text: &str) -> Result<()> {
    if text == "NULL" {
        builder.append_null();
        return Ok(());
    }
    if builder.ty().innermost().1 < 2 {
        return builder.append_str(text);
    }
    let malformed = || Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "malformed list of arrays in a dump");
    let inner = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).ok_or_else(malformed)?;
    let delimiter = builder.ty().innermost().0.delimiter();
    builder.append_array(|elements| parts(inner, delimiter).into_iter().try_for_each(|part| append(elements, part)))
}

/// Splits the text at each delimiter that is outside of braces and quotes.
fn parts(text: &str, delimiter: u8) -> Vec<&str> {
    let (mut parts, mut start, mut depth, mut is_quoted) = (Vec::new(), 0, 0_i64, false);
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'{' => depth += 1,
            b'}' => depth -= 1,
            _ if byte == delimiter && depth == 0 => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.extend((!text.is_empty()).then(|| &text[start..]));
    parts
}
