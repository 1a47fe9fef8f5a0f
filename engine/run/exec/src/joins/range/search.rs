//! Finds the matches of a batch in an index, a bounded number at a time.

use super::index::{Candidates, Index, Points};
use crate::joins::NONE;
use crate::joins::held::Pairs;
use arrow::array::RecordBatch;
use arrow::buffer::BooleanBuffer;
use datafusion::common::Result;
use std::sync::Arc;

/// Which matches a searching row needs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Wanted {
    All,
    Any,
    /// So many, and the ties of the last one.
    Nearest(usize),
}

pub(super) struct Search {
    pub index: Arc<Index>,
    pub batch: RecordBatch,
    pub points: Points,
    wanted: Wanted,
    /// The rows that have not begun.
    rows: std::vec::IntoIter<u32>,
    /// The last one goes on first.
    unfinished: Vec<Cursor>,
    /// Where the candidates of the latest row end.
    last_end: usize,
}

/// The search of one row.
struct Cursor {
    row: u32,
    candidates: Candidates,
    matches_count: usize,
    /// How many candidates its next turn takes. It doubles, so about half of them at most are tried in vain.
    quota: usize,
}

impl Search {
    pub fn new(index: Arc<Index>, batch: RecordBatch, points: Points, rows: Vec<u32>, wanted: Wanted) -> Search {
        Search { index, batch, points, wanted, rows: rows.into_iter(), unfinished: Vec::new(), last_end: 0 }
    }

    pub fn is_done(&self) -> bool {
        self.unfinished.is_empty() && self.rows.as_slice().is_empty()
    }

    /// The rows that `Pairs` point into.
    pub fn sides(&self) -> [&RecordBatch; 2] {
        let mut sides = [&self.batch; 2];
        sides[self.index.side] = &self.index.rows;
        sides
    }

    /// Tries up to `pairs_max` candidates, of which `check` says which match; its `None` means all. If it `pads`, a row without a match is
    /// paired with `NONE`. With `Wanted::All`, the pairs of all calls are in the order of the searching rows.
    pub fn advance(
        &mut self,
        pairs_max: usize,
        pads: bool,
        check: impl FnOnce(&Search, Pairs) -> Result<Option<BooleanBuffer>>,
    ) -> Result<Pairs> {
        if self.wanted == Wanted::All && !pads {
            let tried = self.next_candidates(pairs_max);
            let passed = if tried[0].is_empty() { None } else { check(self, tried.clone())? };
            let Some(passed) = passed else { return Ok(tried) };
            return Ok(tried.map(|rows| passed.set_indices().map(|at| rows[at]).collect()));
        }
        let (index, own) = (Arc::clone(&self.index), 1 - self.index.side);
        let count = pairs_max.min(self.unfinished.len() + self.rows.len());
        let (mut turns, mut entries, mut tried) =
            (Vec::with_capacity(count), Vec::with_capacity(count), Pairs::default());
        while entries.len().max(turns.len()) < pairs_max
            && let Some(mut cursor) = self.unfinished.pop().or_else(|| self.begin())
        {
            let start = entries.len();
            let quota = cursor.quota.min(pairs_max - start);
            entries.extend(std::iter::from_fn(|| index.take(&mut cursor.candidates, &self.points)).take(quota));
            tried[own].resize(entries.len(), cursor.row);
            turns.push((cursor, start..entries.len()));
        }
        tried[index.side] = entries.iter().map(|entry| index.row(*entry)).collect();
        let passed = if entries.is_empty() { None } else { check(self, tried)? };

        let mut found = Pairs::default();
        for (mut cursor, turn) in turns {
            let left = &mut cursor.candidates.entries;
            for entry in turn.filter(|at| passed.as_ref().is_none_or(|it| it.value(*at))).map(|at| entries[at]) {
                if entry < left.start {
                    break;
                }
                found[index.side].push(index.row(entry));
                cursor.matches_count += 1;
                left.start = match self.wanted {
                    Wanted::Any => entry,
                    Wanted::Nearest(count) if count == cursor.matches_count => index.first_tie(left.start, entry),
                    _ => left.start,
                };
            }
            let is_finished = left.start >= left.end;
            if is_finished && pads && cursor.matches_count == 0 {
                found[index.side].push(NONE);
            }
            let pairs_count = found[index.side].len();
            found[own].resize(pairs_count, cursor.row);
            if !is_finished {
                self.unfinished.push(Cursor { quota: cursor.quota.saturating_mul(2), ..cursor });
            }
        }
        Ok(found)
    }

    /// For a search that need not count the matches of each row.
    fn next_candidates(&mut self, pairs_max: usize) -> Pairs {
        let capacity = pairs_max.min(self.rows.len());
        let (mut indexed, mut searching) = (Vec::with_capacity(capacity), Vec::with_capacity(capacity));
        'rows: while let Some(mut cursor) = self.unfinished.pop().or_else(|| self.begin()) {
            while let Some(entry) = self.index.take(&mut cursor.candidates, &self.points) {
                if indexed.len() == pairs_max {
                    cursor.candidates.entries.end = entry + 1;
                    self.unfinished.push(cursor);
                    break 'rows;
                }
                indexed.push(self.index.row(entry));
                searching.push(cursor.row);
            }
        }
        if self.index.side == 0 { [indexed, searching] } else { [searching, indexed] }
    }

    #[inline]
    fn begin(&mut self) -> Option<Cursor> {
        let row = self.rows.next()?;
        let quota = match self.wanted {
            Wanted::All => usize::MAX,
            Wanted::Any => 1,
            Wanted::Nearest(count) => count,
        };
        let candidates = self.index.candidates(&self.points, row as usize, self.last_end);
        self.last_end = candidates.entries.end;
        Some(Cursor { row, candidates, matches_count: 0, quota })
    }
}
