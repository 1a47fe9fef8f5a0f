//! Columns to COPY's text and CSV.
//!
//! Few columns have a *special* byte, which may need an escape or quotes. So values are first copied unchecked, and the special bytes
//! of a whole block are counted. If there are more than expected, the block is written again, with a check of the columns that have any.

use super::{CopyFormat, CopyOptions, Forced, HeaderLine};
use crate::formatted::{Formatted, in_blocks};
use arrow::array::RecordBatch;
use proto::{Error, Result, Shortcut, Shortcuts, SqlState};
use types::{Cells, ColumnText, Formatter, PgType};

pub struct CopyWriter {
    options: CopyOptions,
    columns: Vec<(String, PgType)>,
    formatter: Formatter,
    shortcuts: Shortcuts,
    /// Per column.
    force_quote: Vec<bool>,
}

impl CopyWriter {
    /// # Errors
    /// 42703 for a column that an option names and the result does not have, 0A000 for a header to match.
    pub fn new(
        options: CopyOptions,
        columns: Vec<(String, PgType)>,
        formatter: Formatter,
        shortcuts: Shortcuts,
    ) -> Result<CopyWriter> {
        if options.header == HeaderLine::Match {
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use \"match\" with HEADER in COPY TO")
                .hint("Write HEADER true."));
        }
        let force_quote = match &options.force_quote {
            Forced::All => vec![true; columns.len()],
            Forced::Named(names) => {
                if let Some(name) = names.iter().find(|name| !columns.iter().any(|(column, _)| column == *name)) {
                    return Err(Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")));
                }
                columns.iter().map(|(name, _)| names.contains(name)).collect()
            }
        };
        Ok(CopyWriter { options, columns, formatter, shortcuts, force_quote })
    }

    /// Appends the header line, if there is to be one; comes before all rows.
    pub fn write_header(&self, out: &mut Vec<u8>) {
        if self.options.header == HeaderLine::Absent {
            return;
        }
        for (index, (name, _)) in self.columns.iter().enumerate() {
            if index > 0 {
                out.push(self.options.delimiter);
            }
            self.value(name.as_bytes(), false, out);
        }
        out.push(b'\n');
    }

    /// Appends the rows of a batch whose columns are this writer's.
    ///
    /// # Errors
    /// As `ColumnText::new`.
    pub fn write(&self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        self.write_rows(batch, out, &mut Vec::new())
    }

    /// As `write`; appends to `ends` where each row ends in `out`.
    ///
    /// # Errors
    /// As `write`.
    pub fn write_rows(&self, batch: &RecordBatch, out: &mut Vec<u8>, ends: &mut Vec<usize>) -> Result<()> {
        assert_eq!(batch.num_columns(), self.columns.len(), "a batch has the columns of its query");
        let columns: Vec<ColumnText> = batch
            .columns()
            .iter()
            .zip(&self.columns)
            .map(|(array, (_, ty))| ColumnText::new(array, ty, &self.formatter))
            .collect::<Result<_>>()?;
        let checks_all = !self.shortcuts.allows(Shortcut::ColumnFormatting);
        let mut checked = self.force_quote.iter().map(|is_forced| *is_forced || checks_all).collect::<Vec<_>>();
        in_blocks(&columns, batch.num_rows(), self.shortcuts, out, Cells::fill_text, |block, rows_count, out| {
            let (start, ends_count) = (out.len(), ends.len());
            let expected = self.lay_out(block, rows_count, &checked, out, ends);
            if self.special_count(&out[start..]) != expected {
                for (is_checked, column) in checked.iter_mut().zip(block) {
                    *is_checked |=
                        (0..rows_count).filter_map(|row| column.value(row)).any(|text| self.special_count(text) > 0);
                }
                out.truncate(start);
                ends.truncate(ends_count);
                self.lay_out(block, rows_count, &checked, out, ends);
            }
        })
    }

    /// Returns how many special bytes it has appended, without those of unchecked values.
    fn lay_out(
        &self,
        block: &[Formatted<'_>],
        rows_count: usize,
        checked: &[bool],
        out: &mut Vec<u8>,
        ends: &mut Vec<usize>,
    ) -> usize {
        let null = self.options.null.as_bytes();
        let (in_null, mut count) = (self.special_count(null), rows_count * block.len().max(1));
        for row in 0..rows_count {
            for (index, (column, is_checked)) in block.iter().zip(checked).enumerate() {
                if index > 0 {
                    out.push(self.options.delimiter);
                }
                match column.value(row) {
                    None => {
                        out.extend_from_slice(null);
                        count += in_null;
                    }
                    Some(text) if *is_checked || self.is_reserved(text) => {
                        let start = out.len();
                        self.value(text, self.force_quote[index], out);
                        count += self.special_count(&out[start..]);
                    }
                    Some(_) => column.append(row, out),
                }
            }
            out.push(b'\n');
            ends.push(out.len());
        }
        count
    }

    fn special_count(&self, bytes: &[u8]) -> usize {
        let CopyOptions { delimiter, quote, .. } = self.options;
        let mark = if matches!(self.options.format, CopyFormat::Csv) { quote } else { b'\\' };
        let is_special = |byte: &u8| u8::from((*byte <= b'\r') | (*byte == delimiter) | (*byte == mark));
        // Sums that fit into a byte are computed by vector instructions.
        bytes.chunks(128).map(|part| usize::from(part.iter().map(is_special).fold(0, u8::wrapping_add))).sum()
    }

    fn value(&self, text: &[u8], force_quote: bool, out: &mut Vec<u8>) {
        match self.options.format {
            CopyFormat::Text if self.special_count(text) > 0 => self.escape(text, out),
            CopyFormat::Csv if force_quote || self.needs_quotes(text) => self.quote(text, out),
            CopyFormat::Text | CopyFormat::Csv => out.extend_from_slice(text),
        }
    }

    /// Whether CSV would read it as NULL or, alone on its line, as the end of the data.
    #[inline(always)]
    fn is_reserved(&self, text: &[u8]) -> bool {
        matches!(self.options.format, CopyFormat::Csv)
            && (text == self.options.null.as_bytes() || self.columns.len() == 1 && text == b"\\.")
    }

    fn needs_quotes(&self, text: &[u8]) -> bool {
        self.is_reserved(text)
            || memchr::memchr3(self.options.delimiter, self.options.quote, b'\n', text).is_some()
            || memchr::memchr(b'\r', text).is_some()
    }

    fn quote(&self, text: &[u8], out: &mut Vec<u8>) {
        let CopyOptions { quote, escape, .. } = self.options;
        out.push(quote);
        for byte in text {
            if *byte == quote || *byte == escape {
                out.push(escape);
            }
            out.push(*byte);
        }
        out.push(quote);
    }

    fn escape(&self, text: &[u8], out: &mut Vec<u8>) {
        for byte in text {
            let letter = match byte {
                8 => b'b',
                12 => b'f',
                b'\n' => b'n',
                b'\r' => b'r',
                b'\t' => b't',
                11 => b'v',
                b'\\' => b'\\',
                byte if *byte == self.options.delimiter => *byte,
                plain => {
                    out.push(*plain);
                    continue;
                }
            };
            out.extend_from_slice(&[b'\\', letter]);
        }
    }
}
