//! Reading a chunk best first. It opens into segments and delta blocks, and a segment into pages. Each step hands out the parts
//! with the best statistics as a scan of their own, until no part can beat the reader's bound. Parts that an index has
//! `ordered` hand out single rows instead.

use super::ordered::{Ordered, Origin};
use super::scan::{ChunkScan, SegmentPart};
use crate::delta::{DeltaScan, DeltaView};
use crate::error::Result;
use arrow::datatypes::DataType;
use proto::{MovingBound, Portion, Rank, RankedParts, SortKey};
use segment::{NearestRows, Selection, Split};
use std::ops::Range;

/// Most readers of a series want fewer rows, and a page has far more.
const NEAREST_ROWS: u32 = if cfg!(test) { 2 } else { 128 };
/// With more series, the best page is quicker to read than the times of each.
const NEAREST_SERIES_MAX: usize = 4;

/// The unread rows of a chunk. Its first step only tells their rank.
pub struct BestFirst {
    /// A scan without rows, from which the portions are made.
    template: ChunkScan,
    bound: MovingBound,
    /// The type in which the bound's column is read, or `Null` if its values are computed.
    ty: DataType,
    parts: RankedParts<Part>,
    ordered: Ordered,
    /// A scan without rows, from which those of blocks are made.
    delta: Option<DeltaScan>,
    has_begun: bool,
}

enum Part {
    Segment(SegmentPart),
    /// The segment's rows have been selected.
    Pages(SegmentPart, RankedParts<Range<u32>>),
    Blocks(RankedParts<DeltaView>),
    /// Rows that the index of series finds.
    Whole(Box<ChunkScan>),
}

impl ChunkScan {
    /// The same rows, without those that the request's bound excludes before their turn.
    ///
    /// # Panics
    /// Unless the request has a bound.
    pub fn best_first(mut self) -> BestFirst {
        let bound = self.bound.clone().expect("a best-first scan has a bound");
        let column = self.projection.columns.iter().find(|column| column.id == bound.column);
        let ty = column.map_or(DataType::Null, |column| column.value_type().clone());
        let (template, mut parts) = (self.without_rows(), RankedParts::new(&bound, []));
        let (mut ordered, mut delta) = (Ordered::new(&bound), self.delta.take());
        if let Some(delta) = &mut delta {
            if let Some(lookups) = &self.lookups {
                for (view, rows) in delta.take_with(|view| lookups.ordered(view, &bound, &ty)) {
                    ordered.add(Origin::Block(view), rows);
                }
            }
            let blocks = delta.take_ranked(&bound, &ty, &self.predicates);
            if let Some(best) = blocks.best().cloned() {
                parts.push(best, Part::Blocks(blocks));
            }
        }
        for part in std::mem::take(&mut self.segments) {
            self.tally.segment(part.view.chunk, part.segment.record.number, false);
            parts.push(part.segment.rank(&bound, &ty), Part::Segment(part));
        }
        if self.indexed.is_some() {
            parts.push(Rank::Unknown, Part::Whole(Box::new(self)));
        }
        BestFirst { template, bound, ty, parts, ordered, delta, has_begun: false }
    }
}

impl BestFirst {
    fn step(&mut self, part: Part) -> Result<Option<ChunkScan>> {
        let mut rows = self.template.without_rows();
        match part {
            Part::Whole(whole) => return Ok(Some(*whole)),
            Part::Segment(part) if part.last_only => rows.segments.push_back(part),
            Part::Segment(mut part) => {
                let stored = part.segment.field(self.bound.column);
                let is_comparable = stored.is_none_or(|field| SortKey::is_kept(field.data_type(), &self.ty));
                let (selection, ordered) = match part.selection.take() {
                    Some(selection) => (selection, None),
                    None if is_comparable => part.select_in_order(&rows.predicates, &self.bound, &rows.tally)?,
                    None => (part.select(&rows.predicates, &rows.tally)?, None),
                };
                if let Some(ordered) = ordered {
                    self.ordered.add(Origin::Segment(part, selection), ordered);
                    return Ok(None);
                }
                match self.split(&part, &selection)? {
                    Some(Split { nearest, others, others_time }) => {
                        self.put_pages(part.clone(), nearest, Rank::Unknown);
                        self.put_pages(part, others, self.bound.rank(others_time.map(SortKey::integer)));
                    }
                    None => self.put_pages(part, selection, Rank::Unknown),
                }
                return Ok(None);
            }
            Part::Pages(part, mut pages) => {
                let (mut portion, mut best) = (part.clone(), pages.pop_portion());
                best.sort_unstable_by_key(|page| page.start);
                portion.selection.as_mut().expect("rows were selected").restrict(&best);
                rows.segments.push_back(portion);
                self.put_back(pages.best().cloned(), Part::Pages(part, pages));
            }
            Part::Blocks(mut blocks) => {
                rows.delta = self.delta.as_ref().map(|delta| delta.portion(blocks.pop_portion()));
                self.put_back(blocks.best().cloned(), Part::Blocks(blocks));
            }
        }
        Ok(Some(rows))
    }

    fn step_in_order(&mut self) -> ChunkScan {
        let (step, mut rows, mut views) = (self.ordered.step(), self.template.without_rows(), Vec::new());
        for origin in step.portion {
            match origin {
                Origin::Segment(part, selection) => {
                    rows.segments.push_back(SegmentPart { selection: Some(selection), ..part });
                }
                Origin::Block(view) => views.push(view),
            }
        }
        rows.delta = self.delta.as_ref().map(|delta| delta.portion(views));
        for (best, origin) in step.given_up {
            match origin {
                Origin::Segment(part, selection) => self.put_pages(part, selection, best),
                Origin::Block(view) => {
                    self.parts.push(best.clone(), Part::Blocks(RankedParts::new(&self.bound, [(best, view)])));
                }
            }
        }
        rows
    }

    /// Sets the first rows of a few long series apart, if the order is that of time.
    fn split(&self, part: &SegmentPart, rows: &Selection) -> Result<Option<Split>> {
        let search = NearestRows {
            predicates: &self.template.predicates,
            time: self.bound.column,
            earliest: !self.bound.order.descending,
            rows_max: NEAREST_ROWS,
            series_max: NEAREST_SERIES_MAX.min(rows.rows_count() / (2 * NEAREST_ROWS as usize)),
            is_cached: self.template.is_cached(),
        };
        let has_type = || part.segment.field(search.time).is_some_and(|field| *field.data_type() == self.ty);
        // Few rows are not worth the directory of series.
        if search.series_max > 0 && has_type() {
            search.split(&part.segment, rows, &self.template.tally)
        } else {
            Ok(None)
        }
    }

    /// None of the rows is better than `best`.
    fn put_pages(&mut self, mut part: SegmentPart, rows: Selection, best: Rank) {
        if rows.rows.is_empty() {
            return;
        }
        let pages =
            part.segment.ranked_pages(&self.bound, &self.ty).into_iter().filter(|(_, page)| rows.has_any_of(page));
        let pages = RankedParts::new(&self.bound, pages.map(|(rank, page)| (rank.max(best.clone()), page)));
        part.selection = Some(rows);
        self.put_back(pages.best().cloned(), Part::Pages(part, pages));
    }

    fn put_back(&mut self, best: Option<Rank>, part: Part) {
        if let Some(best) = best {
            self.parts.push(best, part);
        }
    }
}

impl Iterator for BestFirst {
    type Item = Result<Portion<ChunkScan>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_begun && self.parts.best().is_none() && self.ordered.best().is_none() {
            return None;
        }
        // Among equals, the parts come first. Those that are not open yet may add to the ordered rows.
        let is_ordered = self.ordered.best().is_some_and(|best| self.parts.best().is_none_or(|other| best < other));
        let rows = match std::mem::replace(&mut self.has_begun, true) {
            false => Ok(None),
            true if is_ordered => Ok(Some(self.step_in_order())),
            true => self.parts.pop().map_or(Ok(None), |part| self.step(part)),
        };
        let rest = self.parts.best().into_iter().chain(self.ordered.best()).min().cloned();
        Some(rows.map(|rows| Portion { rows, rest }))
    }
}
