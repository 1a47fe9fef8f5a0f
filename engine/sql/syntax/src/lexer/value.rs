//! What a token stands for: its text without quotes and escapes.

use super::{Kind, Token, after_blanks, after_quotes, dollar_tag, unicode_parts};
use proto::{Error, Result, SqlState};

impl<'a> Token<'a> {
    /// A number without its suffix.
    #[inline]
    pub(crate) fn digits(&self) -> String {
        match super::prefixed_integer(self.text.as_bytes()) {
            Some((value, _)) => value.to_string(),
            None if self.text.contains('_') => self.text.replace(['_', 'L'], ""),
            None => self.text.trim_end_matches('L').to_owned(),
        }
    }

    /// The content of a string or a quoted name, a word in lower case, or the text of any other token.
    ///
    /// # Errors
    /// For an escape that stands for no character, or for NUL.
    pub fn value(&self) -> Result<String> {
        match self.kind {
            Kind::Word => Ok(self.text.to_ascii_lowercase()),
            Kind::QuotedName if self.text.starts_with('"') => {
                Ok(self.text[1..self.text.len() - 1].replace("\"\"", "\""))
            }
            Kind::QuotedName | Kind::String | Kind::NationalString => {
                unquoted(self.text).map_err(|error| error.location(self.start))
            }
            Kind::Number => Ok(self.digits()),
            _ => Ok(self.text.to_owned()),
        }
    }
}

fn unquoted(text: &str) -> Result<String> {
    let (bytes, prefix) = (text.as_bytes(), text.as_bytes()[0].to_ascii_uppercase());
    let mut start = match prefix {
        b'$' if let Some(tag) = dollar_tag(text) => return Ok(text[tag.len()..text.len() - tag.len()].to_owned()),
        b'\'' if memchr::memchr(b'\'', &bytes[1..]) == Some(text.len() - 2) => {
            return Ok(text[1..text.len() - 1].to_owned());
        }
        b'\'' => 0,
        b'U' => 2,
        _ => 1,
    };
    let (length, escape) = if prefix == b'U' { unicode_escape(text)? } else { (text.len(), b'\\') };
    let (quote, mut value) = (bytes[start], Vec::with_capacity(length));
    while start < length {
        let end = after_quotes(bytes, start, prefix == b'E').expect("the lexer has found the end");
        let mut rest = &bytes[start + 1..end - 1];
        while let Some(&byte) = rest.split_off_first() {
            match (byte == escape, prefix) {
                _ if byte == quote => value.extend(rest.split_off_first()),
                (true, b'E') if !matches!(rest, [b'u' | b'U', ..]) => value.push(escaped_byte(&mut rest)),
                (true, b'U') if rest.starts_with(&[escape]) => value.extend(rest.split_off_first()),
                (true, b'E' | b'U') => {
                    value.extend(character(&mut rest, prefix, escape)?.encode_utf8(&mut [0; 4]).bytes())
                }
                _ => value.push(byte),
            }
        }
        start = after_blanks(bytes, end);
    }
    let wrong = match String::from_utf8(value) {
        Ok(value) if prefix == b'E' && value.contains('\0') => 0,
        Ok(value) => return Ok(value),
        Err(error) => error.as_bytes()[error.utf8_error().valid_up_to()],
    };
    Err(Error::new(
        SqlState::CHARACTER_NOT_IN_REPERTOIRE,
        format!("invalid byte sequence for encoding \"UTF8\": {wrong:#04x}"),
    ))
}

/// The length of `U&'…'` without its UESCAPE, and the character that begins its escapes.
fn unicode_escape(text: &str) -> Result<(usize, u8)> {
    let (length, given) = unicode_parts(text).expect("the lexer has found the end");
    let Some(given) = given else { return Ok((length, b'\\')) };
    match *given.value()?.as_bytes() {
        [byte] if byte.is_ascii_graphic() && !byte.is_ascii_hexdigit() && !b"+'\"".contains(&byte) => {
            Ok((length, byte))
        }
        _ => Err(Error::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape character")),
    }
}

/// Reads what follows a backslash in `E'…'`.
fn escaped_byte(rest: &mut &[u8]) -> u8 {
    if let (code, 1..) = digits(rest, 8, 3) {
        return code as u8;
    }
    match *rest.split_off_first().expect("a backslash does not end the string") {
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'x' if rest.first().is_some_and(u8::is_ascii_hexdigit) => digits(rest, 16, 2).0 as u8,
        other => other,
    }
}

/// Reads the Unicode escape after the character `escape`, or the two that make a surrogate pair.
fn character(rest: &mut &[u8], prefix: u8, escape: u8) -> Result<char> {
    let invalid = |what: &str| Error::new(SqlState::SYNTAX_ERROR, format!("invalid Unicode {what}"));
    let first = code_point(rest, prefix).ok_or_else(|| invalid("escape"))?;
    if !(0xd800..0xe000).contains(&first) {
        return char::from_u32(first).filter(|found| *found != '\0').ok_or_else(|| invalid("escape value"));
    }
    let second = rest.split_off_first().filter(|next| **next == escape).and_then(|_| code_point(rest, prefix));
    let pair = second.and_then(|second| char::decode_utf16([first as u16, second.try_into().ok()?]).next()?.ok());
    pair.ok_or_else(|| invalid("surrogate pair"))
}

fn code_point(rest: &mut &[u8], prefix: u8) -> Option<u32> {
    let (skipped, length) = match (prefix, rest.first()?) {
        (b'E', b'u') => (1, 4),
        (b'E', b'U') => (1, 8),
        (b'E', _) => return None,
        (_, b'+') => (1, 6),
        _ => (0, 4),
    };
    *rest = &rest[skipped..];
    let (code, count) = digits(rest, 16, length);
    (count == length).then_some(code)
}

/// Reads up to `count_max` digits. Returns their value and their number.
fn digits(rest: &mut &[u8], radix: u32, count_max: usize) -> (u32, usize) {
    let found = rest.iter().take(count_max).map_while(|byte| char::from(*byte).to_digit(radix));
    let (value, count) = found.fold((0, 0), |(value, count), digit| (value * radix + digit, count + 1));
    *rest = &rest[count..];
    (value, count)
}

#[cfg(test)]
mod tests {
    use crate::lexer::Lexer;

    #[test]
    fn strings_have_the_values_that_postgres_gives_them() {
        for (sql, expected) in [
            ("'a''b' -- '\n '\\n'", Ok("a'b\\n")),
            ("E'\\x41\\101\\xg'\n'\\t\\'\\é'", Ok("AAxg\t'é")),
            (r"E'\303\251\u00e9\ud83d\ude00'", Ok("éé😀")),
            (r"U&'\00e9\+01F600\\'", Ok("é😀\\")),
            (r#"U&"D\0061""'""#, Ok("Da\"'")),
            (r"U&'!d83d!de00!!\' /**/ UESCAPE E'!'", Ok("😀!\\")),
            ("U&'' UESCAPE 'a'", Err("invalid Unicode escape character")),
            ("$a$'$$\\$a$", Ok("'$$\\")),
            (r"E'\0'", Err("invalid byte sequence for encoding \"UTF8\": 0x00")),
            (r"E'\xff'", Err("invalid byte sequence for encoding \"UTF8\": 0xff")),
            (r"U&'\0000'", Err("invalid Unicode escape value")),
            (r"U&'\12'", Err("invalid Unicode escape")),
            (r"U&'\d83dx'", Err("invalid Unicode surrogate pair")),
        ] {
            let value = Lexer::new(sql).next().unwrap().value();
            assert_eq!(value.as_deref().map_err(|error| error.message.as_str()), expected, "{sql}");
        }
    }
}
