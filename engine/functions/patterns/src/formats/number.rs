//! `to_char` of numbers: digits are put into a template's places from left to right.

use proto::{Error, SqlState};
use types::numeric::Numeric;

#[derive(Debug, Clone, PartialEq)]
enum Item {
    /// `9`, or `0` where zeros are shown.
    Digit {
        zero: bool,
    },
    /// `,` or `G`.
    Group,
    /// `.` or `D`.
    Point,
    /// `MI`: a minus or a blank.
    Minus,
    /// `PL`: a plus or a blank.
    Plus,
    /// `SG`: either sign.
    Sign,
    /// `TH`: the ending of an ordinal, in the case it was written in.
    Ordinal {
        upper: bool,
    },
    /// `RN`.
    Roman {
        upper: bool,
    },
    Text(String),
}

/// Where the sign stands that belongs to the number itself.
#[derive(Debug, PartialEq)]
enum Own {
    /// A minus or a blank before the first digit.
    Before,
    /// `S` before the digits: either sign there.
    BothBefore,
    /// `S` behind them.
    BothAfter,
    /// `PR`: a negative number is in `<>`.
    Brackets,
    /// `MI` or `SG` has it.
    Elsewhere,
}

struct Template {
    /// `FM`: no blanks, and no zeros at the end.
    fill: bool,
    items: Vec<Item>,
    own: Own,
    /// `V`: how many items stand before it. Each digit behind it makes the number ten times as large.
    shift_from: Option<usize>,
    /// `EEEE`.
    has_exponent: bool,
}

impl Template {
    fn parse(template: &str) -> Result<Template, Error> {
        let mut parsed =
            Template { fill: false, items: Vec::new(), own: Own::Before, shift_from: None, has_exponent: false };
        let mut rest = template;
        while let Some(c) = rest.chars().next() {
            let two = rest.get(..2).map(str::to_ascii_uppercase);
            let (item, length) = match (two.as_deref(), c.to_ascii_uppercase()) {
                (Some("FM"), _) => {
                    (parsed.fill, rest) = (true, &rest[2..]);
                    continue;
                }
                (Some("PR"), _) => {
                    (parsed.own, rest) = (Own::Brackets, &rest[2..]);
                    continue;
                }
                (Some("EE"), _) if rest.starts_with("EEEE") || rest.starts_with("eeee") => {
                    (parsed.has_exponent, rest) = (true, &rest[4..]);
                    continue;
                }
                (_, 'V') => {
                    (parsed.shift_from, rest) = (Some(parsed.items.len()), &rest[1..]);
                    continue;
                }
                (Some("TH"), _) => (Item::Ordinal { upper: c == 'T' }, 2),
                (Some("RN"), _) => (Item::Roman { upper: c == 'R' }, 2),
                // The locale has no symbol for its currency.
                (_, 'L') => (Item::Text(" ".to_owned()), 1),
                // PostgreSQL accepts these patterns, and does nothing for them.
                (Some("SP"), _) => (Item::Text(String::new()), 2),
                (_, 'B' | 'C') => (Item::Text(String::new()), 1),
                (Some("MI"), _) => (Item::Minus, 2),
                (Some("PL"), _) => (Item::Plus, 2),
                (Some("SG"), _) => (Item::Sign, 2),
                (_, 'S') => {
                    let started = parsed.items.iter().any(|item| matches!(item, Item::Digit { .. } | Item::Point));
                    (parsed.own, rest) = (if started { Own::BothAfter } else { Own::BothBefore }, &rest[1..]);
                    continue;
                }
                (_, '9' | '0') => (Item::Digit { zero: c == '0' }, 1),
                (_, ',' | 'G') => (Item::Group, 1),
                (_, '.' | 'D') => (Item::Point, 1),
                (_, '"') => {
                    let (text, length) = quoted(&rest[1..]);
                    (Item::Text(text), length + 1)
                }
                // Elsewhere a backslash is one of itself.
                (Some("\\\""), _) => (Item::Text("\"".to_owned()), 2),
                _ => (Item::Text(c.to_string()), c.len_utf8()),
            };
            if matches!(item, Item::Minus | Item::Sign) {
                parsed.own = Own::Elsewhere;
            }
            parsed.items.push(item);
            rest = &rest[length..];
        }
        let syntax = |text: &str| Err(Error::new(SqlState::SYNTAX_ERROR, text));
        if parsed.shift_from.is_some() && parsed.items.contains(&Item::Point) {
            return syntax("cannot use \"V\" and decimal point together");
        }
        if parsed.has_exponent && (parsed.fill || parsed.own != Own::Before || parsed.shift_from.is_some()) {
            return syntax("\"EEEE\" is incompatible with other formats");
        }
        Ok(parsed)
    }

    /// Places for digits among the items from this one on.
    fn digits_from(&self, item: usize) -> usize {
        self.items[item..].iter().filter(|item| matches!(item, Item::Digit { .. })).count()
    }

    fn places_behind(&self) -> usize {
        self.items.iter().position(|item| *item == Item::Point).map_or(0, |point| self.digits_from(point))
    }

    fn shift(&self) -> usize {
        self.shift_from.map_or(0, |item| self.digits_from(item))
    }

    fn roman(&self) -> Option<bool> {
        self.items.iter().find_map(|item| if let Item::Roman { upper } = item { Some(*upper) } else { None })
    }
}

/// Up to the closing quote, and how many bytes that took. A backslash takes the next character as it is.
fn quoted(rest: &str) -> (String, usize) {
    let (mut text, mut escaped) = (String::new(), false);
    for (at, c) in rest.char_indices() {
        match c {
            '"' if !escaped => return (text, at + 1),
            '\\' if !escaped && at + 1 < rest.len() => escaped = true,
            c => {
                text.push(c);
                escaped = false;
            }
        }
    }
    (text, rest.len())
}

/// The number's characters as the template has room for them.
struct Shown {
    negative: bool,
    whole: String,
    /// `None`: not even a point.
    fraction: Option<String>,
    /// How many digits the template has before the point, and which of them is the first `0`.
    places: usize,
    zeros_from: usize,
}

impl Shown {
    /// `digits_of` has the number with so many digits behind the point, or fewer where it has no more to show, and says how many.
    fn new(template: &Template, digits_of: impl Fn(usize) -> Result<(String, usize), Error>) -> Result<Shown, Error> {
        let point = template.items.iter().position(|item| *item == Item::Point).unwrap_or(template.items.len());
        let zeros = |items: &[Item]| -> Vec<bool> {
            let zero = |item: &Item| if let Item::Digit { zero } = item { Some(*zero) } else { None };
            items.iter().filter_map(zero).collect()
        };
        let (before, after) = (zeros(&template.items[..point]), zeros(&template.items[point..]));
        let (text, places_behind) = digits_of(after.len())?;
        let (negative, digits) = match text.strip_prefix('-') {
            Some(digits) => (true, digits),
            None => (false, text.as_str()),
        };
        let (mut whole, mut fraction) = match digits.split_once('.') {
            Some((whole, fraction)) => (whole.to_owned(), Some(fraction.to_owned())),
            None => (digits.to_owned(), None),
        };
        if whole.len() > before.len() {
            whole = "#".repeat(before.len());
            fraction = (point < template.items.len()).then(|| "#".repeat(places_behind));
        } else if template.fill
            && let Some(fraction) = &mut fraction
        {
            let kept = after.iter().rposition(|zero| *zero).map_or(0, |last| last + 1);
            let length = fraction.trim_end_matches('0').len();
            fraction.truncate(length.max(kept));
        }
        let zeros_from = before.iter().position(|zero| *zero).unwrap_or(before.len());
        Ok(Shown { negative, whole, fraction, places: before.len(), zeros_from })
    }

    /// A zero before the point is a blank there, unless the template has a `0`.
    fn hides_zero(&self) -> bool {
        self.whole == "0" && self.fraction.is_some() && self.zeros_from == self.places
    }
}

pub fn number_text(value: &Numeric, template: &str) -> Result<String, Error> {
    let template = Template::parse(template)?;
    if let Some(upper) = template.roman() {
        let whole = value.to_i128().and_then(|whole| i32::try_from(whole).ok());
        let whole = whole.ok_or_else(|| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range"))?;
        return Ok(roman(whole, upper, template.fill));
    }
    if template.has_exponent {
        return scientific(value, &template);
    }
    let value = value.times(&Numeric::parse(&format!("1e{}", template.shift()))?)?;
    written(&template, |places| Ok((value.round(places as i32)?.to_string(), places)))
}

/// A float shows as many digits as its type is sure of (6 or 15), and is rounded by its exact value: 2.5 to 2, 1.005 to 1.00.
pub fn float_text(value: f64, digits_max: usize, text: &str) -> Result<String, Error> {
    let template = Template::parse(text)?;
    if let Some(upper) = template.roman() {
        return Ok(roman(value.round_ties_even() as i32, upper, template.fill));
    }
    if !value.is_finite() {
        let word = Numeric::from_f64(value);
        if template.has_exponent {
            return scientific(&word, &template);
        }
        // PostgreSQL counts the letters of the word as digits.
        let places_max = digits_max.saturating_sub(word.abs().to_string().len());
        return written(&template, |places| Ok((word.to_string(), places.min(places_max))));
    }
    if template.has_exponent {
        let places = template.places_behind().min(u16::MAX.into());
        let text = format!("{value:.places$e}");
        let (digits, exponent) = text.split_once('e').unwrap_or_default();
        return Ok(with_exponent(digits, exponent.parse().unwrap_or_default()));
    }
    let value = value * 10_f64.powi(template.shift() as i32);
    let whole = format!("{:.0}", value.abs()).len();
    written(&template, |places| {
        let places = places.min(digits_max.saturating_sub(whole));
        Ok((format!("{value:.places$}"), places))
    })
}

fn roman(mut number: i32, upper: bool, fill: bool) -> String {
    const NUMERALS: [&str; 13] = ["M", "CM", "D", "CD", "C", "XC", "L", "XL", "X", "IX", "V", "IV", "I"];
    const VALUES: [i32; 13] = [1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1];
    if !(1..4000).contains(&number) {
        return "#".repeat(15);
    }
    let mut text = String::new();
    for (numeral, value) in NUMERALS.into_iter().zip(VALUES) {
        text.push_str(&numeral.repeat((number / value) as usize));
        number %= value;
    }
    format!("{:>1$}", if upper { text } else { text.to_lowercase() }, if fill { 0 } else { 15 })
}

fn scientific(value: &Numeric, template: &Template) -> Result<String, Error> {
    let places = template.places_behind();
    if !value.is_finite() {
        return Ok(format!(" {}.{}", "#".repeat(template.digits_from(0) - places), "#".repeat(places + 4)));
    }
    let text = value.abs().to_string();
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let all = format!("{whole}{fraction}");
    let digits = all.trim_start_matches('0');
    let exponent = if digits.is_empty() { 0 } else { digits.len() as i32 - fraction.len() as i32 - 1 };
    // One more than is shown decides the rounding.
    let first = format!("{digits:0<2.0$}", places.min(u16::MAX as usize - 2) + 2);
    let sign = if value.signum() < 0 { "-" } else { "" };
    let mantissa = Numeric::parse(&format!("{sign}{}.{}", &first[..1], &first[1..]))?;
    Ok(with_exponent(&mantissa.round(places as i32)?.to_string(), exponent))
}

fn with_exponent(digits: &str, exponent: i32) -> String {
    format!("{}{digits}e{exponent:+03}", if digits.starts_with('-') { "" } else { " " })
}

/// Of `1st`, `12th`, `22nd`; none for what is no natural number.
fn ordinal_ending(shown: &Shown) -> &'static str {
    match shown.whole.as_bytes() {
        _ if shown.negative || shown.fraction.is_some() => "",
        [.., b'1', _] => "th",
        [.., b'1'] => "st",
        [.., b'2'] => "nd",
        [.., b'3'] => "rd",
        [.., b'0'..=b'9'] => "th",
        _ => "",
    }
}

fn written(template: &Template, digits_of: impl Fn(usize) -> Result<(String, usize), Error>) -> Result<String, Error> {
    let shown = Shown::new(template, digits_of)?;
    let mut out = Output { text: String::new(), signed: false, digits: false };
    let digits_count = template.digits_from(0);
    let blank = if template.fill { "" } else { " " };
    let (mut place, mut behind_point) = (0, false);
    for item in &template.items {
        match item {
            Item::Text(text) => out.text.push_str(text),
            Item::Ordinal { upper: true } => out.text.push_str(&ordinal_ending(&shown).to_uppercase()),
            Item::Ordinal { upper: false } => out.text.push_str(ordinal_ending(&shown)),
            Item::Roman { .. } => {}
            Item::Minus => out.text.push_str(if shown.negative { "-" } else { blank }),
            Item::Plus => out.text.push_str(if shown.negative { blank } else { "+" }),
            Item::Sign => out.text.push(if shown.negative { '-' } else { '+' }),
            // Of NaN there is nothing behind the point.
            Item::Group if behind_point && shown.fraction.is_none() => {}
            Item::Group => out.text.push_str(if out.digits { "," } else { blank }),
            Item::Point => {
                behind_point = true;
                if shown.fraction.is_some() {
                    out.sign(template, &shown);
                    out.text.push('.');
                }
            }
            Item::Digit { .. } => {
                if behind_point {
                    let digit = shown.fraction.as_ref().and_then(|fraction| fraction.chars().nth(place - shown.places));
                    out.text.extend(digit);
                    out.digits |= digit.is_some();
                } else {
                    out.whole_digit(place, template, &shown);
                }
                place += 1;
                if place == digits_count {
                    out.text.push_str(match (&template.own, shown.negative) {
                        (Own::BothAfter, true) => "-",
                        (Own::BothAfter, false) => "+",
                        (Own::Brackets, true) => ">",
                        (Own::Brackets, false) => blank,
                        _ => "",
                    });
                }
            }
        }
    }
    Ok(out.text)
}

struct Output {
    text: String,
    /// Whether the number's own sign has been written.
    signed: bool,
    /// Whether a digit has.
    digits: bool,
}

impl Output {
    fn sign(&mut self, template: &Template, shown: &Shown) {
        if std::mem::replace(&mut self.signed, true) {
            return;
        }
        let blank = if template.fill { "" } else { " " };
        self.text.push_str(match (&template.own, shown.negative) {
            (Own::Before | Own::BothBefore, true) => "-",
            (Own::BothBefore, false) => "+",
            (Own::Brackets, true) => "<",
            (Own::Before | Own::Brackets, false) => blank,
            (Own::BothAfter | Own::Elsewhere, _) => "",
        });
    }

    /// The digit of the template's `place` before the point.
    fn whole_digit(&mut self, place: usize, template: &Template, shown: &Shown) {
        let digit = match place.checked_sub(shown.places - shown.whole.len()) {
            None if place >= shown.zeros_from => Some('0'),
            None => None,
            // `FM9.9` of 0 is `0.`, where no other digit is left.
            Some(_) if shown.hides_zero() => (template.fill && shown.fraction.as_deref() == Some("")).then_some('0'),
            Some(at) => shown.whole.chars().nth(at),
        };
        match digit {
            Some(digit) => {
                self.sign(template, shown);
                self.text.push(digit);
                self.digits = true;
            }
            None if !template.fill => self.text.push(' '),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Right-hand sides from PostgreSQL 15.
    #[test]
    fn digits_fill_the_places_of_a_template() {
        let cases = [
            ("0", "9,999.99", "      .00"),
            ("0", "FM99.9", "0."),
            ("0", "999G990D00", "       0.00"),
            ("0.1", "FM999.009", ".10"),
            ("0.1", ".99", " .##"),
            ("-0.1", "9.9", " -.1"),
            ("1", "PL999", "+   1"),
            ("-1", "SG999", "-  1"),
            ("12", "\"x\"999\"y\"", "x  12y"),
            ("12", "FM999PR", "12"),
            ("12", "S0999", "+0012"),
            ("-12", "9999S", "  12-"),
            ("-12", "999PR", " <12>"),
            ("123", "MI9999", "  123"),
            ("123", "99MI9", "12 3"),
            ("123", "999D", " 123"),
            ("1234.5", "9G999D999G999", " 1,234.500,000"),
            ("-1234.5", "9,999.99", "-1,234.50"),
            ("1234567.891", "99999999", "  1234568"),
            ("-0.004", "9.9", "  .0"),
            ("99999", "9,999.99", " #,###.##"),
            ("NaN", "9,999.99", "   NaN"),
            ("Infinity", "9999", " ####"),
            ("100", "FM9,999.99", "100."),
            ("100", "f\\\"oo999", "f\"oo 100"),
            ("100", "f\\\\\"oo999", "f\\\"oo 100"),
            ("100", "f\"\\ool\"999", "fool 100"),
            ("100", "f\"ool\\\"999", "fool\"999"),
        ];
        for (value, template, wanted) in cases {
            let text = number_text(&Numeric::parse(value).unwrap(), template).unwrap();
            assert_eq!(text, wanted, "{value} along {template}");
        }
    }
}
