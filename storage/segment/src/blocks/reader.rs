//! One scan's reads of a segment file. A page costs the blocks that it lies in. A column that is read in order is read ahead, but
//! only through pages that have rows of the scan.

use super::spare;
use crate::error::{Result, StorageError};
use crate::{OpenSegment, parquet_error};
use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use parquet::errors::{ParquetError, Result as ParquetResult};
use parquet::file::reader::{ChunkReader, Length};
use proto::ScanTally;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

const AHEAD_BYTES: u64 = 512 << 10;
/// Ranges a scan keeps; it reads its columns side by side, so this is a number of columns.
const CACHED_RANGES_MAX: usize = 64;

/// The parquet crate reads from it, too.
pub(crate) struct BlockReader {
    segment: Arc<OpenSegment>,
    /// The rows that the scan may want, ascending. `None`: all.
    rows: Option<Arc<[Range<u32>]>>,
    /// Each buffer begins with the bytes of its range. What follows them is left over from other reads.
    cached: Mutex<VecDeque<(Range<u64>, Bytes)>>,
    /// The parquet crate turns errors into text; here is the original.
    failure: Arc<Mutex<Option<StorageError>>>,
    pub(crate) tally: Arc<ScanTally>,
}

impl BlockReader {
    pub(crate) fn new(segment: Arc<OpenSegment>, tally: Arc<ScanTally>) -> BlockReader {
        BlockReader { segment, rows: None, cached: Mutex::default(), failure: Arc::default(), tally }
    }

    /// The same for a scan of these ascending rows. They are only a hint: others can be read as well.
    pub(crate) fn of_rows(mut self, rows: &[Range<u32>]) -> BlockReader {
        self.rows = Some(Arc::from(rows));
        self
    }

    /// Another one on the same segment, whose errors `failure` finds as well.
    pub(crate) fn another(&self) -> BlockReader {
        let (segment, rows) = (Arc::clone(&self.segment), self.rows.clone());
        let (failure, tally) = (Arc::clone(&self.failure), Arc::clone(&self.tally));
        BlockReader { segment, rows, cached: Mutex::default(), failure, tally }
    }

    /// What was the matter when the parquet crate met an error.
    pub(crate) fn failure(&self, error: ParquetError) -> StorageError {
        self.failure.lock().take().unwrap_or_else(|| parquet_error(self.segment.path(), error))
    }

    /// Where the scan's last row in the page ends. `None` if it has none there.
    pub(crate) fn wanted_end(&self, page: &Range<u32>) -> Option<u32> {
        let Some(rows) = &self.rows else { return Some(page.end) };
        let last = rows[..rows.partition_point(|range| range.start < page.end)].last()?;
        (last.end > page.start).then(|| last.end.min(page.end))
    }

    pub(crate) fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let cut = |whole: &Range<u64>, bytes: &Bytes| {
            bytes.slice((range.start - whole.start) as usize..(range.end - whole.start) as usize)
        };
        let (file, mut cached) = (&self.segment.file, self.cached.lock());
        file.check_within(&range)?;
        if let Some((whole, bytes)) = cached.iter().find(|(it, _)| it.start <= range.start && range.end <= it.end) {
            return Ok(cut(whole, bytes));
        }
        let before = cached.iter().position(|(it, _)| it.start <= range.start && range.start <= it.end);
        let before = before.and_then(|at| cached.remove(at));
        let end = before.as_ref().and_then(|_| self.ahead_end(&range)).map_or(range.end, |end| end.max(range.end));
        let whole = file.blocks(&(range.start..end));
        let length = (whole.end - whole.start) as usize;
        // A column that is read in order keeps the blocks in which the last read ended.
        let (mut buffer, known_bytes) = match before {
            Some((last, bytes)) => {
                let known = (whole.start - last.start) as usize..(last.end - last.start) as usize;
                (spare::reuse(bytes, known.clone(), length), known.len())
            }
            None => (spare::take(length), 0),
        };
        file.read_blocks(whole.start + known_bytes as u64, &mut buffer[known_bytes..length])?;
        self.tally.bytes_read.add(length - known_bytes);
        if cached.len() == CACHED_RANGES_MAX {
            cached.pop_front();
        }
        let bytes = buffer.freeze();
        let part = cut(&whole, &bytes);
        cached.push_back((whole, bytes));
        Ok(part)
    }

    /// How far the wanted pages reach that follow `range` without a gap.
    fn ahead_end(&self, range: &Range<u64>) -> Option<u64> {
        let column = self.segment.file.column_chunk(range.start)?;
        let pages = self.segment.parquet().page_index()?.page_locations(column.group, column.leaf)?;
        let group_start = self.segment.group_starts[column.group];
        let group_end = self.segment.group_end(group_start);
        let first_row = |at: usize| pages.get(at).map_or(group_end, |page| group_start + page.first_row_index as u32);
        let end = column.bytes.end.min(range.start + AHEAD_BYTES);
        let next = pages.partition_point(|page| (page.offset as u64) < range.end);
        let mut following = (next..pages.len()).take_while(|at| (pages[*at].offset as u64) < end);
        let unwanted = following.find(|at| self.wanted_end(&(first_row(*at)..first_row(*at + 1))).is_none());
        Some(unwanted.map_or(end, |at| pages[at].offset as u64))
    }

    fn load(&self, range: Range<u64>) -> ParquetResult<Bytes> {
        self.read(range).map_err(|error| {
            let text = error.to_string();
            self.failure.lock().get_or_insert(error);
            ParquetError::General(text)
        })
    }
}

impl Drop for BlockReader {
    fn drop(&mut self) {
        self.cached.get_mut().drain(..).for_each(|(_, bytes)| spare::put(bytes));
    }
}

impl Length for BlockReader {
    fn len(&self) -> u64 {
        self.segment.record.bytes
    }
}

impl ChunkReader for BlockReader {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> ParquetResult<Self::T> {
        let end = self.segment.file.column_chunk(start).map_or(start, |column| column.bytes.end);
        Ok(self.load(start..end)?.reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> ParquetResult<Bytes> {
        self.load(start..start + length as u64)
    }
}
