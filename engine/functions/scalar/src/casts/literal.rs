//! Text becomes a typed value inside a query: literals of a statement, and text columns that are cast. The reading
//! itself is `types`'; here is what a *cast* does beside it: cut `varchar(n)`, and take the zone and `now()` along.

use arrow::array::{Array, ArrayRef, StringArray};
use proto::Error;
use std::borrow::Cow;
use types::{ColumnBuilder, PgType, Zone};

/// Reads texts as values of `ty`; times without an offset are in `zone`, `today` and its kin are around `now_us`.
///
/// # Errors
/// 22P02, 22007, 22008 or 22003, in PostgreSQL's words.
pub fn parse_array(texts: &StringArray, ty: &PgType, zone: Zone, now_us: i64) -> Result<ArrayRef, Error> {
    let mut builder = ColumnBuilder::new(ty, zone.context(now_us), texts.len());
    for text in texts.iter() {
        match text {
            Some(text) => builder.append_text(shortened(text, ty)?.as_bytes())?,
            None => builder.append_null(),
        }
    }
    Ok(builder.finish())
}

/// An explicit cast cuts what is too long, where storing it would be an error.
fn shortened<'a>(text: &'a str, ty: &PgType) -> Result<Cow<'a, str>, Error> {
    Ok(match ty {
        PgType::Bit(Some(_)) | PgType::Varbit(Some(_)) => types::pg_type::bits::resized(text, ty)?.into(),
        PgType::Varchar(Some(n)) | PgType::Bpchar(Some(n)) => text.chars().take(*n as usize).collect(),
        _ => Cow::Borrowed(text),
    })
}
