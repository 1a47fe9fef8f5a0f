//! Makes the bytes of an index from its segment, one stripe at a time. The same segment and key always give the same bytes.

use super::bloom::{BLOCK_BYTES, block_of, blocks_for, insert};
use super::file::{CRC_BYTES, Footer, STRIPE_PAGES_MAX, Stripe, index_file_name, is_sorted_key, line_crc};
use super::labels::has_many_short_series;
use super::terms::of_values;
use crate::address::{Part, PartView};
use crate::error::{Result, StorageError};
use crate::projection::{Projection, ScanColumn};
use crate::{OpenSegment, PAGE_ROWS, SegmentRecord, SegmentScan, Selection};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use foldhash::HashSet;
use proto::{CommitSeq, IndexKey, IndexTerms, ReplicaId};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use vfs::Vfs;

/// A page with more distinct terms gets no filter. A stripe ends before its filters are sized for more.
const TERMS_MAX: usize = 1 << 20;

type Sink<'a> = dyn FnMut(&[u8]) -> Result<()> + 'a;

/// Whether the segment is to have a file for this key of its table.
pub fn needs_index(record: &SegmentRecord, key: &IndexKey) -> bool {
    key.terms != IndexTerms::Labels || has_many_short_series(record)
}

/// Passes the bytes of the index file to `sink`, piece by piece.
///
/// # Errors
/// Those of a scan, and of `sink`.
pub fn build_index(
    segment: &Arc<OpenSegment>,
    key: &IndexKey,
    sink: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let footer = Footer { key: key.clone(), segment_crc: segment.record.tail_crc, stripes: Vec::new() };
    let mut builder = Builder { footer, offset: 0, rows: 0..0, pages: Vec::new(), ascended_to: None };
    // A segment that is older than the column gets no stripes.
    if let Some(field) = segment.field(key.column) {
        let projection = Projection::new(vec![ScanColumn { id: key.column, field, missing: None }]);
        let ends = segment.group_starts.iter().skip(1).copied().chain([segment.record.rows as u32]);
        for (start, end) in segment.group_starts.iter().copied().zip(ends) {
            builder.add_group(segment, &projection, start..end, sink)?;
        }
    }
    sink(&builder.footer.encode())
}

/// Checks that an index file has exactly what its segment gives. A file that is left over from another segment passes, because the
/// store never uses it.
///
/// # Errors
/// `Damaged`, and the disk's.
pub fn check_index(vfs: &dyn Vfs, path: &Path, chunk: ReplicaId, segment: &Arc<OpenSegment>) -> Result<()> {
    let file = vfs.open(path).map_err(StorageError::io("open", path))?;
    let (footer, _) = Footer::read(file.as_ref(), path)?;
    if !path.ends_with(index_file_name(chunk, &segment.record, &footer.key)) {
        return Ok(());
    }
    let mut offset = 0;
    build_index(segment, &footer.key, &mut |expected| {
        let mut found = vec![0; expected.len()];
        file.read_at(offset, &mut found).map_err(StorageError::io("read", path))?;
        if found != expected {
            return Err(StorageError::damaged(path, offset, "the index does not match its segment"));
        }
        offset += found.len() as u64;
        Ok(())
    })
}

struct Builder {
    footer: Footer,
    offset: u64,
    /// The rows of the open stripe, and the distinct hashes of each of its pages.
    rows: Range<u32>,
    pages: Vec<Vec<u64>>,
    /// The last value, while the row group has only integers in ascending order. The ranges of its pages find those.
    ascended_to: Option<i64>,
}

impl Builder {
    fn add_group(
        &mut self,
        segment: &Arc<OpenSegment>,
        projection: &Projection,
        group: Range<u32>,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let is_key = is_sorted_key(&segment.record, &self.footer.key);
        let view = PartView::whole(ReplicaId(0), Part::segment(segment.record.number));
        let (segment, selection) = (Arc::clone(segment), Selection::at(group.clone()));
        let scan = SegmentScan::of(
            segment,
            view,
            projection.clone(),
            &[],
            selection,
            CommitSeq::MAX,
            PAGE_ROWS,
            Arc::default(),
        )?;
        (self.rows, self.ascended_to) = (group.start..group.start, Some(i64::MIN));
        let (mut hashes, mut row) = (HashSet::<u64>::default(), group.start);
        for batch in scan {
            let mut values = Arc::clone(batch?.column(0));
            self.ascended_to = self.ascended_to.and_then(|last| ascended(last, &values, is_key));
            while !values.is_empty() {
                let page_end = group.end.min(self.rows.end + PAGE_ROWS as u32);
                let count = values.len().min((page_end - row) as usize);
                let mut add = |hash: u64| {
                    if hashes.len() <= TERMS_MAX {
                        hashes.insert(hash);
                    }
                };
                let Some(()) = of_values(&self.footer.key.terms, &values.slice(0, count), &mut add) else {
                    return Ok(());
                };
                (values, row) = (values.slice(count, values.len() - count), row + count as u32);
                if row == page_end {
                    self.add_page(hashes.drain().collect(), page_end, sink)?;
                }
            }
        }
        self.end_stripe(sink)
    }

    fn add_page(&mut self, hashes: Vec<u64>, end: u32, sink: &mut Sink<'_>) -> Result<()> {
        let most = self.pages.iter().map(Vec::len).fold(hashes.len(), usize::max);
        if self.pages.len() == STRIPE_PAGES_MAX || most * (self.pages.len() + 1) > TERMS_MAX {
            self.end_stripe(sink)?;
        }
        self.rows.end = end;
        match hashes.len() > TERMS_MAX {
            true => self.rows.start = end,
            false => self.pages.push(hashes),
        }
        Ok(())
    }

    fn end_stripe(&mut self, sink: &mut Sink<'_>) -> Result<()> {
        let (pages, rows) = (std::mem::take(&mut self.pages), self.rows.clone());
        self.rows.start = rows.end;
        let Some(most) = pages.iter().map(Vec::len).max().filter(|_| self.ascended_to.is_none()) else { return Ok(()) };
        let lines_count = blocks_for(most);
        let mut blocks = vec![[0; BLOCK_BYTES]; lines_count * pages.len()];
        for (page, hashes) in pages.iter().enumerate() {
            hashes
                .iter()
                .for_each(|hash| insert(&mut blocks[block_of(*hash, lines_count) * pages.len() + page], *hash));
        }
        let mut bytes = Vec::with_capacity(blocks.len() * BLOCK_BYTES + lines_count * CRC_BYTES);
        for line in blocks.chunks(pages.len()) {
            let crc = line_crc(self.offset + bytes.len() as u64, line.as_flattened());
            bytes.extend_from_slice(line.as_flattened());
            bytes.extend_from_slice(&crc);
        }
        self.footer.stripes.push(Stripe { rows, offset: self.offset, lines_count, lines_read: 0.into() });
        self.offset += bytes.len() as u64;
        sink(&bytes)
    }
}

/// The last of the values, if they are integers that ascend from `last` on. Those of a sorted key must also fill half of their range,
/// or else absent keys would be looked for in the pages of every segment.
fn ascended(last: i64, values: &ArrayRef, is_key: bool) -> Option<i64> {
    let values = values.data_type().is_signed_integer().then(|| cast(values, &DataType::Int64).ok())??;
    let mut integers = values.as_primitive::<Int64Type>().iter().flatten().peekable();
    let first = integers.peek().copied().unwrap_or(last);
    let last = integers.try_fold(last, |last, value| (last <= value).then_some(value))?;
    (!is_key || last.abs_diff(first) < 2 * values.len() as u64).then_some(last)
}
