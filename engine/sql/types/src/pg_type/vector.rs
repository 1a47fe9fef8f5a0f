//! The `vector` of pgvector. It is stored as its elements, which are finite little-endian `f32`.
//!
//! ```text
//! binary form    dimensions u16 | 0 u16 | elements f32, all big-endian
//! ```

use super::network::invalid_binary;
use super::{CanonicalBytes, PgType};
use crate::float::write_float4;
use crate::plain::trim;
use proto::{Error, Result, SqlState};
use std::borrow::Cow;

pub const DIMENSIONS_MAX: usize = 16_000;

pub(super) const BYTES: CanonicalBytes = CanonicalBytes {
    from_text: parse,
    from_binary: |bytes| match bytes.as_chunks::<4>() {
        ([[high, low, 0, 0], all @ ..], []) if all.len() == usize::from(u16::from_be_bytes([*high, *low])) => {
            stored(all.iter().map(|element| Some(f32::from_be_bytes(*element))))
        }
        _ => Err(invalid_binary(&PgType::Vector(None))),
    },
    write_text: |stored, out| {
        for (at, element) in elements(stored).enumerate() {
            out.push(if at == 0 { b'[' } else { b',' });
            write_float4(element, out);
        }
        out.push(b']');
    },
    write_binary: |stored, out| {
        out.extend(((elements(stored).len() as u32) << 16).to_be_bytes());
        out.extend(elements(stored).flat_map(f32::to_be_bytes));
    },
    fit: |stored, wanted| match elements(stored).len() {
        count if count == wanted as usize => Ok(Cow::Borrowed(stored)),
        count => Err(Error::new(SqlState::DATA_EXCEPTION, format!("expected {wanted} dimensions, not {count}"))),
    },
};

#[inline]
pub fn elements(stored: &[u8]) -> impl ExactSizeIterator<Item = f32> {
    stored.as_chunks::<4>().0.iter().map(|bytes| f32::from_le_bytes(*bytes))
}

/// # Errors
/// `22000` for no elements or one that is not finite, `22004` for a NULL, and `54000` for too many.
pub fn stored(elements: impl ExactSizeIterator<Item = Option<f32>>) -> Result<Vec<u8>> {
    let refused = |message: &str| Err(Error::new(SqlState::DATA_EXCEPTION, message));
    if elements.len() > DIMENSIONS_MAX {
        return Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("vector cannot have more than {DIMENSIONS_MAX} dimensions"),
        ));
    }
    let mut bytes = Vec::with_capacity(4 * elements.len());
    for element in elements {
        match element {
            Some(value) if value.is_finite() => bytes.extend(value.to_le_bytes()),
            Some(value) if value.is_nan() => return refused("NaN not allowed in vector"),
            Some(_) => return refused("infinite value not allowed in vector"),
            None => return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
        }
    }
    if bytes.is_empty() { refused("vector must have at least 1 dimension") } else { Ok(bytes) }
}

fn parse(text: &str) -> Result<Vec<u8>> {
    let malformed = || {
        Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type vector: \"{text:.200}\""),
        )
    };
    let list = trim(text).strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).map(trim).ok_or_else(malformed)?;
    let element = |word: &str| match word.parse::<f32>().map_err(|_| malformed())? {
        value if value.is_infinite() && !word.contains(['i', 'I']) => Err(Error::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("\"{word:.200}\" is out of range for type vector"),
        )),
        value => Ok(Some(value)),
    };
    let words = list.split(',').filter(|_| !list.is_empty()).take(DIMENSIONS_MAX + 1);
    stored(words.map(trim).map(element).collect::<Result<Vec<_>>>()?.into_iter())
}

pub(super) fn dimensions(words: &[&str]) -> Result<u32> {
    let message = match words.join(",").parse::<i32>() {
        Err(_) => "invalid type modifier".to_owned(),
        Ok(..=0) => "dimensions for type vector must be at least 1".to_owned(),
        Ok(count) if count as usize > DIMENSIONS_MAX => {
            format!("dimensions for type vector cannot exceed {DIMENSIONS_MAX}")
        }
        Ok(count) => return Ok(count.cast_unsigned()),
    };
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
}
