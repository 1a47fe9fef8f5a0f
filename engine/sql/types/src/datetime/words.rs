//! Date, time and interval texts, cut into words. What a word may be is seen from its own characters; what it means is for
//! `fields` and `interval` to say.

use super::names::is_keyword;

/// Longer texts are no dates; PostgreSQL's own limit is close to it.
const TEXT_BYTES_MAX: usize = 150;
const WORDS_MAX: usize = 25;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Digits, perhaps with a point between or before them.
    Number,
    /// `1999-01-08`, `8.1.1999`, `Jan-08-1999`, `America/New_York`.
    Date,
    /// `04:05:06.7`.
    Time,
    /// Letters.
    Letters,
    /// A sign and digits: `+05:30`, or a number of an interval.
    Signed,
    /// A sign and letters: `-infinity`.
    SignedLetters,
}

/// In lower case, without the blanks behind a sign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word {
    pub kind: Kind,
    pub text: String,
}

/// `None` for what is in no date, time or interval.
pub fn split(text: &str) -> Option<Vec<Word>> {
    if text.len() > TEXT_BYTES_MAX || !text.is_ascii() {
        return None;
    }
    let lower = text.to_ascii_lowercase();
    let mut rest = lower.as_str();
    let mut words = Vec::new();
    while let Some(first) = rest.bytes().next() {
        let (kind, length) = match first {
            b' ' | b'\t'..=b'\r' => {
                rest = &rest[1..];
                continue;
            }
            b'0'..=b'9' => digits(rest),
            b'.' => (Kind::Number, 1 + leading(&rest[1..], |b| b.is_ascii_digit())),
            b'a'..=b'z' => letters(rest),
            b'+' | b'-' => {
                let body = rest[1..].trim_start();
                let (kind, length) = match body.bytes().next()? {
                    b'0'..=b'9' => (Kind::Signed, leading(body, |b| b.is_ascii_digit() || b":.-".contains(&b))),
                    b'a'..=b'z' => (Kind::SignedLetters, leading(body, |b| b.is_ascii_alphabetic())),
                    _ => return None,
                };
                words.push(Word { kind, text: format!("{}{}", char::from(first), &body[..length]) });
                rest = &body[length..];
                continue;
            }
            punctuation if punctuation.is_ascii_punctuation() => {
                rest = &rest[1..];
                continue;
            }
            _ => return None,
        };
        words.push(Word { kind, text: rest[..length].to_owned() });
        rest = &rest[length..];
    }
    (words.len() <= WORDS_MAX).then_some(words)
}

fn leading(text: &str, matches: impl Fn(u8) -> bool) -> usize {
    text.bytes().position(|byte| !matches(byte)).unwrap_or(text.len())
}

fn digits(text: &str) -> (Kind, usize) {
    let digit = |b: u8| b.is_ascii_digit();
    let first = leading(text, digit);
    let delimiter = match text.as_bytes().get(first) {
        Some(b':') => return (Kind::Time, leading(text, |b| digit(b) || b == b':' || b == b'.')),
        Some(delimiter @ (b'-' | b'/' | b'.')) => *delimiter,
        _ => return (Kind::Number, first),
    };
    let second = &text[first + 1..];
    if !second.starts_with(|c: char| c.is_ascii_digit()) {
        return (Kind::Date, first + 1 + leading(second, |b| b.is_ascii_alphanumeric() || b == delimiter));
    }
    let end = first + 1 + leading(second, digit);
    match text.as_bytes().get(end) {
        Some(again) if *again == delimiter => (Kind::Date, end + leading(&text[end..], |b| digit(b) || b == delimiter)),
        _ => (if delimiter == b'.' { Kind::Number } else { Kind::Date }, end),
    }
}

/// Digits may follow a word of the grammar at once, as in `j2451187` or `3h20m`; other letters before digits begin a zone's
/// name.
fn letters(text: &str) -> (Kind, usize) {
    let end = leading(text, |b| b.is_ascii_alphabetic());
    let goes_on = match text.as_bytes().get(end) {
        Some(b'-' | b'/' | b'.') => true,
        Some(b'+' | b'0'..=b'9') => !is_keyword(&text[..end]),
        _ => false,
    };
    match goes_on {
        true => (Kind::Date, leading(text, |b| b.is_ascii_alphanumeric() || b"+-/_.:".contains(&b))),
        false => (Kind::Letters, end),
    }
}
