//! Brings simple JSON into the order and spacing of `jsonb` in one pass, without building a tree.
//!
//! A text is simple if its strings and numbers are already written as `jsonb` prints them, and its names are unique and have no
//! escapes. All other texts, the invalid ones included, are left to the parser.

use std::ops::Range;

/// Members that are out of order are moved once for each object around them.
const DEPTH_MAX: usize = 16;
/// Far below what `numeric` can hold.
const NUMBER_BYTES_MAX: usize = 100;

/// The text that `jsonb` prints; `None` if `text` is not simple.
pub(super) fn normalized(text: &str) -> Option<String> {
    let out = String::with_capacity(text.len() + text.len().min(1024) * 2);
    let mut normalizer = Normalizer { text, at: 0, out, members: Vec::with_capacity(16) };
    normalizer.value(0)?;
    normalizer.peek().is_none().then_some(normalizer.out)
}

struct Normalizer<'a> {
    text: &'a str,
    at: usize,
    out: String,
    /// The members of all open objects: their names, and where they are in `out`.
    members: Vec<(&'a str, Range<usize>)>,
}

impl<'a> Normalizer<'a> {
    /// The next byte that is no blank.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Skips `byte` if it comes next.
    #[inline]
    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    #[inline]
    fn copy(&mut self, length: usize) -> &'a str {
        let token = &self.text[self.at..self.at + length];
        self.out.push_str(token);
        self.at += length;
        token
    }

    fn value(&mut self, depth: usize) -> Option<()> {
        self.peek()?;
        let length = match &self.text.as_bytes()[self.at..] {
            [b'{', ..] if depth < DEPTH_MAX => return self.object(depth + 1),
            [b'[', ..] if depth < DEPTH_MAX => return self.array(depth + 1),
            rest @ [b'"', ..] => string_length(rest, b"\"\\bfnrt")?,
            rest if rest.starts_with(b"true") || rest.starts_with(b"null") => 4,
            rest if rest.starts_with(b"false") => 5,
            rest => number_length(rest)?,
        };
        self.copy(length);
        Some(())
    }

    /// From an opening bracket to after `closing`. It writes the separators, and neither bracket.
    fn items(&mut self, closing: u8, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.at += 1;
        if self.accept(closing) {
            return Some(());
        }
        item(self)?;
        while self.accept(b',') {
            self.out.push_str(", ");
            item(self)?;
        }
        self.accept(closing).then_some(())
    }

    fn array(&mut self, depth: usize) -> Option<()> {
        self.out.push('[');
        self.items(b']', |this| this.value(depth))?;
        self.out.push(']');
        Some(())
    }

    fn object(&mut self, depth: usize) -> Option<()> {
        self.out.push('{');
        let (first, start) = (self.members.len(), self.out.len());
        self.items(b'}', |this| this.member(depth))?;
        let members = &mut self.members[first..];
        let ascend =
            |members: &[(&str, Range<usize>)]| members.is_sorted_by(|a, b| (a.0.len(), a.0) < (b.0.len(), b.0));
        if !ascend(members) {
            members.sort_unstable_by_key(|member| (member.0.len(), member.0));
            ascend(members).then_some(())?;
            let end = self.out.len();
            for (_, written) in &*members {
                self.out.push_str(", ");
                self.out.extend_from_within(written.clone());
            }
            self.out.drain(start..end + ", ".len());
        }
        self.members.truncate(first);
        self.out.push('}');
        Some(())
    }

    fn member(&mut self, depth: usize) -> Option<()> {
        let start = self.out.len();
        self.peek().filter(|byte| *byte == b'"')?;
        let length = string_length(&self.text.as_bytes()[self.at..], b"")?;
        let name = self.copy(length);
        self.accept(b':').then_some(())?;
        self.out.push_str(": ");
        self.value(depth)?;
        self.members.push((name, start..self.out.len()));
        Some(())
    }
}

/// Of the string at the start of `bytes`, with its quotes. Only `escapes` may follow a backslash.
#[inline]
fn string_length(bytes: &[u8], escapes: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        match *bytes.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' if escapes.contains(bytes.get(at + 1)?) => at += 2,
            0..0x20 | b'\\' => return None,
            _ => at += 1,
        }
    }
}

/// Of the number at the start of `bytes`. An exponent is not counted, so that the caller finds no separator.
fn number_length(bytes: &[u8]) -> Option<usize> {
    let digits_end = |start: usize| {
        let count = bytes[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(start + count)
    };
    let start = usize::from(bytes.starts_with(b"-"));
    let point = digits_end(start).filter(|point| bytes[start] != b'0' || *point == start + 1)?;
    let end = if bytes.get(point) == Some(&b'.') { digits_end(point + 1)? } else { point };
    let is_negative_zero = start == 1 && bytes[1..end].iter().all(|byte| matches!(byte, b'0' | b'.'));
    (end <= NUMBER_BYTES_MAX && !is_negative_zero).then_some(end)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::json::{Parser, write};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    /// Valid texts with few different names and values, so that two of them often have some in common.
    pub(crate) fn documents() -> impl Strategy<Value = String> {
        const SCALARS: &[&str] = &[
            "1",
            "1.0",
            "0",
            "-0.0",
            "-0.25",
            "1e0",
            "true",
            "false",
            "null",
            r#""a""#,
            r#""1""#,
            r#""\u0061""#,
            r#""é ]}, \"a\": [{ \\""#,
            r#""\/\u0001""#,
        ];
        const NAMES: &[&str] = &["a", "b", "c", "", "é", "a b", "a rather long name", r#"\""#, r"\u0061"];
        select(SCALARS).prop_map(str::to_owned).prop_recursive(3, 16, 4, |inner| {
            let member = (select(NAMES), " ?", inner.clone());
            let member = member.prop_map(|(name, blank, value)| format!("\"{name}\"{blank}:{value}{blank}"));
            prop_oneof![
                vec(inner, 0..4).prop_map(|elements| format!("[{} ]", elements.join(",\n"))),
                vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(","))),
            ]
        })
    }

    #[test]
    fn ordinary_documents_are_simple() {
        let sorted = normalized(r#"{"rssi":-7.50,"fw":{"b":"\n","a":[null,0]}}"#);
        assert_eq!(sorted.unwrap(), r#"{"fw": {"a": [null, 0], "b": "\n"}, "rssi": -7.50}"#);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1000))]

        #[test]
        fn whatever_is_accepted_is_printed_as_by_the_parser(
            valid in documents(),
            at in any::<Index>(),
            other in r#"[-0.,:"\\\]}e\n]{0,2}"#,
        ) {
            let mut damaged: Vec<String> = valid.chars().map(String::from).collect();
            *at.get_mut(&mut damaged) = other;
            for text in [valid, damaged.concat()] {
                // A lookup must not panic on any text.
                let _ = proto::jsonb::at_path(&text, &["-1", "a"]);
                let Some(simple) = normalized(&text) else { continue };
                let mut parsed = String::new();
                write(&Parser::new(&text).document().unwrap(), &mut parsed).unwrap();
                prop_assert_eq!(simple, parsed);
            }
        }
    }
}
