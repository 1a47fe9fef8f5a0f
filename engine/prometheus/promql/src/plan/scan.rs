//! Prepares the text of a query before `promql-parser` sees it.
//!
//! It enforces the limits that keep the parser's time and stack small. It also respells the literals that the parser reads
//! differently from Prometheus:
//! - A pattern becomes its number in a list, because the parser would compile it by Rust's rules instead of Go's.
//! - Braces get a first matcher that means nothing, because without the patterns the parser cannot tell an empty selector.
//! - A raw string becomes a quoted one, because the parser looks for escapes in it.
//! - A duration becomes seconds, because the parser refuses `0s` and ignores a count of more than 32 bits.
//! - Arithmetic in a `duration` becomes its result.
//! - The operators `</` and `>/`, which the parser lacks, become `<` and `>`, which bind as tightly.

use super::duration::{Arithmetic, OPENERS};
use super::{experimental, syntax_error};
use crate::leaf::TIME_MS_MAX;
use crate::query::When;
use crate::text::parse_duration_ms;
use crate::window::seconds;
use promql_parser::util::{escape_string, parse_str_radix, unquote_string};
use proto::{Error, Result, SqlState};

/// Dashboards send long lists of hosts in patterns.
const TEXT_BYTES_MAX: usize = 1 << 20;
const TOKENS_MAX: usize = 20_000;
const NESTING_MAX: usize = 100;
/// A chain of operators is as deep a tree as nested parentheses are.
const OPERATORS_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Scanned {
    pub text: String,
    pub patterns: Vec<String>,
    /// For each `<` and `>` in the text, whether it stands for `</` or `>/`.
    pub are_trims: Vec<bool>,
    /// The parser's tree is no deeper than about this.
    pub depth: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Expression,
    Braces,
    Brackets,
    Offset,
}

impl Place {
    fn after(self, token: &str) -> Place {
        match (self, token) {
            (_, "{") => Place::Braces,
            (_, "[") => Place::Brackets,
            (Place::Offset, "+" | "-") => Place::Offset,
            (Place::Expression | Place::Offset, _) if token.eq_ignore_ascii_case("offset") => Place::Offset,
            (_, "}" | "]") | (Place::Offset, _) => Place::Expression,
            _ => self,
        }
    }
}

pub(super) fn scan(text: &str, when: When) -> Result<Scanned> {
    let (tokens, depth) = split(text)?;
    let mut scanned = Scanned { depth, ..Scanned::default() };
    let (mut rest, mut previous, mut place) = (&tokens[..], "", Place::Expression);
    while let Some(&token) = rest.split_off_first() {
        let is_modifier = place == Place::Expression && may_end_selector(previous);
        if is_modifier && is_one_of(token, &["anchored", "smoothed"]) {
            return Err(experimental(format!("the modifier \"{token}\"")));
        }
        scanned.push(token, previous, place)?;
        let is_offset = token.eq_ignore_ascii_case("offset") && (is_modifier || previous == ")");
        (previous, place) = (token, place.after(token));
        let mut arithmetic = Arithmetic { rest, when };
        match rest {
            ["]", ..] | [_, ":" | "]", ..] => {}
            _ if place == Place::Brackets && matches!(token, "[" | ":") => {
                scanned.push_duration(arithmetic.length_ms()?)
            }
            ["+" | "-", first, ..] | [first, ..] if is_offset && is_one_of(first, &OPENERS) => {
                scanned.push_duration(arithmetic.offset_ms()?);
                place = Place::Expression;
            }
            _ => {}
        }
        rest = arithmetic.rest;
    }
    Ok(scanned)
}

/// Returns the tokens, and about how deep their tree is.
fn split(text: &str) -> Result<(Vec<&str>, usize)> {
    check_limit(text.len(), TEXT_BYTES_MAX, "bytes")?;
    let (mut tokens, mut rest, mut place) = (Vec::new(), text, Place::Expression);
    let (mut operators_count, mut nesting, mut deepest) = (0, 0_usize, 0);
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(token_bytes(first, rest, place)?);
        rest = after;
        match token {
            _ if first == '#' || first.is_ascii_whitespace() => continue,
            "(" => nesting += 1,
            ")" => nesting = nesting.saturating_sub(1),
            _ => operators_count += usize::from(place != Place::Braces && is_operator(token)),
        }
        tokens.push(token);
        (place, deepest) = (place.after(token), deepest.max(nesting));
        check_limit(nesting, NESTING_MAX, "levels of parentheses")?;
        check_limit(operators_count, OPERATORS_MAX, "operators")?;
        check_limit(tokens.len(), TOKENS_MAX, "tokens")?;
    }
    Ok((tokens, 2 * deepest + operators_count))
}

impl Scanned {
    fn push_duration(&mut self, ms: i64) {
        self.text += &format!("{}{}.{:03} ", if ms < 0 { "-" } else { "" }, ms.abs() / 1000, ms.abs() % 1000);
    }

    fn push(&mut self, token: &str, previous: &str, place: Place) -> Result<()> {
        if token.starts_with(['"', '\'', '`']) {
            let mut value = unquote_string(token).map_err(|_| syntax_error(format!("invalid string {token}")))?;
            if matches!(previous, "=~" | "!~") {
                self.patterns.push(value);
                value = (self.patterns.len() - 1).to_string();
            }
            self.text += &format!("\"{}\"", escape_string(&value));
        } else if let Some(ms) = parse_duration_ms(token) {
            self.push_duration(ms);
        } else if token.starts_with(starts_number) || is_one_of(token, &["inf", "nan"]) {
            let number = token.replace('_', "");
            // The parser panics at a number of seconds that is too large for a duration.
            let value_max = matches!(place, Place::Brackets | Place::Offset).then(|| seconds(TIME_MS_MAX));
            if !parse_str_radix(&number).is_ok_and(|value| value_max.is_none_or(|max| value <= max)) {
                return Err(syntax_error(format!("bad number or duration syntax: {token:?}")));
            }
            self.text += &number;
        } else if matches!(token, "<" | ">" | "</" | ">/") {
            self.are_trims.push(token.ends_with('/'));
            self.text += &token.replace('/', " ");
        } else {
            self.text += if token == "{" { "{_=\"_\"," } else { token };
        }
        self.text.push(' ');
        Ok(())
    }
}

/// The length of the token with which `text` starts.
fn token_bytes(first: char, text: &str, place: Place) -> Result<usize> {
    let is_word = |next: char| next.is_ascii_alphanumeric() || next == '_';
    let is_name = |next: char| is_word(next) || (next == ':' && place != Place::Brackets);
    let end = match first {
        '#' => text.find(['\r', '\n']),
        '"' | '\'' | '`' => {
            let mut is_escaped = false;
            let length = text[1..].find(|next: char| {
                let closes = next == first && !is_escaped;
                is_escaped = next == '\\' && first != '`' && !is_escaped;
                closes
            });
            Some(length.ok_or_else(|| syntax_error("unterminated quoted string"))? + 2)
        }
        '=' | '!' | '<' | '>' if text[1..].starts_with('=') => Some(2),
        '=' | '!' if text[1..].starts_with('~') => Some(2),
        '<' | '>' if text[1..].starts_with('/') => Some(2),
        _ if starts_number(first) => {
            let (is_hex, mut before) = (text.starts_with("0x") || text.starts_with("0X"), first);
            text.find(|next: char| {
                let signs_exponent = matches!((before, next), ('e' | 'E', '+' | '-')) && !is_hex;
                before = next;
                !(is_word(next) || next == '.' || signs_exponent)
            })
        }
        _ if is_name(first) => text.find(|next: char| !is_name(next)),
        _ => Some(first.len_utf8()),
    };
    Ok(end.unwrap_or(text.len()))
}

fn may_end_selector(token: &str) -> bool {
    let is_name =
        token.ends_with(|last: char| last.is_ascii_alphanumeric() || "_:".contains(last)) && !is_operator(token);
    matches!(token, "]" | "}") || (is_name && !is_one_of(token, &["bool", "group_left", "group_right"]))
}

fn starts_number(first: char) -> bool {
    first.is_ascii_digit() || first == '.'
}

fn is_operator(token: &str) -> bool {
    token.starts_with(['+', '-', '*', '/', '%', '^', '=', '!', '<', '>'])
        || is_one_of(token, &["and", "or", "unless", "atan2"])
}

fn is_one_of(token: &str, words: &[&str]) -> bool {
    words.iter().any(|word| token.eq_ignore_ascii_case(word))
}

fn check_limit(count: usize, count_max: usize, what: &str) -> Result<()> {
    if count > count_max {
        return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, format!("the query has more than {count_max} {what}")));
    }
    Ok(())
}
