//! Cuts SQL into tokens. The parser, PL/pgSQL, the shell, the statistics and the masking of passwords all use this lexer, so they
//! agree on where a string or a comment ends.
//!
//! The lexer allocates nothing and never fails. A token is a slice of the text, and `value` decodes it on demand. White space and
//! comments are skipped. Keywords are ordinary words; only the parser knows where a word is one.

mod boundary;
mod value;

pub use boundary::Boundary;

/// PostgreSQL cuts longer names, and refuses longer operators.
pub const NAME_BYTES_MAX: usize = 63;
/// The operators that take no left operand.
pub(crate) const PREFIX_OPERATORS: &[&str] = &["-", "+", "~", "@", "||/", "|/"];
/// PostgreSQL's operators that end like a prefix operator.
const INDIVISIBLE_OPERATORS: &[&str] =
    &["~~", "!~", "!~~", "#-", "@@", "@@@", "^@", "<@", "-|-", "?-", "@-@", "|/", "||/", "~<~", "~<=~", "~>~", "~>=~"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A keyword, or a name without quotes.
    Word,
    /// `"a"` or `U&"a"`
    QuotedName,
    /// `'a'`, `E'a'`, `U&'a'` or `$$a$$`, with its continuations on later lines and its UESCAPE.
    String,
    /// `N'a'`
    NationalString,
    /// `B'01'` or `X'1f'`
    BitString,
    /// It has no sign.
    Number,
    /// `$1`
    Parameter,
    Operator,
    /// `::`, `:=`, `=>`, `..`, or any other single character.
    Punctuation,
    /// A string, quoted name or comment that is still open at the end of the text.
    Unterminated,
    /// What the parser sees after the last token. The lexer does not return it.
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Token<'a> {
    pub kind: Kind,
    /// As it is written, with its quotes.
    pub text: &'a str,
    /// The number of bytes before it.
    pub start: usize,
}

impl Token<'_> {
    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Whether it is this keyword, in any case, or this symbol.
    #[inline]
    pub fn is(&self, wanted: &str) -> bool {
        self.text.eq_ignore_ascii_case(wanted)
    }

    pub fn is_any(&self, wanted: &[&str]) -> bool {
        wanted.iter().any(|wanted| self.is(wanted))
    }

    pub fn is_name(&self) -> bool {
        matches!(self.kind, Kind::Word | Kind::QuotedName)
    }

    /// A short text that leaves open what this unterminated token does. Whoever reads line by line puts it before the next line.
    pub fn opening(&self) -> String {
        match self.text.as_bytes() {
            bytes @ [b'/', ..] => "/* ".repeat(comment_length(bytes).err().unwrap_or(0)),
            [b'$', ..] => dollar_tag(self.text).unwrap_or_default().to_owned(),
            _ => self.text.split_inclusive(['\'', '"']).next().unwrap_or_default().to_owned(),
        }
    }
}

#[derive(Debug, Clone)]
pub struct Lexer<'a> {
    sql: &'a str,
    at: usize,
}

impl<'a> Lexer<'a> {
    pub fn new(sql: &'a str) -> Lexer<'a> {
        Lexer { sql, at: 0 }
    }

    /// Skips this comma or bracket if it comes next.
    #[inline]
    pub(crate) fn eat(&mut self, symbol: u8) -> bool {
        self.at = after_blanks(self.sql.as_bytes(), self.at);
        let is_next = self.sql.as_bytes().get(self.at) == Some(&symbol);
        self.at += usize::from(is_next);
        is_next
    }
}

impl<'a> Iterator for Lexer<'a> {
    type Item = Token<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Token<'a>> {
        let start = after_blanks(self.sql.as_bytes(), self.at);
        let rest = Some(&self.sql[start..]).filter(|rest| !rest.is_empty())?;
        let (kind, length) = first_token(rest).unwrap_or((Kind::Unterminated, rest.len()));
        self.at = start + length;
        Some(Token { kind, text: &rest[..length], start })
    }
}

/// The kind and the length of the token that the text begins with. `None` if it does not end.
#[inline(always)]
fn first_token(text: &str) -> Option<(Kind, usize)> {
    let bytes = text.as_bytes();
    Some(match bytes {
        [b',' | b'(' | b')', ..] => (Kind::Punctuation, 1),
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => (Kind::Number, number_length(bytes)),
        [b'\'', ..] => (Kind::String, after_string(bytes, 0, false)?),
        [b'e' | b'E', b'\'', ..] => (Kind::String, after_string(bytes, 1, true)?),
        [b'u' | b'U', b'&', b'\'' | b'"', ..] => unicode_token(text)?,
        [b'n' | b'N', b'\'', ..] => (Kind::NationalString, after_string(bytes, 1, false)?),
        [b'b' | b'B' | b'x' | b'X', b'\'', ..] => (Kind::BitString, after_string(bytes, 1, false)?),
        [b'"', ..] => (Kind::QuotedName, after_quotes(bytes, 0, false)?),
        [b'$', rest @ ..] => match (dollar_tag(text), rest) {
            (Some(tag), _) => (Kind::String, text[tag.len()..].find(tag)? + 2 * tag.len()),
            (None, [b'0'..=b'9', ..]) => (Kind::Parameter, after(bytes, 1, |byte| byte.is_ascii_digit())),
            (None, _) => (Kind::Punctuation, 1),
        },
        [b'/', b'*', ..] => return None,
        [b':', b':' | b'=', ..] | [b'=', b'>', ..] | [b'.', b'.', ..] => (Kind::Punctuation, 2),
        [first, ..] if is_in_word(*first) => (Kind::Word, after(bytes, 1, |byte| is_in_word(byte) || byte == b'$')),
        [first, ..] if is_in_operator(*first) => (Kind::Operator, operator_length(text)),
        _ => (Kind::Punctuation, 1),
    })
}

/// `U&'…'` or `U&"…"`.
fn unicode_token(text: &str) -> Option<(Kind, usize)> {
    let (end, escape) = unicode_parts(text)?;
    let length = escape.map_or(end, |escape| escape.end());
    Some((if text.as_bytes()[2] == b'"' { Kind::QuotedName } else { Kind::String }, length))
}

/// Where the quotes after `U&` end, and the string of the UESCAPE that may follow.
fn unicode_parts(text: &str) -> Option<(usize, Option<Token<'_>>)> {
    let bytes = text.as_bytes();
    let end = if bytes[2] == b'"' { after_quotes(bytes, 2, false)? } else { after_string(bytes, 2, false)? };
    let word = after_blanks(bytes, end);
    let word = word..after(bytes, word, |byte| is_in_word(byte) || byte == b'$');
    let at = after_blanks(bytes, word.end);
    let has_clause = text[word].eq_ignore_ascii_case("UESCAPE") && !text[at..].starts_with(['u', 'U']);
    let escape = if has_clause { Lexer { sql: text, at }.next() } else { None };
    Some((end, escape.filter(|token| token.kind == Kind::String)))
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

fn is_in_operator(byte: u8) -> bool {
    b"+-*/<>=~!@#%^&|`?".contains(&byte)
}

/// Where the bytes that `belongs` accepts end, from `at` on.
fn after(bytes: &[u8], mut at: usize, belongs: impl Fn(u8) -> bool) -> usize {
    while at < bytes.len() && belongs(bytes[at]) {
        at += 1;
    }
    at
}

/// Where white space and complete comments end.
#[inline(always)]
fn after_blanks(bytes: &[u8], mut at: usize) -> usize {
    loop {
        at = match &bytes[at..] {
            [b' ' | b'\t'..=b'\r', ..] => at + 1,
            [b'-', b'-', ..] => after(bytes, at, |byte| !matches!(byte, b'\n' | b'\r')),
            comment @ [b'/', b'*', ..] if let Ok(length) = comment_length(comment) => at + length,
            _ => return at,
        };
    }
}

/// Block comments nest. The error is the number of those that stay open.
fn comment_length(bytes: &[u8]) -> Result<usize, usize> {
    let (mut depth, mut at) = (1, 2);
    while depth > 0 {
        (depth, at) = match &bytes[at..] {
            [] => return Err(depth),
            [b'/', b'*', ..] => (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth - 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    Ok(at)
}

/// Where the quote at `start` is closed. A doubled quote does not close it.
fn after_quotes(bytes: &[u8], start: usize, has_escapes: bool) -> Option<usize> {
    let (quote, mut at) = (bytes[start], start + 1);
    loop {
        at += memchr::memchr2(quote, if has_escapes { b'\\' } else { quote }, bytes.get(at..)?)?;
        if bytes[at] == quote && bytes.get(at + 1) != Some(&quote) {
            return Some(at + 1);
        }
        at += 2;
    }
}

/// A string continues in one that begins a later line.
fn after_string(bytes: &[u8], mut start: usize, has_escapes: bool) -> Option<usize> {
    loop {
        let end = after_quotes(bytes, start, has_escapes)?;
        start = after_blanks(bytes, end);
        if bytes.get(start) != Some(&b'\'') || !bytes[end..start].contains(&b'\n') {
            return Some(end);
        }
    }
}

/// `$$` or `$name$`
fn dollar_tag(text: &str) -> Option<&str> {
    text.get(..=after(text.as_bytes(), 1, is_in_word)).filter(|tag| tag.ends_with('$'))
}

/// As extensions, `_` may stand between digits and `L` after them.
fn number_length(bytes: &[u8]) -> usize {
    if let Some((_, length)) = prefixed_integer(bytes) {
        return length;
    }
    let digits = |start: usize| {
        let mut at = after(bytes, start, |byte| byte.is_ascii_digit());
        while at > start && matches!(bytes[at..], [b'_', b'0'..=b'9', ..]) {
            at = after(bytes, at + 1, |byte| byte.is_ascii_digit());
        }
        at
    };
    let whole = digits(0);
    let fraction = match bytes[whole..] {
        [b'.', b'.', ..] => whole,
        [b'.', ..] => digits(whole + 1),
        _ => whole,
    };
    let end = match bytes[fraction..] {
        [b'e' | b'E', b'0'..=b'9', ..] => digits(fraction + 1),
        [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => digits(fraction + 2),
        _ => fraction,
    };
    end + usize::from(bytes.get(end) == Some(&b'L') && after(bytes, end, is_in_word) == end + 1)
}

/// Prefix operators at the end of a run of symbols belong to the operand. PostgreSQL reads `a>-1` that way, but not `a%-1`, because
/// its users can define an operator `%-`. A `*` stands alone, as in `t.*=u.*`.
fn operator_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let continues = |at: &usize| match bytes[*at..] {
        [] | [b'-', b'-', ..] | [b'/', b'*', ..] => false,
        [next, ..] => bytes[0] != b'*' && is_in_operator(next),
    };
    let mut operator = &text[..=(1..NAME_BYTES_MAX).take_while(continues).count()];
    while (2..NAME_BYTES_MAX).contains(&operator.len())
        && !INDIVISIBLE_OPERATORS.contains(&operator)
        && let Some(shorter) = PREFIX_OPERATORS.iter().find_map(|prefix| operator.strip_suffix(prefix))
    {
        operator = shorter;
    }
    operator.len()
}

/// The value and the length of `0x1F`, `0o17` or `0b1_0`.
fn prefixed_integer(bytes: &[u8]) -> Option<(u128, usize)> {
    let radix = match bytes {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => return None,
    };
    let end = after(bytes, 2, is_in_word);
    let digits = std::str::from_utf8(&bytes[2..end]).ok().filter(|it| !it.ends_with('_') && !it.contains("__"))?;
    Some((u128::from_str_radix(&digits.replace('_', ""), radix).ok()?, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_end_where_the_next_begins() {
        for (sql, expected) in [
            ("a>-1 b%-~2 c-|-d e#-f g<->h", "a > - 1 b % - ~ 2 c -|- d e #- f g <-> h"),
            ("1..2 1.e-3 .5 1_0 1e a$1 $1", "1 .. 2 1.e-3 .5 1_0 1 e a$1 $1"),
            ("a+/* /* ' */ */b||--'\rc", "a + b || c"),
            (r"'a\'E'\'''é'$é$$$$é$date'\'", r"'a\' E'\'''é' $é$$$$é$ date '\'"),
            (
                r#"u&"a"u&"\0061"U&"a"U&''uescape'!'U&''uescape,"#,
                r#"u&"a" u&"\0061" U&"a" U&''uescape'!' U&'' uescape ,"#,
            ),
            ("x::y:=z=>-t.*=u[1:2]", "x :: y := z => - t . * = u [ 1 : 2 ]"),
        ] {
            assert_eq!(Lexer::new(sql).map(|token| token.text).collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn what_stays_open_is_one_token() {
        for (sql, opening) in [("'a''", "'"), (r"e'\", "e'"), ("\"'", "\""), ("$a$ $$", "$a$"), ("/*/*/**/", "/* /* ")]
        {
            let token = Lexer::new(sql).next().unwrap();
            assert_eq!((token.kind, token.text, token.opening().as_str()), (Kind::Unterminated, sql, opening));
        }
    }
}
