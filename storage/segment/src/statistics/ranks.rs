//! The ranks of a segment and its pages in a best-first scan.

use crate::OpenSegment;
use crate::columns::{Stored, restore, restored_type};
use arrow::array::{ArrayRef, UInt64Array};
use arrow::datatypes::DataType;
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use proto::{MovingBound, Rank, SortKey};
use std::ops::Range;

/// The statistics of the bound's column.
struct Ranking<'a> {
    statistics: StatisticsConverter<'a>,
    stored: Stored,
    bound: &'a MovingBound,
}

impl OpenSegment {
    /// The best rank that a row may have. The bound's column is read as `ty`.
    pub fn rank(&self, bound: &MovingBound, ty: &DataType) -> Rank {
        let best = self.ranking(bound, ty).and_then(|ranking| {
            let (groups, told) = (self.parquet().row_groups(), &ranking.statistics);
            let firsts =
                if bound.order.descending { told.row_group_maxes(groups) } else { told.row_group_mins(groups) };
            let nulls = told.row_group_null_counts(groups).ok()?;
            ranking.ranks(firsts.ok()?, &nulls, &self.ranges_from(&self.group_starts))?.into_iter().min()
        });
        best.unwrap_or(Rank::Unknown)
    }

    /// All rows, page by page. Without statistics, they come in row groups.
    pub fn ranked_pages(&self, bound: &MovingBound, ty: &DataType) -> Vec<(Rank, Range<u32>)> {
        let ranked = self.ranking(bound, ty).and_then(|ranking| {
            let (index, told) = (self.parquet().page_index()?, &ranking.statistics);
            let (leaf, mut starts) = (told.parquet_column_index()?, Vec::new());
            for (group, start) in self.group_starts.iter().enumerate() {
                index.column_index(group, leaf)?;
                starts
                    .extend(index.page_locations(group, leaf)?.iter().map(|page| start + page.first_row_index as u32));
            }
            let (groups, pages) = ((0..self.group_starts.len()).collect::<Vec<_>>(), self.ranges_from(&starts));
            let firsts = match bound.order.descending {
                true => told.data_page_maxes(index.as_ref(), &groups),
                false => told.data_page_mins(index.as_ref(), &groups),
            };
            let nulls = told.data_page_null_counts(index.as_ref(), &groups).ok()?;
            Some(ranking.ranks(firsts.ok()?, &nulls, &pages)?.into_iter().zip(pages).collect())
        });
        ranked.unwrap_or_else(|| std::iter::repeat(Rank::Unknown).zip(self.ranges_from(&self.group_starts)).collect())
    }

    fn ranking<'a>(&'a self, bound: &'a MovingBound, ty: &DataType) -> Option<Ranking<'a>> {
        let root = self.columns.iter().position(|column| column.id == Some(bound.column))?;
        let (schema, stored) = (self.metadata.schema(), self.columns[root].stored);
        let field = schema.field(root);
        // The bytes of a numeric may have been shortened, and are then no numeric.
        let is_ordered = !matches!(stored, Stored::FloatWithNan | Stored::Interval | Stored::Digits)
            && *field.data_type() != DataType::BinaryView
            && !ty.is_nested()
            && SortKey::is_kept(&restored_type(stored, field.data_type()), ty);
        schema.index_of(field.name()).ok().filter(|at| is_ordered && *at == root)?;
        let statistics = StatisticsConverter::try_new(field.name(), schema, self.metadata.parquet_schema()).ok()?;
        Some(Ranking { statistics: statistics.with_missing_null_counts_as_zero(false), stored, bound })
    }

    fn ranges_from(&self, starts: &[u32]) -> Vec<Range<u32>> {
        let ends = starts.iter().skip(1).copied().chain([self.record.rows as u32]);
        starts.iter().zip(ends).map(|(start, end)| *start..end).collect()
    }
}

impl Ranking<'_> {
    fn ranks(&self, firsts: ArrayRef, nulls: &UInt64Array, parts: &[Range<u32>]) -> Option<Vec<Rank>> {
        let is_complete = firsts.len() == parts.len() && nulls.len() == parts.len();
        if !is_complete || firsts.data_type() != self.statistics.arrow_field().data_type() {
            return None;
        }
        let firsts = restore(self.stored, firsts);
        let ranks = nulls.iter().zip(parts).enumerate().map(|(at, (nulls, rows))| {
            self.bound.rank_of_part(SortKey::of(&firsts, at), nulls.map(|count| count as usize), rows.len())
        });
        Some(ranks.collect())
    }
}
