//! Numbers as people write them: with a decimal point or comma, marks between thousands, brackets for what is negative.

use crate::names::is_among;

/// Units of measurement in small letters.
const UNITS: &str = "s ms us ns min h d m mm cm km in ft mi g kg t l ml a ma v mv kv w kw mw gw wh kwh mwh gwh va kva var kvar kvarh ah \
    hz khz mhz pa hpa kpa bar mbar mb psi inhg k c f degc degf deg mph kt kts rpm ppm ppb lux lx db dbm eur usd gbp chf \
    sek nok dkk pln czk cad aud jpy";
const CURRENCIES: [char; 5] = ['$', '€', '£', '¥', '₹'];

/// What stands before the fraction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Decimal {
    Point,
    Comma,
}

/// A number as SQL reads it.
#[derive(Debug, Clone, PartialEq)]
pub struct Number {
    pub text: String,
    /// It is written without decimals. The text of `3.0` is still `3`, which fits a column of integers.
    pub is_whole: bool,
    /// Of its significant part.
    pub digits: usize,
    /// It could be read otherwise: one mark with three digits behind it.
    pub is_doubtful: bool,
    /// It is written with leading zeros.
    pub is_padded: bool,
}

/// A factor, as a power of ten and a power of two.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Prefix {
    tens: i32,
    twos: i32,
}

impl Number {
    /// Its text in the unit without the prefix.
    pub fn scaled(self, Prefix { tens, twos }: Prefix) -> String {
        let (mantissa, exponent) = self.text.split_once('e').unwrap_or((&self.text, "0"));
        let text = format!("{mantissa}e{}", exponent.parse::<i32>().unwrap_or(0) + tens);
        text.parse::<f64>().map_or(text, |value| (value * 2_f64.powi(twos)).to_string())
    }
}

/// Digits and signs of other scripts and typesetters.
fn plain(c: char) -> char {
    match c {
        '\u{ff10}'..='\u{ff19}' => char::from(b'0' + (c as u32 - 0xff10) as u8),
        '\u{2212}' | '\u{2013}' | '\u{ff0d}' | '\u{2010}' | '\u{2011}' => '-',
        '\u{ff0e}' => '.',
        '\u{ff0c}' => ',',
        '\u{ff1a}' => ':',
        '\u{ff0f}' => '/',
        '\u{a0}' | '\u{202f}' | '\u{2009}' => ' ',
        '\u{2019}' => '\'',
        c => c,
    }
}

pub fn simplified(text: &str) -> String {
    text.trim().chars().map(plain).collect()
}

/// `None` for what is no number.
pub fn parse(text: &str, decimal: Decimal) -> Option<Number> {
    if !text.contains(|c: char| plain(c).is_ascii_digit()) {
        // C prints the sign of a NaN.
        let text = if text == "-nan" { "nan" } else { text };
        let special = matches!(text.to_ascii_lowercase().as_str(), "nan" | "inf" | "-inf" | "infinity" | "-infinity");
        return special.then(|| Number {
            text: text.to_owned(),
            is_whole: false,
            digits: 0,
            is_doubtful: false,
            is_padded: false,
        });
    }
    if text.starts_with(char::is_alphabetic) || text.contains([':', '/']) {
        return None;
    }
    let text = simplified(text);
    let (mut rest, mut negative) = (text.as_str(), false);
    if let Some(inner) = rest.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
        (rest, negative) = (inner.trim(), true);
    } else if let Some(inner) = rest.strip_suffix('-') {
        (rest, negative) = (inner.trim_end(), true);
    } else if let Some(inner) = rest.strip_prefix('-') {
        (rest, negative) = (inner.trim_start(), true);
    } else if let Some(inner) = rest.strip_prefix('+') {
        rest = inner;
    }
    let (mantissa, exponent) = match rest.find(['e', 'E']) {
        Some(at) => (&rest[..at], Some(&rest[at + 1..])),
        None => (rest, None),
    };
    let is_exponent = |text: &str| {
        let digits = text.trim_start_matches(['+', '-']);
        !digits.is_empty() && digits.len() <= 3 && digits.bytes().all(|b| b.is_ascii_digit()) && text.len() <= 4
    };
    if exponent.is_some_and(|exponent| !is_exponent(exponent)) {
        return None;
    }
    let (mark, other) = if decimal == Decimal::Point { ('.', ',') } else { (',', '.') };
    let (whole, fraction) = match mantissa.split_once(mark) {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (mantissa, None),
    };
    if fraction.is_some_and(|fraction| !fraction.bytes().all(|b| b.is_ascii_digit())) {
        return None;
    }
    let groups = ['\'', ' ', other].into_iter().find(|mark| whole.contains(*mark));
    let digits = match groups {
        None => whole.to_owned(),
        Some(mark) => {
            let mut parts = whole.split(mark);
            let first = parts.next()?;
            let is_group = |part: &str| part.len() == 3 && part.bytes().all(|b| b.is_ascii_digit());
            if first.is_empty() || first.len() > 3 || first.starts_with('0') || !parts.all(is_group) {
                return None;
            }
            whole.replace(mark, "")
        }
    };
    let is_empty = digits.is_empty() && fraction.is_none_or(str::is_empty);
    if is_empty || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let fraction = fraction.filter(|fraction| !fraction.is_empty());
    let is_whole = fraction.is_none_or(|fraction| fraction.bytes().all(|b| b == b'0')) && exponent.is_none();
    let mut number = String::with_capacity(text.len());
    number.extend(negative.then_some('-'));
    number.push_str(if digits.is_empty() { "0" } else { &digits });
    if let Some(fraction) = fraction.filter(|_| !is_whole) {
        number.push('.');
        number.push_str(fraction);
    }
    if let Some(exponent) = exponent {
        number.push('e');
        number.push_str(exponent);
    }
    let significant = digits.trim_start_matches('0').len() + fraction.filter(|_| !is_whole).map_or(0, str::len);
    let has_one_mark = mantissa.matches([',', '.']).count() == 1;
    let is_doubtful = has_one_mark
        && mantissa.rsplit([',', '.']).next().is_some_and(|end| end.len() == 3)
        && !digits.starts_with('0')
        && exponent.is_none()
        && mantissa.len() <= 7;
    Some(Number {
        text: number,
        is_whole: is_whole && fraction.is_none(),
        digits: significant,
        is_doubtful,
        is_padded: digits.len() > 1 && digits.starts_with('0'),
    })
}

/// Whether it is a unit of measurement, or the sign of one.
pub fn is_unit(text: &str) -> bool {
    let text = text.trim_matches(['(', ')', '[', ']']);
    let has_mark = text.contains(['°', '%', '/', 'µ', '²', '³', '℃']) || text.contains(CURRENCIES);
    let is_short = text.chars().count() <= 8 && !text.contains(|c: char| c.is_ascii_digit());
    is_short && (has_mark || is_among(&text.to_lowercase(), UNITS))
}

/// Sizes, data rates, and counts such as `1.25M`, whose unit is empty.
fn amount(unit: &str) -> Option<(Prefix, &'static str)> {
    let steps = unit.chars().next().and_then(|letter| {
        "KMGTP".find(letter.to_ascii_uppercase()).filter(|_| letter == 'k' || letter.is_uppercase())
    });
    let (steps, rest) = steps.map_or((0, unit), |at| (at as i32 + 1, &unit[1..]));
    let decimal = Prefix { tens: 3 * steps, twos: 0 };
    let (prefix, rest) =
        rest.strip_prefix('i').map_or((decimal, rest), |rest| (Prefix { tens: 0, twos: 10 * steps }, rest));
    Some(match rest {
        "bn" if steps == 0 => (Prefix { tens: 9, twos: 0 }, ""),
        "" if prefix.twos > 0 => (prefix, "bytes"),
        "" if (1..=2).contains(&steps) => (prefix, ""),
        "B" | "bytes" | "Bytes" => (prefix, "bytes"),
        "B/s" | "Bps" => (prefix, "bytes/s"),
        "bps" | "b/s" | "bit/s" | "bits/s" | "bits/sec" => (prefix, "bit/s"),
        _ => return None,
    })
}

/// Whether the unit is converted even if all values have it, because programs choose its prefix for each value.
pub fn is_always_scaled(unit: &str) -> bool {
    amount(unit).is_some() && !is_unit(unit)
}

/// `kWh` as a thousand and `Wh`. Metres and grams are left out, because `m` is also a minute and a mile.
pub fn prefixed(unit: &str) -> (Prefix, &str) {
    let prefixes = [('n', -9), ('µ', -6), ('m', -3), ('h', 2), ('k', 3), ('M', 6), ('G', 9)];
    let mut parted = prefixes
        .into_iter()
        .filter_map(|(prefix, power)| Some((Prefix { tens: power, twos: 0 }, unit.strip_prefix(prefix)?)));
    parted
        .find(|(_, base)| is_among(base, "W Wh V A VA Ah Hz Pa bar s"))
        .or_else(|| amount(unit))
        .unwrap_or((Prefix::default(), unit))
}

/// `5.2 km` or `-$3` as the number and its unit. One letter right behind a number is rather a part of a name: `12A`.
pub fn measured(text: &str) -> Option<(String, &str)> {
    if let Some((at, sign)) =
        text.match_indices(CURRENCIES).next().filter(|(at, _)| ["", "-", "+", "("].contains(&text[..*at].trim_end()))
    {
        return Some(([text[..at].trim_end(), text[at + sign.len()..].trim_start()].concat(), sign));
    }
    let (at, last) = text.char_indices().rfind(|(_, c)| plain(*c).is_ascii_digit())?;
    let (number, unit) = text.split_at(at + last.len_utf8());
    let name = unit.trim();
    let stands_apart =
        unit.starts_with(char::is_whitespace) || name.chars().count() > 1 || !name.chars().all(char::is_alphabetic);
    (!name.is_empty() && stands_apart && (is_unit(name) || amount(name).is_some())).then(|| (number.to_owned(), name))
}

/// `1.25M` as the number and its letter. Only the other values of its column tell whether it is a number.
pub fn abbreviated(text: &str) -> Option<(String, &str)> {
    let number =
        text.strip_suffix(['k', 'K', 'M', 'B']).filter(|number| number.ends_with(|c: char| c.is_ascii_digit()))?;
    // There are no fractions of a byte.
    let is_billions = text.ends_with('B') && number.contains(['.', ',']);
    Some((number.to_owned(), if is_billions { "bn" } else { &text[number.len()..] }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_they_were_meant() {
        let cases = [
            ("12", Decimal::Point, Some("12")),
            ("-3.25", Decimal::Point, Some("-3.25")),
            ("12.0", Decimal::Point, Some("12")),
            ("1,234.5", Decimal::Point, Some("1234.5")),
            ("1,234,567", Decimal::Point, Some("1234567")),
            ("1 234,5", Decimal::Comma, Some("1234.5")),
            ("1\u{a0}234,5", Decimal::Comma, Some("1234.5")),
            ("1.234,5", Decimal::Comma, Some("1234.5")),
            ("1'234.5", Decimal::Point, Some("1234.5")),
            ("(3.25)", Decimal::Point, Some("-3.25")),
            ("3.25-", Decimal::Point, Some("-3.25")),
            ("\u{2212}3.25", Decimal::Point, Some("-3.25")),
            ("\u{ff12}\u{ff11}.5", Decimal::Point, Some("21.5")),
            ("2.15E+01", Decimal::Point, Some("2.15e+01")),
            (".5", Decimal::Point, Some("0.5")),
            ("NaN", Decimal::Point, Some("NaN")),
            ("1,23", Decimal::Point, None),
            ("12,34,567", Decimal::Point, None),
            ("1.2.3", Decimal::Point, None),
            ("2026-03-01", Decimal::Point, None),
            ("12 kWh", Decimal::Point, None),
            ("-", Decimal::Point, None),
            ("", Decimal::Point, None),
        ];
        for (text, decimal, wanted) in cases {
            assert_eq!(parse(text, decimal).map(|number| number.text).as_deref(), wanted, "{text:?} {decimal:?}");
        }
        assert_eq!(measured("5.2 km"), Some(("5.2".to_owned(), "km")));
        assert_eq!(measured("45%"), Some(("45".to_owned(), "%")));
        assert_eq!((measured("12A"), measured("12 Main St"), measured("12")), (None, None, None));
        assert!(parse("1.234", Decimal::Point).unwrap().is_doubtful);
        assert!(!parse("0.234", Decimal::Point).unwrap().is_doubtful);
    }
}
