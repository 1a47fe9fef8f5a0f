//! Sets of characters: `[a-z]`, `\d`, `.`. Each is kept in the syntax of the `regex` crate, which looks for where a match
//! may begin, and as ranges, by which `search` follows it; so both agree on what a letter is.

use super::pattern::{escaped_character, invalid};
use proto::Error;
use regex_syntax::hir::{Class, HirKind};
use std::fmt::Write;
use std::sync::{Arc, LazyLock};

const BRACKETS: &str = "brackets [] not balanced";
const RANGE: &str = "invalid character range";

/// What a word is made of, for `\m` and its kin.
static WORD: LazyLock<Set> = LazyLock::new(|| Set::new("\\w".to_owned(), false).expect("it is a set"));

#[derive(Debug, Clone)]
pub struct Set {
    pub source: String,
    /// Characters below 128, by bit.
    ascii: u128,
    ranges: Arc<[(char, char)]>,
}

impl Set {
    fn new(source: String, ignore_case: bool) -> Result<Set, Error> {
        let mut parser = regex_syntax::ParserBuilder::new().case_insensitive(ignore_case).build();
        let ranges: Vec<(char, char)> = match parser.parse(&source).map(|hir| hir.into_kind()) {
            Ok(HirKind::Class(Class::Unicode(class))) => {
                class.iter().map(|range| (range.start(), range.end())).collect()
            }
            // A set of one character.
            Ok(HirKind::Literal(literal)) => {
                std::str::from_utf8(&literal.0).unwrap_or_default().chars().map(|c| (c, c)).collect()
            }
            Ok(_) => Vec::new(),
            Err(_) => return Err(invalid(RANGE)),
        };
        let mut set = Set { source, ascii: 0, ranges: ranges.into() };
        set.ascii = (0..128_u8).filter(|byte| set.has(char::from(*byte))).fold(0, |bits, byte| bits | 1 << byte);
        Ok(set)
    }

    pub fn ranges_bytes(&self) -> usize {
        size_of_val(&*self.ranges)
    }

    fn has(&self, c: char) -> bool {
        let after = self.ranges.partition_point(|(first, _)| *first <= c);
        after > 0 && c <= self.ranges[after - 1].1
    }

    /// Whether it has every character.
    pub fn is_full(&self) -> bool {
        *self.ranges == [(char::MIN, char::MAX)]
    }

    pub fn contains(&self, c: char) -> bool {
        match c.is_ascii() {
            true => self.ascii >> (c as u32) & 1 == 1,
            false => self.has(c),
        }
    }
}

pub fn is_word(c: char) -> bool {
    WORD.contains(c)
}

/// A letter or a decimal digit of any script. Unlike for `char::is_alphanumeric`, `²` and `½` are neither.
pub fn is_alphanumeric(c: char) -> bool {
    c.is_alphabetic() || (c.is_numeric() && is_word(c))
}

/// Makes the sets of one pattern.
#[derive(Debug, Clone, Copy)]
pub struct Sets {
    pub ignore_case: bool,
    /// `.` and `[^…]` do not match a newline.
    pub newline_ends: bool,
}

/// As a member of a set.
fn quoted(c: char, source: &mut String) {
    let _ = write!(source, "\\x{{{:x}}}", c as u32);
}

/// A class by the name it has in brackets.
fn named(name: &str) -> Option<&'static str> {
    Some(match name {
        "alnum" => "\\p{Alphabetic}\\p{N}",
        "alpha" => "\\p{Alphabetic}",
        "ascii" => "\\x00-\\x7f",
        "blank" => "\\t\\x20",
        "cntrl" => "\\p{Cc}",
        "digit" => "0-9",
        "graph" => "\\p{L}\\p{M}\\p{N}\\p{P}\\p{S}",
        "lower" => "\\p{Lowercase}",
        "print" => "\\p{L}\\p{M}\\p{N}\\p{P}\\p{S}\\p{Zs}",
        "punct" => "\\p{P}\\p{S}",
        "space" => {
            "\\t-\\r\\x20\\x{85}\\x{1680}\\x{2000}-\\x{2006}\\x{2008}-\\x{200a}\\x{2028}\\x{2029}\\x{205f}\\x{3000}"
        }
        "upper" => "\\p{Uppercase}",
        "word" => "\\w",
        "xdigit" => "0-9A-Fa-f",
        _ => return None,
    })
}

impl Sets {
    pub fn character(self, c: char) -> Result<Set, Error> {
        let mut source = String::new();
        quoted(c, &mut source);
        Set::new(source, self.ignore_case)
    }

    pub fn any(self) -> Result<Set, Error> {
        Set::new(if self.newline_ends { "[^\\n]" } else { "[\\x00-\\x{10ffff}]" }.to_owned(), false)
    }

    /// `\d` and its kin.
    pub fn shorthand(self, letter: char) -> Result<Option<Set>, Error> {
        let name = match letter.to_ascii_lowercase() {
            'd' => "digit",
            's' => "space",
            'w' => "word",
            _ => return Ok(None),
        };
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        Set::new(format!("[{negation}{}]", named(name).unwrap_or_default()), false).map(Some)
    }

    /// Behind the opening bracket; leaves `rest` behind the closing one.
    pub fn bracket(self, rest: &mut &str) -> Result<Set, Error> {
        let (negated, mut body) = match rest.strip_prefix('^') {
            Some(body) => (true, body),
            None => (false, *rest),
        };
        let mut members = String::new();
        let mut first = true;
        while first || !body.starts_with(']') {
            first = false;
            match member(&mut body)? {
                Member::Class(class) => members.push_str(&class),
                Member::Character(from) => {
                    let is_range = body.starts_with('-') && !body.starts_with("-]");
                    quoted(from, &mut members);
                    if is_range {
                        body = &body[1..];
                        let Member::Character(to) = member(&mut body)? else { return Err(invalid(RANGE)) };
                        if to < from {
                            return Err(invalid(RANGE));
                        }
                        members.push('-');
                        quoted(to, &mut members);
                    }
                }
            }
        }
        *rest = &body[1..];
        let source = match negated {
            true if self.newline_ends => format!("[^{members}\\n]"),
            true => format!("[^{members}]"),
            false => format!("[{members}]"),
        };
        Set::new(source, self.ignore_case)
    }
}

enum Member {
    Character(char),
    Class(String),
}

fn member(body: &mut &str) -> Result<Member, Error> {
    if let Some(inner) = body.strip_prefix("[:") {
        let (name, rest) = inner.split_once(":]").ok_or_else(|| invalid(BRACKETS))?;
        *body = rest;
        let class = named(name).ok_or_else(|| invalid("invalid character class"))?;
        return Ok(Member::Class(class.to_owned()));
    }
    for (open, close) in [("[.", ".]"), ("[=", "=]")] {
        if let Some(inner) = body.strip_prefix(open) {
            let (element, rest) = inner.split_once(close).ok_or_else(|| invalid(BRACKETS))?;
            *body = rest;
            let mut characters = element.chars();
            return match (characters.next(), characters.next()) {
                (Some(c), None) => Ok(Member::Character(c)),
                _ => Err(invalid("invalid collating element")),
            };
        }
    }
    let c = body.chars().next().ok_or_else(|| invalid(BRACKETS))?;
    *body = &body[c.len_utf8()..];
    if c != '\\' {
        return Ok(Member::Character(c));
    }
    let letter = body.chars().next().ok_or_else(|| invalid(BRACKETS))?;
    let name = match letter {
        'd' | 'D' => "digit",
        's' | 'S' => "space",
        'w' | 'W' => "word",
        _ => return escaped_character(body).map(Member::Character),
    };
    *body = &body[1..];
    let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
    Ok(Member::Class(format!("[{negation}{}]", named(name).unwrap_or_default())))
}
