//! A small part of the rows of packed or compact pages. Their values go straight into the reader's array, and the pages are never
//! decoded as a whole. Scattered rows of other pages, as an index selects them, are gathered into one array for each page.

use super::{ColumnPages, Form, Loaded, Place};
use crate::encodings::page::Kind;
use crate::encodings::{PAGE_ROWS, packed};
use crate::error::Result;
use crate::page_cache::CachedPage;
use crate::texts::{Page, spread};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::compute::take;
use arrow::datatypes::UInt32Type;
use std::cell::OnceCell;
use std::ops::Range;
use std::sync::Arc;

/// Rows are picked if fewer than one in so many is wanted.
pub(super) const PICKED_BELOW: usize = 3;
/// Ranges that are this long on average are quicker to expand from compact pages than to pick.
const RANGE_ROWS_MIN: usize = 256;
/// A longer range is worth an array of its own.
const GATHERED_ROWS_MAX: usize = 32;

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
    /// `shown` has a bit for each row of `ranges`, and `count` rows are wanted. `None` if the rows are too many.
    pub(crate) fn new(
        ranges: &'a [Range<u32>],
        shown: Option<&'a BooleanArray>,
        count: usize,
        next: u32,
    ) -> Option<Picked<'a>> {
        let span = (ranges.first()?.start..ranges.last()?.end).len().max(PAGE_ROWS);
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
    /// The rows of the short ranges that `ranges` begin with, as far as they lie in one page, and the number of those ranges. `None`
    /// unless there are several.
    pub(super) fn gathered(&mut self, ranges: &[Range<u32>]) -> Result<Option<(Page, usize)>> {
        let is_short = |range: &Range<u32>| (1..=GATHERED_ROWS_MAX).contains(&range.len());
        if !ranges.get(..2).is_some_and(|first| first.iter().all(is_short)) {
            return Ok(None);
        }
        let at = self.page_of(ranges[0].start)?;
        let ((all, page), mut end) = (&self.pages[at], 0);
        let inside = ranges.iter().take_while(|range| {
            is_short(range) && range.end <= all.end && std::mem::replace(&mut end, range.end) <= range.start
        });
        let count = inside.count();
        if count < 2 {
            return Ok(None);
        }
        let rows = ranges[..count].iter().cloned().flatten().map(|row| row - all.start);
        Ok(Some((self.rows_of(page, &UInt32Array::from(Vec::from_iter(rows)))?, count)))
    }

    /// The rows ascend, and are counted from the start of the page.
    fn rows_of(&self, page: &Loaded, rows: &UInt32Array) -> Result<Page> {
        let all = || rows.values().iter().copied();
        let own_nulls = |nulls: &NullBuffer| all().map(|row| nulls.is_valid(row as usize)).collect::<NullBuffer>();
        Ok(match page {
            Loaded::Decoded(Page::Values(values)) => Page::Values(take(values, rows, None)?),
            Loaded::Decoded(Page::Codes { codes, texts }) => {
                let codes = take(codes, rows, None)?.as_primitive::<UInt32Type>().clone();
                Page::Codes { codes, texts: Arc::clone(texts) }
            }
            Loaded::Decoded(Page::Sparse { values, nulls }) => {
                let (mut counted, mut before) = (0, 0);
                let positions = all().map(|row| row as usize).filter(|row| nulls.is_valid(*row)).map(|row| {
                    before += nulls.inner().slice(counted, row - counted).count_set_bits();
                    counted = row;
                    before as u32
                });
                let values = take(values, &UInt32Array::from(Vec::from_iter(positions)), None)?;
                Page::Sparse { values, nulls: own_nulls(nulls) }
            }
            Loaded::Compact(compact) | Loaded::Codes(compact, _) => {
                let (nulls, mut values) = (compact.nulls.as_ref(), Vec::with_capacity(rows.len()));
                let valid = all().filter(|row| nulls.is_none_or(|nulls| nulls.is_valid(*row as usize)));
                compact.values.pick(&Vec::from_iter(valid), 0, &mut values);
                let nulls = nulls.map(own_nulls).filter(|nulls| nulls.null_count() > 0);
                if let Loaded::Codes(_, texts) = page {
                    let codes = spread(Vec::from_iter(values.iter().map(|code| *code as u32)), nulls.as_ref());
                    return Ok(Page::Codes { codes: UInt32Array::new(codes.into(), nulls), texts: Arc::clone(texts) });
                }
                Page::Values(self.restored(values, nulls).map_err(|reason| self.damaged(reason))?)
            }
        })
    }

    /// `None` unless the page cache has all pages of the rows, still packed or compact, and without NULLs.
    pub(crate) fn read_picked(&self, picked: &Picked<'_>) -> Result<Option<ArrayRef>> {
        let is_decoded = self.pages.iter().any(|(_, page)| matches!(page, Loaded::Decoded(_)));
        let cache = self.segment.pages.as_ref().filter(|_| self.is_cached && !is_decoded);
        let (Form::Packed { .. }, Some(cache)) = (self.form, cache) else { return Ok(None) };
        let ranges_max = picked.count / RANGE_ROWS_MIN;
        if picked.ranges.len() <= ranges_max
            && picked.shown.is_none_or(|shown| shown.values().set_slices().nth(1).is_none())
            && !matches!(cache.get(self.locate(picked.ranges[0].start)?.location.offset), Some(CachedPage::Encoded(..)))
        {
            return Ok(None);
        }
        let (mut values, mut rest, mut bytes) = (Vec::with_capacity(picked.count), picked.rows(), 0);
        while let Some(first) = rest.first() {
            let Place { rows, location, .. } = self.locate(*first)?;
            let wanted;
            (wanted, rest) = rest.split_at(rest.partition_point(|row| *row < rows.end));
            if self.pages.iter().all(|(counted, _)| *counted != rows) {
                bytes += location.compressed_page_size as usize;
            }
            match cache.get(location.offset) {
                Some(CachedPage::Compact(page)) if page.nulls.is_none() => {
                    page.values.pick(wanted, rows.start, &mut values)
                }
                // A page was checked before it was cached.
                Some(CachedPage::Encoded(Kind::Data { nulls: 0, levels, .. }, padded)) if rows.end <= picked.next => {
                    let padded = &padded[if self.nullable { levels } else { 0 }..];
                    packed::decode_rows(padded, rows, wanted, &mut values).map_err(|reason| self.damaged(reason))?;
                }
                _ => return Ok(None),
            }
        }
        self.input.tally.bytes_remembered.add(bytes);
        self.restored(values, None).map(Some).map_err(|reason| self.damaged(reason))
    }
}
