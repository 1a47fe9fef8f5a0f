//! The parts of a best-first scan whose indexes hand out their rows in order. They are merged row by row, so that the first portion
//! has little more than the rows that the reader wants, however many segments and blocks there are.

use super::scan::SegmentPart;
use crate::delta::DeltaView;
use proto::{MovingBound, Rank, RankedParts};
use segment::{OrderedRows, Selection};
use std::collections::BTreeMap;

/// Each portion has so many times the rows of the one before.
const GROWTH: usize = 4;

/// Some rows of a segment or of a block.
pub(super) enum Origin {
    Segment(SegmentPart, Selection),
    Block(DeltaView),
}

pub(super) struct Ordered {
    sources: Vec<Source>,
    /// Positions in `sources`, by the rank of their next row.
    queue: RankedParts<usize>,
    portion_rows: usize,
}

struct Source {
    origin: Origin,
    rows: OrderedRows,
    /// The rows that have been in a portion.
    taken: Vec<u32>,
}

/// What one step gives.
#[derive(Default)]
pub(super) struct Step {
    pub portion: Vec<Origin>,
    /// The other rows of sources whose index has given up, none of which is better than its rank.
    pub given_up: Vec<(Rank, Origin)>,
}

impl Ordered {
    pub(super) fn new(bound: &MovingBound) -> Ordered {
        // One more row shows whether the last one has ties.
        let portion_rows = bound.rows_count.saturating_add(1);
        Ordered { sources: Vec::new(), queue: RankedParts::new(bound, []), portion_rows }
    }

    /// `rows` has at least those of the origin that qualify.
    pub(super) fn add(&mut self, origin: Origin, rows: OrderedRows) {
        if let Some(best) = rows.best().cloned() {
            self.queue.push(best, self.sources.len());
            self.sources.push(Source { origin, rows, taken: Vec::new() });
        }
    }

    /// `None` if no row can beat the bound.
    pub(super) fn best(&self) -> Option<&Rank> {
        self.queue.best()
    }

    pub(super) fn step(&mut self) -> Step {
        let (mut step, mut chosen, mut count) = (Step::default(), BTreeMap::<usize, Vec<u32>>::new(), 0);
        while count < self.portion_rows
            && let Some(at) = self.queue.pop()
        {
            let source = &mut self.sources[at];
            if let Some(row) = source.rows.pop().filter(|row| source.origin.has_row(*row)) {
                chosen.entry(at).or_default().push(row);
                source.taken.push(row);
                count += 1;
            }
            let Some(best) = source.rows.best().cloned() else { continue };
            if source.rows.has_given_up() {
                source.taken.sort_unstable();
                step.given_up.push((best, source.origin.without_rows(&source.taken)));
            } else {
                self.queue.push(best, at);
            }
        }
        self.portion_rows = self.portion_rows.saturating_mul(GROWTH);
        for (at, mut rows) in chosen {
            rows.sort_unstable();
            step.portion.push(self.sources[at].origin.with_rows(rows));
        }
        step
    }
}

impl Origin {
    fn has_row(&self, row: u32) -> bool {
        match self {
            Origin::Segment(part, selection) => {
                let is_hidden = part.view.hidden.as_ref().is_some_and(|hidden| hidden.contains(row));
                !is_hidden && selection.has_any_of(&(row..row + 1))
            }
            Origin::Block(view) => view.has_row(row),
        }
    }

    /// The rows ascend, here and below.
    fn with_rows(&self, rows: Vec<u32>) -> Origin {
        match self {
            Origin::Segment(part, selection) => {
                let mut selection = selection.clone();
                selection.restrict(&Selection::at(rows.into_iter()).rows);
                Origin::Segment(part.clone(), selection)
            }
            Origin::Block(view) => Origin::Block(view.with_rows(rows)),
        }
    }

    fn without_rows(&self, rows: &[u32]) -> Origin {
        match self {
            Origin::Segment(part, selection) => {
                let starts = [0].into_iter().chain(rows.iter().map(|row| row + 1));
                let between = starts.zip(rows.iter().copied().chain([u32::MAX])).map(|(start, end)| start..end);
                let mut selection = selection.clone();
                selection.restrict(&Selection::of(between).rows);
                Origin::Segment(part.clone(), selection)
            }
            Origin::Block(view) => Origin::Block(view.without_rows(rows)),
        }
    }
}
