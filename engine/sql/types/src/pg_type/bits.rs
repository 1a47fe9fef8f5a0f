//! `bit` and `bit varying`, kept as their binary digits.
//!
//! ```text
//! number of bits i32 | the bits from the highest of each byte on, with zeros after the last
//! ```

use super::{CanonicalText, PgType};
use crate::plain::{insufficient, wrong_length};
use proto::{Error, Result, SqlState};

/// The name of `bit` without a length. Without the quotes, SQL means `bit(1)`.
pub const ANY_LENGTH: &str = "\"bit\"";
/// The greatest length that a type can declare. Each bit takes a byte.
pub const LENGTH_MAX: u32 = 1 << 16;

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |text, _, _| parse(text),
    from_binary: |bytes, _| unpacked(bytes),
    write_binary: |bits, out| {
        out.extend((bits.len() as u32).to_be_bytes());
        let byte = |digits: &[u8]| digits.iter().enumerate().map(|(at, digit)| (digit & 1) << (7 - at)).sum::<u8>();
        out.extend(bits.as_bytes().chunks(8).map(byte));
        Ok(())
    },
    order_key: None,
};

fn parse(text: &str) -> Result<String> {
    let (digits, width, kind) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    let mut bits = String::new();
    for digit in digits.chars() {
        let value = digit.to_digit(1 << width).ok_or_else(|| {
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("\"{digit}\" is not a valid {kind} digit"))
        })?;
        bits.extend(digits_of(value.into(), width));
    }
    Ok(bits)
}

fn unpacked(bytes: &[u8]) -> Result<String> {
    let (length, bytes) = bytes.split_first_chunk::<4>().ok_or_else(insufficient)?;
    let length = u32::from_be_bytes(*length) as usize;
    if length.div_ceil(8) != bytes.len() {
        return Err(wrong_length());
    }
    Ok(bytes.iter().flat_map(|byte| digits_of((*byte).into(), 8)).take(length).collect())
}

/// The last `length` bits of a number, whose sign goes on to the left.
pub fn digits_of(value: i64, length: u32) -> impl Iterator<Item = char> {
    (0..length).rev().map(move |at| if (value >> at.min(63)) & 1 == 1 { '1' } else { '0' })
}

/// The bits that an explicit cast to `ty` makes of a text.
///
/// # Errors
/// `22P02` for a text that is no bit string.
pub fn resized(text: &str, ty: &PgType) -> Result<String> {
    let bits = parse(text)?;
    Ok(match ty {
        PgType::Bit(Some(length)) => bits.chars().chain(std::iter::repeat('0')).take(*length as usize).collect(),
        PgType::Varbit(Some(length)) => bits.chars().take(*length as usize).collect(),
        _ => bits,
    })
}

/// Returns a canonical text, unless it is a bit string of another length than `ty` allows.
pub(crate) fn checked(text: String, ty: &PgType) -> Result<String> {
    match ty {
        PgType::Bit(Some(length)) if text.len() != *length as usize => Err(Error::new(
            SqlState::STRING_DATA_LENGTH_MISMATCH,
            format!("bit string length {} does not match type {ty}", text.len()),
        )),
        PgType::Varbit(Some(length)) if text.len() > *length as usize => {
            Err(Error::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, format!("bit string too long for type {ty}")))
        }
        _ => Ok(text),
    }
}
