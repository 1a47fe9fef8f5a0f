//! Records, and those of a text with separators, as people and spreadsheets write them: fields with or without quotes, spaces
//! around them, all three line ends.

use anyhow::bail;
use std::io::BufRead;

/// Of one record: a quote that is not closed would take the rest of the file.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// The fields of a record, one behind the other.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Record {
    /// Where it begins, from 1.
    pub line: u64,
    text: String,
    /// Where each field ends, and whether it is a value although it is empty.
    ends: Vec<(usize, bool)>,
}

/// The rows of a file, whatever its format.
pub trait Reader {
    /// `None` at the end.
    ///
    /// # Errors
    /// Of reading, and for what is no row like the others.
    fn read(&mut self) -> anyhow::Result<Option<Record>>;
}

impl Record {
    pub fn at(line: u64) -> Record {
        Record { line, ..Record::default() }
    }

    fn push(&mut self, field: &str) {
        self.text.push_str(field);
        self.ends.push((self.text.len(), false));
    }

    /// A field of a file that tells values from none: `None` is NULL, and an empty text is one.
    pub fn push_value(&mut self, value: Option<&str>) {
        self.text.push_str(value.unwrap_or_default());
        self.ends.push((self.text.len(), value.is_some()));
    }

    /// The value of such a field.
    pub fn value(&self, at: usize) -> Option<&str> {
        self.ends.get(at).filter(|(_, is_value)| *is_value).map(|_| self.get(at))
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Empty behind the last.
    pub fn get(&self, at: usize) -> &str {
        let Some((end, _)) = self.ends.get(at) else { return "" };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before].0);
        &self.text[start..*end]
    }

    pub fn fields(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|at| self.get(at))
    }

    /// Whether there is nothing in it but separators.
    pub fn is_blank(&self) -> bool {
        self.text.is_empty()
    }
}

/// Reads records one after the other.
pub struct Records<R> {
    input: R,
    separator: u8,
    line: u64,
    /// The last line end was a carriage return: a line feed behind it belongs to it.
    after_return: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum At {
    /// Only spaces so far.
    Start,
    Plain,
    Quoted,
    /// Behind a quote in a quoted field: its end, or the first of two.
    Quote,
}

impl<R: BufRead> Records<R> {
    /// `line`: of the first record.
    pub fn new(input: R, separator: u8, line: u64) -> Records<R> {
        Records { input, separator, line, after_return: false }
    }

    /// `None` at the end.
    ///
    /// # Errors
    /// Of reading; for a quote that is not closed, and for text behind one that is.
    pub fn read(&mut self) -> anyhow::Result<Option<Record>> {
        let mut record = Record { line: self.line, ..Record::default() };
        let (mut field, mut at, mut any) = (Vec::new(), At::Start, false);
        loop {
            let Some(byte) = self.next()? else {
                if at == At::Quoted {
                    bail!("line {}: a quote is not closed", record.line);
                }
                if any {
                    finish(&mut record, &mut field, at)?;
                }
                return Ok(any.then_some(record));
            };
            if field.len() > RECORD_BYTES_MAX {
                bail!("line {}: a field of more than {} MiB", record.line, RECORD_BYTES_MAX >> 20);
            }
            any = true;
            at = match (at, byte) {
                (At::Quoted, b'"') => At::Quote,
                (At::Quoted, _) => {
                    self.line += u64::from(byte == b'\n');
                    field.push(byte);
                    At::Quoted
                }
                (At::Quote, b'"') => {
                    field.push(b'"');
                    At::Quoted
                }
                (_, b'\n') => {
                    self.line += 1;
                    finish(&mut record, &mut field, at)?;
                    return Ok(Some(record));
                }
                (_, byte) if byte == self.separator => {
                    finish(&mut record, &mut field, at)?;
                    At::Start
                }
                (At::Quote, b' ' | b'\t') => At::Quote,
                (At::Quote, _) => bail!("line {}: there is text behind the quote that ends a field", self.line),
                (At::Start, b'"') => {
                    field.clear();
                    At::Quoted
                }
                (At::Start, b' ' | b'\t') => {
                    field.push(byte);
                    At::Start
                }
                _ => {
                    field.push(byte);
                    At::Plain
                }
            };
        }
    }

    /// The next byte, with one kind of line end.
    fn next(&mut self) -> anyhow::Result<Option<u8>> {
        loop {
            let Some(byte) = self.input.fill_buf()?.first().copied() else { return Ok(None) };
            self.input.consume(1);
            let is_second = byte == b'\n' && self.after_return;
            self.after_return = byte == b'\r';
            match byte {
                b'\n' if is_second => {}
                b'\r' => return Ok(Some(b'\n')),
                byte => return Ok(Some(byte)),
            }
        }
    }
}

fn finish(record: &mut Record, field: &mut Vec<u8>, at: At) -> anyhow::Result<()> {
    let text = std::str::from_utf8(field)?;
    let quoted = at == At::Quote;
    // Exports of fixed width fill up with NULs.
    let is_filling = |c: char| c.is_whitespace() || c == '\0' || c == '\u{feff}';
    record.push(if quoted { text.trim_end_matches('\0') } else { text.trim_matches(is_filling) });
    field.clear();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(text: &str, separator: char) -> Vec<(u64, Vec<String>)> {
        let mut records = Records::new(text.as_bytes(), separator as u8, 1);
        let mut all = Vec::new();
        while let Some(record) = records.read().unwrap() {
            all.push((record.line, record.fields().map(str::to_owned).collect()));
        }
        all
    }

    #[test]
    fn fields_are_found_however_they_are_written() {
        let text = "a, b ,\"c, \"\"d\"\"\r\nand\" \r\n1,,\r2;3,\u{a0}4\0,5\n\n,,";
        let wanted: [(u64, &[&str]); 5] = [
            (1, &["a", "b", "c, \"d\"\nand"]),
            (3, &["1", "", ""]),
            (4, &["2;3", "4", "5"]),
            (5, &[""]),
            (6, &["", "", ""]),
        ];
        let found = records(text, ',');
        assert_eq!(found.len(), wanted.len());
        for ((line, fields), (wanted_line, wanted)) in found.iter().zip(wanted) {
            let fields = fields.iter().map(String::as_str).collect::<Vec<_>>();
            assert_eq!((*line, &fields[..]), (wanted_line, wanted));
        }
    }

    #[test]
    fn quotes_that_do_not_fit_are_named_with_their_line() {
        let error = |text: &str| {
            let mut records = Records::new(text.as_bytes(), b',', 1);
            loop {
                match records.read() {
                    Ok(Some(_)) => {}
                    Ok(None) => return String::new(),
                    Err(error) => return error.to_string(),
                }
            }
        };
        assert_eq!(error("a,b\n1,\"2\n3"), "line 2: a quote is not closed");
        assert_eq!(error("a,b\n\"21\" screen,5"), "line 2: there is text behind the quote that ends a field");
    }
}
