//! Which rows of a segment a scan can skip, from statistics, indexes, bloom filters and the directory of series. Skips only
//! what certainly fails a predicate.

use super::blocks::BlockReader;
use super::columns::{Stored, comparable, restored_type, unscale};
use super::index::{Indexes, OrderedRows};
use super::{OpenSegment, PAGE_ROWS, StoredColumn};
use crate::error::Result;
use parquet::bloom_filter::Sbbf;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::statistics::Statistics;
use proto::{ColumnPredicate, MovingBound, PredicateKind, Scalar, ScalarRef, ScanTally};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// A row group's own filter lets one absent key in twenty pass, so it is not worth reading for more keys.
const GROUP_FILTER_KEYS_MAX: usize = 64;

/// What to read.
#[derive(Clone)]
pub struct Selection {
    /// Positions in the segment, ascending.
    pub rows: Vec<Range<u32>>,
    /// Predicates that some of these rows may fail, by their place.
    pub(super) open: Vec<usize>,
    /// An index has chosen them, so there may be very many short ranges.
    pub(super) is_scattered: bool,
}

impl Selection {
    /// Exactly these positions, which ascend.
    pub fn at(positions: impl Iterator<Item = u32>) -> Selection {
        Selection::of(positions.map(|position| position..position + 1))
    }

    /// Exactly these ranges, which ascend.
    pub fn of(ranges: impl Iterator<Item = Range<u32>>) -> Selection {
        let mut rows = Vec::new();
        ranges.for_each(|range| append(&mut rows, range));
        Selection { rows, open: Vec::new(), is_scattered: false }
    }

    pub fn rows_count(&self) -> usize {
        self.rows.iter().map(|range| range.len()).sum()
    }

    /// Takes about the first `rows` of them away: pages stay whole.
    pub fn take(&mut self, rows: usize) -> Selection {
        let (mut taken, mut left) = (Vec::new(), rows);
        let mut behind = std::mem::take(&mut self.rows).into_iter();
        for range in behind.by_ref() {
            let cut = (range.start as usize + left).next_multiple_of(PAGE_ROWS).min(range.end as usize) as u32;
            if left > 0 {
                taken.push(range.start..cut);
                left = left.saturating_sub((cut - range.start) as usize);
                if cut < range.end {
                    self.rows.push(cut..range.end);
                    break;
                }
            } else {
                self.rows.push(range);
                break;
            }
        }
        self.rows.extend(behind);
        Selection { rows: taken, open: self.open.clone(), is_scattered: self.is_scattered }
    }
}

/// The values of a column in some range of rows lie in `min..=max`.
pub(super) enum Bounds<'a> {
    Unknown,
    /// Every row is NULL.
    Null,
    Within(ScalarRef<'a>, ScalarRef<'a>),
}

/// # Errors
/// When the directory of series or a bloom filter cannot be read.
pub(super) fn select(segment: &OpenSegment, input: &BlockReader, predicates: &[ColumnPredicate]) -> Result<Selection> {
    let indexes = Indexes::of(segment, predicates, None, &input.tally);
    select_counting(segment, input, predicates, &indexes, true, &input.tally)
}

/// The rows that may match, and those of an index in the order of the bound, if that pays.
///
/// # Errors
/// As `selected`.
pub fn selected_in_order(
    segment: &Arc<OpenSegment>,
    predicates: &[ColumnPredicate],
    bound: &MovingBound,
    tally: &Arc<ScanTally>,
) -> Result<(Selection, Option<OrderedRows>)> {
    let input = BlockReader::new(Arc::clone(segment), Arc::clone(tally));
    let indexes = Indexes::of(segment, predicates, Some(bound), tally);
    let selection = select_counting(segment, &input, predicates, &indexes, true, tally)?;
    let ordered = indexes.lookups.as_ref().filter(|_| !selection.rows.is_empty());
    let ordered = ordered.and_then(|it| it.ordered(&|at| indexes.get(at), bound, selection.rows_count(), tally));
    Ok((selection, ordered))
}

/// The pages that may match, for a reader that searches their keys itself. The directory of series would load all keys of the segment.
///
/// # Errors
/// When a bloom filter cannot be read.
pub fn selected_pages(segment: &Arc<OpenSegment>, predicates: &[ColumnPredicate]) -> Result<Selection> {
    let input = BlockReader::new(Arc::clone(segment), Arc::default());
    let indexes = Indexes::of(segment, predicates, None, &input.tally);
    select_counting(segment, &input, predicates, &indexes, false, &input.tally)
}

fn select_counting(
    segment: &OpenSegment,
    input: &BlockReader,
    predicates: &[ColumnPredicate],
    indexes: &Indexes,
    uses_directory: bool,
    tally: &ScanTally,
) -> Result<Selection> {
    let parquet = segment.parquet();
    // Statistics belong to Parquet's leaf columns; one of ours that has several has no bounds.
    let usable = predicates.iter().enumerate().filter_map(|(at, predicate)| {
        let root = segment.root(predicate.column)?;
        let schema = segment.metadata.parquet_schema();
        let mut leaves = (0..schema.num_columns()).filter(|leaf| schema.get_column_root_idx(*leaf) == root);
        let leaf = leaves.next()?;
        let flat = leaves.next().is_none() && schema.column(leaf).max_rep_level() == 0;
        let stored = segment.columns[root].stored;
        let data_type = restored_type(stored, segment.metadata.schema().field(root).data_type());
        let bounded = comparable(&data_type) && stored != Stored::FloatWithNan;
        (flat && bounded).then_some((at, predicate, leaf, root))
    });
    let usable = usable.collect::<Vec<_>>();
    let mut certain = usable.iter().map(|(at, ..)| *at).collect::<BTreeSet<_>>();
    let mut selected = Vec::new();
    for (number, group) in parquet.row_groups().iter().enumerate() {
        let rows = group.num_rows() as usize;
        let bounds = usable.iter().map(|(at, predicate, leaf, root)| {
            let statistics = group.column(*leaf).statistics();
            let complete = statistics.is_some_and(|statistics| statistics.null_count_opt() == Some(0));
            let bounds = statistics
                .map_or(Bounds::Unknown, |statistics| of_row_group(statistics, rows, &segment.columns[*root]));
            (*at, &predicate.kind, bounds, complete)
        });
        let bounds = bounds.collect::<Vec<_>>();
        if !bounds.iter().all(|(_, kind, bounds, _)| may_match(kind, bounds)) {
            tally.rows_skipped_by_statistics.add(rows);
            continue;
        }
        let start = segment.group_starts[number];
        let mut kept = Vec::from_iter(std::iter::once(start..start + rows as u32));
        for (_, predicate, leaf, root) in &usable {
            kept = pages(segment, number, &kept, &predicate.kind, *leaf, *root);
        }
        let before = rows_in(&kept);
        tally.rows_skipped_by_statistics.add(rows - before);
        for (at, kind) in &indexes.present {
            if let Some((_, _, leaf, root)) = usable.iter().find(|(other, ..)| other == at) {
                kept = pages(segment, number, &kept, kind, *leaf, *root);
            }
        }
        let left = rows_in(&kept);
        tally.rows_skipped_by_index.add(before - left);
        // A row group's own filters are large, and tell less than an index.
        let unindexed = usable.iter().filter(|(_, predicate, ..)| !indexes.begins_with(predicate.column));
        if left == 0 || !filters_match(input, group, unindexed)? {
            tally.rows_skipped_by_bloom.add(left);
            continue;
        }
        for (at, kind, bounds, complete) in &bounds {
            if !(*complete && must_match(kind, bounds)) {
                certain.remove(at);
            }
        }
        selected.extend(kept);
    }
    let (before, mut is_scattered) = (rows_in(&selected), false);
    if let Some(lookups) = indexes.lookups.as_ref().filter(|_| before > 0)
        && let Some(found) = lookups.select(&|at| indexes.get(at), before, &input.tally)
    {
        (selected, is_scattered) = (intersect(&selected, &found), true);
        tally.rows_skipped_by_index.add(before - rows_in(&selected));
    }
    if uses_directory
        && segment.is_worth_directory(rows_in(&selected))
        && let Some(series) = segment.series(predicates, tally)?
    {
        let (rows, decided) = series.select(predicates, &selected);
        let before = rows_in(&selected);
        selected = rows;
        tally.rows_skipped_by_series.add(before - rows_in(&selected));
        certain.extend(decided);
    }
    for predicate in predicates {
        if let (PredicateKind::AnyOf(alternatives), false) = (&predicate.kind, selected.is_empty()) {
            selected = select_any(segment, input, alternatives, &selected)?;
        }
    }
    let groups_read = groups_of(segment, &selected);
    tally.row_groups_read.add(groups_read);
    tally.row_groups_skipped.add(segment.group_starts.len() - groups_read);
    let mut open = (0..predicates.len()).filter(|at| !certain.contains(at)).collect::<Vec<_>>();
    open.sort_by_key(|at| matches!(predicates[*at].kind, PredicateKind::Test(_)));
    Ok(Selection { rows: selected, open, is_scattered })
}

/// Those of the rows that one of the alternatives selects.
fn select_any(
    segment: &OpenSegment,
    input: &BlockReader,
    alternatives: &[ColumnPredicate],
    rows: &[Range<u32>],
) -> Result<Vec<Range<u32>>> {
    let (each, mut all, mut union) = (ScanTally::default(), Vec::new(), Vec::new());
    for alternative in alternatives.chunks(1) {
        let indexes = Indexes::of(segment, alternative, None, &input.tally);
        all.extend(select_counting(segment, input, alternative, &indexes, true, &each)?.rows);
    }
    all.sort_by_key(|rows| rows.start);
    all.into_iter().for_each(|rows| append(&mut union, rows));
    let skipped = match each.totals().rows_skipped_by_index {
        0 => &input.tally.rows_skipped_by_statistics,
        _ => &input.tally.rows_skipped_by_index,
    };
    let left = intersect(rows, &union);
    skipped.add(rows_in(rows) - rows_in(&left));
    Ok(left)
}

pub(super) fn rows_in(ranges: &[Range<u32>]) -> usize {
    ranges.iter().map(|range| range.len()).sum()
}

/// In how many row groups these rows lie.
fn groups_of(segment: &OpenSegment, rows: &[Range<u32>]) -> usize {
    let ends = segment.group_starts.iter().skip(1).copied().chain([u32::MAX]);
    let groups = segment.group_starts.iter().zip(ends);
    let read = groups.filter(|(start, end)| {
        let first = rows.partition_point(|range| range.end <= **start);
        rows.get(first).is_some_and(|range| range.start < *end)
    });
    read.count()
}

/// A predicate with its place, and the leaf and the column it is about.
type Usable<'a> = (usize, &'a ColumnPredicate, usize, usize);

/// Whether the bloom filters of a row group leave any value of each predicate that names some.
fn filters_match<'a>(
    input: &BlockReader,
    group: &RowGroupMetaData,
    predicates: impl Iterator<Item = &'a Usable<'a>>,
) -> Result<bool> {
    for (_, predicate, leaf, _) in predicates {
        let PredicateKind::OneOf(keys) = &predicate.kind else { continue };
        if keys.len() > GROUP_FILTER_KEYS_MAX {
            continue;
        }
        let filter = Sbbf::read_from_column_chunk(group.column(*leaf), input).map_err(|error| input.failure(error))?;
        let Some(filter) = filter else { continue };
        let may = |at: usize| if let ScalarRef::Bytes(bytes) = keys.get(at) { filter.check(bytes) } else { true };
        if !(0..keys.len()).any(may) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Those of the `rows` of a row group whose pages of one column may hold a match.
fn pages(
    segment: &OpenSegment,
    group: usize,
    rows: &[Range<u32>],
    kind: &PredicateKind,
    leaf: usize,
    root: usize,
) -> Vec<Range<u32>> {
    if matches!(kind, PredicateKind::OneOf(keys) if keys.is_empty()) {
        return Vec::new();
    }
    let (parquet, first) = (segment.parquet(), segment.group_starts[group]);
    let end = first + parquet.row_group(group).num_rows() as u32;
    let known =
        parquet.page_index().and_then(|known| known.column_index(group, leaf).zip(known.page_locations(group, leaf)));
    let Some((index, locations)) = known else { return rows.to_vec() };
    let starts = locations.iter().map(|page| first + page.first_row_index as u32);
    let ends = starts.clone().skip(1).chain([end]);
    let mut kept = Vec::new();
    for (page, (start, end)) in starts.zip(ends).enumerate() {
        if rows.get(rows.partition_point(|rows| rows.end <= start)).is_some_and(|rows| rows.start < end)
            && may_match(kind, &of_page(index, page, &segment.columns[root]))
        {
            append(&mut kept, start..end);
        }
    }
    intersect(rows, &kept)
}

/// Adds a range that starts no earlier than the last one.
pub(super) fn append(ranges: &mut Vec<Range<u32>>, range: Range<u32>) {
    match ranges.last_mut() {
        _ if range.start >= range.end => {}
        Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
        _ => ranges.push(range),
    }
}

/// What two ascending lists of ranges have in common.
pub(super) fn intersect<T: Copy + Ord>(a: &[Range<T>], b: &[Range<T>]) -> Vec<Range<T>> {
    let (mut both, mut i, mut j) = (Vec::new(), 0, 0);
    while let (Some(left), Some(right)) = (a.get(i), b.get(j)) {
        let common = left.start.max(right.start)..left.end.min(right.end);
        if common.start < common.end {
            both.push(common);
        }
        if left.end < right.end { i += 1 } else { j += 1 }
    }
    both
}

pub(super) fn of_row_group<'a>(statistics: &'a Statistics, rows: usize, column: &StoredColumn) -> Bounds<'a> {
    if statistics.null_count_opt() == Some(rows as u64) {
        return Bounds::Null;
    }
    let bounds = match statistics {
        Statistics::Int32(v) => v.min_opt().zip(v.max_opt()).map(|(a, b)| (i64::from(*a), i64::from(*b))).map(Raw::Int),
        Statistics::Int64(v) => v.min_opt().zip(v.max_opt()).map(|(a, b)| (*a, *b)).map(Raw::Int),
        Statistics::Float(v) => {
            v.min_opt().zip(v.max_opt()).map(|(a, b)| (f64::from(*a), f64::from(*b))).map(Raw::Float)
        }
        Statistics::Double(v) => v.min_opt().zip(v.max_opt()).map(|(a, b)| (*a, *b)).map(Raw::Float),
        Statistics::ByteArray(v) => v.min_opt().zip(v.max_opt()).map(|(a, b)| (a.data(), b.data())).map(Raw::Bytes),
        _ => None,
    };
    bounds.map_or(Bounds::Unknown, |raw| raw.bounds(column))
}

fn of_page<'a>(index: &'a ColumnIndexMetaData, page: usize, column: &StoredColumn) -> Bounds<'a> {
    if index.is_null_page(page) {
        return Bounds::Null;
    }
    let bounds = match index {
        ColumnIndexMetaData::INT32(v) => {
            v.min_value(page).zip(v.max_value(page)).map(|(a, b)| Raw::Int((i64::from(*a), i64::from(*b))))
        }
        ColumnIndexMetaData::INT64(v) => v.min_value(page).zip(v.max_value(page)).map(|(a, b)| Raw::Int((*a, *b))),
        ColumnIndexMetaData::FLOAT(v) => {
            v.min_value(page).zip(v.max_value(page)).map(|(a, b)| Raw::Float((f64::from(*a), f64::from(*b))))
        }
        ColumnIndexMetaData::DOUBLE(v) => v.min_value(page).zip(v.max_value(page)).map(|(a, b)| Raw::Float((*a, *b))),
        ColumnIndexMetaData::BYTE_ARRAY(v) => v.min_value(page).zip(v.max_value(page)).map(Raw::Bytes),
        _ => None,
    };
    bounds.map_or(Bounds::Unknown, |raw| raw.bounds(column))
}

/// Bounds as Parquet keeps them.
enum Raw<'a> {
    Int((i64, i64)),
    Float((f64, f64)),
    Bytes((&'a [u8], &'a [u8])),
}

impl<'a> Raw<'a> {
    fn bounds(&self, column: &StoredColumn) -> Bounds<'a> {
        match (self, column.stored) {
            (Raw::Int((a, b)), Stored::Float64 { scale } | Stored::Float32 { scale }) => {
                let single = matches!(column.stored, Stored::Float32 { .. });
                let value =
                    |integer| if single { f64::from(unscale(integer, scale) as f32) } else { unscale(integer, scale) };
                Bounds::Within(ScalarRef::Float(value(*a)), ScalarRef::Float(value(*b)))
            }
            (Raw::Int((a, b)), ..) => Bounds::Within(ScalarRef::Int(*a), ScalarRef::Int(*b)),
            (Raw::Float((a, b)), ..) => Bounds::Within(ScalarRef::Float(*a), ScalarRef::Float(*b)),
            (Raw::Bytes((a, b)), ..) => Bounds::Within(ScalarRef::Bytes(a), ScalarRef::Bytes(b)),
        }
    }
}

/// Whether a value within the bounds may satisfy the predicate.
pub(super) fn may_match(kind: &PredicateKind, bounds: &Bounds<'_>) -> bool {
    let (low, high) = match *bounds {
        Bounds::Unknown => return true,
        Bounds::Null => return false,
        Bounds::Within(low, high) => (low, high),
    };
    let not_below = |value: &Scalar| compare(value, low) != Some(Ordering::Less);
    let not_above = |value: &Scalar| compare(value, high) != Some(Ordering::Greater);
    match kind {
        PredicateKind::Range { min, max } => min.as_ref().is_none_or(not_above) && max.as_ref().is_none_or(not_below),
        PredicateKind::Test(test) => match (low, high) {
            (ScalarRef::Bytes(low), ScalarRef::Bytes(high)) => {
                str::from_utf8(low).ok().and_then(|low| test.skip_to(low)).is_none_or(|next| next.as_bytes() <= high)
            }
            _ => true,
        },
        PredicateKind::AnyOf(_) | PredicateKind::Indexed(_) => true,
        PredicateKind::Within(ranges) => {
            !matches!((low, high), (ScalarRef::Int(low), ScalarRef::Int(high)) if !ranges.has_any_of(low, high))
        }
        PredicateKind::OneOf(keys) => !keys.between(low, high).is_empty(),
    }
}

/// Whether every value from `min` to `max` satisfies the predicate.
pub(super) fn holds_between(kind: &PredicateKind, (min, max): (Scalar, Scalar)) -> bool {
    must_match(kind, &Bounds::Within(min.borrowed(), max.borrowed()))
}

/// Whether every value within the bounds satisfies the predicate.
fn must_match(kind: &PredicateKind, bounds: &Bounds<'_>) -> bool {
    let Bounds::Within(low, high) = *bounds else { return false };
    let reaches = |value: &Scalar, bound: ScalarRef<'_>, far: Ordering| {
        compare(value, bound).is_some_and(|order| order == far || order == Ordering::Equal)
    };
    match kind {
        PredicateKind::Range { min, max } => {
            min.as_ref().is_none_or(|min| reaches(min, low, Ordering::Less))
                && max.as_ref().is_none_or(|max| reaches(max, high, Ordering::Greater))
        }
        PredicateKind::Test(_) | PredicateKind::AnyOf(_) | PredicateKind::Indexed(_) => false,
        PredicateKind::Within(ranges) => {
            matches!((low, high), (ScalarRef::Int(low), ScalarRef::Int(high)) if ranges.has_all_of(low, high))
        }
        PredicateKind::OneOf(keys) => low == high && keys.compares_with(low) && may_match(kind, bounds),
    }
}

/// `None` for values of different kinds, and for NaN: nothing is known then.
fn compare(a: &Scalar, b: ScalarRef<'_>) -> Option<Ordering> {
    a.borrowed().partial_cmp(&b)
}
