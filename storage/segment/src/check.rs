//! One predicate of a scan, applied to the rows that earlier ones have left. It is evaluated once for each dictionary entry, and
//! once for each run of equal values in a sorted column.

use super::matching::{by_code, matches, matches_rows};
use super::texts::Page;
use arrow::array::{Array, ArrayRef, BooleanArray, BooleanBufferBuilder, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{filter, partition, take};
use proto::PredicateKind;
use proto::scan::verdicts::Verdicts;
use std::sync::Arc;

/// A whole dictionary is evaluated at once if it has at most so many entries for each row in hand. A test, which may be expensive,
/// needs so many rows for each entry instead.
const WHOLE_FACTOR: usize = 4;

pub(super) struct Check {
    /// The column's position in the file.
    pub root: usize,
    pub kind: PredicateKind,
    is_sorted: bool,
    /// The most recent dictionary.
    known: Option<(ArrayRef, Known)>,
}

enum Known {
    Whole(Option<BooleanArray>),
    Partly(Verdicts),
}

impl Check {
    pub fn new(root: usize, kind: PredicateKind, is_sorted: bool) -> Check {
        Check { root, kind, is_sorted, known: None }
    }

    pub fn is_test(&self) -> bool {
        matches!(self.kind, PredicateKind::Test(_))
    }

    /// As `of_codes`. `None` if the texts of all pages of the batch should be tested together.
    pub fn of_page(&mut self, page: &Page, wanted: Option<&BooleanBuffer>) -> Option<BooleanBuffer> {
        match page {
            Page::Codes { codes, texts } => Some(self.of_codes(codes, texts, wanted)),
            Page::Values(texts) if matches!(self.kind, PredicateKind::OneOf(_)) => {
                Some(matches(&self.kind, texts)?.values().clone())
            }
            _ => None,
        }
    }

    /// The rows that may match. The answer for rows outside of `wanted` is arbitrary.
    pub fn of_codes(
        &mut self,
        codes: &UInt32Array,
        entries: &ArrayRef,
        wanted: Option<&BooleanBuffer>,
    ) -> BooleanBuffer {
        let entries_max = if self.is_test() { codes.len() / WHOLE_FACTOR } else { codes.len() * WHOLE_FACTOR };
        self.known.take_if(|(known, _)| !Arc::ptr_eq(known, entries));
        let kind = &self.kind;
        let (_, known) = self.known.get_or_insert_with(|| match entries.len() <= entries_max {
            true => (Arc::clone(entries), Known::Whole(matches(kind, entries))),
            false => (Arc::clone(entries), Known::Partly(Verdicts::new(entries))),
        });
        let found = match known {
            Known::Whole(found) => found.as_ref().map(|found| by_code(codes, found.values()).values().clone()),
            Known::Partly(verdicts) => {
                verdicts.of_rows(codes, wanted, |new| Some(matches_rows(kind, new)?.values().clone()))
            }
        };
        found.unwrap_or_else(|| BooleanBuffer::new_set(codes.len()))
    }

    /// As `of_codes`. `None`: all rows may match.
    pub fn of_values(&self, values: &ArrayRef, wanted: Option<&BooleanArray>) -> Option<BooleanArray> {
        if !self.is_test() {
            return matches_rows(&self.kind, values);
        }
        let Some(wanted) = wanted.filter(|wanted| wanted.true_count() * 2 < wanted.len()) else {
            return self.of_runs(values);
        };
        let found = self.of_runs(&filter(values, wanted).ok()?)?;
        let mut spread = BooleanBufferBuilder::new(values.len());
        spread.append_n(values.len(), false);
        wanted.values().set_indices().zip(found.values()).for_each(|(row, found)| spread.set_bit(row, found));
        Some(BooleanArray::new(spread.finish(), None))
    }

    fn of_runs(&self, values: &ArrayRef) -> Option<BooleanArray> {
        if !self.is_sorted {
            return matches_rows(&self.kind, values);
        }
        let runs = partition(std::slice::from_ref(values)).ok()?;
        // A unique key is sorted too, but has no runs.
        if runs.len() * 2 > values.len() {
            return matches_rows(&self.kind, values);
        }
        let runs = runs.ranges();
        let firsts =
            take(values, &UInt32Array::from_iter_values(runs.iter().map(|run| run.start as u32)), None).ok()?;
        let mut spread = BooleanBufferBuilder::new(values.len());
        runs.iter()
            .zip(matches_rows(&self.kind, &firsts)?.values())
            .for_each(|(run, found)| spread.append_n(run.len(), found));
        Some(BooleanArray::new(spread.finish(), None))
    }
}
