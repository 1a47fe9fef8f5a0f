//! Which rows of a segment make the next batch of a scan.

use super::SegmentScan;
use crate::address::PartView;
use crate::encodings::PAGE_ROWS;
use crate::error::Result;
use crate::prune::rows_in;
use std::collections::VecDeque;
use std::ops::Range;

/// A page with so many wanted rows is a batch of its own.
const DENSE_ROWS_MIN: usize = PAGE_ROWS / 4;

impl SegmentScan {
    /// A batch ends with its page, so that nothing is copied. Where pages have few wanted rows, it ends with its row group at the
    /// latest, so that its texts have one dictionary.
    pub(super) fn next_batch_rows(&self) -> usize {
        let Some(first) = self.rows.front().filter(|_| !self.pages.is_empty()) else { return self.batch_rows };
        let group_end = self.segment.group_end(first.start);
        let rows_before = |end: u32| {
            let ranges = self.rows.iter().take_while(|range| range.start < end);
            ranges.map(|range| (range.start..range.end.min(end)).len()).sum::<usize>()
        };
        let bytes_end = self.pages.values().filter_map(|column| column.bytes_page_end(first.start)).min();
        let bytes_end = bytes_end.filter(|end| *end < first.end);
        let in_page = rows_before(self.segment.page_end(first.start).min(bytes_end.unwrap_or(u32::MAX)));
        let is_dense = in_page >= DENSE_ROWS_MIN || first.len() >= PAGE_ROWS || bytes_end.is_some();
        self.batch_rows.min(if is_dense { in_page } else { rows_before(group_end) }).max(1)
    }

    /// Takes the rows of the next batch away, and returns those that the search leaves. Pages in which it finds few share a batch,
    /// so a key list costs about the same however many pages its keys lie in.
    pub(super) fn search(&mut self, first_row: u32) -> Result<Vec<Range<u32>>> {
        let (group_end, few) = (self.segment.group_end(first_row), self.batch_rows.min(DENSE_ROWS_MIN));
        let (mut found, mut found_count) = (Vec::<Range<u32>>::new(), 0);
        while found_count < few && self.rows.front().is_some_and(|next| next.start < group_end) {
            let rows_count = self.next_batch_rows();
            let ranges = take_ranges(&mut self.rows, rows_count);
            let search = self.searched.as_ref().expect("the scan has a search");
            let pages = self.pages.get_mut(&search.root).expect("it is read in pages");
            pages.forget_before(found.first().unwrap_or(&ranges[0]).start);
            let left = if is_hidden(&self.view, &ranges) { Vec::new() } else { search.narrow(pages, &ranges)? };
            let left_count = rows_in(&left);
            if found_count > 0 && found_count + left_count > few {
                // They are searched again for the next batch.
                ranges.into_iter().rev().for_each(|range| self.rows.push_front(range));
                break;
            }
            let rejected_count = rows_in(&ranges) - left_count;
            self.input.tally.rows_read.add(rejected_count);
            self.input.tally.rows_filtered.add(rejected_count);
            found.extend(left);
            found_count += left_count;
        }
        Ok(found)
    }
}

/// Whether all of the rows are removed.
pub(super) fn is_hidden(view: &PartView, ranges: &[Range<u32>]) -> bool {
    view.hidden.as_ref().is_some_and(|hidden| ranges.iter().all(|rows| hidden.contains_range(rows.clone())))
}

/// Takes the first `rows` positions away, or all.
pub(super) fn take_ranges(positions: &mut VecDeque<Range<u32>>, rows: usize) -> Vec<Range<u32>> {
    let (mut taken, mut missing) = (Vec::new(), rows);
    while missing > 0 {
        let Some(first) = positions.front_mut() else { break };
        let count = first.len().min(missing);
        let end = first.start + count as u32;
        taken.push(first.start..end);
        first.start = end;
        missing -= count;
        if first.start == first.end {
            positions.pop_front();
        }
    }
    taken
}
