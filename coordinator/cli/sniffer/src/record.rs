//! Records, and those of a text with separators, as people and spreadsheets write them: fields with or without quotes, spaces
//! around them, all three line ends.

use crate::guard::unguarded;
use crate::names::is_among;
use anyhow::bail;
use std::io::BufRead;

/// Of one record: a quote that is not closed would take the rest of the file.
const RECORD_BYTES_MAX: usize = 64 << 20;
/// As many as a table may have.
pub const COLUMNS_MAX: usize = 1600;
/// As a separator, it stands for any run of spaces and tabs.
pub const SPACES: u8 = b' ';
const NULLS: &str = "NULL null \\N NA None";
const TOTALS: &str = "total totals subtotal sum average avg mean summe gesamt insgesamt gesamtsumme \
    mittelwert durchschnitt somme totaal";

/// The fields of a record, one behind the other.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Record {
    /// Where it begins, from 1.
    pub line: u64,
    /// Its place among the rows of a plan, from 0.
    pub number: u64,
    text: String,
    fields: Vec<Field>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Field {
    /// Where it ends in the record's text.
    end: usize,
    /// It is a value even if it is empty.
    is_value: bool,
    is_quoted: bool,
}

/// The rows of a file, whatever its format.
pub trait Reader {
    /// `None` at the end.
    ///
    /// # Errors
    /// Of reading, and for what is no row like the others.
    fn read(&mut self) -> anyhow::Result<Option<Record>>;

    /// What it has left out so far, for people.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    /// The first line so far that was left out because it has no value, but that may be a row of NULLs.
    fn empty_line(&self) -> Option<u64> {
        None
    }

    /// The zone that the lines below the rows state.
    fn stated_zone(&self) -> Option<String> {
        None
    }
}

/// Lines that are no rows, for the report.
#[derive(Debug, Default)]
pub struct LeftOut {
    /// The first runs of consecutive lines.
    runs: Vec<(u64, u64)>,
    /// The lines after those.
    further_count: u64,
    first_text: String,
}

impl LeftOut {
    pub fn add(&mut self, line: u64, text: &str) {
        const RUNS_MAX: usize = 10;
        if self.runs.is_empty() {
            self.first_text = excerpt(text);
        }
        let has_room = self.runs.len() < RUNS_MAX;
        match self.runs.last_mut() {
            Some((_, last)) if *last + 1 == line => *last = line,
            _ if has_room => self.runs.push((line, line)),
            _ => self.further_count += 1,
        }
    }

    /// `what` completes "it is".
    pub fn note(&self, what: &str) -> Option<String> {
        let runs = self
            .runs
            .iter()
            .map(|(first, last)| if first == last { first.to_string() } else { format!("{first} to {last}") });
        let further = if self.further_count > 0 { format!(" and {} more", self.further_count) } else { String::new() };
        let (lines, text) = (runs.collect::<Vec<_>>().join(", "), &self.first_text);
        match self.runs[..] {
            [] => None,
            [(first, last)] if first == last => Some(format!("line {first} is left out, because it is {what}: {text}")),
            _ => Some(format!("lines {lines}{further} are left out, because they are {what}s: {text} …")),
        }
    }
}

/// The start of a text, in quotes and without control characters.
pub fn excerpt(text: &str) -> String {
    format!("{:?}", text.trim().chars().take(60).collect::<String>())
}

impl Record {
    pub fn at(line: u64) -> Record {
        Record { line, ..Record::default() }
    }

    fn push(&mut self, field: &str) {
        self.text.push_str(field);
        self.fields.push(Field { end: self.text.len(), is_value: false, is_quoted: false });
    }

    /// A field of a file that tells values from none: `None` is NULL, and an empty text is one.
    pub fn push_value(&mut self, value: Option<&str>) {
        self.text.push_str(value.unwrap_or_default());
        self.fields.push(Field { end: self.text.len(), is_value: value.is_some(), is_quoted: false });
    }

    /// Notes whether the file has the last field in quotes.
    pub(crate) fn note_quotes(&mut self, is_quoted: bool) {
        if let Some(last) = self.fields.last_mut() {
            last.is_quoted = is_quoted;
        }
    }

    pub(crate) fn is_quoted(&self, at: usize) -> bool {
        self.fields.get(at).is_some_and(|field| field.is_quoted)
    }

    /// The value of such a field.
    pub fn value(&self, at: usize) -> Option<&str> {
        self.fields.get(at).filter(|field| field.is_value).map(|_| self.get(at))
    }

    pub(crate) fn len(&self) -> usize {
        self.fields.len()
    }

    /// Empty behind the last.
    pub fn get(&self, at: usize) -> &str {
        let Some(Field { end, .. }) = self.fields.get(at) else { return "" };
        let start = at.checked_sub(1).map_or(0, |before| self.fields[before].end);
        &self.text[start..*end]
    }

    pub fn fields(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|at| self.get(at))
    }

    /// Its filled fields, with spaces between them.
    pub fn joined(&self) -> String {
        self.fields().filter(|field| !field.is_empty()).collect::<Vec<_>>().join(" ")
    }

    /// An empty text makes the field NULL.
    pub fn replace(&mut self, at: usize, field: &str) {
        let Some(Field { end, .. }) = self.fields.get(at).copied() else { return };
        let former_bytes = self.get(at).len();
        self.text.replace_range(end - former_bytes..end, field);
        self.fields[at..].iter_mut().for_each(|own| own.end = own.end + field.len() - former_bytes);
        self.fields[at].is_value = false;
    }

    /// The number of fields without the empty ones at the end.
    pub fn filled_len(&self) -> usize {
        (0..self.len()).rfind(|at| !self.get(*at).is_empty()).map_or(0, |last| last + 1)
    }

    pub fn last_line(&self) -> u64 {
        self.line + self.text.matches('\n').count() as u64
    }

    pub fn is_comment(&self) -> bool {
        let first = self.get(0);
        first.starts_with('#')
            && (self.len() == 1 || first.len() == 1 || !first[1..].bytes().all(|byte| byte.is_ascii_hexdigit()))
    }

    /// Whether a row says that it sums up those above.
    pub fn is_total(&self) -> bool {
        let first = self.fields().find(|field| !field.is_empty()).unwrap_or_default();
        first.len() < 40
            && first.starts_with(char::is_alphabetic)
            && first
                .to_lowercase()
                .split([' ', ':'])
                .any(|word| is_among(word, TOTALS) || first.len() <= 4 && is_among(word, "min max"))
    }

    /// An empty line, a ruler, or the fence that chats put around a table.
    pub fn is_decoration(&self) -> bool {
        let is_ruler = self.len() + 3 <= self.text.len() && self.text.chars().all(|c| "-=+: ".contains(c));
        self.is_blank() || is_ruler || self.len() == 1 && (self.text.starts_with("```") || self.text == "\u{1a}")
    }

    /// Whether each field is empty, or has a word that programs write for NULL.
    pub fn has_only_nulls(&self) -> bool {
        self.fields().all(|field| field.is_empty() || is_among(field, NULLS))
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
    /// Fields may have the apostrophe of `guard`.
    pub has_guards: bool,
    /// How many such apostrophes were removed.
    pub guards_count: u64,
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
        Records { input, separator, line, after_return: false, has_guards: false, guards_count: 0 }
    }

    /// That of the next record.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Passes over the rest of the line, whatever its quotes are.
    pub fn skip_line(&mut self) -> anyhow::Result<()> {
        self.skip_to(self.line + 1)
    }

    pub fn skip_to(&mut self, line: u64) -> anyhow::Result<()> {
        let mut line_bytes = 0;
        while self.line < line
            && let Some(byte) = self.next()?
        {
            self.line += u64::from(byte == b'\n');
            line_bytes = if byte == b'\n' { 0 } else { line_bytes + 1 };
            if line_bytes > RECORD_BYTES_MAX {
                bail!("line {}: a row of more than {} MiB", self.line, RECORD_BYTES_MAX >> 20);
            }
        }
        Ok(())
    }

    /// `None` at the end.
    ///
    /// # Errors
    /// Of reading; for a quote that is not closed, and for text behind one that is.
    pub fn read(&mut self) -> anyhow::Result<Option<Record>> {
        let mut record = Record { line: self.line, ..Record::default() };
        let (mut field, mut at, mut any) = (Vec::new(), At::Start, false);
        let has_spaces = self.separator == SPACES;
        loop {
            let Some(byte) = self.next()? else {
                if at == At::Quoted {
                    bail!("line {}: a quote is not closed", record.line);
                }
                if any && !(has_spaces && at == At::Start) {
                    self.finish(&mut record, &mut field, at)?;
                }
                return Ok(any.then_some(record));
            };
            if field.len() + record.text.len() + 16 * record.len() > RECORD_BYTES_MAX {
                bail!("line {}: a row of more than {} MiB", record.line, RECORD_BYTES_MAX >> 20);
            }
            any = true;
            at = match (at, byte) {
                // Web servers escape the quotes in their logs.
                (At::Quoted, b'"')
                    if has_spaces
                        && field.ends_with(b"\\")
                        && (field.contains(&b'"')
                            || self.input.fill_buf()?.first().is_some_and(u8::is_ascii_graphic)) =>
                {
                    field.pop();
                    field.push(byte);
                    At::Quoted
                }
                (At::Quoted, b'"') => At::Quote,
                (At::Quoted, _) => {
                    self.line += u64::from(byte == b'\n');
                    match self.after_return {
                        true if self.input.fill_buf()?.starts_with(b"\n") => field.extend(b"\r\n"),
                        true => field.push(b'\r'),
                        false => field.push(byte),
                    }
                    At::Quoted
                }
                (At::Quote, b'"') => {
                    field.push(b'"');
                    At::Quoted
                }
                (_, b'\n') => {
                    self.line += 1;
                    if !(has_spaces && at == At::Start) {
                        self.finish(&mut record, &mut field, at)?;
                    }
                    return Ok(Some(record));
                }
                (At::Start, b' ' | b'\t') if has_spaces => At::Start,

                // A logger that appends may begin each line with a byte order mark.
                (At::Plain, 0xbf) if field == b"\xef\xbb" => {
                    field.clear();
                    At::Start
                }
                (_, byte) if byte == self.separator || has_spaces && byte == b'\t' => {
                    self.finish(&mut record, &mut field, at)?;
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

    fn finish(&mut self, record: &mut Record, field: &mut Vec<u8>, at: At) -> anyhow::Result<()> {
        let text = std::str::from_utf8(field)?;
        let is_quoted = at == At::Quote;
        // Exports of fixed width fill up with NULs.
        let is_filling = |c: char| c.is_whitespace() || c == '\0' || c == '\u{feff}';
        let text = if is_quoted { text.trim_end_matches('\0') } else { text.trim_matches(is_filling) };
        // Exports wrap a long number as a formula, so that spreadsheets do not round it.
        let wrapped =
            text.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"')).filter(|inner| !inner.contains('"'));
        if let Some(inner) = unguarded(text, is_quoted).filter(|_| self.has_guards) {
            self.guards_count += 1;
            record.push_value(Some(inner));
        } else if let Some(inner) = wrapped {
            record.push_value(Some(inner).filter(|inner| !inner.is_empty()));
        } else if is_quoted && text.is_empty() {
            // As in COPY, the quotes tell an empty text from NULL.
            record.push_value(Some(text));
        } else {
            record.push(text);
        }
        record.note_quotes(is_quoted);
        field.clear();
        Ok(())
    }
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
            (1, &["a", "b", "c, \"d\"\r\nand"]),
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
