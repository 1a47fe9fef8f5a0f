//! `to_number`: a text read along a template.

use crate::columns::text_at;
use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{NUMERIC, TEXT};
use arrow::array::ArrayRef;
use datafusion::common::Result;
use proto::{Error, SqlState};
use types::numeric::{Numeric, NumericBuilder};

pub fn functions() -> Vec<Function> {
    vec![Function::fixed("to_number", [TEXT, TEXT], NUMERIC, to_number)]
}

fn to_number(call: &Call) -> Result<ArrayRef> {
    let (texts, templates) = (call.array(0)?, call.array(1)?);
    let mut results = NumericBuilder::with_capacity(call.rows);
    for row in 0..call.rows {
        match (text_at(&texts, row), text_at(&templates, row)) {
            (Some(text), Some(template)) => results.append(&read(text, template).map_err(raise)?),
            _ => results.append_null(),
        }
    }
    Ok(results.finish())
}

/// One pattern of a template.
#[derive(Clone, Copy, PartialEq)]
enum Pattern {
    /// `9` or `0`.
    Digit,
    /// `D` or `.`.
    Point,
    /// `G` or `,`.
    Group,
    /// `S`: a sign before the first digit or behind the last.
    Sign,
    /// `MI`: a minus at this very place.
    Minus,
    /// `SG`: a plus or minus at this very place.
    PlusMinus,
    /// `PR`: negative numbers stand in angle brackets.
    Brackets,
    /// `L`.
    Currency,
    /// Anything else passes over one character.
    Other,
}

fn patterns(template: &str) -> Result<Vec<Pattern>, Error> {
    let mut patterns = Vec::new();
    let mut rest = template;
    while let Some(c) = rest.chars().next() {
        let (width, pattern) = match rest.get(..2).map(str::to_ascii_uppercase).as_deref() {
            Some("EE") => {
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "\"EEEE\" not supported for input").hint("Cast the text to numeric, which reads exponents."));
            }
            Some("RN" | "TH" | "PL") => {
                return Err(Error::unsupported(format!("the number pattern in to_number(…, '{template}')")).hint("Leave RN, TH, PL and V out of the pattern, and handle those parts of the text with string functions."));
            }
            Some("FM" | "SP") => (2, None),
            Some("MI") => (2, Some(Pattern::Minus)),
            Some("SG") => (2, Some(Pattern::PlusMinus)),
            Some("PR") => (2, Some(Pattern::Brackets)),
            _ => match c.to_ascii_uppercase() {
                '9' | '0' => (1, Some(Pattern::Digit)),
                '.' | 'D' => (1, Some(Pattern::Point)),
                ',' | 'G' => (1, Some(Pattern::Group)),
                'B' | 'C' => (1, None),
                'S' => (1, Some(Pattern::Sign)),
                'L' => (1, Some(Pattern::Currency)),
                'V' => return Err(Error::unsupported(format!("the number pattern in to_number(…, '{template}')")).hint("Leave RN, TH, PL and V out of the pattern, and handle those parts of the text with string functions.")),
                _ => (c.len_utf8(), Some(Pattern::Other)),
            },
        };
        patterns.extend(pattern);
        rest = &rest[width..];
    }
    Ok(patterns)
}

/// Reads `text` along `template`. Each pattern looks at one character and passes over it, whether it could use it or
/// not; only `G`, `,` and the signs leave alone what isn't theirs. Text behind the template is not looked at.
fn read(text: &str, template: &str) -> Result<Numeric, Error> {
    let patterns = patterns(template)?;
    let has = |pattern| patterns.contains(&pattern);
    let whole = patterns.iter().take_while(|pattern| **pattern != Pattern::Point);
    let whole = whole.filter(|pattern| **pattern == Pattern::Digit).count();
    let places = patterns.iter().filter(|pattern| **pattern == Pattern::Digit).count() - whole;

    let mut characters = text.chars().peekable();
    let mut sign = None;
    let (mut before, mut behind, mut point) = (String::new(), String::new(), false);
    for pattern in &patterns {
        let Some(next) = characters.peek().copied() else { break };
        match pattern {
            Pattern::Sign | Pattern::Brackets => {}
            Pattern::Other => {
                characters.next();
            }
            Pattern::Group => {
                characters.next_if_eq(&',');
            }
            Pattern::Currency => {
                characters.next_if(|c| !is_part_of_number(*c));
            }
            Pattern::Minus | Pattern::PlusMinus => {
                if next == '-' || (next == '+' && *pattern == Pattern::PlusMinus) {
                    sign = characters.next();
                } else {
                    characters.next_if(|c| !is_part_of_number(*c));
                }
            }
            Pattern::Digit | Pattern::Point => {
                characters.next_if_eq(&' ');
                let first = before.is_empty() && behind.is_empty();
                if first && sign.is_none() && *pattern == Pattern::Digit {
                    let bracket = has(Pattern::Brackets);
                    sign = characters.next_if(|c| matches!(c, '-' | '+') || (bracket && *c == '<'));
                }
                let Some(next) = characters.next() else { break };
                let mut used = true;
                match next {
                    '0'..='9' if !point => before.push(next),
                    '0'..='9' if behind.len() < places => behind.push(next),
                    '0'..='9' => continue,
                    '.' if !point && has(Pattern::Point) => point = true,
                    _ => used = false,
                }
                if sign.is_some() || (before.is_empty() && behind.is_empty()) {
                    continue;
                }
                // A sign behind the last digit.
                if has(Pattern::Sign) {
                    if used {
                        sign = characters.next_if(|c| matches!(c, '-' | '+'));
                    }
                } else if !used && matches!(next, '-' | '+') && (has(Pattern::Minus) || has(Pattern::PlusMinus)) {
                    sign = Some(next);
                }
            }
        }
    }
    if before.is_empty() && behind.is_empty() {
        let message = format!("invalid input syntax for type numeric: \"{}\"", sign.unwrap_or(' '));
        return Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
    }
    if before.trim_start_matches('0').len() > whole {
        return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow"));
    }
    let minus = if matches!(sign, Some('-' | '<')) { "-" } else { "" };
    let point = if behind.is_empty() { "" } else { "." };
    Numeric::parse(&format!("{minus}{before}{point}{behind}"))
}

fn is_part_of_number(c: char) -> bool {
    c.is_ascii_digit() || matches!(c, '.' | ',' | '+' | '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Right-hand sides from PostgreSQL 15.
    #[test]
    fn numbers_are_read_along_their_template() {
        let cases = [
            ("12,454.8-", "99G999D9S", "-12454.8"),
            ("-34,338,492.654", "99,999,999.999", "-34338492.654"),
            ("$1,234.50", "L9,999.99", "1234.50"),
            ("<123>", "999PR", "-123"),
            ("0042", "9999", "42"),
            ("-12", "MI99", "-12"),
            ("12-", "99MI", "-12"),
            ("+7", "SG9", "7"),
            ("123", "99", "12"),
            ("1.25", "9", "1"),
            ("5", "999.99", "5"),
            ("1 2 3", "9 9 9", "123"),
            ("12 34", "9999", "1234"),
            ("12a34", "9999", "123"),
            ("40 56.4", "SG999", "405"),
            (" - 532.", "x900.0S", "-532"),
            ("1.52", "FMx9D990", "0.52"),
            ("978.6", "00 000.000S", "97.6"),
            ("5.-", "SG909 ", "-5"),
        ];
        for (text, template, wanted) in cases {
            assert_eq!(read(text, template).unwrap().to_string(), wanted, "{text} along {template}");
        }
        assert_eq!(read("abc", "999").unwrap_err().code.as_str(), "22P02");
        assert_eq!(read("4766", "099.00S").unwrap_err().code.as_str(), "22003");
    }
}
