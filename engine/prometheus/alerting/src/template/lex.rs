//! Splits a template into texts and actions, and each action into tokens. Comments and trimmed white space are dropped here.

use super::value::{Result, Value};
use super::{functions, prometheus};
use std::collections::VecDeque;

const KEYWORDS: &[&str] = &["block", "break", "continue", "define", "else", "end", "if", "range", "template", "with"];
const SIGNS: &[&str] = &[":=", "=", "|", "(", ")", ","];
const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

pub(super) enum Piece<'a> {
    Text(&'a str),
    Action(VecDeque<Token<'a>>),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token<'a> {
    Keyword(&'static str),
    Sign(&'static str),
    Function(&'static str),
    Constant(Value),
    /// With its `$`.
    Variable(&'a str),
    Dot,
    /// `.Name` after a space, which is a field of the dot.
    Field(&'a str),
    /// `.Name` directly after another token.
    Chained(&'a str),
}

pub(super) fn pieces(mut rest: &str) -> Result<Vec<Piece<'_>>> {
    let mut pieces = Vec::new();
    while let Some((text, after)) = rest.split_once("{{") {
        let trimmed = after.strip_prefix('-').and_then(|after| after.strip_prefix(SPACES));
        pieces.push(Piece::Text(if trimmed.is_some() { text.trim_end_matches(SPACES) } else { text }));
        rest = trimmed.unwrap_or(after);
        if let Some(comment) = rest.strip_prefix("/*") {
            let after = comment.split_once("*/").and_then(|(_, after)| after_action(after));
            rest = after.ok_or("a comment must end with */}}")?;
            continue;
        }
        let mut tokens = VecDeque::new();
        rest = loop {
            if let Some(after) = after_action(rest) {
                break after;
            }
            let (token, after) = token(rest.trim_start_matches(SPACES), rest.starts_with(SPACES))?;
            tokens.push_back(token);
            rest = after;
        };
        pieces.push(Piece::Action(tokens));
    }
    pieces.push(Piece::Text(rest));
    pieces.retain(|piece| !matches!(piece, Piece::Text("")));
    Ok(pieces)
}

/// What follows the action, if `rest` starts with its end.
fn after_action(rest: &str) -> Option<&str> {
    let end = rest.trim_start_matches(SPACES);
    let trimming = end.strip_prefix("-}}").filter(|_| end.len() < rest.len());
    trimming.map(|after| after.trim_start_matches(SPACES)).or(end.strip_prefix("}}"))
}

/// The first token of `rest`, and what follows it.
fn token(rest: &str, follows_space: bool) -> Result<(Token<'_>, &str)> {
    if let Some(&sign) = SIGNS.iter().find(|sign| rest.starts_with(**sign)) {
        return Ok((Token::Sign(sign), &rest[sign.len()..]));
    }
    let first = rest.chars().next().ok_or("an action lacks its closing }}")?;
    let tail = &rest[first.len_utf8()..];
    let is_fraction = first == '.' && tail.starts_with(|next: char| next.is_ascii_digit());
    if first.is_ascii_digit() || matches!(first, '+' | '-') || is_fraction {
        return number(rest).map(|(value, after)| (Token::Constant(value), after));
    }
    if matches!(first, '"' | '\'' | '`') {
        return quoted(first, tail).map(|(value, after)| (Token::Constant(value), after));
    }
    if !(is_in_name(first) || matches!(first, '.' | '$')) {
        return Err(format!("unexpected {first:?} in an action"));
    }
    let after = tail.trim_start_matches(is_in_name);
    let word = &rest[..rest.len() - after.len()];
    if after.starts_with('-') {
        return Err(format!("unexpected '-' after {word}; read such a label with index, as in index $labels \"a-b\""));
    }
    let token = match word {
        "." => Token::Dot,
        "true" | "false" => Token::Constant(Value::Bool(word == "true")),
        "nil" => Token::Constant(Value::Nil),
        _ if first == '$' => Token::Variable(word),
        _ if first == '.' && follows_space => Token::Field(&word[1..]),
        _ if first == '.' => Token::Chained(&word[1..]),
        _ => {
            let among = |names: &[&'static str]| names.iter().copied().find(|name| *name == word);
            let function = among(functions::NAMES).or(among(prometheus::NAMES)).map(Token::Function);
            among(KEYWORDS)
                .map(Token::Keyword)
                .or(function)
                .ok_or_else(|| format!("the function {word:?} does not exist"))?
        }
    };
    Ok((token, after))
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// A number is a float only if it has a point or an exponent.
fn number(rest: &str) -> Result<(Value, &str)> {
    let continues = |pair: &&[u8]| match pair {
        [b'e' | b'E', b'+' | b'-'] => true,
        [_, next] => next.is_ascii_alphanumeric() || matches!(next, b'.' | b'_'),
        _ => false,
    };
    let (text, after) = rest.split_at(1 + rest.as_bytes().windows(2).take_while(continues).count());
    let plain = text.replace('_', "").to_ascii_lowercase();
    let (sign, unsigned) = plain.split_at(usize::from(plain.starts_with(['+', '-'])));
    let integer =
        |digits: &str, radix: u32| i64::from_str_radix(&format!("{sign}{digits}"), radix).ok().map(Value::Int);
    let value = match unsigned.split_at_checked(2) {
        Some(("0x", digits)) => integer(digits, 16),
        Some(("0o", digits)) => integer(digits, 8),
        Some(("0b", digits)) => integer(digits, 2),
        _ if unsigned.contains(['.', 'e']) => {
            plain.parse::<f64>().ok().filter(|number| number.is_finite()).map(Value::Float)
        }
        _ => integer(unsigned, if unsigned.starts_with('0') { 8 } else { 10 }),
    };
    Ok((value.ok_or_else(|| format!("{text:?} is no valid number"))?, after))
}

/// A string, a raw string or a character. `rest` follows the opening quote.
fn quoted(quote: char, mut rest: &str) -> Result<(Value, &str)> {
    let unclosed = || format!("a quoted text lacks its closing {quote}");
    if quote == '`' {
        let (text, after) = rest.split_once('`').ok_or_else(unclosed)?;
        return Ok((Value::text(text.replace('\r', "")), after));
    }
    let mut bytes = Vec::new();
    loop {
        let (plain, after) = rest.split_at(rest.find([quote, '\\', '\n']).ok_or_else(unclosed)?);
        bytes.extend_from_slice(plain.as_bytes());
        rest = &after[1..];
        match after.as_bytes()[0] {
            b'\n' => return Err(unclosed()),
            b'\\' => {
                let invalid = "a quoted text has an invalid escape; double the backslash, or use backquotes";
                rest = unescape(rest, quote, &mut bytes).ok_or(invalid)?;
            }
            _ => break,
        }
    }
    let text = String::from_utf8_lossy(&bytes);
    let mut characters = text.chars();
    match (quote, characters.next(), characters.next()) {
        ('"', ..) => Ok((Value::text(&text), rest)),
        (_, Some(only), None) => Ok((Value::Int(i64::from(u32::from(only))), rest)),
        _ => Err("single quotes hold one character; put a text into double quotes".to_owned()),
    }
}

/// Appends what the escape after a backslash stands for, and returns what follows it.
fn unescape<'a>(rest: &'a str, quote: char, bytes: &mut Vec<u8>) -> Option<&'a str> {
    let letter = rest.chars().next()?;
    let (start, end, radix) = match letter {
        '0'..='7' => (0, 3, 8),
        'x' => (1, 3, 16),
        'u' => (1, 5, 16),
        'U' => (1, 9, 16),
        _ => {
            let named = "abtnvfr".find(letter).map(|at| 7 + at as u8);
            bytes.push(named.or((letter == quote || letter == '\\').then_some(letter as u8))?);
            return Some(&rest[1..]);
        }
    };
    let code = u32::from_str_radix(rest.get(start..end)?, radix).ok()?;
    if matches!(letter, 'u' | 'U') {
        bytes.extend_from_slice(char::from_u32(code)?.to_string().as_bytes());
    } else {
        bytes.push(u8::try_from(code).ok()?);
    }
    Some(&rest[end..])
}
