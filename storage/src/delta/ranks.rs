//! The ranks of blocks in a best-first scan, and the rows of a block that can beat the bound.

use super::column::{Bounds, Column, Positions};
use super::filter::{matching, narrowed};
use super::verdict::{Verdict, verdict};
use super::view::DeltaView;
use arrow::array::make_comparator;
use arrow::compute::SortOptions;
use arrow::datatypes::DataType;
use proto::{ColumnPredicate, MovingBound, PredicateKind, Rank, Scalar, SortKey};

impl DeltaView {
    /// The best rank that a row may have. The bound's column is read as `ty`. `None` if the block ends before a range of texts
    /// begins, as the earlier pages of a list do.
    pub(super) fn rank(&self, bound: &MovingBound, ty: &DataType, predicates: &[ColumnPredicate]) -> Option<Rank> {
        let (rows, descending) = (&self.block.rows, bound.order.descending);
        let is_kept = rows.data_type(bound.column).is_some_and(|stored| SortKey::is_kept(stored, ty));
        let Some(column) = rows.column(bound.column).filter(|_| is_kept) else { return Some(Rank::Unknown) };
        for predicate in predicates.iter().filter(|predicate| predicate.column == bound.column) {
            if let PredicateKind::Range { min, max } = &predicate.kind
                && let Some(Scalar::Text(start)) = (if descending { max } else { min })
                && let last @ Some(SortKey::Bytes(_)) = column.extreme(!descending)
                && bound.rank(last.clone()) < bound.rank(Some(SortKey::Bytes(start.as_str().into())))
            {
                return None;
            }
        }
        Some(bound.rank_of_part(column.extreme(descending), Some(column.nulls_count()), rows.len()))
    }

    /// Leaves out the rows that the bound excludes by now.
    pub(super) fn keep_within(&mut self, bound: &MovingBound) {
        let column = self.block.rows.column(bound.column).filter(|_| !self.positions.is_empty());
        let column = column.filter(|column| !bound.order.nulls_first || column.nulls_count() == 0);
        let Some((column, kind)) = column.zip(bound.kind()) else { return };
        match verdict(&kind, column) {
            Verdict::None => self.positions = Positions::Range(0..0),
            Verdict::Unknown if let Some(found) = matching(&kind, &column.at(&self.positions)) => {
                self.positions = narrowed(self.positions.clone(), &found);
            }
            _ => {}
        }
    }
}

impl Column {
    /// The largest value, or the smallest.
    fn extreme(&self, is_max: bool) -> Option<SortKey> {
        let end = usize::from(is_max);
        match self.bounds() {
            Bounds::Int(low, high) => Some(SortKey::integer([low, high][end])),
            Bounds::Float(low, high) => Some(SortKey::float([low, high][end])),
            Bounds::Unknown => {
                let at = self.extremes.get_or_init(|| self.find_extremes()).as_ref()?[end];
                SortKey::of(&self.at(&Positions::Range(at..at + 1)).plain(), 0)
            }
        }
    }

    fn find_extremes(&self) -> Option<[u32; 2]> {
        let values = numeric_bytes::comparable(&self.plain());
        let compare = make_comparator(&values, &values, SortOptions::default()).ok()?;
        let rows = (0..values.len()).filter(|row| values.is_valid(*row));
        Some([rows.clone().min_by(|a, b| compare(*a, *b))? as u32, rows.max_by(|a, b| compare(*a, *b))? as u32])
    }
}
