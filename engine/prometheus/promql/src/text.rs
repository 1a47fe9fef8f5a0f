//! Durations and numbers, as Prometheus spells them.

use crate::leaf::TIME_MS_MAX;

const DAY_MS: i64 = 86_400_000;
const UNITS_MS: [(&str, i64); 7] =
    [("y", 365 * DAY_MS), ("w", 7 * DAY_MS), ("d", DAY_MS), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// Reads a duration such as `1h30m`, whose units must descend.
pub fn parse_duration_ms(text: &str) -> Option<i64> {
    let (mut rest, mut units, mut total_ms) = (text, UNITS_MS.iter(), 0_i64);
    loop {
        let (count, after) = rest.split_at(rest.find(|next: char| !next.is_ascii_digit())?);
        let (unit, after) = after.split_at(after.find(|next: char| next.is_ascii_digit()).unwrap_or(after.len()));
        let unit_ms = units.find(|known| known.0 == unit)?.1;
        total_ms = total_ms.checked_add(count.parse::<i64>().ok()?.checked_mul(unit_ms)?)?;
        if after.is_empty() {
            return (total_ms <= TIME_MS_MAX).then_some(total_ms);
        }
        rest = after;
    }
}

/// A number without an exponent, as it stands in a label or a scalar result.
pub fn decimal(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        _ => value.to_string(),
    }
}

/// Appends the value of a sample as the HTTP API shows it: only very small and very large numbers have an exponent.
pub fn write_value(value: f64, out: &mut Vec<u8>) {
    if value == 0.0 || (1e-4..1e15).contains(&value.abs()) {
        let mut buffer = ryu::Buffer::new();
        let text = buffer.format_finite(value);
        out.extend_from_slice(text.strip_suffix(".0").unwrap_or(text).as_bytes());
    } else if !value.is_finite() || (1e-6..1e21).contains(&value.abs()) {
        out.extend_from_slice(decimal(value).as_bytes());
    } else {
        out.extend_from_slice(scientific(value).as_bytes());
    }
}

/// A number as it stands in the text of a histogram.
pub(crate) fn short(value: f64) -> String {
    let is_plain = value == 0.0 || !value.is_finite() || (1e-4..1e6).contains(&value.abs());
    if is_plain { decimal(value) } else { scientific(value) }
}

fn scientific(finite: f64) -> String {
    let text = format!("{finite:e}");
    let (digits, exponent) = text.split_once('e').expect("the format has an exponent");
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |exponent| ('-', exponent));
    format!("{digits}e{sign}{exponent:0>2}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_spelled_as_by_prometheus() {
        let texts = "0 -0 20 0.0001 0.000001 1e-07 -1.5e-100 100000000000000000000 1e+21 NaN +Inf -Inf";
        for text in texts.split(' ') {
            let mut out = Vec::new();
            write_value(text.parse().unwrap(), &mut out);
            assert_eq!(String::from_utf8(out).unwrap(), text);
        }
    }

    #[test]
    fn units_of_a_duration_descend() {
        assert_eq!(parse_duration_ms("1h2m3s4ms"), Some(3_723_004));
        for text in ["", "5", "m", "1s1m", "1m1m", "1.5s", "-1s", "1m5", "99999999999y"] {
            assert_eq!(parse_duration_ms(text), None, "{text}");
        }
    }
}
