//! Formats the rows that are written a column at a time, in blocks that stay in the processor's cache until they are laid out.

use proto::{Result, Shortcuts};
use std::ops::Range;
use types::{Cells, Span};

const BLOCK_VALUES: usize = 1024;
/// A block ends early when the values of one column have taken this much.
const COLUMN_BYTES: usize = 1 << 20;
/// Short values are copied with whatever follows them, which is quicker than a copy of their exact length.
const SHORT_BYTES: usize = 32;

/// One column of a block.
pub(crate) struct Formatted<'a> {
    bytes: &'a [u8],
    spans: &'a [Span],
}

impl Formatted<'_> {
    /// `None` for NULL.
    #[inline(always)]
    pub(crate) fn value(&self, row: usize) -> Option<&[u8]> {
        let Span { start, length } = self.spans[row];
        usize::try_from(length).ok().map(|length| &self.bytes[start as usize..][..length])
    }

    /// Appends nothing for NULL.
    #[inline(always)]
    pub(crate) fn append(&self, row: usize, out: &mut Vec<u8>) {
        let (rest, length) = (&self.bytes[self.spans[row].start as usize..], self.spans[row].bytes_count());
        match rest.first_chunk::<SHORT_BYTES>() {
            Some(short) if length <= SHORT_BYTES => {
                out.extend_from_slice(short);
                out.truncate(out.len() - (SHORT_BYTES - length));
            }
            _ => out.extend_from_slice(&rest[..length]),
        }
    }
}

/// `lay_out` gets each block with the number of its rows, and appends it to `out`.
pub(crate) fn in_blocks<C>(
    columns: &[C],
    rows_count: usize,
    shortcuts: Shortcuts,
    out: &mut Vec<u8>,
    fill: impl Fn(&mut Cells, &C, Range<usize>) -> Result<()>,
    mut lay_out: impl FnMut(&[Formatted<'_>], usize, &mut Vec<u8>),
) -> Result<()> {
    let mut all = columns.iter().map(|_| Cells::new(COLUMN_BYTES, shortcuts)).collect::<Vec<_>>();
    let mut start = 0;
    while start < rows_count {
        let mut count = (rows_count - start).min(BLOCK_VALUES.div_ceil(columns.len().max(1)));
        for (cells, column) in all.iter_mut().zip(columns) {
            fill(cells, column, start..start + count)?;
            count = cells.spans().len();
        }
        let block = all.iter().map(|cells| Formatted { bytes: cells.bytes(), spans: cells.spans() });
        lay_out(&block.collect::<Vec<_>>(), count, out);
        if start == 0 {
            // The other blocks are probably alike, and growing step by step would copy them.
            out.reserve((out.len() * (rows_count / count)).min(COLUMN_BYTES));
        }
        start += count;
    }
    Ok(())
}
