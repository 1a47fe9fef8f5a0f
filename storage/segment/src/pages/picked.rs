//! A small part of the rows of bit-packed pages. Their values go straight into the reader's array, and the pages are never
//! decoded as a whole.

use super::{ColumnPages, Form};
use crate::error::Result;
use crate::page_cache::CachedPage;
use arrow::array::{Array, ArrayRef, BooleanArray};
use encodings::page::Kind;
use encodings::{PAGE_ROWS, packed};
use std::cell::OnceCell;
use std::ops::Range;

/// Rows are picked if fewer than one in so many is wanted.
const PICKED_BELOW: usize = 3;

/// The wanted rows of a batch.
pub(crate) struct Picked<'a> {
    ranges: &'a [Range<u32>],
    shown: Option<&'a BooleanArray>,
    count: usize,
    /// The first row of the next batch. A page that is needed again is decoded once, as a whole.
    next: u32,
    rows: OnceCell<Vec<u32>>,
}

impl<'a> Picked<'a> {
    /// `shown` has a bit for each row of `ranges`. `None` if the rows are too many.
    pub(crate) fn new(
        ranges: &'a [Range<u32>],
        shown: Option<&'a BooleanArray>,
        next: Option<&Range<u32>>,
    ) -> Option<Picked<'a>> {
        let count: usize = shown.map_or_else(|| ranges.iter().map(|range| range.len()).sum(), BooleanArray::true_count);
        let span = (ranges.first()?.start..ranges.last()?.end).len().max(PAGE_ROWS);
        let next = next.map_or(u32::MAX, |range| range.start);
        (count * PICKED_BELOW < span && shown.is_none_or(|shown| shown.null_count() == 0)).then(|| Picked {
            ranges,
            shown,
            count,
            next,
            rows: OnceCell::new(),
        })
    }

    fn rows(&self) -> &[u32] {
        self.rows.get_or_init(|| {
            let (mut rows, mut before) = (Vec::<u32>::with_capacity(self.count), 0);
            for range in self.ranges {
                match self.shown.map(|shown| shown.values().slice(before, range.len())) {
                    Some(shown) => rows.extend(shown.set_indices().map(|at| range.start + at as u32)),
                    None => rows.extend(range.clone()),
                }
                before += range.len();
            }
            rows
        })
    }
}

impl ColumnPages {
    /// `None` unless the page cache has all pages of the rows, still packed and without NULLs.
    pub(crate) fn read_picked(&self, picked: &Picked<'_>) -> Result<Option<ArrayRef>> {
        let cache = self.segment.pages.as_ref().filter(|_| self.is_cached && self.pages.is_empty());
        let (Form::Packed { narrow }, Some(cache)) = (self.form, cache) else { return Ok(None) };
        let (mut pages, mut rest, mut bytes) = (Vec::new(), picked.rows(), 0);
        while let Some(first) = rest.first() {
            let (_, rows, location) = self.locate(*first)?;
            let cached = if rows.end <= picked.next { cache.get(location.offset) } else { None };
            let Some(CachedPage::Encoded(Kind::Data { nulls: 0, levels, .. }, padded)) = cached else {
                return Ok(None);
            };
            let (wanted, later) = rest.split_at(rest.partition_point(|row| *row < rows.end));
            pages.push((padded, if self.nullable { levels } else { 0 }, rows, wanted));
            (rest, bytes) = (later, bytes + location.compressed_page_size as usize);
        }
        self.input.tally.bytes_remembered.add(bytes);
        let mut values = Vec::with_capacity(picked.count);
        // A page was checked before it was cached.
        for (padded, levels, rows, wanted) in pages {
            packed::decode_rows(&padded[levels..], rows, wanted, &mut values).map_err(|reason| self.damaged(reason))?;
        }
        self.restored(values, narrow, None).map(Some).map_err(|reason| self.damaged(reason))
    }
}
