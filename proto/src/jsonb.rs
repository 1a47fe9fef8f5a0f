//! Finds values in the text of a `jsonb` without parsing it. Values that are not wanted are skipped by their quotes and brackets,
//! and what is found is a slice of the document.
//!
//! The text must be valid JSON, which input has checked. Any other text gives an arbitrary answer, but never a panic.

use std::borrow::Cow;

/// `document -> name`. The search ends at the first such member, because the names of a `jsonb` are unique.
pub fn member<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    members(document).next_named(name)
}

/// `document -> index`. An index below zero counts from the end.
pub fn element(document: &str, index: i64) -> Option<&str> {
    let index = if index < 0 { index + elements(document).count() as i64 } else { index };
    elements(document).nth(usize::try_from(index).ok()?)
}

/// `document #> path`. A step is an index where it meets an array.
pub fn at_path<'a>(document: &'a str, path: &[&str]) -> Option<&'a str> {
    path.iter().try_fold(document.trim_ascii(), |value, step| match value.starts_with('[') {
        true => element(value, step.parse().ok()?),
        false => member(value, step),
    })
}

/// A value as `->>` gives it: a string without its quotes, `None` for `null`, and anything else as it is written.
#[inline]
pub fn text(value: &str) -> Option<Cow<'_, str>> {
    match value.as_bytes() {
        [b'"', .., b'"'] => Some(unescaped(&value[1..value.len() - 1])),
        b"null" => None,
        _ => Some(Cow::Borrowed(value)),
    }
}

/// The text that is meant by what stands between a string's quotes.
#[inline]
pub fn unescaped(written: &str) -> Cow<'_, str> {
    if !written.as_bytes().contains(&b'\\') {
        return Cow::Borrowed(written);
    }
    serde_json::from_str::<String>(&format!("\"{written}\"")).map_or(Cow::Borrowed(written), Cow::Owned)
}

/// The members of an object. Other values have none.
#[inline]
pub fn members(document: &str) -> Members<'_> {
    Members(Cursor::inside(document, b'{'))
}

/// The elements of an array. Other values have none.
pub fn elements(document: &str) -> impl Iterator<Item = &str> {
    let mut cursor = Cursor::inside(document, b'[');
    std::iter::from_fn(move || document.get(cursor.skip_value()?..cursor.at))
}

/// Yields each member's name, as it is written between its quotes, and its value.
pub struct Members<'a>(Cursor<'a>);

impl<'a> Members<'a> {
    /// Advances past the next member of this name, and returns its value.
    pub fn next_named(&mut self, name: &str) -> Option<&'a str> {
        let (document, cursor) = (self.0.document, &mut self.0);
        loop {
            let (start, has_escapes) = cursor.skip_name()?;
            let written = start..cursor.at - 1;
            let is_wanted = match has_escapes {
                true => unescaped(document.get(written)?) == name,
                false => document.as_bytes().get(written)? == name.as_bytes(),
            };
            let start = cursor.skip_value()?;
            if is_wanted {
                return document.get(start..cursor.at);
            }
        }
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        let (document, cursor) = (self.0.document, &mut self.0);
        let name = document.get(cursor.skip_name()?.0..cursor.at - 1)?;
        Some((name, document.get(cursor.skip_value()?..cursor.at)?))
    }
}

/// A position between two tokens.
struct Cursor<'a> {
    document: &'a str,
    at: usize,
}

impl<'a> Cursor<'a> {
    /// After the opening bracket, or at the end if the document does not begin with it.
    #[inline]
    fn inside(document: &'a str, bracket: u8) -> Cursor<'a> {
        let mut cursor = Cursor { document, at: 0 };
        cursor.at = if cursor.peek() == Some(bracket) { cursor.at + 1 } else { document.len() };
        cursor
    }

    /// Skips blanks and separators, and returns the first byte of the next token.
    #[inline(always)]
    fn peek(&mut self) -> Option<u8> {
        let bytes = self.document.as_bytes();
        if matches!(bytes.get(self.at..self.at + 2), Some([b',' | b':', b' '])) {
            self.at += 2;
        }
        loop {
            match *bytes.get(self.at)? {
                0..=b' ' | b',' | b':' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Returns where the name's text starts and whether it has escapes; `None` at the end of the object.
    #[inline(always)]
    fn skip_name(&mut self) -> Option<(usize, bool)> {
        self.peek().filter(|byte| *byte == b'"')?;
        Some((self.at + 1, self.skip_string()?))
    }

    /// Returns where the value starts; `None` at the end of the array.
    #[inline(always)]
    fn skip_value(&mut self) -> Option<usize> {
        let (first, start) = (self.peek()?, self.at);
        match first {
            b'"' => _ = self.skip_string()?,
            b'{' | b'[' => self.skip_container()?,
            b'}' | b']' => return None,
            _ => {
                let rest = &self.document.as_bytes()[start..];
                self.at += rest.iter().position(|byte| matches!(byte, 0..=b' ' | b',' | b'}' | b']'))?;
            }
        }
        Some(start)
    }

    /// From an opening quote. Returns whether the string has escapes.
    #[inline(always)]
    fn skip_string(&mut self) -> Option<bool> {
        let (bytes, mut at, mut has_escapes) = (self.document.as_bytes(), self.at + 1, false);
        loop {
            at = quote_or_backslash(bytes, at)?;
            if bytes[at] == b'"' {
                self.at = at + 1;
                return Some(has_escapes);
            }
            (at, has_escapes) = (at + 2, true);
        }
    }

    /// From an opening bracket.
    #[inline(always)]
    fn skip_container(&mut self) -> Option<()> {
        let mut depth = 0_usize;
        loop {
            match *self.document.as_bytes().get(self.at)? {
                b'"' => {
                    self.skip_string()?;
                    continue;
                }
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                _ => {}
            }
            self.at += 1;
            if depth == 0 {
                return Some(());
            }
        }
    }
}

/// Looks at eight bytes at a time. Most strings are too short to pay for a call of `memchr`.
#[inline(always)]
fn quote_or_backslash(bytes: &[u8], mut at: usize) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    while let Some(word) = bytes.get(at..)?.first_chunk::<8>() {
        // The lowest bit that is set marks the first such byte.
        let marks = |byte: u8| {
            let zeroed = u64::from_le_bytes(*word) ^ (ONES * u64::from(byte));
            zeroed.wrapping_sub(ONES) & !zeroed & (ONES << 7)
        };
        match marks(b'"') | marks(b'\\') {
            0 => at += 8,
            found => return Some(at + found.trailing_zeros() as usize / 8),
        }
    }
    Some(at + bytes[at..].iter().position(|byte| matches!(byte, b'"' | b'\\'))?)
}
