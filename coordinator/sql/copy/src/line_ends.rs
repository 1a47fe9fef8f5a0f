//! Finds out how the lines of a COPY end. Only a line end that is neither quoted nor escaped counts.
//!
//! With LF or CR LF, nothing after the first record is read here. If lines end in CR alone, each of those is replaced by LF.

use super::{CopyFormat, CopyOptions, HeaderLine};
use proto::{Error, SqlState};

/// Lines end in CR alone if no LF follows the first CR within so many bytes. Otherwise that CR is a part of its line.
const LOOKAHEAD_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq)]
enum LineEnd {
    Lf,
    CrLf,
    Cr,
}

pub(crate) struct LineEnds {
    /// The text format has none.
    quote: Option<u8>,
    escape: u8,
    has_header: bool,
    found: Option<LineEnd>,
    in_quote: bool,
    is_escaped: bool,
    /// Positions of the CRs that were seen before the kind was found.
    returns: Vec<usize>,
}

impl LineEnds {
    pub(crate) fn new(options: &CopyOptions) -> LineEnds {
        let (quote, escape) = match options.format {
            CopyFormat::Text => (None, b'\\'),
            CopyFormat::Csv => (Some(options.quote), options.escape),
        };
        let has_header = options.header != HeaderLine::Absent;
        LineEnds { quote, escape, has_header, found: None, in_quote: false, is_escaped: false, returns: Vec::new() }
    }

    pub(crate) fn are_crlf(&self) -> bool {
        self.found == Some(LineEnd::CrLf)
    }

    /// Reads `bytes` from `start` on. Until a record has ended, they must begin with all those of earlier calls.
    ///
    /// # Errors
    /// The position of an LF among lines that end in CR.
    pub(crate) fn read(&mut self, bytes: &mut [u8], start: usize) -> Result<(), usize> {
        let mut at = start;
        while at < bytes.len() && matches!(self.found, None | Some(LineEnd::Cr)) {
            if self.returns.first().is_some_and(|first| at > first + LOOKAHEAD_BYTES) {
                self.assume_cr(bytes);
            }
            match (self.bare(bytes[at]), self.found) {
                (Some(b'\r'), None) => self.returns.push(at),
                (Some(b'\r'), Some(_)) => bytes[at] = b'\n',
                (Some(b'\n'), None) => {
                    let follows_cr = std::mem::take(&mut self.returns).last().is_some_and(|last| last + 1 == at);
                    self.found = Some(if follows_cr { LineEnd::CrLf } else { LineEnd::Lf });
                }
                (Some(b'\n'), Some(_)) => return Err(at),
                // Rows must not be skipped as a part of the header.
                (_, None) if self.has_header && !self.returns.is_empty() => self.assume_cr(bytes),
                _ => {}
            }
            at += 1;
        }
        Ok(())
    }

    /// Stops waiting for an LF.
    pub(crate) fn assume_cr(&mut self, bytes: &mut [u8]) {
        self.found = self.found.or(Some(LineEnd::Cr));
        self.returns.drain(..).for_each(|at| bytes[at] = b'\n');
    }

    /// Takes the next byte, and returns it unless it is quoted or escaped.
    fn bare(&mut self, byte: u8) -> Option<u8> {
        if std::mem::take(&mut self.is_escaped) {
            return None;
        }
        if Some(byte) == self.quote {
            self.in_quote = !self.in_quote;
        } else if byte == self.escape {
            self.is_escaped = self.in_quote || self.quote.is_none();
        }
        (!self.in_quote).then_some(byte)
    }
}

/// The error for a CR or an LF that does not end its line as the first line ended.
pub(crate) fn stray(format: CopyFormat, byte: u8) -> Error {
    let (what, letter) = if byte == b'\r' { ("carriage return", 'r') } else { ("newline", 'n') };
    let (kind, hint) = match format {
        CopyFormat::Text => ("literal", format!("Use \"\\{letter}\" to represent {what}.")),
        CopyFormat::Csv => ("unquoted", format!("Use quoted CSV field to represent {what}.")),
    };
    Error::new(SqlState::BAD_COPY_FILE_FORMAT, format!("{kind} {what} found in data")).hint(hint)
}
