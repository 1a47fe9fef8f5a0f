//! The encoder of DataRow messages. It formats a block of rows a column at a time, and then lays the values out row by row in the
//! buffer that the socket is written from. A block is small enough to stay in the processor's cache in between.
//!
//! ```text
//! 'D' | length i32, itself included | columns i16 | per column: length i32 (-1: NULL), bytes
//! ```

use super::encode::ColumnWriter;
use proto::{Error, Result, Shortcuts, SqlState};
use std::ops::Range;
use types::{Cells, Span};

/// Clients refuse larger messages.
const ROW_BYTES_MAX: usize = (1 << 30) - 1;
const HEADER_BYTES: usize = 7;
const LENGTH_BYTES: usize = 4;
const BLOCK_VALUES: usize = 1024;
/// A block ends early when one column's long values have taken their share of this.
const BLOCK_BYTES: usize = 128 << 10;
/// Short values are copied with whatever follows them, which is quicker than a copy of their exact length.
const SHORT_BYTES: usize = 32;

pub(super) struct RowEncoder {
    columns: Vec<Cells>,
    /// It shrinks after a block that ended early, so that little is formatted in vain.
    block_rows: usize,
}

impl RowEncoder {
    pub(super) fn new(columns_count: usize, shortcuts: Shortcuts) -> RowEncoder {
        let columns = (0..columns_count).map(|_| Cells::new(BLOCK_BYTES / columns_count, shortcuts)).collect();
        RowEncoder { columns, block_rows: BLOCK_VALUES }
    }

    /// Appends one or more of the first of `rows`, and returns their number. It appends nothing on an error.
    pub(super) fn write(&mut self, writers: &[ColumnWriter], rows: Range<usize>, out: &mut Vec<u8>) -> Result<usize> {
        let mut count = rows.len().min(self.block_rows).min(BLOCK_VALUES.div_ceil(writers.len().max(1)));
        for (writer, cells) in writers.iter().zip(&mut self.columns) {
            writer.fill(rows.start..rows.start + count, cells)?;
            count = cells.spans().len();
        }
        if count < rows.len() {
            self.block_rows = 2 * count;
        }
        let columns = self.columns.iter().map(|cells| (cells.bytes(), &cells.spans()[..count])).collect::<Vec<_>>();
        let bytes_of = |rows: Range<usize>| {
            let values = columns.iter().flat_map(|(_, spans)| &spans[rows.clone()]).map(|span| span.bytes_count());
            values.sum::<usize>() + rows.len() * (HEADER_BYTES + LENGTH_BYTES * columns.len())
        };
        // Only the last row of a block can be long.
        let length = bytes_of(count - 1..count) - 1;
        if length > ROW_BYTES_MAX {
            let message = format!("a row of {length} bytes exceeds the limit of {ROW_BYTES_MAX} bytes");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let (start, end) = (out.len(), out.len() + bytes_of(0..count));
        out.resize(end + SHORT_BYTES, 0);
        lay_out(&columns, count, &mut out[start..]);
        out.truncate(end);
        Ok(count)
    }
}

/// `out` has room for the rows and `SHORT_BYTES` more.
#[inline(never)]
fn lay_out(columns: &[(&[u8], &[Span])], rows_count: usize, out: &mut [u8]) {
    let mut end = 0;
    for row in 0..rows_count {
        let start = end;
        end += HEADER_BYTES;
        for (bytes, spans) in columns {
            let span = spans[row];
            let (from, length) = (span.start as usize, span.bytes_count());
            let field = &mut out[end..end + LENGTH_BYTES + SHORT_BYTES];
            field[..LENGTH_BYTES].copy_from_slice(&span.length.to_be_bytes());
            end += LENGTH_BYTES;
            match bytes.get(from..from + SHORT_BYTES) {
                Some(short) if length <= SHORT_BYTES => field[LENGTH_BYTES..].copy_from_slice(short),
                _ => copy_exactly(&bytes[from..from + length], &mut out[end..]),
            }
            end += length;
        }
        let header = &mut out[start..start + HEADER_BYTES];
        header[0] = b'D';
        header[1..5].copy_from_slice(&((end - start - 1) as u32).to_be_bytes());
        header[5..].copy_from_slice(&(columns.len() as u16).to_be_bytes());
    }
}

/// If it were inlined, the compiler could merge both kinds of copies into one call of `memcpy`.
#[inline(never)]
fn copy_exactly(value: &[u8], out: &mut [u8]) {
    out[..value.len()].copy_from_slice(value);
}
