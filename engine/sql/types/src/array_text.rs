//! The text of arrays: `{1,2,NULL,"a b"}`, `{{1,2},{3,4}}`. Explicit bounds, as in `[1:2]={1,2}`, must begin with 1.

use super::PgType;
use super::plain::{is_space, trim};
use proto::budget::{ARRAYS, Charge};
use proto::{Error, Result, SqlState};

/// One element: its text without quotes and escapes, or NULL.
pub type Element = Option<String>;

/// As in PostgreSQL.
pub const DIMENSIONS_MAX: usize = 6;

/// What an element takes beside its text while its array is read.
const ELEMENT_BYTES: usize = 40;
/// The elements of a shorter array are not counted.
const UNCOUNTED_BYTES_MAX: usize = 64 << 10;

/// Counts the memory for the elements of an array whose text or binary form has this size.
///
/// # Errors
/// Those of [`ARRAYS`].
pub(super) fn charge_elements(bytes: usize, count: impl FnOnce() -> usize) -> Result<Charge> {
    ARRAYS.charge(if bytes > UNCOUNTED_BYTES_MAX { count().min(bytes) * ELEMENT_BYTES } else { 0 })
}

/// How many elements a well-formed literal has at most.
fn elements_count(text: &str, delimiter: u8) -> usize {
    let (mut bytes, mut is_quoted, mut count) = (text.bytes(), false, 1);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            _ if byte == delimiter && !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

/// The elements of an array of one dimension.
///
/// # Errors
/// 22P02 for a malformed literal, 0A000 for what has more.
pub fn split_array(text: &str, ty: &PgType) -> Result<Vec<Element>> {
    match split_nested(text, ty.delimiter())? {
        (lengths, _) if lengths.len() > 1 => Err(other_dimensions(lengths.len(), 1)),
        (_, elements) => Ok(elements),
    }
}

pub fn other_dimensions(given: usize, declared: usize) -> Error {
    Error::unsupported(format!("an array of {given} dimensions where {declared} are declared"))
        .hint("A column or parameter takes arrays of as many dimensions as its type has brackets: integer[][].")
}

/// The length of each dimension, none for an empty array, and all elements in their order.
pub(super) fn split_nested(text: &str, delimiter: u8) -> Result<(Vec<usize>, Vec<Element>)> {
    let malformed = |detail: &str| {
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("malformed array literal: \"{text}\"")).detail(detail)
    };
    let body = text.trim_start_matches(is_space);
    if body.starts_with('[') {
        let (bounds, rest) = split_bounds(body).ok_or_else(|| malformed("Array dimensions are not [m:n]=."))?;
        if bounds.iter().any(|(lower, upper)| upper < lower) {
            return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "upper bound cannot be less than lower bound"));
        }
        let (lengths, elements) = split_nested(rest, delimiter)?;
        let declared = bounds.iter().map(|(lower, upper)| upper.abs_diff(*lower) as usize + 1);
        if !declared.eq(lengths.iter().copied()) {
            return Err(malformed("Specified array dimensions do not match array contents."));
        }
        if bounds.iter().any(|(lower, _)| *lower != 1) {
            return Err(Error::unsupported("an array whose subscripts do not begin with 1")
                .hint("Leave the lower bounds out, and add the offset to the subscripts."));
        }
        return Ok((lengths, elements));
    }
    let _memory = charge_elements(body.len(), || elements_count(body, delimiter))?;
    let mut reader = Reader { rest: body, delimiter, lengths: vec![None; dimensions_of(body)], elements: Vec::new() };
    match reader.lengths.len() {
        0 => return Err(malformed("Array value must start with \"{\" or dimension information.")),
        count if count > DIMENSIONS_MAX => {
            let message = format!(
                "number of array dimensions ({}) exceeds the maximum allowed ({DIMENSIONS_MAX})",
                DIMENSIONS_MAX + 1
            );
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        _ => reader.list(0).map_err(malformed)?,
    }
    if !trim(reader.rest).is_empty() {
        return Err(malformed("Junk after closing right brace."));
    }
    let lengths = reader.lengths.into_iter().flatten().filter(|_| !reader.elements.is_empty()).collect();
    Ok((lengths, reader.elements))
}

/// The lower and upper bounds in `[1:2][3]={…}`, and the text from the brace on.
fn split_bounds(text: &str) -> Option<(Vec<(i32, i32)>, &str)> {
    let pair = |part: &str| -> Option<(i32, i32)> {
        let inner = trim(part).strip_prefix('[')?.strip_suffix(']')?;
        let (lower, upper) = inner.split_once(':').unwrap_or(("1", inner));
        Some((lower.parse().ok()?, upper.parse().ok()?))
    };
    let (bounds, rest) = text.split_once('=')?;
    let bounds = trim(bounds).split_inclusive(']').map(pair).collect::<Option<Vec<_>>>()?;
    let rest = rest.trim_start_matches(is_space);
    rest.starts_with('{').then_some((bounds, rest))
}

/// How many braces a literal begins with, behind its bounds.
pub fn dimensions_of(text: &str) -> usize {
    let text = split_bounds(text).map_or(text, |(_, rest)| rest);
    text.chars().take_while(|c| *c == '{' || is_space(*c)).filter(|c| *c == '{').count()
}

struct Reader<'a> {
    rest: &'a str,
    delimiter: u8,
    /// Known once the first list of a dimension has ended.
    lengths: Vec<Option<usize>>,
    elements: Vec<Element>,
}

impl Reader<'_> {
    /// From its opening brace to behind its closing one. An error is PostgreSQL's detail.
    fn list(&mut self, dimension: usize) -> Result<(), &'static str> {
        const END: &str = "Unexpected end of input.";
        let (has_lists, mut count) = (dimension + 1 < self.lengths.len(), 0);
        loop {
            self.rest = self.rest[1..].trim_start_matches(is_space);
            match self.rest.as_bytes().first().ok_or(END)? {
                b'{' if has_lists => self.list(dimension + 1)?,
                b'{' => return Err("Unexpected \"{\" character."),
                b'}' if count == 0 => break,
                b'}' => return Err("Unexpected \"}\" character."),
                first if *first == self.delimiter => return Err("Unexpected \",\" character."),
                _ if has_lists => return Err("Unexpected array element."),
                first => {
                    let in_quotes = || quoted(&self.rest[1..]).map(|(element, tail)| (Some(element), tail));
                    let (element, tail) =
                        if *first == b'"' { in_quotes() } else { bare(self.rest, self.delimiter) }.ok_or(END)?;
                    self.elements.push(element);
                    self.rest = tail;
                }
            }
            count += 1;
            self.rest = self.rest.trim_start_matches(is_space);
            match self.rest.as_bytes().first().ok_or(END)? {
                next if *next == self.delimiter => {}
                b'}' => break,
                b'{' => return Err("Unexpected \"{\" character."),
                _ => return Err("Unexpected array element."),
            }
        }
        self.rest = &self.rest[1..];
        match *self.lengths[dimension].get_or_insert(count) == count {
            true => Ok(()),
            false => Err("Multidimensional arrays must have sub-arrays with matching dimensions."),
        }
    }
}

/// Reads to the closing quote; `None` when there is none.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut element = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Some((element, &text[at + 1..])),
            '\\' => element.push(chars.next()?.1),
            c => element.push(c),
        }
    }
    None
}

/// Reads to the next delimiter, `}`, `{` or `"`; blanks at the end do not belong to the element.
fn bare(text: &str, delimiter: u8) -> Option<(Element, &str)> {
    let mut element = String::new();
    let mut escaped_end = 0;
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            _ if c == char::from(delimiter) || matches!(c, '}' | '{' | '"') => {
                let kept = element.trim_end_matches(is_space).len().max(escaped_end);
                element.truncate(kept);
                let is_null = escaped_end == 0 && element.eq_ignore_ascii_case("null");
                return Some(((!is_null).then_some(element), &text[at..]));
            }
            '\\' => {
                element.push(chars.next()?.1);
                escaped_end = element.len();
            }
            c => element.push(c),
        }
    }
    None
}

/// Appends an element's text, in quotes where it would otherwise be read as something else.
pub(super) fn write_element(element: &[u8], out: &mut Vec<u8>) {
    let special = |b: &u8| matches!(b, b'"' | b'\\' | b'{' | b'}' | b',' | b' ' | b'\t'..=b'\r');
    if !element.is_empty() && !element.eq_ignore_ascii_case(b"null") && !element.iter().any(special) {
        return out.extend_from_slice(element);
    }
    out.push(b'"');
    for byte in element {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(*byte);
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        let mut out = Vec::new();
        for element in split_array(text, &PgType::Text).unwrap() {
            match element {
                Some(element) => write_element(element.as_bytes(), &mut out),
                None => out.extend_from_slice(b"NULL"),
            }
            out.push(b',');
        }
        out.pop();
        format!("{{{}}}", String::from_utf8(out).unwrap())
    }

    /// Right-hand sides printed by PostgreSQL 15 for `text[]`.
    #[test]
    fn elements_are_read_and_quoted_as_postgres_does() {
        let cases = [
            ("{1,2,NULL,\"a b\"}", "{1,2,NULL,\"a b\"}"),
            ("{ 1 , \"NULL\", null , a b }", "{1,\"NULL\",NULL,\"a b\"}"),
            ("{}", "{}"),
            (r#"{"a\"b","c\\d"}"#, r#"{"a\"b","c\\d"}"#),
        ];
        for (text, result) in cases {
            assert_eq!(shown(text), result, "{text}");
        }
    }

    #[test]
    fn errors_are_postgres_ones() {
        let cases = [
            ("{1,2", "Unexpected end of input."),
            ("1,2", "Array value must start with \"{\" or dimension information."),
            ("{1,,2}", "Unexpected \",\" character."),
            ("{1}x", "Junk after closing right brace."),
            ("{1,\"a\"b}", "Unexpected array element."),
        ];
        for (text, detail) in cases {
            let error = split_array(text, &PgType::Text).unwrap_err();
            assert_eq!(error.message, format!("malformed array literal: \"{text}\""));
            assert_eq!(error.detail.as_deref(), Some(detail));
        }
        assert_eq!(split_array("{{1}}", &PgType::Text).unwrap_err().code, SqlState::FEATURE_NOT_SUPPORTED);
    }
}
