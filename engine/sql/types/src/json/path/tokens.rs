//! The words, numbers, texts and signs of a JSON path.

use crate::numeric::Numeric;
use proto::{Error, Result, SqlState};

#[derive(Debug, Clone, PartialEq)]
pub enum Token {
    Text(String),
    Number(Numeric),
    /// Not in quotes, so that it may be a word of the language.
    Word(String),
    Variable(String),
    Sign(&'static str),
}

const SIGNS: [&str; 32] = [
    "**", "&&", "||", "==", "!=", "<>", "<=", ">=", "<", ">", "!", "$", "@", "?", "(", ")", "[", "]", "{", "}", ".",
    ",", "*", "/", "%", "+", "-", "=", "&", "|", ":", "#",
];

pub fn syntax(found: &str) -> Error {
    let message = match found {
        "" => "syntax error at end of jsonpath input".to_owned(),
        found => format!("syntax error at or near \"{found}\" of jsonpath input"),
    };
    Error::new(SqlState::SYNTAX_ERROR, message)
}

/// # Errors
/// 42601 for an unfinished text, 22P05 for `\\u0000`.
pub fn tokens(text: &str) -> Result<Vec<Token>> {
    let (mut tokens, mut rest) = (Vec::new(), text);
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\n', '\r', '\x0c']);
        let Some(first) = rest.chars().next() else { return Ok(tokens) };
        if let Some(comment) = rest.strip_prefix("/*") {
            let end = comment.find("*/").ok_or_else(|| syntax(""))?;
            rest = &comment[end + 2..];
            continue;
        }
        let is_number = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
        if is_number(rest) || (first == '.' && is_number(&rest[1..])) {
            let length = number_length(rest);
            if rest[length..].starts_with(is_name) {
                let junk = &rest[..rest.ceil_char_boundary(length + 1)];
                return Err(Error::new(
                    SqlState::SYNTAX_ERROR,
                    format!("trailing junk after numeric literal at or near \"{junk}\" of jsonpath input"),
                ));
            }
            tokens.push(Token::Number(Numeric::parse(&rest[..length])?));
            rest = &rest[length..];
        } else if first == '"' {
            rest = &rest[1..];
            tokens.push(Token::Text(quoted(&mut rest)?));
        } else if first == '$' && rest[1..].starts_with('"') {
            rest = &rest[2..];
            tokens.push(Token::Variable(quoted(&mut rest)?));
        } else if first == '$' && rest[1..].starts_with(is_name) {
            rest = &rest[1..];
            tokens.push(Token::Variable(word(&mut rest)?));
        } else if let Some(sign) = SIGNS.iter().find(|sign| rest.starts_with(**sign)) {
            tokens.push(Token::Sign(sign));
            rest = &rest[sign.len()..];
        } else {
            tokens.push(Token::Word(word(&mut rest)?));
        }
    }
}

fn is_name(c: char) -> bool {
    c == '_' || c == '\\' || c.is_alphanumeric()
}

/// `1`, `1.5`, `.5`, `1.`, `1e-3`.
fn number_length(text: &str) -> usize {
    let digits = |from: usize| text[from..].bytes().take_while(u8::is_ascii_digit).count();
    let mut length = digits(0);
    if text[length..].starts_with('.')
        && !text[length + 1..].starts_with(|c: char| c == '.' || c == '*' || is_name(c) && !c.is_ascii_digit())
    {
        length += 1 + digits(length + 1);
    }
    if text[length..].starts_with(['e', 'E']) {
        let sign = usize::from(text[length + 1..].starts_with(['+', '-']));
        let exponent = digits(length + 1 + sign);
        if exponent > 0 {
            length += 1 + sign + exponent;
        }
    }
    length
}

fn word(rest: &mut &str) -> Result<String> {
    let mut word = String::new();
    while let Some(next) = rest.chars().next().filter(|c| is_name(*c)) {
        *rest = &rest[next.len_utf8()..];
        word.push(if next == '\\' { escaped(rest)? } else { next });
    }
    if word.is_empty() {
        return Err(syntax(&rest.chars().take(1).collect::<String>()));
    }
    Ok(word)
}

/// Behind the opening quote.
fn quoted(rest: &mut &str) -> Result<String> {
    let mut text = String::new();
    loop {
        let next = rest.chars().next().ok_or_else(|| syntax(""))?;
        *rest = &rest[next.len_utf8()..];
        match next {
            '"' => return Ok(text),
            '\\' => text.push(escaped(rest)?),
            other => text.push(other),
        }
    }
}

/// Behind a backslash.
fn escaped(rest: &mut &str) -> Result<char> {
    let invalid = || Error::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape sequence of jsonpath input");
    let mut next = || {
        let next = rest.chars().next().ok_or_else(|| syntax(""))?;
        *rest = &rest[next.len_utf8()..];
        Ok::<char, Error>(next)
    };
    let code = |digits: &str| u32::from_str_radix(digits, 16).map_err(|_| invalid());
    let first = match next()? {
        'b' => return Ok('\x08'),
        'f' => return Ok('\x0c'),
        'n' => return Ok('\n'),
        'r' => return Ok('\r'),
        't' => return Ok('\t'),
        'v' => return Ok('\x0b'),
        'x' => code(&[next()?, next()?].iter().collect::<String>())?,
        'u' => match next()? {
            '{' => {
                let mut digits = String::new();
                loop {
                    match next()? {
                        '}' => break code(&digits)?,
                        digit if digits.len() < 6 => digits.push(digit),
                        _ => return Err(invalid()),
                    }
                }
            }
            digit => code(&[digit, next()?, next()?, next()?].iter().collect::<String>())?,
        },
        other => return Ok(other),
    };
    let found = match first {
        0 => {
            let text = "unsupported Unicode escape sequence";
            return Err(
                Error::new(SqlState::UNTRANSLATABLE_CHARACTER, text).detail("\\u0000 cannot be converted to text.")
            );
        }
        0xd800..=0xdbff => {
            if (next()?, next()?) != ('\\', 'u') {
                return Err(invalid());
            }
            let second = code(&[next()?, next()?, next()?, next()?].iter().collect::<String>())?;
            match second {
                0xdc00..=0xdfff => 0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00),
                _ => return Err(invalid()),
            }
        }
        other => other,
    };
    char::from_u32(found).ok_or_else(invalid)
}
