//! Bisection in the pages of the column that a segment is sorted by first, or in the times of one series. Their NULLs come last, and never qualify.

use super::{ColumnPages, CompactPage, Form, Loaded};
use crate::columns::comparable;
use crate::error::Result;
use crate::skip_scan::{search, skip_scan};
use crate::texts::Page;
use arrow::array::{Array, AsArray};
use proto::{PredicateKind, ScalarRef};
use std::ops::Range;

impl ColumnPages {
    /// Whether it has texts, or values that are compared as integers.
    pub(crate) fn is_searchable(&self) -> bool {
        let stored_type = self.segment.metadata.schema().field(self.root).data_type();
        matches!(self.form, Form::Text | Form::Packed { .. }) && comparable(stored_type)
    }

    pub(crate) fn may_have_nulls(&self) -> bool {
        self.may_have_nulls
    }

    /// The rows that a search leaves. They lie in all ranges among `kinds`, but may fail the others. A compact page is not expanded.
    pub(crate) fn searched(&mut self, rows: &[Range<u32>], kinds: &[PredicateKind]) -> Result<Vec<Range<u32>>> {
        let mut left = Vec::new();
        for range in rows {
            let mut start = range.start;
            while start < range.end {
                let at = self.page_of(start)?;
                let (all, page) = &self.pages[at];
                let end = range.end.min(all.end);
                let (offset, length) = ((start - all.start) as usize, (end - start) as usize);
                let values_count = |page: &CompactPage| {
                    (length - page.nulls.as_ref().map_or(0, |it| it.slice(offset, length).null_count())) as u32
                };
                let found = match page {
                    Loaded::Decoded(page) => search_page(&page.slice(offset, length), kinds),
                    Loaded::Compact(page) => {
                        search(kinds, values_count(page), |at| ScalarRef::Int(page.values.value(offset + at as usize)))
                    }
                    Loaded::Codes(page, texts) => {
                        let texts = texts.as_string::<i32>();
                        let text = |at: u32| texts.value(page.values.value(offset + at as usize) as usize);
                        search_texts(kinds, values_count(page), text)
                    }
                };
                left.extend(found.into_iter().map(|found| start + found.start..start + found.end));
                start = end;
            }
        }
        Ok(left)
    }
}

fn search_page(page: &Page, kinds: &[PredicateKind]) -> Vec<Range<u32>> {
    let (values, codes, count) = match page {
        Page::Values(values) | Page::Sparse { values, .. } => {
            (values, None, (values.len() - values.null_count()) as u32)
        }
        Page::Codes { codes, texts } => (texts, Some(codes), (codes.len() - codes.null_count()) as u32),
    };
    let Some(texts) = values.as_string_opt::<i32>() else {
        let data = values.to_data();
        return match data.data_type().primitive_width() {
            Some(1) => search_integers(data.buffer::<i8>(0), count, kinds),
            Some(2) => search_integers(data.buffer::<i16>(0), count, kinds),
            Some(4) => search_integers(data.buffer::<i32>(0), count, kinds),
            _ => search_integers(data.buffer::<i64>(0), count, kinds),
        };
    };
    search_texts(kinds, count, |at| texts.value(codes.map_or(at, |codes| codes.value(at as usize)) as usize))
}

fn search_texts<'a>(kinds: &'a [PredicateKind], count: u32, text: impl Copy + Fn(u32) -> &'a str) -> Vec<Range<u32>> {
    let left = search(kinds, count, |at| ScalarRef::Bytes(text(at).as_bytes()));
    match kinds.iter().find_map(|kind| if let PredicateKind::Test(test) = kind { Some(&**test) } else { None }) {
        Some(test) => left.into_iter().flat_map(|rows| skip_scan(test, rows, text)).collect(),
        None => left,
    }
}

fn search_integers<T: Copy + Into<i64>>(values: &[T], count: u32, kinds: &[PredicateKind]) -> Vec<Range<u32>> {
    search(kinds, count, |at| ScalarRef::Int(values[at as usize].into()))
}
