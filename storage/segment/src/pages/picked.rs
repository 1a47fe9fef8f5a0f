//! A small part of the rows of packed or compact pages. Their values go straight into the reader's array, and the pages are never
//! decoded as a whole.

use super::{ColumnPages, Form, Loaded, Place};
use crate::encodings::page::Kind;
use crate::encodings::{PAGE_ROWS, packed};
use crate::error::Result;
use crate::page_cache::CachedPage;
use arrow::array::{Array, ArrayRef, BooleanArray};
use std::cell::OnceCell;
use std::ops::Range;

/// Rows are picked if fewer than one in so many is wanted.
pub(super) const PICKED_BELOW: usize = 3;
/// Ranges that are this long on average are quicker to expand from compact pages than to pick.
const RANGE_ROWS_MIN: usize = 256;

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
