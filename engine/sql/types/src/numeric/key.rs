//! A `numeric` to the bytes that a column holds (`numeric_bytes`), and back.

use super::integer::power_of_ten;
use super::{Decimal, Integer, Numeric};
use numeric_bytes::{INFINITY, NAN, NEGATIVE_INFINITY, Number};
use proto::{Error, Result};

impl Numeric {
    /// Appends the bytes.
    pub fn write_key(&self, out: &mut Vec<u8>) {
        let class = match self {
            Numeric::NegativeInfinity => NEGATIVE_INFINITY,
            Numeric::Infinity => INFINITY,
            Numeric::NaN => NAN,
            Numeric::Finite(Decimal { digits: Integer::Small(digits), scale }) => {
                return numeric_bytes::write(*digits, *scale as u16, out);
            }
            Numeric::Finite(decimal) => return write_large(decimal, out),
        };
        out.extend_from_slice(&[class, 0, 0]);
    }

    /// # Errors
    /// Internal for bytes that `write_key` has not made.
    pub fn from_key(bytes: &[u8]) -> Result<Numeric> {
        if let Some((digits, scale)) = numeric_bytes::read_long(bytes) {
            return Ok(Numeric::Finite(Decimal::new(Integer::from_i256(digits), scale.into())));
        }
        match bytes.first() {
            Some(&NEGATIVE_INFINITY) => return Ok(Numeric::NegativeInfinity),
            Some(&INFINITY) => return Ok(Numeric::Infinity),
            Some(&NAN) => return Ok(Numeric::NaN),
            _ => {}
        }
        let number = Number::read(bytes).ok_or_else(|| Error::internal("bytes that are no numeric"))?;
        let digits = number.pairs().flat_map(|pair| [b'0' + pair / 10, b'0' + pair % 10]).collect::<Vec<u8>>();
        let digits = Integer::from_digits(&digits);
        let missing = number.missing_digits();
        let digits = match u32::try_from(missing) {
            Ok(zeros) => digits.scaled_up(zeros),
            Err(_) => digits.quotient(&power_of_ten(missing.unsigned_abs())),
        };
        let digits = if number.negative { digits.negated() } else { digits };
        Ok(Numeric::Finite(Decimal::new(digits, number.scale.into())))
    }
}

/// More than 38 digits.
fn write_large(decimal: &Decimal, out: &mut Vec<u8>) {
    let digits = decimal.digits.digits();
    // Digits before the point, or zeros behind it as a negative count.
    let whole = digits.len() as i32 - decimal.scale as i32;
    let digits = digits.trim_end_matches('0').as_bytes();
    let alone = whole.rem_euclid(2);
    let exponent = whole.div_euclid(2) + alone;
    let pair = |digits: &[u8]| (digits[0] - b'0') * 10 + digits.get(1).map_or(0, |digit| digit - b'0');
    let (first, rest) = digits.split_at(alone.unsigned_abs() as usize);
    let pairs = first.iter().map(|digit| digit - b'0').chain(rest.chunks(2).map(pair)).collect::<Vec<u8>>();
    numeric_bytes::write_pairs(decimal.digits.signum() < 0, exponent, &pairs, decimal.scale as u16, out);
}
