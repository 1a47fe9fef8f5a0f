//! The ranks of a segment and its pages in a best-first scan. The open segment keeps what its statistics say of them.

use crate::OpenSegment;
use crate::columns::{PartBound, Stored, restore, restored_type};
use arrow::array::{ArrayRef, UInt64Array};
use arrow::datatypes::DataType;
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use proto::{MovingBound, Rank, SortKey};
use std::ops::Range;

#[derive(Clone, Copy)]
enum Parts {
    RowGroups,
    Pages,
}

/// For each part its first value, the number of its NULLs, and its first row.
type Told = (ArrayRef, UInt64Array, Vec<u32>);

impl OpenSegment {
    /// The best rank that a row may have. The bound's column is read as `ty`.
    pub fn rank(&self, bound: &MovingBound, ty: &DataType) -> Rank {
        let groups = self.part_bounds(bound, ty, Parts::RowGroups).unwrap_or_default();
        groups.iter().map(|group| rank(bound, group)).min().unwrap_or(Rank::Unknown)
    }

    /// All rows, page by page. Without statistics, they come in row groups.
    pub fn ranked_pages(&self, bound: &MovingBound, ty: &DataType) -> Vec<(Rank, Range<u32>)> {
        match self.part_bounds(bound, ty, Parts::Pages) {
            Some(pages) => pages.iter().map(|page| (rank(bound, page), page.rows.clone())).collect(),
            None => std::iter::repeat(Rank::Unknown).zip(self.ranges_from(&self.group_starts)).collect(),
        }
    }

    /// `None` unless the statistics of the bound's column tell its order.
    fn part_bounds(&self, bound: &MovingBound, ty: &DataType, parts: Parts) -> Option<&[PartBound]> {
        let root = self.root(bound.column).filter(|root| self.columns[*root].id.is_some())?;
        let (column, stored_type) = (&self.columns[root], self.metadata.schema().field(root).data_type());
        // The bytes of a numeric may have been shortened, and are then no numeric.
        let is_ordered = !matches!(column.stored, Stored::FloatWithNan | Stored::Interval | Stored::Digits)
            && *stored_type != DataType::BinaryView
            && !ty.is_nested()
            && SortKey::is_kept(&restored_type(column.stored, stored_type), ty);
        is_ordered.then_some(())?;
        let known = &column.parts[parts as usize][usize::from(bound.order.descending)];
        known.get_or_init(|| self.read_part_bounds(root, bound.order.descending, parts)).as_deref()
    }

    fn read_part_bounds(&self, root: usize, is_descending: bool, parts: Parts) -> Option<Vec<PartBound>> {
        let schema = self.metadata.schema();
        let field = schema.field(root);
        schema.index_of(field.name()).ok().filter(|at| *at == root)?;
        let statistics = StatisticsConverter::try_new(field.name(), schema, self.metadata.parquet_schema()).ok()?;
        let statistics = statistics.with_missing_null_counts_as_zero(false);
        let (firsts, nulls, starts) = match parts {
            Parts::RowGroups => self.told_of_groups(&statistics, is_descending)?,
            Parts::Pages => self.told_of_pages(&statistics, is_descending)?,
        };
        if firsts.len() != starts.len() || nulls.len() != starts.len() || firsts.data_type() != field.data_type() {
            return None;
        }
        let firsts = restore(self.columns[root].stored, firsts);
        self.note_use(starts.len() * size_of::<PartBound>() + proto::footprint::array_bytes(firsts.as_ref()));
        let bounds = nulls.iter().zip(self.ranges_from(&starts)).enumerate().map(|(at, (nulls, rows))| PartBound {
            rows,
            first: SortKey::of(&firsts, at),
            nulls_count: nulls.map(|count| count as usize),
        });
        Some(bounds.collect())
    }

    fn told_of_groups(&self, told: &StatisticsConverter<'_>, is_descending: bool) -> Option<Told> {
        let groups = self.parquet().row_groups();
        let firsts = if is_descending { told.row_group_maxes(groups) } else { told.row_group_mins(groups) };
        Some((firsts.ok()?, told.row_group_null_counts(groups).ok()?, self.group_starts.clone()))
    }

    fn told_of_pages(&self, told: &StatisticsConverter<'_>, is_descending: bool) -> Option<Told> {
        let (index, leaf, mut starts) = (self.parquet().page_index()?, told.parquet_column_index()?, Vec::new());
        for (group, start) in self.group_starts.iter().enumerate() {
            index.column_index(group, leaf)?;
            starts.extend(index.page_locations(group, leaf)?.iter().map(|page| start + page.first_row_index as u32));
        }
        let groups = (0..self.group_starts.len()).collect::<Vec<_>>();
        let firsts = match is_descending {
            true => told.data_page_maxes(index.as_ref(), &groups),
            false => told.data_page_mins(index.as_ref(), &groups),
        };
        Some((firsts.ok()?, told.data_page_null_counts(index.as_ref(), &groups).ok()?, starts))
    }

    fn ranges_from(&self, starts: &[u32]) -> Vec<Range<u32>> {
        let ends = starts.iter().skip(1).copied().chain([self.record.rows as u32]);
        starts.iter().zip(ends).map(|(start, end)| *start..end).collect()
    }
}

fn rank(bound: &MovingBound, part: &PartBound) -> Rank {
    bound.rank_of_part(part.first.clone(), part.nulls_count, part.rows.len())
}
