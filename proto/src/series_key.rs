//! The labels in the key of a Prometheus series, read in place.
//!
//! A key is the metric's name and a JSON object without spaces, sorted by name and without empty values:
//! `up{"instance":"a:9100","job":"node"}`. Any other text in the column is an *opaque* key, which SQL or line protocol has written.

use std::borrow::Cow;

pub type Pair<'a> = (Cow<'a, str>, Cow<'a, str>);

/// The members of a JSON object of strings. It ends early where the text has another form.
pub struct Members<'a> {
    /// What follows the last member that was read.
    pub rest: &'a str,
    is_first: bool,
    /// A space follows each comma and colon, as in `jsonb`.
    is_spaced: bool,
}

impl<'a> Members<'a> {
    /// Also returns the metric's name. `None` for a key that is opaque at first sight.
    pub fn of_key(key: &'a str) -> Option<(&'a str, Members<'a>)> {
        let brace = memchr::memchr(b'{', key.as_bytes())?;
        let (metric, rest) = (&key[..brace], &key[brace + 1..]);
        (rest.starts_with('"') || rest == "}").then_some((metric, Members { rest, is_first: true, is_spaced: false }))
    }

    pub fn of_jsonb(labels: &'a str) -> Members<'a> {
        Members { rest: labels.strip_prefix('{').unwrap_or_default(), is_first: true, is_spaced: true }
    }

    /// Whether the whole object has been read.
    pub fn is_complete(&self) -> bool {
        self.rest == "}"
    }

    #[inline(always)]
    fn after(&self, separator: char, text: &'a str) -> Option<&'a str> {
        let text = text.strip_prefix(separator)?;
        if self.is_spaced { text.strip_prefix(' ') } else { Some(text) }
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = Pair<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Pair<'a>> {
        let (name, rest) = string(if self.is_first { self.rest } else { self.after(',', self.rest)? })?;
        let (value, rest) = string(self.after(':', rest)?)?;
        (self.rest, self.is_first) = (rest, false);
        Some((name, value))
    }
}

/// The JSON string at the start of a text, and what follows it.
#[inline(always)]
fn string(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let inner = text.strip_prefix('"')?;
    let end = quote_or_backslash(inner.as_bytes())?;
    if inner.as_bytes()[end] == b'"' { Some((Cow::Borrowed(&inner[..end]), &inner[end + 1..])) } else { escaped(text) }
}

/// Names and values are too short for a call of `memchr` to pay, so this tests eight bytes at a time.
#[inline(always)]
fn quote_or_backslash(bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // The lowest bit that this sets is in the first byte that is zero.
    let zeros = |word: u64| word.wrapping_sub(ONES) & !word & (ONES << 7);
    let (words, rest) = bytes.as_chunks::<8>();
    for (at, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found = zeros(word ^ (ONES * u64::from(b'"'))) | zeros(word ^ (ONES * u64::from(b'\\')));
        if found != 0 {
            return Some(8 * at + found.trailing_zeros() as usize / 8);
        }
    }
    Some(8 * words.len() + rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?)
}

#[cold]
fn escaped(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let first = strings.next()?.ok()?;
    Some((Cow::Owned(first), &text[strings.byte_offset()..]))
}
