//! `point`, kept as `(1.5,-2)`.

use super::CanonicalText;
use crate::plain::{fixed, syntax, trim};
use crate::{parse_float8, write_float8};
use proto::{Result, SqlState};

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |text, _, _| Point::parse(text).map(Point::text),
    from_binary: |bytes, _| fixed::<16>(bytes).map(|bytes| write_list(floats(&bytes), ",")),
    write_binary: |text, out| {
        Point::parse(text).map(|Point { x, y }| out.extend([x, y].map(f64::to_be_bytes).concat()))
    },
    order_key: None,
};

#[derive(Debug, Clone, Copy)]
pub struct Point {
    pub x: f64,
    pub y: f64,
}

impl Point {
    /// # Errors
    /// `22P02`, and `22003` for a number beyond the range of floats.
    pub fn parse(text: &str) -> Result<Point> {
        match read_list(enclosed(text, '(', ')').unwrap_or(text), 2)?.as_deref() {
            Some(&[x, y]) => Ok(Point { x, y }),
            _ => Err(syntax("point", text)),
        }
    }

    pub fn text(self) -> String {
        write_list([self.x, self.y], ",")
    }
}

pub(super) fn enclosed(text: &str, open: char, close: char) -> Option<&str> {
    trim(text).strip_prefix(open)?.strip_suffix(close)
}

/// Numbers with commas between them. `None` if one is malformed, or there are too many.
pub(super) fn read_list(text: &str, count_max: usize) -> Result<Option<Vec<f64>>> {
    match text.splitn(count_max, ',').map(parse_float8).collect::<Result<Vec<_>>>() {
        Err(error) if error.code == SqlState::NUMERIC_VALUE_OUT_OF_RANGE => Err(error),
        numbers => Ok(numbers.ok()),
    }
}

pub(super) fn write_list(numbers: impl IntoIterator<Item = f64>, separator: &str) -> String {
    let mut text = vec![b'('];
    for (at, number) in numbers.into_iter().enumerate() {
        text.extend(if at > 0 { separator } else { "" }.bytes());
        write_float8(number, &mut text);
    }
    text.push(b')');
    String::from_utf8(text).expect("floats are written in ASCII")
}

pub(super) fn floats(bytes: &[u8]) -> Vec<f64> {
    bytes.as_chunks().0.iter().copied().map(f64::from_be_bytes).collect()
}
