//! `numeric(p,s)` over Arrow decimals: an integer and a scale.
//!
//! What Arrow cannot hold is refused: NaN, and more than 38 digits.

use super::digits::push_fixed_point;
use super::numeric::Word;
use super::plain::{syntax, trim};
use arrow::datatypes::i256;
use proto::{Error, Result, SqlState};

/// The limits of `numeric(precision, scale)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecimalLimits {
    pub precision: u8,
    pub scale: i8,
}

/// Reads a `numeric`, rounded half away from zero to the scale.
///
/// # Errors
/// 22P02 for a text that is no number, 22003 for one that does not fit, 0A000 for NaN and the infinities.
pub fn parse_decimal(text: &str, limits: DecimalLimits) -> Result<i128> {
    if let Some(digits) = Word::parse(text.as_bytes()).and_then(|word| word.limited(limits.precision, limits.scale)) {
        return Ok(digits);
    }
    let (negative, body) = split_sign(trim(text));
    if ["nan", "inf", "infinity"].iter().any(|word| body.eq_ignore_ascii_case(word)) {
        let DecimalLimits { precision, scale } = limits;
        return Err(match body.eq_ignore_ascii_case("nan") {
            true => Error::unsupported(format_args!("NaN in a column of type numeric({precision},{scale})"))
                .hint("Use numeric without a precision, or store NULL instead."),
            false => overflow(precision, scale, true),
        });
    }
    let (whole, fraction, exponent) = split_number(body).ok_or_else(|| syntax("numeric", text))?;
    // How many of the digits stand before the point of the scaled integer.
    let kept = whole.len() as i64 + exponent + i64::from(limits.scale);
    let magnitude = scaled(whole.bytes().chain(fraction.bytes()), kept).filter(|value| fits(*value, limits));
    let magnitude = magnitude.ok_or_else(|| overflow(limits.precision, limits.scale, false))?;
    Ok(if negative { -magnitude } else { magnitude })
}

/// Whether the text begins with a minus, and what follows its sign.
pub(super) fn split_sign(text: &str) -> (bool, &str) {
    (text.starts_with('-'), text.strip_prefix(['+', '-']).unwrap_or(text))
}

/// The digits before and after the point of an unsigned number, and its exponent.
pub(super) fn split_number(text: &str) -> Option<(&str, &str, i64)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let (is_negative, exponent) = split_sign(exponent);
    let are_digits = [whole, fraction, exponent].iter().all(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
    if !are_digits || exponent.is_empty() || (whole.is_empty() && fraction.is_empty()) {
        return None;
    }
    // Clamped: far beyond what any number of digits in the text could bring back into range.
    let magnitude = i64::from(exponent.parse().unwrap_or(i32::MAX));
    Some((whole, fraction, if is_negative { -magnitude } else { magnitude }))
}

/// The first `kept` digits as an integer, zeros added if there are fewer, rounded by the next one.
fn scaled(digits: impl Iterator<Item = u8>, kept: i64) -> Option<i128> {
    let mut value: i128 = 0;
    let mut taken = 0;
    for digit in digits {
        let digit = i128::from(digit - b'0');
        if taken >= kept {
            return if taken == kept && digit >= 5 { value.checked_add(1) } else { Some(value) };
        }
        value = value.checked_mul(10)?.checked_add(digit)?;
        taken += 1;
    }
    if value == 0 {
        return Some(0);
    }
    value.checked_mul(10_i128.checked_pow(u32::try_from((kept - taken).max(0)).ok()?)?)
}

fn fits(magnitude: i128, limits: DecimalLimits) -> bool {
    10_i128.checked_pow(u32::from(limits.precision)).is_none_or(|bound| magnitude.abs() < bound)
}

/// The error for a value that `numeric(precision, scale)` cannot hold.
pub(super) fn overflow(precision: impl Into<i32>, scale: impl Into<i32>, is_infinite: bool) -> Error {
    let (precision, scale) = (precision.into(), scale.into());
    let reason = match precision - scale {
        _ if is_infinite => "cannot hold an infinite value".to_owned(),
        0 => "must round to an absolute value less than 1".to_owned(),
        digits => format!("must round to an absolute value less than 10^{digits}"),
    };
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow")
        .detail(format!("A field with precision {precision}, scale {scale} {reason}."))
}

/// Appends the digits of `value * 10^-scale`.
pub fn write_decimal(value: i128, scale: i8, out: &mut Vec<u8>) {
    match (i64::try_from(value), scale) {
        (Ok(digits), 0..=18) => push_fixed_point(digits, scale as usize, out),
        _ => write_digits(value < 0, value.unsigned_abs().to_string().as_bytes(), scale.into(), out),
    }
}

pub fn write_decimal256(value: i256, scale: i8, out: &mut Vec<u8>) {
    let text = value.to_string();
    let digits = text.strip_prefix('-').unwrap_or(&text);
    write_digits(value.is_negative(), digits.as_bytes(), scale.into(), out);
}

pub(super) fn write_digits(negative: bool, digits: &[u8], scale: isize, out: &mut Vec<u8>) {
    if negative {
        out.push(b'-');
    }
    let Ok(scale @ 1..) = usize::try_from(scale) else {
        out.extend_from_slice(digits);
        if digits != b"0" {
            out.extend(std::iter::repeat_n(b'0', scale.unsigned_abs()));
        }
        return;
    };
    if digits.len() > scale {
        out.extend_from_slice(&digits[..digits.len() - scale]);
    } else {
        out.push(b'0');
    }
    out.push(b'.');
    out.extend(std::iter::repeat_n(b'0', scale.saturating_sub(digits.len())));
    out.extend_from_slice(&digits[digits.len().saturating_sub(scale)..]);
}

const SIGN_NEGATIVE: u16 = 0x4000;

/// # Errors
/// 22P03 for bytes that are no numeric, otherwise as `parse_decimal`.
pub(super) fn decimal_from_binary(bytes: &[u8], limits: DecimalLimits) -> Result<i128> {
    let invalid = || Error::new(SqlState::INVALID_BINARY_REPRESENTATION, "invalid digit in external \"numeric\" value");
    let mut words = bytes.chunks_exact(2).map(|word| u16::from_be_bytes([word[0], word[1]]));
    let (Some(count), Some(weight), Some(sign), Some(_scale)) =
        (words.next(), words.next(), words.next(), words.next())
    else {
        return Err(invalid());
    };
    if sign != 0 && sign != SIGN_NEGATIVE {
        return Err(Error::unsupported("numeric NaN or infinity")
            .hint("Use numeric without a precision, or store NULL instead."));
    }
    if bytes.len() != 8 + usize::from(count) * 2 {
        return Err(invalid());
    }
    if count <= 4
        && let Ok(scale @ 0..=38) = u16::try_from((i32::from(count) - 1 - i32::from(weight as i16)) * 4)
        && words.clone().all(|group| group <= 9_999)
    {
        let digits = words.clone().fold(0_i64, |sum, group| sum * 10_000 + i64::from(group));
        let word = Word { digits: if sign == 0 { digits } else { -digits }, scale };
        if let Some(digits) = word.limited(limits.precision, limits.scale) {
            return Ok(digits);
        }
    }
    let mut text = if sign == 0 { String::from("0") } else { String::from("-0") };
    for group in words {
        if group > 9_999 {
            return Err(invalid());
        }
        text.push_str(&format!("{group:04}"));
    }
    let exponent = (i32::from(weight as i16) + 1 - i32::from(count)) * 4;
    text.push_str(&format!("e{exponent}"));
    parse_decimal(&text, limits)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONEY: DecimalLimits = DecimalLimits { precision: 5, scale: 2 };
    const LONG: DecimalLimits = DecimalLimits { precision: 38, scale: 4 };

    fn shown(text: &str, limits: DecimalLimits) -> String {
        let mut out = Vec::new();
        write_decimal(parse_decimal(text, limits).unwrap(), limits.scale, &mut out);
        String::from_utf8(out).unwrap()
    }

    /// Right-hand sides printed by PostgreSQL 15.
    #[test]
    fn rounding_and_layout_are_postgres_ones() {
        for (text, result) in [("1.005", "1.01"), ("-1.005", "-1.01"), ("0.004", "0.00"), ("999.994", "999.99")] {
            assert_eq!(shown(text, MONEY), result, "{text}");
        }
        for (text, result) in [(" 1.5 ", "1.5000"), ("1.5e-3", "0.0015"), ("1e3", "1000.0000"), (".5", "0.5000")] {
            assert_eq!(shown(text, LONG), result, "{text}");
        }
        let hundreds = DecimalLimits { precision: 3, scale: -2 };
        assert_eq!(shown("12345", hundreds), "12300");
        assert_eq!(shown("0.00012", DecimalLimits { precision: 3, scale: 5 }), "0.00012");
    }

    #[test]
    fn errors_are_postgres_ones() {
        let detail = "A field with precision 5, scale 2 must round to an absolute value less than 10^3.";
        for text in ["12345", "999.995", "-1e30000000000"] {
            let error = parse_decimal(text, MONEY).unwrap_err();
            assert_eq!((error.code.as_str(), error.message.as_str()), ("22003", "numeric field overflow"));
            assert_eq!(error.detail.as_deref(), Some(detail));
        }
        for text in ["abc", "", "1e", " 1_0", "1.2.3", "-"] {
            let error = parse_decimal(text, MONEY).unwrap_err();
            assert_eq!(error.message, format!("invalid input syntax for type numeric: \"{text}\""));
        }
        assert_eq!(parse_decimal("NaN", MONEY).unwrap_err().code, SqlState::FEATURE_NOT_SUPPORTED);
    }
}
