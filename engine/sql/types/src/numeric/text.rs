//! The text and binary forms of a `numeric`, and the way to floats and back.

use super::{Decimal, Integer, Numeric, SCALE_MAX, WHOLE_DIGITS_MAX, Word, out_of_range};
use crate::decimal::{split_number, split_sign, write_decimal, write_digits};
use crate::float::{parse_float4, parse_float8};
use crate::plain::{syntax, trim};
use proto::{Error, Result, SqlState};

const POSITIVE: u16 = 0;
const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xc000;
const INFINITY: u16 = 0xd000;
const NEGATIVE_INFINITY: u16 = 0xf000;
/// What PostgreSQL sends as the scale of an infinity.
const INFINITY_SCALE: u16 = 32;

impl Numeric {
    /// # Errors
    /// 22P02 for a text that is no number, 22003 for one with too many digits.
    pub fn parse(text: &str) -> Result<Numeric> {
        if let Some(word) = Word::parse(text.as_bytes()) {
            return Ok(word.scaled().into());
        }
        let trimmed = trim(text);
        let (negative, body) = split_sign(trimmed);
        if trimmed.eq_ignore_ascii_case("nan") {
            return Ok(Numeric::NaN);
        }
        if ["inf", "infinity"].iter().any(|word| body.eq_ignore_ascii_case(word)) {
            return Ok(Numeric::infinity(negative));
        }
        let (whole, fraction, exponent) = split_number(body).ok_or_else(|| syntax("numeric", text))?;
        let digits = [whole.as_bytes(), fraction.as_bytes()].concat();
        let scale = fraction.len() as i64 - exponent;
        if scale > i64::from(SCALE_MAX) {
            return Err(out_of_range());
        }
        let integer = Integer::from_digits(&digits);
        if integer.is_zero() {
            return Ok(Numeric::Finite(Decimal::new(integer, scale.max(0) as u32)));
        }
        if i64::from(integer.digits_count()) - scale > i64::from(WHOLE_DIGITS_MAX) {
            return Err(out_of_range());
        }
        let integer = if negative { integer.negated() } else { integer };
        Ok(Numeric::Finite(match u32::try_from(scale) {
            Ok(scale) => Decimal::new(integer, scale),
            Err(_) => Decimal::new(integer.scaled_up(scale.unsigned_abs() as u32), 0),
        }))
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        let decimal = match self {
            Numeric::NaN => return out.extend_from_slice(b"NaN"),
            Numeric::Infinity => return out.extend_from_slice(b"Infinity"),
            Numeric::NegativeInfinity => return out.extend_from_slice(b"-Infinity"),
            Numeric::Finite(Decimal { digits: Integer::Small(digits), scale: scale @ 0..=127 }) => {
                return write_decimal(*digits, *scale as i8, out);
            }
            Numeric::Finite(decimal) => decimal,
        };
        write_digits(decimal.digits.signum() < 0, decimal.digits.digits().as_bytes(), decimal.scale as isize, out);
    }

    /// The nearest `double precision`.
    ///
    /// # Errors
    /// 22003 for what is too large, or too small to be told from zero.
    pub fn to_f64(&self) -> Result<f64> {
        /// Integers and powers of ten up to here are exact floats, and one division rounds once.
        const EXACT_MAX: u128 = 1 << 53;
        let exact = |decimal: &Decimal| match decimal {
            Decimal { digits: Integer::Small(digits), scale: scale @ 0..=22 } if digits.unsigned_abs() <= EXACT_MAX => {
                Some(*digits as f64 / 10f64.powi(*scale as i32))
            }
            _ => None,
        };
        if let Numeric::Finite(decimal) = self {
            // A stored column has many zeros at the end.
            let trimmed = || match self.trimmed() {
                Numeric::Finite(decimal) => exact(&decimal),
                _ => None,
            };
            if let Some(float) = exact(decimal).or_else(trimmed) {
                return Ok(float);
            }
        }
        parse_float8(&self.to_string())
    }

    /// The nearest `real`.
    ///
    /// # Errors
    /// 22003.
    pub fn to_f32(&self) -> Result<f32> {
        parse_float4(&self.to_string())
    }

    /// 15 significant digits, as PostgreSQL casts.
    pub fn from_f64(value: f64) -> Numeric {
        Numeric::from_float(value, 15)
    }

    /// 6 significant digits.
    pub fn from_f32(value: f32) -> Numeric {
        Numeric::from_float(value.into(), 6)
    }

    /// With so many significant digits, from 1 to 15.
    pub fn from_float(value: f64, digits: u16) -> Numeric {
        if let Some(word) = Word::from_float(value, digits) {
            return word.scaled().into();
        }
        if value.is_nan() {
            return Numeric::NaN;
        }
        if value.is_infinite() {
            return Numeric::infinity(value < 0.0);
        }
        let text = format!("{value:.*e}", usize::from(digits) - 1);
        Numeric::parse(&text).expect("a float has few digits").trimmed()
    }

    /// ```text
    /// groups u16 | place of the first group i16 | sign u16 | scale u16 | groups of four digits u16 each; big-endian
    /// ```
    pub fn write_binary(&self, out: &mut Vec<u8>) {
        let mut header = |words: [u16; 4]| words.iter().for_each(|word| out.extend_from_slice(&word.to_be_bytes()));
        let decimal = match self {
            Numeric::NaN => return header([0, 0, NAN, 0]),
            Numeric::Infinity => return header([0, 0, INFINITY, INFINITY_SCALE]),
            Numeric::NegativeInfinity => return header([0, 0, NEGATIVE_INFINITY, INFINITY_SCALE]),
            Numeric::Finite(decimal) => decimal,
        };
        if decimal.digits.is_zero() {
            return header([0, 0, POSITIVE, decimal.scale as u16]);
        }
        // Groups are counted from the point: zeros fill up the last one.
        let padding = (4 - decimal.scale % 4) % 4;
        let digits = decimal.digits.scaled_up(padding);
        let groups_after = ((decimal.scale + padding) / 4) as i32;
        let (few, many): ([u16; 5], Vec<u16>);
        let mut groups = match digits.to_i128().and_then(|digits| u64::try_from(digits.unsigned_abs()).ok()) {
            Some(word) => {
                few = std::array::from_fn(|at| (word / numeric_bytes::POWERS[16 - 4 * at] % 10_000) as u16);
                &few[few.iter().take_while(|group| **group == 0).count()..]
            }
            None => {
                let group = |digits: &[u8]| digits.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit - b'0'));
                many = digits.digits().as_bytes().rchunks(4).rev().map(group).collect();
                &many[..]
            }
        };
        let place = groups.len() as i32 - groups_after - 1;
        while let [before @ .., 0] = groups {
            groups = before;
        }
        let sign = if decimal.digits.signum() < 0 { NEGATIVE } else { POSITIVE };
        header([groups.len() as u16, place as i16 as u16, sign, decimal.scale as u16]);
        groups.iter().for_each(|group| out.extend_from_slice(&group.to_be_bytes()));
    }

    /// # Errors
    /// 22P03 for bytes that are no numeric, 22003 for too many digits.
    pub fn from_binary(bytes: &[u8]) -> Result<Numeric> {
        let invalid = |what: &str| {
            let message = format!("invalid {what} in external \"numeric\" value");
            Error::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
        };
        let words: Vec<u16> = bytes.chunks_exact(2).map(|word| u16::from_be_bytes([word[0], word[1]])).collect();
        let [count, place, sign, scale, groups @ ..] = &words[..] else { return Err(invalid("length")) };
        if groups.len() != usize::from(*count) || !bytes.len().is_multiple_of(2) {
            return Err(invalid("length"));
        }
        if u32::from(*scale) > SCALE_MAX {
            return Err(invalid("scale"));
        }
        match *sign {
            POSITIVE | NEGATIVE => {}
            NAN => return Ok(Numeric::NaN),
            INFINITY | NEGATIVE_INFINITY => return Ok(Numeric::infinity(*sign == NEGATIVE_INFINITY)),
            _ => return Err(invalid("sign")),
        }
        if groups.iter().any(|group| *group > 9_999) {
            return Err(invalid("digit"));
        }
        let digits = if groups.len() <= 9 {
            Integer::Small(groups.iter().fold(0, |sum, group| sum * 10_000 + i128::from(*group)))
        } else {
            let digits: Vec<u8> = groups.iter().flat_map(|group| format!("{group:04}").into_bytes()).collect();
            Integer::from_digits(&digits)
        };
        let digits = if *sign == NEGATIVE { digits.negated() } else { digits };
        let places = (i32::from(*place as i16) + 1 - i32::from(*count)) * 4;
        let value = match u32::try_from(places) {
            Ok(up) => Decimal::new(digits.scaled_up(up), 0),
            Err(_) => Decimal::new(digits, places.unsigned_abs()),
        };
        // Digits beyond the scale are cut off.
        value.truncated(i32::from(*scale)).checked()
    }
}

impl std::fmt::Display for Numeric {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut text = Vec::new();
        self.write(&mut text);
        f.write_str(std::str::from_utf8(&text).expect("digits are ASCII"))
    }
}
