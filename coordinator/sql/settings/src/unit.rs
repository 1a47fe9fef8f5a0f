//! Numbers with units: `'1.5MB'`, `'90s'`, `-1`; and how they are shown.

use super::check::invalid;
use proto::{Error, Result, SqlState};

/// What a setting is counted in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    None,
    Milliseconds,
    Seconds,
    Minutes,
    Bytes,
    Kilobytes,
    Megabytes,
    /// Of 8 kB.
    Blocks,
}

/// Units by how many of their last one they are.
type Scale = &'static [(&'static str, f64)];

const TIMES: Scale = &[("d", 86_400e6), ("h", 3_600e6), ("min", 60e6), ("s", 1e6), ("ms", 1e3), ("us", 1.0)];
const SIZES: Scale =
    &[("TB", 1_099_511_627_776.0), ("GB", 1_073_741_824.0), ("MB", 1_048_576.0), ("kB", 1024.0), ("B", 1.0)];

impl Unit {
    pub fn parse(name: &str) -> Option<Unit> {
        use Unit::{Blocks, Bytes, Kilobytes, Megabytes, Milliseconds, Minutes, None, Seconds};
        [None, Milliseconds, Seconds, Minutes, Bytes, Kilobytes, Megabytes, Blocks]
            .into_iter()
            .find(|unit| unit.name() == name)
    }

    /// As `pg_settings` names it.
    pub fn name(self) -> &'static str {
        match self {
            Unit::None => "",
            Unit::Milliseconds => "ms",
            Unit::Seconds => "s",
            Unit::Minutes => "min",
            Unit::Bytes => "B",
            Unit::Kilobytes => "kB",
            Unit::Megabytes => "MB",
            Unit::Blocks => "8kB",
        }
    }

    /// The units a value may be given in, and how many of the least one this unit is.
    fn scale(self) -> (Scale, f64) {
        match self {
            Unit::None => (&[], 1.0),
            Unit::Milliseconds => (TIMES, 1e3),
            Unit::Seconds => (TIMES, 1e6),
            Unit::Minutes => (TIMES, 60e6),
            Unit::Bytes => (SIZES, 1.0),
            Unit::Kilobytes => (SIZES, 1024.0),
            Unit::Megabytes => (SIZES, 1_048_576.0),
            Unit::Blocks => (SIZES, 8192.0),
        }
    }

    /// A number with or without a unit, in this one. As in PostgreSQL a fraction is rounded to the next smaller unit.
    fn read(self, name: &str, text: &str) -> Result<f64> {
        let (number, rest) = number(text.trim_start()).ok_or_else(|| invalid(name, text))?;
        let given = rest.trim();
        if given.is_empty() {
            return Ok(number);
        }
        let (scale, own) = self.scale();
        let Some(at) = scale.iter().position(|(unit, _)| *unit == given) else {
            let hint = match self {
                Unit::None => return Err(invalid(name, text)),
                Unit::Milliseconds | Unit::Seconds | Unit::Minutes => {
                    "\"us\", \"ms\", \"s\", \"min\", \"h\", and \"d\""
                }
                Unit::Bytes | Unit::Kilobytes | Unit::Megabytes | Unit::Blocks => {
                    "\"B\", \"kB\", \"MB\", \"GB\", and \"TB\""
                }
            };
            return Err(invalid(name, text).hint(format!("Valid units for this parameter are {hint}.")));
        };
        let least = number * scale[at].1;
        let rounded = scale.get(at + 1).map_or(least, |(_, next)| (least / next).round_ties_even() * next);
        Ok(rounded / own)
    }
}

/// The stored form of a whole number.
///
/// # Errors
/// `22023` for what is no number, has another unit or lies outside the range.
pub fn integer(name: &str, text: &str, (min, max): (i64, i64), unit: Unit) -> Result<String> {
    let value = unit.read(name, text)?.round_ties_even();
    if !(f64::from(i32::MIN)..=f64::from(i32::MAX)).contains(&value) {
        return Err(invalid(name, text).hint("Value exceeds integer range."));
    }
    let value = value as i64;
    match (min..=max).contains(&value) {
        true => Ok(value.to_string()),
        false => Err(out_of_range(name, &value.to_string(), unit, &min.to_string(), &max.to_string())),
    }
}

/// The stored form of a number that may have a fraction.
///
/// # Errors
/// As [`integer`].
pub fn real(name: &str, text: &str, (min, max): (f64, f64), unit: Unit) -> Result<String> {
    let value = unit.read(name, text)?;
    match (min..=max).contains(&value) {
        true => Ok(value.to_string()),
        false => Err(out_of_range(name, &general(value), unit, &general(min), &general(max))),
    }
}

fn out_of_range(name: &str, value: &str, unit: Unit, min: &str, max: &str) -> Error {
    let space = if unit == Unit::None { "" } else { " " };
    let value = format!("{value}{space}{}", unit.name());
    let message = format!("{value} is outside the valid range for parameter \"{name}\" ({min} .. {max})");
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// `5000` milliseconds are shown as `5s`.
pub fn integer_shown(raw: &str, unit: Unit) -> String {
    let (scale, own) = unit.scale();
    let Some(value) = raw.parse::<i64>().ok().filter(|value| *value > 0) else { return raw.to_owned() };
    let least = value as f64 * own;
    match scale.iter().find(|(_, size)| least % size == 0.0) {
        Some((unit, size)) => format!("{}{unit}", least / size),
        None => raw.to_owned(),
    }
}

pub fn real_shown(raw: &str, unit: Unit) -> String {
    let value = raw.parse::<f64>().unwrap_or_default();
    let (scale, own) = unit.scale();
    let least = value * own;
    let is_whole = |value: f64| value > 0.0 && (value.round() / value - 1.0).abs() <= 1e-8;
    match scale.iter().find(|(_, size)| is_whole(least / size)).or(scale.last()) {
        Some((unit, size)) if value > 0.0 => format!("{}{unit}", general(least / size)),
        _ => general(value),
    }
}

/// The number at the start of a text, as C reads one, and what follows it.
fn number(text: &str) -> Option<(f64, &str)> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let sign = if text.starts_with('-') { -1.0 } else { 1.0 };
    let until = |from: usize, is_part: fn(&char) -> bool| {
        from + unsigned[from..].chars().take_while(is_part).map(char::len_utf8).sum::<usize>()
    };
    if unsigned.starts_with("0x") || unsigned.starts_with("0X") {
        let end = until(2, char::is_ascii_hexdigit);
        return Some((sign * i64::from_str_radix(&unsigned[2..end], 16).ok()? as f64, &unsigned[end..]));
    }
    let whole = until(0, char::is_ascii_digit);
    let mut end = whole;
    if unsigned[end..].starts_with('.') {
        end = until(end + 1, char::is_ascii_digit);
    }
    if unsigned[end..].starts_with(['e', 'E']) {
        let digits = end + 1 + usize::from(unsigned[end + 1..].starts_with(['+', '-']));
        let exponent = until(digits, char::is_ascii_digit);
        end = if exponent > digits { exponent } else { end };
    }
    let digits = &unsigned[..end];
    let is_octal = end == whole && whole > 1 && digits.starts_with('0');
    let value = match is_octal {
        true => i64::from_str_radix(digits, 8).ok()? as f64,
        false => digits.parse::<f64>().ok()?,
    };
    Some((sign * value, &unsigned[end..]))
}

/// C's `%g`: six digits, without zeros at the end.
pub fn general(value: f64) -> String {
    let scientific = format!("{value:.5e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent = exponent.parse::<i32>().unwrap_or_default();
    let trimmed = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    match exponent {
        -4..=5 => trimmed(&format!("{value:.*}", (5 - exponent) as usize)),
        _ => {
            let sign = if exponent < 0 { '-' } else { '+' };
            format!("{}e{sign}{:02}", trimmed(digits), exponent.abs())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What PostgreSQL 15 shows after SET.
    #[test]
    fn numbers_are_read_and_shown_as_postgres_does() {
        let memory = |text: &str| integer("work_mem", text, (64, i64::from(i32::MAX)), Unit::Kilobytes);
        for (text, shown) in [
            ("1.5MB", "1536kB"),
            ("64.7kB", "65kB"),
            ("1.0001GB", "1GB"),
            ("0x100", "256kB"),
            ("1e3", "1000kB"),
            ("100 MB ", "100MB"),
            ("4096", "4MB"),
        ] {
            assert_eq!(integer_shown(&memory(text).unwrap(), Unit::Kilobytes), shown, "{text}");
        }
        let time = |text: &str| integer("statement_timeout", text, (0, i64::from(i32::MAX)), Unit::Milliseconds);
        for (text, shown) in [("1.5s", "1500ms"), ("1500us", "2ms"), ("1.5", "2ms"), ("2500us", "2ms"), ("90s", "90s")]
        {
            assert_eq!(integer_shown(&time(text).unwrap(), Unit::Milliseconds), shown, "{text}");
        }
        for (text, shown) in [("1.5ms", "1500us"), ("100us", "100us"), ("2", "2ms"), ("0", "0")] {
            let raw = real("vacuum_cost_delay", text, (0.0, 100.0), Unit::Milliseconds).unwrap();
            assert_eq!(real_shown(&raw, Unit::Milliseconds), shown, "{text}");
        }
        assert_eq!(integer_shown("524288", Unit::Blocks), "4GB");
        assert_eq!(real_shown("0.33333333333", Unit::None), "0.333333");
        assert_eq!(
            (general(f64::MAX), general(1e-5), general(100_000.0)),
            ("1.79769e+308".into(), "1e-05".into(), "100000".into())
        );
    }

    #[test]
    fn what_does_not_fit_is_refused_as_postgres_does() {
        let memory = |text: &str| integer("work_mem", text, (64, i64::from(i32::MAX)), Unit::Kilobytes).unwrap_err();
        assert_eq!(
            memory("10").message,
            "10 kB is outside the valid range for parameter \"work_mem\" (64 .. 2147483647)"
        );
        assert_eq!(memory("5mb").message, "invalid value for parameter \"work_mem\": \"5mb\"");
        let hint = "Valid units for this parameter are \"B\", \"kB\", \"MB\", \"GB\", and \"TB\".";
        assert_eq!(memory("1.5XB").hint.as_deref(), Some(hint));
        assert_eq!(memory("abc").hint, None);
        assert_eq!(memory("99999999999").hint.as_deref(), Some("Value exceeds integer range."));
        let cost = real("random_page_cost", "-1", (0.0, f64::MAX), Unit::None).unwrap_err();
        assert_eq!(
            cost.message,
            "-1 is outside the valid range for parameter \"random_page_cost\" (0 .. 1.79769e+308)"
        );
    }
}
