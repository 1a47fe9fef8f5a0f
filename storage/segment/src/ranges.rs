//! The ranges of values that the manifest lists for a segment, by which readers skip it without opening it.
//!
//! A record has the range of the time, that of the first sort column in `keys`, and others in `ranges`. Those come from the
//! footer and are judged as a row group's statistics are, so they skip nothing that `prune` would read.
//!
//! Each column of a type that `enable_chunk_skipping` is meant for is listed, so nobody has to name one, and a node needs nothing from
//! the catalog. The price: of more than `RANGES_MAX` such columns, a guess picks the most useful ones.
//!
//! Invariants
//! - A range encloses all values in the file, removed ones included. It does not count NULL, which satisfies no predicate.
//! - A column that the file lacks has no range, because its rows may read as a default.

use super::columns::{StoredColumn, comparable};
use super::prune::{Bounds, may_match, of_row_group};
use super::{OpenSegment, SegmentRecord, uuids};
use arrow::datatypes::{DataType, Schema};
use parquet::file::metadata::RowGroupMetaData;
use proto::{ColumnId, ColumnPredicate, PredicateKind, ScalarRef};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;

/// So many columns have a place in `ranges`. In the manifest, one of integers takes 20 to 60 bytes, and one of uuids about 100.
const RANGES_MAX: usize = 64;
/// A range with a longer text is not worth its room in the manifest. Footers shorten their texts to about 64 bytes.
const TEXT_BYTES_MAX: usize = 512;

/// Columns with their ranges, or with `None` if they have only NULLs. All copies of a record share them.
pub type Ranges = Arc<[(ColumnId, Option<KeyRange>)]>;

/// No value of a column is outside of it. Both ends are included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRange {
    Int(i64, i64),
    /// Boxed, so that a range of integers takes half the memory.
    Text(Box<(String, String)>),
}

impl KeyRange {
    /// `None` unless the texts are short.
    pub(super) fn of_texts(min: &str, max: &str) -> Option<KeyRange> {
        (min.len().max(max.len()) <= TEXT_BYTES_MAX).then(|| KeyRange::Text(Box::new((min.into(), max.into()))))
    }

    fn bounds(&self) -> Bounds<'_> {
        match self {
            KeyRange::Int(min, max) => Bounds::Within(ScalarRef::Int(*min), ScalarRef::Int(*max)),
            KeyRange::Text(ends) => {
                Bounds::Within(ScalarRef::Bytes(ends.0.as_bytes()), ScalarRef::Bytes(ends.1.as_bytes()))
            }
        }
    }

    /// How many ranges of this width fit between it and zero. For an id that grows with time, that is about the number of earlier
    /// segments, which its lookup can skip. Measurements and random ids mostly have 0.
    fn narrowness(&self) -> u128 {
        let uuid = |text: &str| uuids::parse(text).map_or(0, |bytes| u128::from_be_bytes(bytes.to_le_bytes()));
        let (distance, width) = match self {
            KeyRange::Int(min, max) => {
                (u128::from(0_i64.max(*min).min(*max).unsigned_abs()), u128::from(max.abs_diff(*min)))
            }
            KeyRange::Text(ends) => (uuid(&ends.0), uuid(&ends.1).abs_diff(uuid(&ends.0))),
        };
        distance / width.saturating_add(1)
    }
}

impl SegmentRecord {
    /// Whether a row may satisfy all predicates, as far as the record tells. `time` is the time column of its chunk.
    pub fn may_match(&self, time: Option<ColumnId>, predicates: &[ColumnPredicate]) -> bool {
        predicates.iter().all(|predicate| match &predicate.kind {
            PredicateKind::AnyOf(alternatives) => alternatives.chunks(1).any(|one| self.may_match(time, one)),
            kind => may_match(kind, &self.bounds(time, predicate.column)),
        })
    }

    fn bounds(&self, time: Option<ColumnId>, column: ColumnId) -> Bounds<'_> {
        if let Some((min, max)) = self.time.filter(|_| time == Some(column)) {
            return Bounds::Within(ScalarRef::Int(min), ScalarRef::Int(max));
        }
        if let Some(keys) = self.keys.as_ref().filter(|_| self.sort.first() == Some(&column)) {
            return keys.bounds();
        }
        match self.ranges.as_deref().unwrap_or_default().iter().find(|(id, _)| *id == column) {
            Some((_, Some(range))) => range.bounds(),
            Some((_, None)) => Bounds::Null,
            None => Bounds::Unknown,
        }
    }

    /// Fills in `ranges`: first the sort columns that have none yet, and then those of integers, times and uuids, narrowest first.
    /// `schema` has the stored types.
    pub(super) fn with_ranges(
        mut self,
        time: Option<ColumnId>,
        schema: &Schema,
        groups: &[RowGroupMetaData],
    ) -> SegmentRecord {
        self.ranges = None;
        let leaves = groups.first().map(RowGroupMetaData::schema_descr).into_iter();
        let roots = leaves.flat_map(|all| (0..all.num_columns()).map(move |leaf| all.get_column_root_idx(leaf)));
        let roots = roots.collect::<Vec<_>>();
        let ranges = schema.fields().iter().enumerate().filter_map(|(root, field)| {
            let (column, ty) = (StoredColumn::of(field).ok()?, field.data_type());
            let id = column.id.filter(|id| matches!(self.bounds(time, *id), Bounds::Unknown))?;
            let is_integer = comparable(ty) && ty.is_primitive() && !ty.is_floating();
            (is_integer || *ty == DataType::Utf8 && !crate::columns::has_digits(field)).then_some(())?;
            match hull(groups, roots.binary_search(&root).ok()?, &column) {
                Bounds::Null if is_integer || self.sort.contains(&id) => Some((id, None)),
                Bounds::Within(ScalarRef::Int(min), ScalarRef::Int(max)) => Some((id, Some(KeyRange::Int(min, max)))),
                Bounds::Within(ScalarRef::Bytes(min), ScalarRef::Bytes(max)) => {
                    let (min, max) = (str::from_utf8(min).ok()?, str::from_utf8(max).ok()?);
                    (self.sort.contains(&id) || uuids::parse(min).and(uuids::parse(max)).is_some()).then_some(())?;
                    Some((id, Some(KeyRange::of_texts(min, max)?)))
                }
                _ => None,
            }
        });
        let mut ranges = ranges.collect::<Vec<_>>();
        ranges.sort_by_key(|(id, range)| (!self.sort.contains(id), Reverse(range.as_ref().map(KeyRange::narrowness))));
        ranges.truncate(RANGES_MAX);
        SegmentRecord { ranges: Some(ranges.into()), ..self }
    }
}

impl OpenSegment {
    /// Gives a record of this segment the ranges that earlier releases did not list. It reads nothing.
    pub fn ranged(&self, record: SegmentRecord, time: Option<ColumnId>) -> SegmentRecord {
        record.with_ranges(time, self.metadata.schema(), self.parquet().row_groups())
    }
}

/// The bounds of a column in all row groups. It is not nested, and `leaf` is its place in each.
fn hull<'a>(groups: &'a [RowGroupMetaData], leaf: usize, column: &StoredColumn) -> Bounds<'a> {
    let all = groups.iter().map(|group| match group.column(leaf).statistics() {
        Some(statistics) => of_row_group(statistics, group.num_rows() as usize, column),
        None => Bounds::Unknown,
    });
    all.fold(Bounds::Null, |before, next| match (before, next) {
        (Bounds::Null, other) | (other, Bounds::Null) => other,
        (Bounds::Within(low, high), Bounds::Within(min, max)) => {
            Bounds::Within(if min < low { min } else { low }, if max > high { max } else { high })
        }
        _ => Bounds::Unknown,
    })
}
