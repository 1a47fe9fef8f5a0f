//! A `numeric` as bytes that sort as the values do: what a column of them holds in memory and on the wire.
//!
//! ```text
//! class and exponent u8 [exponent u24] | pairs of digits, each a byte from 1 to 100 | 0 | scale u16; big-endian
//! ```
//! A number is `0.ddd… * 100^exponent`, its digits taken in pairs, without pairs of zeros at the end. The first byte says
//! small exponents; beyond them three more bytes do. For negative numbers all bytes before the scale are inverted.
//!
//! Storage and the engine both read this form. The arithmetic of SQL is in `types`.
//!
//! Invariants
//! - Equal values have equal bytes but for their scale, the number of digits that are shown after the point.

mod comparable;
mod long;
mod views;

pub use comparable::comparable;
pub use long::{LONG_POWERS, read_long, write_long};
pub use views::{POWERS, VIEW_SCALE_MAX, ViewMaker, read_view, trimmed};

use arrow::datatypes::i256;

pub const NEGATIVE_INFINITY: u8 = 0x00;
pub const INFINITY: u8 = 0xfe;
pub const NAN: u8 = 0xff;
const ZERO: u8 = 0x80;
/// The exponent 0 of positive numbers.
const MIDDLE: u8 = 0xc0;
/// Exponents from `-EXPONENT_MAX` to `EXPONENT_MAX` are in the first byte.
const EXPONENT_MAX: i32 = 40;
/// What exponents of three bytes are counted from.
const WIDE_MIDDLE: i32 = 1 << 23;

/// A number that is neither an infinity nor NaN, by its digits.
pub struct Number<'a> {
    pub negative: bool,
    pub exponent: i32,
    pub scale: u16,
    /// As they lie in the bytes.
    pairs: &'a [u8],
}

impl<'a> Number<'a> {
    /// `None` for bytes that hold no finite number.
    pub fn read(bytes: &'a [u8]) -> Option<Number<'a>> {
        let (key, scale) = bytes.split_last_chunk::<2>()?;
        let scale = u16::from_be_bytes(*scale);
        let first = *key.first()?;
        if first == ZERO {
            return Some(Number { negative: false, exponent: 0, scale, pairs: &[] });
        }
        if matches!(first, NEGATIVE_INFINITY | INFINITY | NAN) {
            return None;
        }
        let negative = first < ZERO;
        let mask = if negative { 0xff } else { 0 };
        let short = i32::from(first ^ mask) - i32::from(MIDDLE);
        let (exponent, pairs) = match (short.abs() > EXPONENT_MAX, key) {
            (false, [_, pairs @ ..]) => (short, pairs),
            (true, [_, a, b, c, pairs @ ..]) => {
                (i32::from_be_bytes([0, a ^ mask, b ^ mask, c ^ mask]) - WIDE_MIDDLE, pairs)
            }
            _ => return None,
        };
        Some(Number { negative, exponent, scale, pairs: pairs.strip_suffix(&[mask])? })
    }

    /// Returns its digits in pairs, each from 0 to 99.
    pub fn pairs(&self) -> impl ExactSizeIterator<Item = u8> + DoubleEndedIterator {
        let mask = if self.negative { 0xff } else { 0 };
        self.pairs.iter().map(move |pair| (pair ^ mask).wrapping_sub(1))
    }

    /// Zeros that belong behind the last pair to reach the scale; negative for one that the pair has too many.
    pub fn missing_digits(&self) -> i32 {
        2 * (self.exponent - self.pairs.len() as i32) + i32::from(self.scale)
    }
}

/// Appends the bytes of a number with these pairs of digits, of which zero has none.
pub fn write_pairs(negative: bool, exponent: i32, pairs: &[u8], scale: u16, out: &mut Vec<u8>) {
    let start = out.len();
    if pairs.is_empty() {
        out.push(ZERO);
    } else if exponent.abs() <= EXPONENT_MAX {
        out.push((i32::from(MIDDLE) + exponent) as u8);
    } else {
        let beyond = (EXPONENT_MAX + 1) * exponent.signum();
        out.push((i32::from(MIDDLE) + beyond) as u8);
        out.extend_from_slice(&(WIDE_MIDDLE + exponent).to_be_bytes()[1..]);
    }
    if !pairs.is_empty() {
        out.extend(pairs.iter().map(|pair| pair + 1));
        out.push(0);
    }
    if negative {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    out.extend_from_slice(&scale.to_be_bytes());
}

/// Appends the bytes of `digits * 10^-scale`.
pub fn write(digits: i128, scale: u16, out: &mut Vec<u8>) {
    write_long(i256::from_i128(digits), scale, out);
}

/// The same value without zeros at the end of its fraction.
pub fn write_trimmed(bytes: &[u8], out: &mut Vec<u8>) {
    let Some((key, _)) = bytes.split_last_chunk::<2>() else { return };
    let scale = Number::read(bytes).map_or(0, |number| {
        let places = 2 * (number.pairs.len() as i32 - number.exponent);
        let ends_in_zero = number.pairs().next_back().is_some_and(|pair| pair % 10 == 0);
        (places - i32::from(ends_in_zero)).max(0)
    });
    out.extend_from_slice(key);
    out.extend_from_slice(&(scale as u16).to_be_bytes());
}

/// The digits and the scale of a number; `None` for infinities, NaN and what does not fit.
pub fn read(bytes: &[u8]) -> Option<(i128, u16)> {
    let (digits, scale) = read_long(bytes)?;
    Some((digits.to_i128().filter(|digits| *digits != i128::MIN)?, scale))
}

/// As PostgreSQL prints it; empty for bytes that hold no numeric.
pub fn text(bytes: &[u8]) -> String {
    match bytes.first() {
        Some(&NAN) => return "NaN".to_owned(),
        Some(&INFINITY) => return "Infinity".to_owned(),
        Some(&NEGATIVE_INFINITY) => return "-Infinity".to_owned(),
        _ => {}
    }
    let Some(number) = Number::read(bytes) else { return String::new() };
    let digits = number.pairs().flat_map(|pair| [b'0' + pair / 10, b'0' + pair % 10]).map(char::from);
    let digits = digits.collect::<String>();
    let (whole, fraction) = match usize::try_from(2 * number.exponent) {
        Ok(point) if point >= digits.len() => (format!("{digits:0<point$}"), String::new()),
        Ok(point) => (digits[..point].to_owned(), digits[point..].to_owned()),
        Err(_) => (String::new(), "0".repeat(2 * number.exponent.unsigned_abs() as usize) + &digits),
    };
    let whole = whole.trim_start_matches('0');
    let sign = if number.negative { "-" } else { "" };
    let whole = if whole.is_empty() { "0" } else { whole };
    match usize::from(number.scale) {
        0 => format!("{sign}{whole}"),
        scale => format!("{sign}{whole}.{:0<scale$}", &fraction[..fraction.len().min(scale)]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(digits: i128, scale: u16) -> Vec<u8> {
        let mut out = Vec::new();
        write(digits, scale, &mut out);
        out
    }

    #[test]
    fn numbers_come_back_with_their_scale_and_print() {
        let numbers = [
            (0, 0, "0"),
            (0, 2, "0.00"),
            (150, 2, "1.50"),
            (-15, 1, "-1.5"),
            (5, 3, "0.005"),
            (50, 3, "0.050"),
            (1_000_000, 0, "1000000"),
            (-123_456, 4, "-12.3456"),
            (7, 38, "0.00000000000000000000000000000000000007"),
            (10_i128.pow(38) - 1, 0, "99999999999999999999999999999999999999"),
            (1 - 10_i128.pow(38), 17, "-999999999999999999999.99999999999999999"),
        ];
        for (digits, scale, shown) in numbers {
            let bytes = bytes(digits, scale);
            assert_eq!(read(&bytes), Some((digits, scale)), "{shown}");
            assert_eq!(text(&bytes), shown);
        }
    }

    #[test]
    fn bytes_sort_as_values_do() {
        let ascending =
            [(-200, 0), (-1999, 1), (-5, 0), (-1, 1), (0, 3), (1, 30), (1, 1), (15, 1), (2, 0), (1999, 1), (200, 0)];
        let keys = ascending.map(|(digits, scale)| bytes(digits, scale));
        assert!(keys.is_sorted());
        let key = |digits, scale| bytes(digits, scale)[..].split_last_chunk::<2>().unwrap().0.to_vec();
        assert_eq!((key(15, 1), key(-1500, 2)), (key(1500, 3), key(-15, 0)));
    }

    #[test]
    fn trimmed_numbers_are_equal_where_values_are() {
        for (digits, scale, trimmed) in [(1500, 3, (15, 1)), (0, 7, (0, 0)), (120, 0, (120, 0)), (-50, 3, (-5, 2))] {
            let mut out = Vec::new();
            write_trimmed(&bytes(digits, scale), &mut out);
            assert_eq!(read(&out), Some(trimmed));
            assert_eq!(out, bytes(trimmed.0, trimmed.1));
        }
    }

    #[test]
    fn what_is_no_number_has_no_digits() {
        for (first, shown) in [(NAN, "NaN"), (INFINITY, "Infinity"), (NEGATIVE_INFINITY, "-Infinity")] {
            assert_eq!((read(&[first, 0, 0]), text(&[first, 0, 0]).as_str()), (None, shown));
        }
        for broken in [&[][..], &[1], &[0xc1, 2, 0], &[0xc1, 2, 3, 0, 0]] {
            assert_eq!((read(broken), text(broken)), (None, String::new()));
        }
    }
}
