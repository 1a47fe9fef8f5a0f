//! One column of a segment, read by ranges of rows: only the pages with wanted rows are decompressed, and values go
//! straight into the Arrow array the reader gets. Covers the forms in which time series are kept; columns in any other
//! form (`ColumnPages::new` gives none) are left to the parquet crate.

mod compact;
mod decode;
mod layout;
mod picked;
mod preload;
mod range_check;
mod sorted;

pub(super) use compact::CompactPage;
pub(super) use picked::Picked;
pub(super) use range_check::RangeCheck;

use super::blocks::BlockReader;
use super::check::Check;
use super::columns::{Form, Layout, Stored};
use super::page_cache::CachedPage;
use super::texts::{Page, Texts, joined};
use super::{OpenSegment, ROW_GROUP_ROWS};
use crate::encodings::packed::SLACK_BYTES;
use crate::encodings::page::{self, Kind};
use crate::encodings::{PAGE_ROWS, SHORT_PAGE_ROWS};
use crate::error::{Result, StorageError};
use arrow::array::{Array, ArrayRef, BooleanArray, BooleanBufferBuilder};
use parquet::basic::Encoding;
use parquet::file::page_index::offset_index::PageLocation;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

pub(super) struct ColumnPages {
    segment: Arc<OpenSegment>,
    input: Arc<BlockReader>,
    root: usize,
    leaf: usize,
    form: Form,
    nullable: bool,
    may_have_nulls: bool,
    /// The reader wants codes for texts.
    coded: bool,
    group: Option<Group>,
    /// Those that were read last, with the rows that were decoded: predicates and the reader mostly want the same.
    pages: VecDeque<(Range<u32>, Loaded)>,
    pages_max: usize,
    batch: Batch,
    /// Whether it uses the store's page cache.
    pub(super) is_cached: bool,
}

/// A page in the hands of a scan.
enum Loaded {
    Decoded(Page),
    /// Only the wanted rows are decoded.
    Compact(Arc<CompactPage>),
    /// The same for positions in this dictionary.
    Codes(Arc<CompactPage>, ArrayRef),
}

/// Where a page is.
struct Place {
    group: usize,
    /// Within its row group.
    number: usize,
    rows: Range<u32>,
    location: PageLocation,
}

/// The batch in work.
struct Batch {
    /// From its first row to its last.
    rows: Range<u32>,
    /// The first row of the next one.
    next: u32,
}

/// The row group in work.
struct Group {
    number: usize,
    dictionary: Option<ArrayRef>,
}

/// Pages kept: a batch of a page's length touches two when it begins within one.
const PAGES_KEPT: usize = 2;
/// A page is cached compact or decoded if that takes at most so many times the memory, or a byte for each row.
const DECODED_FACTOR_MAX: usize = 4;

type Decoded<T> = std::result::Result<T, String>;

impl ColumnPages {
    /// `None` when the column must be read by other means. `coded`: texts may come as places in a dictionary.
    pub(super) fn new(
        segment: &Arc<OpenSegment>,
        input: &Arc<BlockReader>,
        root: usize,
        coded: bool,
    ) -> Option<ColumnPages> {
        let Layout { leaf, form, nullable, may_have_nulls } = layout::layout(segment, root)?;
        Some(ColumnPages {
            segment: Arc::clone(segment),
            input: Arc::clone(input),
            root,
            leaf,
            form,
            nullable,
            may_have_nulls,
            coded: coded && form == Form::Text,
            group: None,
            pages: VecDeque::new(),
            pages_max: PAGES_KEPT,
            batch: Batch { rows: 0..u32::MAX, next: u32::MAX },
            is_cached: true,
        })
    }

    /// The values of these rows, as readers see them. Cheapest in ascending order.
    pub(super) fn read(&mut self, rows: &[Range<u32>]) -> Result<ArrayRef> {
        self.parts(rows, |_, part| Ok(part)).and_then(|parts| joined(parts, self.coded))
    }

    /// Those of the rows that are kept. Other texts are not even made.
    pub(super) fn read_kept(&mut self, rows: &[Range<u32>], kept: &BooleanArray) -> Result<ArrayRef> {
        let keep = |at, part: Page| {
            let kept = kept.slice(at, part.len());
            part.filtered(&kept)
        };
        self.parts(rows, keep).and_then(|parts| joined(parts, self.coded))
    }

    /// Where the row's page ends, if the column has byte strings. They may be long, so a batch should not join pages of them.
    pub(super) fn bytes_page_end(&self, row: u32) -> Option<u32> {
        (self.form == Form::Bytes).then(|| self.locate(row).ok()).flatten().map(|place| place.rows.end)
    }

    /// For a column whose pages are wanted again when all rows of a batch have been chosen.
    pub(super) fn keep_row_group(&mut self) {
        self.pages_max = ROW_GROUP_ROWS / PAGE_ROWS;
    }

    /// The scan is done with the rows before `rows`, and wants none between them and `next`. Others can still be read.
    pub(super) fn begin_batch(&mut self, rows: Range<u32>, next: u32) {
        self.batch = Batch { rows, next };
    }

    /// Frees the pages that end before `row`. The next column is then decoded into memory that the processor has cached.
    pub(super) fn forget_before(&mut self, row: u32) {
        self.pages.retain(|(rows, _)| rows.end > row);
    }

    /// Which of the rows may match, as far as it can be told without making a text: a predicate is held against each entry of
    /// a dictionary once. `None`: it cannot.
    pub(super) fn matching(
        &mut self,
        rows: &[Range<u32>],
        check: &mut Check,
        wanted: Option<&BooleanArray>,
    ) -> Result<Option<BooleanArray>> {
        if self.form != Form::Text {
            return Ok(None);
        }
        let mut found = BooleanBufferBuilder::new(rows.iter().map(|range| range.len()).sum());
        for part in self.parts(rows, |_, part| Ok(part))? {
            let wanted = wanted.map(|wanted| wanted.values().slice(found.len(), part.len()));
            let Some(passed) = check.of_page(&part, wanted.as_ref()) else { return Ok(None) };
            found.append_buffer(&passed);
        }
        Ok(Some(BooleanArray::new(found.finish(), None)))
    }

    /// Piece by piece, with the number of rows before it.
    fn parts(&mut self, rows: &[Range<u32>], take: impl Fn(usize, Page) -> Result<Page>) -> Result<Vec<Page>> {
        let (mut parts, mut before, mut rest) = (Vec::new(), 0, rows);
        while let Some(range) = rest.first() {
            if let Some((part, ranges_count)) = self.gathered(rest)? {
                let length = part.len();
                parts.push(take(before, part)?);
                (rest, before) = (&rest[ranges_count..], before + length);
                continue;
            }
            rest = &rest[1..];
            let mut start = range.start;
            while start < range.end {
                let at = self.page_of(start)?;
                let (rows, page) = &self.pages[at];
                let end = range.end.min(rows.end);
                let (offset, length) = ((start - rows.start) as usize, (end - start) as usize);
                let part = match page {
                    Loaded::Decoded(page) => page.slice(offset, length),
                    Loaded::Compact(page) => Page::Values(self.expanded(page, offset..offset + length)?),
                    Loaded::Codes(page, texts) => {
                        Page::Codes { codes: page.codes(offset..offset + length), texts: Arc::clone(texts) }
                    }
                };
                parts.push(take(before, part)?);
                (start, before) = (end, before + length);
            }
        }
        Ok(parts)
    }

    /// The position of the row's page in `pages`.
    fn page_of(&mut self, row: u32) -> Result<usize> {
        if let Some(at) = self.pages.iter().position(|(rows, _)| rows.contains(&row)) {
            return Ok(at);
        }
        let page = self.load(row, false)?;
        let factor = if page.0.len() == SHORT_PAGE_ROWS { PAGE_ROWS / SHORT_PAGE_ROWS } else { 1 };
        self.pages.truncate((self.pages_max - 1) * factor);
        self.pages.push_front(page);
        Ok(0)
    }

    fn locate(&self, row: u32) -> Result<Place> {
        let segment = &self.segment;
        let number = segment.group_starts.partition_point(|start| *start <= row) - 1;
        let group_start = segment.group_starts[number];
        let group_end = group_start + segment.parquet().row_group(number).num_rows() as u32;
        let offsets = segment.parquet().page_index().and_then(|index| index.page_locations(number, self.leaf));
        let offsets = offsets.ok_or_else(|| self.damaged("the page index of a column is missing or wrong"))?;
        let first_row =
            |page: usize| offsets.get(page).map_or(group_end, |location| group_start + location.first_row_index as u32);
        let page = offsets.partition_point(|location| group_start + location.first_row_index as u32 <= row);
        let page = page.checked_sub(1).ok_or_else(|| self.damaged("a row lies in no page"))?;
        let rows = first_row(page)..first_row(page + 1);
        Ok(Place { group: number, number: page, rows, location: PageLocation::clone(&offsets[page]) })
    }

    /// The part of the row's page to decode, counted from its start. It ends with the last row that the scan wants in it.
    fn wanted(&self, page: &Range<u32>, row: u32) -> Range<usize> {
        let Batch { rows: batch, next } = &self.batch;
        let end =
            self.input.wanted_end(page).map_or(page.end, |end| if end > *next { end } else { end.min(batch.end) });
        let rows = row..end;
        if !(batch.start..end).contains(&row) || page.len() <= SHORT_PAGE_ROWS {
            return 0..page.len();
        }
        let skips = rows.len() * picked::PICKED_BELOW < page.len();
        let start = if skips { rows.start } else { page.start };
        (start - page.start) as usize..(end - page.start) as usize
    }

    /// Decodes the wanted part of the row's page. `is_hot`: the page is expected to be read again.
    fn load(&mut self, row: u32, is_hot: bool) -> Result<(Range<u32>, Loaded)> {
        let place = self.locate(row)?;
        let group = match self.group.take() {
            Some(group) if group.number == place.group => group,
            _ => self.open_group(place.group)?,
        };
        let (part, page) = self.cached_or_read(&group, &place, self.wanted(&place.rows, row), is_hot)?;
        self.group = Some(group);
        Ok((place.rows.start + part.start as u32..place.rows.start + part.end as u32, page))
    }

    /// The `wanted` part of the page or all of it. A page is repacked for the cache when it is read again.
    fn cached_or_read(
        &self,
        group: &Group,
        place: &Place,
        wanted: Range<usize>,
        is_hot: bool,
    ) -> Result<(Range<usize>, Loaded)> {
        let cache = self.segment.pages.as_ref().filter(|_| self.is_cached);
        let (location, rows) = (&place.location, place.rows.len());
        let decode = |kind: &Kind, padded: &[u8], part: &Range<usize>, compacts: bool| {
            let page = self.decode(kind, padded, rows, part, group.dictionary.as_ref(), compacts);
            page.map_err(|reason| self.damaged(reason))
        };
        let cached = cache.and_then(|cache| cache.get(location.offset));
        if cached.is_some() {
            self.input.tally.bytes_remembered.add(location.compressed_page_size as usize);
        }
        let (kind, padded, repacks) = match cached {
            Some(CachedPage::Encoded(kind, padded)) => {
                return decode(&kind, &padded, &wanted, false).map(|page| (wanted, page));
            }
            Some(CachedPage::Compact(page)) => {
                let page = match &group.dictionary {
                    Some(texts) => Loaded::Codes(page, Arc::clone(texts)),
                    None => Loaded::Compact(page),
                };
                return Ok((0..rows, page));
            }
            Some(CachedPage::Sparse(values, nulls)) => {
                return Ok((0..rows, Loaded::Decoded(Page::Sparse { values, nulls })));
            }
            Some(CachedPage::Decoded(values)) => return Ok((0..rows, Loaded::Decoded(Page::Values(values)))),
            Some(CachedPage::ReadOnce(kind, padded)) => (kind, padded, true),
            None => {
                let (kind, mut padded) =
                    self.page_at(group.number, location.offset, i64::from(location.compressed_page_size))?;
                padded.resize(padded.len() + SLACK_BYTES, 0);
                // Only integers and codes have a compact form. Other pages take no more work once they are decoded as a whole.
                let has_integers = matches!(self.form, Form::Packed { .. })
                    || matches!(kind, Kind::Data { encoding: Encoding::RLE_DICTIONARY, .. });
                let is_free = wanted.len() == rows && !has_integers && cache.is_some();
                (kind, Arc::new(padded), is_hot || is_free)
            }
        };
        let part = if repacks { 0..rows } else { wanted };
        let page = decode(&kind, &padded, &part, repacks)?;
        if let Some(cache) = cache {
            // Numerics take several times as long to decode as other values.
            let is_numeric = matches!(self.segment.columns[self.root].stored, Stored::Numeric { .. });
            let bytes_max = worth_bytes(rows, padded.len());
            let cached = match &page {
                _ if !repacks => CachedPage::ReadOnce(kind, padded),
                Loaded::Compact(page) | Loaded::Codes(page, _) => CachedPage::Compact(Arc::clone(page)),
                Loaded::Decoded(Page::Values(values)) if is_numeric || values.get_buffer_memory_size() <= bytes_max => {
                    CachedPage::Decoded(Arc::clone(values))
                }
                Loaded::Decoded(Page::Sparse { values, nulls }) => {
                    CachedPage::Sparse(Arc::clone(values), nulls.clone())
                }
                _ => CachedPage::Encoded(kind, padded),
            };
            cache.offer(location.offset, cached);
        }
        Ok((part, page))
    }

    fn open_group(&self, number: usize) -> Result<Group> {
        let column = self.segment.parquet().row_group(number).column(self.leaf);
        let place = (number, self.leaf);
        let mut dictionary = self.segment.dictionaries.lock().get(&place).cloned();
        if let (None, Some(start)) = (&dictionary, column.dictionary_page_offset()) {
            let cache = self.segment.pages.as_ref().filter(|_| !super::keeps_dictionary(column, start));
            if let Some(CachedPage::Decoded(texts)) = cache.and_then(|cache| cache.get(start)) {
                return Ok(Group { number, dictionary: Some(texts) });
            }
            let (kind, bytes) = self.page_at(number, start, column.data_page_offset() - start)?;
            let Kind::Dictionary { values } = kind else { return Err(self.damaged("a dictionary is missing")) };
            let texts = Texts::plain(&bytes, values).and_then(|texts| texts.array(self.form, None));
            let texts = texts.map_err(|reason| self.damaged(reason))?;
            if let Some(cache) = cache {
                if self.is_cached {
                    cache.offer(start, CachedPage::Decoded(Arc::clone(&texts)));
                }
                return Ok(Group { number, dictionary: Some(texts) });
            }
            let mut known = self.segment.dictionaries.lock();
            // All readers get the same one, and can tell by that.
            let kept = known.entry(place).or_insert_with(|| {
                self.segment.note_use(texts.get_buffer_memory_size());
                texts
            });
            dictionary = Some(Arc::clone(kept));
        }
        Ok(Group { number, dictionary })
    }

    fn page_at(&self, group: usize, start: i64, length: i64) -> Result<(Kind, Vec<u8>)> {
        let place = u64::try_from(start).ok().zip(u64::try_from(length).ok());
        let (start, length) = place.ok_or_else(|| self.damaged("a page lies outside of the file"))?;
        let bytes = self.input.read(start..start + length)?;
        let compression = self.segment.parquet().row_group(group).column(self.leaf).compression();
        page::read(&bytes, compression).map_err(|reason| self.damaged(reason))
    }

    fn damaged(&self, reason: impl Into<String>) -> StorageError {
        StorageError::damaged(self.segment.path(), 0, reason.into())
    }
}

/// The memory that the cache grants a page in a form that can be read from any row on.
fn worth_bytes(rows: usize, encoded_bytes: usize) -> usize {
    rows.max(DECODED_FACTOR_MAX * encoded_bytes)
}
