//! The usual spellings of the usual types, in a function that is small enough to be part of COPY's loop.

use super::{ColumnBuilder, TEXT_BYTES_GUESS, Values};
use crate::PgType;
use crate::float::short_decimal;
use arrow::array::StringBuilder;
use proto::Result;

impl ColumnBuilder {
    /// As `append_str`, and quicker for a caller that does little else.
    ///
    /// # Errors
    /// As `append_text`.
    #[inline(always)]
    pub fn append_field(&mut self, text: &str) -> Result<()> {
        let bytes = text.as_bytes();
        let appended = match (&mut self.values, &self.ty) {
            (Values::Float8(builder), _) => short_decimal(bytes).map(|value| builder.append_value(value)),
            (Values::Int8(builder), _) => short_integer(bytes, 18).map(|value| builder.append_value(value)),
            (Values::Int4(builder), _) => short_integer(bytes, 9).map(|value| builder.append_value(value as i32)),
            (Values::Text(builder), ty) => {
                let is_stored_so =
                    matches!(ty, PgType::Text) || (matches!(ty, PgType::Uuid) && is_canonical_uuid(bytes));
                is_stored_so.then(|| builder.append_value(text))
            }
            (Values::Bool(builder), _) => {
                matches!(text, "t" | "f" | "true" | "false").then(|| builder.append_value(bytes[0] == b't'))
            }
            _ => None,
        };
        if appended.is_some() { Ok(()) } else { self.append_str(text) }
    }

    /// Makes room in an empty builder for `rows` values. Texts are expected to have `text_bytes` in all.
    pub fn make_room(&mut self, rows: usize, text_bytes: Option<usize>) {
        assert!(self.is_empty(), "the values would be lost");
        self.values = match self.values {
            Values::Text(_) => {
                Values::Text(StringBuilder::with_capacity(rows, text_bytes.unwrap_or(rows * TEXT_BYTES_GUESS)))
            }
            _ => ColumnBuilder::new(&self.ty, self.context, rows).values,
        };
    }
}

#[inline(always)]
fn short_integer(bytes: &[u8], digits_max: usize) -> Option<i64> {
    let (sign, digits) = match bytes {
        [b'-', digits @ ..] => (-1, digits),
        digits => (1, digits),
    };
    if digits.is_empty() || digits.len() > digits_max {
        return None;
    }
    let mut value = 0;
    for byte in digits {
        let digit @ 0..=9 = byte.wrapping_sub(b'0') else { return None };
        value = value * 10 + i64::from(digit);
    }
    Some(sign * value)
}

/// It does not branch on the digits, which are random.
fn is_canonical_uuid(bytes: &[u8]) -> bool {
    const FORM: &[u8; 36] = b"00000000-0000-0000-0000-000000000000";
    let fits = |(byte, form): (&u8, &u8)| {
        let is_digit = (byte.wrapping_sub(b'0') < 10) | (byte.wrapping_sub(b'a') < 6);
        (byte == form) | (is_digit & (*form == b'0'))
    };
    bytes.len() == FORM.len() && bytes.iter().zip(FORM).fold(true, |all, pair| all & fits(pair))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TimeContext;

    #[test]
    fn fields_are_read_as_other_input_is() {
        let uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a1f";
        let uuids = [
            uuid.to_owned(),
            uuid.to_uppercase(),
            uuid.replace('-', "0"),
            uuid.replace('f', "g"),
            uuid.replace('a', "-"),
        ];
        let others = "|-|-0|+1| 7|007|1.|-1.50|1e3|1:|-999999999|2147483648|999999999999999999|9223372036854775808|t|false|tr|TRUE";
        for ty in [
            PgType::Float8,
            PgType::Int8,
            PgType::Int4,
            PgType::Bool,
            PgType::Text,
            PgType::Varchar(Some(2)),
            PgType::Uuid,
        ] {
            for text in others.split('|').chain(uuids.iter().map(String::as_str)) {
                let read = |append: fn(&mut ColumnBuilder, &str) -> Result<()>| {
                    let mut builder = ColumnBuilder::new(&ty, TimeContext::UTC, 1);
                    append(&mut builder, text).map(|()| builder.finish().to_data()).map_err(|error| error.to_string())
                };
                assert_eq!(read(ColumnBuilder::append_field), read(ColumnBuilder::append_str), "{text:?} as {ty:?}");
            }
        }
    }
}
