//! Which types hold a column's numbers without rounding them.

use crate::number::Number;

pub const INTEGER_TYPES: [&str; 3] = ["smallint", "integer", "bigint"];
/// A double keeps every decimal number of so many digits.
const SAFE_DIGITS_MAX: usize = 15;
/// No double has more significant digits.
const DOUBLE_DIGITS_MAX: usize = 767;

/// The narrowest type with fractions that holds some numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fractional {
    #[default]
    Real,
    Double,
    Numeric,
}

/// What some numbers need of a type. The default fits every type.
#[derive(Debug, Clone, Copy, Default)]
pub struct Precision {
    /// The largest magnitude. It is infinite if SQL would not read some value as an integer.
    integer_max: f64,
    fractional: Fractional,
}

impl Precision {
    pub(crate) fn of_integer(value: f64) -> Precision {
        let fractional = match value.abs() as u64 {
            magnitude if magnitude < (1 << f32::MANTISSA_DIGITS) => Fractional::Real,
            magnitude if magnitude < (1 << f64::MANTISSA_DIGITS) => Fractional::Double,
            _ => Fractional::Numeric,
        };
        Precision { integer_max: value.abs(), fractional }
    }

    pub(crate) fn of_fractions(fractional: Fractional) -> Precision {
        Precision { integer_max: f64::INFINITY, fractional }
    }

    /// `value` is the double that is nearest to the number.
    pub(crate) fn of(number: &Number, value: f64) -> Precision {
        let is_integer = number.text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
        let own = if is_integer { Precision::of_integer(value) } else { Precision::of_fractions(Fractional::Numeric) };
        match own.fractional {
            Fractional::Numeric if is_double(number, value) => Precision { fractional: Fractional::Double, ..own },
            _ => own,
        }
    }

    /// What the numbers of both need.
    pub fn union(self, other: Precision) -> Precision {
        Precision {
            integer_max: self.integer_max.max(other.integer_max),
            fractional: self.fractional.max(other.fractional),
        }
    }

    /// The type itself if it holds the numbers or is no type of numbers, and otherwise a wider one.
    pub fn widen(self, ty: &str) -> &str {
        let is_integer = INTEGER_TYPES.contains(&ty);
        match ty {
            "smallint" if self.integer_max <= f64::from(i16::MAX) => ty,
            "integer" if self.integer_max <= f64::from(i32::MAX) => ty,
            _ if is_integer && self.integer_max < i64::MAX as f64 => "bigint",
            _ if is_integer && self.integer_max.is_finite() => "numeric",
            "real" if self.fractional == Fractional::Real => ty,
            _ if !is_integer && !matches!(ty, "real" | "double precision") => ty,
            _ if self.fractional == Fractional::Numeric => "numeric",
            _ => "double precision",
        }
    }
}

/// Whether printing the double gives the number's digits back, with as many digits or in its shortest form.
fn is_double(number: &Number, value: f64) -> bool {
    if number.digits == 0 || number.digits <= SAFE_DIGITS_MAX && value.is_normal() {
        return true;
    }
    let digits = significant_digits(&number.text);
    let decimals = digits.len().clamp(1, DOUBLE_DIGITS_MAX) - 1;
    digits == significant_digits(&format!("{value:e}")) || digits == significant_digits(&format!("{value:.decimals$e}"))
}

fn significant_digits(text: &str) -> String {
    let digits = text.chars().take_while(|c| *c != 'e').filter(char::is_ascii_digit).collect::<String>();
    digits.trim_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use super::Precision;
    use crate::number::{Decimal, parse};

    #[test]
    fn a_type_is_widened_only_as_far_as_a_number_needs() {
        let doubles = "0.4 18.150000000000002 0.10000000000000001 1.000000000000000056e-01 0.000000000000000000e+00 \
            0.000123456789012345 -1.2345678901234566e-7 0.10000000000000000555 5e-324 1e+21 NaN -nan -Inf";
        let cases = [
            ("smallint", "0 -32767 3.0", "smallint"),
            ("integer", "2147483648 9007199254740993", "bigint"),
            ("bigint", doubles, "double precision"),
            ("real", "16777217 0.123456789", "double precision"),
            ("bigint", "9223372036854775808", "numeric"),
            ("double precision", "9007199254740993 0.10000000000000003001 1234567890123456.78 1e400 1e-400", "numeric"),
            ("text", "0.4", "text"),
        ];
        for (ty, texts, wanted) in cases {
            for text in texts.split(' ') {
                let number = parse(text, Decimal::Point).unwrap();
                assert_eq!(Precision::of(&number, number.text.parse().unwrap()).widen(ty), wanted, "{text}");
            }
        }
    }
}
