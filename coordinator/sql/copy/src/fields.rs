//! The fields of a block, one after another. One pass of vector instructions marks the bytes at which a field may end. A field
//! that is its own bytes is not copied; quotes and escapes are decoded aside.

use super::line_ends::stray;
use super::{Block, CopyFormat, CopyOptions};
use kernels::Kernels;
use proto::{Error, Result, SqlState};
use std::ops::Range;
use types::utf8;

pub(crate) struct Fields<'a> {
    text: &'a str,
    options: &'a CopyOptions,
    /// Third byte to stop at, besides delimiter and line end.
    special: u8,
    crlf: bool,
    has_cr: bool,
    /// A bit for each delimiter, line feed, carriage return and special byte.
    stops: Vec<u64>,
    at: usize,
    decoded: String,
}

/// One field; its bytes are behind `Fields::value`.
pub(crate) struct Field {
    /// As written, without delimiter and line end.
    raw: Range<usize>,
    is_decoded: bool,
    pub(crate) is_quoted: bool,
    pub(crate) ends_record: bool,
}

impl<'a> Fields<'a> {
    /// `text` is the block's, known to be UTF-8.
    pub(crate) fn new(text: &'a str, block: &Block, options: &'a CopyOptions) -> Fields<'a> {
        let special = if options.format == CopyFormat::Csv { options.quote } else { b'\\' };
        let has_cr = memchr::memchr(b'\r', text.as_bytes()).is_some();
        let stops = Kernels::best().find_bytes(text.as_bytes(), [options.delimiter, b'\n', b'\r', special]);
        Fields { text, options, special, crlf: block.crlf, has_cr, stops, at: 0, decoded: String::new() }
    }

    /// True when every record has been read.
    pub(crate) fn is_done(&self) -> bool {
        self.at >= self.text.len()
    }

    /// Where the next field begins.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    pub(crate) fn raw(&self, field: &Field) -> &str {
        &self.text[field.raw.clone()]
    }

    pub(crate) fn value(&self, field: &Field) -> &str {
        match field.is_decoded {
            true => &self.decoded,
            false => &self.text[field.raw.clone()],
        }
    }

    pub(crate) fn null(&self) -> &str {
        &self.options.null
    }

    pub(crate) fn is_null(&self, field: &Field) -> bool {
        !field.is_quoted && self.raw(field) == self.options.null
    }

    /// Reads the next field if it has no quotes and no escapes, and ends its record exactly if it `is_last`.
    #[inline(always)]
    pub(crate) fn next_plain(&mut self, is_last: bool) -> Option<&'a str> {
        let (bytes, start) = (self.text.as_bytes(), self.at);
        let end = self.next_stop(start)?;
        self.at = match (is_last, self.crlf) {
            (false, _) if bytes[end] == self.options.delimiter => end + 1,
            (true, false) if bytes[end] == b'\n' => end + 1,
            (true, true) if bytes[end..].starts_with(b"\r\n") => end + 2,
            _ => return None,
        };
        Some(&self.text[start..end])
    }

    #[inline(always)]
    fn next_stop(&self, start: usize) -> Option<usize> {
        let mut at = start;
        loop {
            // The 64 bits from `at` on: where a word ends cannot be predicted.
            let (low, high) = (*self.stops.get(at / 64)?, *self.stops.get(at / 64 + 1).unwrap_or(&0));
            let bits = ((u128::from(high) << 64 | u128::from(low)) >> (at % 64)) as u64;
            if bits != 0 {
                return Some(at + bits.trailing_zeros() as usize);
            }
            at += 64;
        }
    }

    /// Reads the next field of this record.
    ///
    /// # Errors
    /// 22P04 for stray line ends and quotes without their end, 22021 for escapes that give no text.
    pub(crate) fn next(&mut self) -> Result<Field> {
        let bytes = self.text.as_bytes();
        let start = self.at;
        let found = memchr::memchr3(self.options.delimiter, b'\n', self.special, &bytes[start..]);
        let end = found.map_or(bytes.len(), |found| start + found);
        if end < bytes.len() && bytes[end] == self.special {
            return match self.options.format {
                CopyFormat::Text => self.escaped(start, end),
                CopyFormat::Csv => self.quoted(start, end),
            };
        }
        self.field(start..end, start, false, false)
    }

    /// A field whose raw bytes end at a delimiter, a line feed, or the end of the block. From `bare` on, they are neither quoted nor
    /// escaped.
    fn field(&mut self, mut raw: Range<usize>, bare: usize, is_decoded: bool, is_quoted: bool) -> Result<Field> {
        let (bytes, end) = (self.text.as_bytes(), raw.end);
        let ends_record = bytes.get(end) != Some(&self.options.delimiter);
        self.at = (end + 1).min(bytes.len());
        // Unlike PostgreSQL, we tolerate a bare CR in a field that has quotes.
        if ends_record && (self.crlf || is_quoted) && bytes[bare..end].ends_with(b"\r") {
            raw.end -= 1;
            if is_decoded {
                self.decoded.pop();
            }
        } else if ends_record && self.crlf && end < bytes.len() {
            return Err(stray(self.options.format, b'\n'));
        }
        if !is_quoted {
            self.refuse_cr(bare..raw.end)?;
        }
        Ok(Field { raw, is_decoded, is_quoted, ends_record })
    }

    #[inline]
    fn refuse_cr(&self, bare: Range<usize>) -> Result<()> {
        if self.has_cr && self.text.as_bytes()[bare].contains(&b'\r') {
            return Err(stray(self.options.format, b'\r'));
        }
        Ok(())
    }

    /// Text format from the first backslash on.
    fn escaped(&mut self, start: usize, first: usize) -> Result<Field> {
        let bytes = self.text.as_bytes();
        let null_end = start + 2;
        let is_alone = bytes.get(null_end).is_some_and(|next| *next == self.options.delimiter || *next == b'\n');
        if is_alone && bytes[start..null_end] == *b"\\N" && self.options.null == "\\N" {
            return self.field(start..null_end, null_end, false, false);
        }
        let mut value = bytes[start..first].to_vec();
        let (mut bare, mut at) = (start, first);
        while at < bytes.len() && bytes[at] == b'\\' {
            self.refuse_cr(bare..at)?;
            at += 1;
            let Some(letter) = bytes.get(at) else { break };
            at += 1;
            match letter {
                // PostgreSQL 15 drops the rest of the data if this ends a line. Later releases refuse it there too.
                b'.' => {
                    return Err(Error::new(
                        SqlState::BAD_COPY_FILE_FORMAT,
                        "end-of-copy marker is not alone on its line",
                    ));
                }
                b'b' => value.push(8),
                b'f' => value.push(12),
                b'n' => value.push(b'\n'),
                b'r' => value.push(b'\r'),
                b't' => value.push(b'\t'),
                b'v' => value.push(11),
                b'0'..=b'7' => at += push_number(&bytes[at - 1..], 3, 8, &mut value) - 1,
                b'x' => match push_number(&bytes[at..], 2, 16, &mut value) {
                    0 => value.push(b'x'),
                    digits_count => at += digits_count,
                },
                other => value.push(*other),
            }
            let run = memchr::memchr3(self.options.delimiter, b'\n', b'\\', &bytes[at..]).unwrap_or(bytes.len() - at);
            value.extend_from_slice(&bytes[at..at + run]);
            (bare, at) = (at, at + run);
        }
        self.decoded.clear();
        if self.text[start..at] != self.options.null {
            self.decoded.push_str(utf8(&value)?);
        }
        self.field(start..at, bare, true, false)
    }

    /// CSV from the first quote on. Quotes may open and close anywhere in a field.
    fn quoted(&mut self, start: usize, first: usize) -> Result<Field> {
        let bytes = self.text.as_bytes();
        let CopyOptions { delimiter, quote, escape, .. } = *self.options;
        self.decoded.clear();
        self.decoded.push_str(&self.text[start..first]);
        let (mut bare, mut at) = (start, first);
        while at < bytes.len() && bytes[at] == quote {
            at += 1;
            loop {
                let Some(run) = memchr::memchr2(quote, escape, &bytes[at..]) else {
                    self.at = bytes.len();
                    let message = "unterminated CSV quoted field";
                    return Err(Error::new(SqlState::BAD_COPY_FILE_FORMAT, message));
                };
                self.decoded.push_str(&self.text[at..at + run]);
                at += run;
                match (bytes[at], bytes.get(at + 1)) {
                    (byte, Some(next)) if byte == escape && (*next == quote || *next == escape) => {
                        self.decoded.push(char::from(*next));
                        at += 2;
                    }
                    (byte, _) if byte == quote => break,
                    (byte, _) => {
                        self.decoded.push(char::from(byte));
                        at += 1;
                    }
                }
            }
            at += 1;
            let run = memchr::memchr3(delimiter, b'\n', quote, &bytes[at..]).unwrap_or(bytes.len() - at);
            self.decoded.push_str(&self.text[at..at + run]);
            (bare, at) = (at, at + run);
        }
        self.field(start..at, bare, true, true)
    }
}

/// Appends the byte that up to `digits_max` digits give; returns how many there were.
fn push_number(bytes: &[u8], digits_max: usize, radix: u32, value: &mut Vec<u8>) -> usize {
    let digits = bytes.iter().take(digits_max).map_while(|byte| char::from(*byte).to_digit(radix));
    let (count, number) = digits.fold((0, 0), |(count, number), digit| (count + 1, number * radix + digit));
    if count > 0 {
        value.push(number as u8);
    }
    count
}
