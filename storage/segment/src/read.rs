//! Scanning a segment, batch by batch: first what decides which rows are wanted (predicates, visibility, removals), then
//! the other columns of those rows only. `prune` has left out what statistics can tell; visibility and stored forms are
//! undone here.

mod batch_rows;
mod search;

use super::blocks::BlockReader;
use super::check::Check;
use super::columns::restore;
use super::matching::matches;
use super::pages::{ColumnPages, Picked, RangeCheck};
use super::prune::{Selection, holds_between, rows_in, select};
use super::{OpenSegment, SEQ};
use crate::address::{PartView, positions_array};
use crate::error::Result;
use crate::projection::{Projection, is_coded};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder, Int64Array, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{and, concat, is_null, or};
use arrow::datatypes::Int64Type;
use batch_rows::{is_hidden, take_ranges};
use kernels::arrays::filter;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder, RowSelection};
use proto::{ColumnPredicate, CommitSeq, FilterRange, MovingBound, PredicateKind, ScanTally};
use search::{Search, Searchable, is_range};
use std::cell::LazyCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// When fewer than one row in so many is wanted, the others are left out while columns are read.
const NARROW_BELOW: usize = 32;
/// Wanted rows that are closer than this are read in one go.
const NARROW_GAP_ROWS: usize = 128;
/// Stretches of wanted rows are sliced out if they are this long on average. Shorter ones are quicker to filter.
const STRETCH_ROWS_MIN: usize = 512;

pub struct SegmentScan {
    segment: Arc<OpenSegment>,
    view: PartView,
    projection: Projection,
    /// The rows' visibility is to be checked against this snapshot.
    snapshot: Option<CommitSeq>,
    batch_rows: usize,
    /// Rows of the segment that are still to be read.
    rows: VecDeque<Range<u32>>,
    range_checks: Vec<RangeCheck>,
    /// A row must pass one check of each.
    checks: Vec<Vec<Check>>,
    searched: Option<Search>,
    /// With its column's position in the file.
    bound: Option<(usize, MovingBound)>,
    /// For each wanted column its place in the file.
    roots: Vec<Option<usize>>,
    pages: BTreeMap<usize, ColumnPages>,
    others: Others,
    input: Arc<BlockReader>,
}

/// Columns that the parquet crate reads, in the order of the file.
struct Others {
    roots: Vec<usize>,
    reader: Option<ParquetRecordBatchReader>,
}

impl SegmentScan {
    /// A scan of long rows puts fewer of them into a batch, so that it has about this many bytes.
    pub const BATCH_BYTES: usize = 4 << 20;

    /// For maintenance, which reads a segment once: it bypasses the page cache.
    pub fn new(
        segment: Arc<OpenSegment>,
        view: PartView,
        projection: Projection,
        predicates: &[ColumnPredicate],
        snapshot: CommitSeq,
        batch_rows: usize,
    ) -> Result<SegmentScan> {
        let tally = Arc::default();
        let selection = selected(&segment, predicates, &tally)?;
        SegmentScan::of(segment, view, projection, predicates, selection, snapshot, batch_rows, tally)
            .map(Self::uncached)
    }

    /// The same, but it adds nothing to the page cache.
    pub fn uncached(mut self) -> SegmentScan {
        self.pages.values_mut().for_each(|column| column.is_cached = false);
        self
    }

    /// Of the rows that were selected by these predicates.
    #[expect(clippy::too_many_arguments, reason = "`new` with what others have in hand already")]
    pub fn of(
        segment: Arc<OpenSegment>,
        view: PartView,
        projection: Projection,
        predicates: &[ColumnPredicate],
        selection: Selection,
        snapshot: CommitSeq,
        batch_rows: usize,
        tally: Arc<ScanTally>,
    ) -> Result<SegmentScan> {
        let snapshot = (segment.record.seq_max > snapshot.0).then_some(snapshot);
        assert!(snapshot.is_none() || !segment.record.is_spilled, "an older snapshot skips a spilled segment");
        let is_fixed = projection.columns.iter().all(|column| column.field.data_type().is_primitive());
        let row_bytes = if is_fixed { 0 } else { segment.record.raw_bytes / segment.record.rows.max(1) };
        let batch_rows = batch_rows.min(SegmentScan::BATCH_BYTES.div_ceil(row_bytes.max(1) as usize));
        let roots = projection.columns.iter().map(|column| segment.root(column.id)).collect::<Vec<_>>();
        let mut read = roots.iter().flatten().copied().collect::<Vec<_>>();
        read.extend(snapshot.map(|_| segment.columns.len() - 1));
        read.sort_unstable();
        read.dedup();

        let input = Arc::new(BlockReader::new(Arc::clone(&segment), tally).of_rows(&selection.rows));
        let mut pages = BTreeMap::new();
        let mut others = Others { roots: Vec::new(), reader: None };
        let mut are_coded = vec![true; segment.columns.len()];
        for (column, root) in projection.columns.iter().zip(&roots) {
            if let Some(root) = root {
                are_coded[*root] &= is_coded(column.field.data_type());
            }
        }
        for root in read {
            match ColumnPages::new(&segment, &input, root, are_coded[root]) {
                Some(column) => drop(pages.insert(root, column)),
                None => others.roots.push(root),
            }
        }
        let searchable = Searchable { segment: &segment, pages: &pages, predicates, selection: &selection };
        let by_first = others.roots.is_empty().then(|| searchable.first_column()).flatten();
        let is_first_searched = by_first.is_some();
        let searched =
            if is_first_searched || !others.roots.is_empty() { by_first } else { searchable.times(&input.tally)? };
        if let Some(column) = searched.as_ref().and_then(|search| pages.get_mut(&search.root)) {
            column.keep_row_group();
        }
        let check = |ColumnPredicate { column, kind }: &ColumnPredicate| {
            let root = segment.root(*column).filter(|root| pages.contains_key(root))?;
            let is_sorted = segment.record.sort.first() == Some(column);
            (!(is_sorted && is_first_searched && is_range(kind))).then(|| Check::new(root, kind.clone(), is_sorted))
        };
        let checks = selection.open.iter().filter_map(|at| match &predicates[*at].kind {
            PredicateKind::AnyOf(alternatives) => alternatives.iter().map(check).collect(),
            _ => Some(vec![check(&predicates[*at])?]),
        });
        let checks = checks.collect();
        if !others.roots.is_empty() {
            let (row_groups, rows) = in_row_groups(&segment, &selection.rows);
            let mask = ProjectionMask::roots(segment.metadata.parquet_schema(), others.roots.iter().copied());
            let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(input.another(), segment.metadata.clone())
                .with_batch_size(batch_rows)
                .with_projection(mask)
                .with_row_groups(row_groups)
                .with_row_selection(rows);
            others.reader = Some(builder.build().map_err(|error| input.failure(error))?);
        }
        let rows = selection.rows.into();
        Ok(SegmentScan {
            segment,
            view,
            projection,
            snapshot,
            batch_rows,
            rows,
            range_checks: Vec::new(),
            checks,
            searched,
            bound: None,
            roots,
            pages,
            others,
            input,
        })
    }

    /// The same, but rows may be left out that the bound excludes by the time they are read.
    pub fn within(mut self, bound: Option<&MovingBound>) -> SegmentScan {
        let root = bound.and_then(|bound| self.segment.root(bound.column)).filter(|root| self.pages.contains_key(root));
        self.bound = root.zip(bound.cloned());
        self
    }

    /// The same for a reader whose filter requires these ranges. They take the place of the predicates that follow from them.
    pub fn filtered(mut self, ranges: &[FilterRange]) -> SegmentScan {
        for range in ranges {
            let mut uses = self.projection.columns.iter().zip(&self.roots).filter(|(it, _)| it.id == range.column);
            let (Some((column, Some(root))), None) = (uses.next(), uses.next()) else { continue };
            let pages = self.pages.get_mut(root).filter(|_| self.segment.columns[*root].id.is_some());
            let Some(exact) = pages.and_then(|pages| RangeCheck::new(pages, *range, column.field.data_type())) else {
                continue;
            };
            let follows = |check: &Check| check.root == *root && holds_between(&check.kind, exact.scalars());
            self.checks.retain(|alternatives| !alternatives.iter().any(follows));
            self.range_checks.push(exact);
        }
        self
    }

    /// The wanted ones of these rows; `others` holds the columns of the parquet crate. `None` when there are none.
    fn batch(&mut self, ranges: &[Range<u32>], others: Option<RecordBatch>) -> Result<Option<RecordBatch>> {
        if ranges.is_empty() || is_hidden(&self.view, ranges) {
            return Ok(None);
        }
        let (span, next) =
            (ranges[0].start..ranges[ranges.len() - 1].end, self.rows.front().map_or(u32::MAX, |it| it.start));
        self.pages.values_mut().for_each(|column| column.begin_batch(span.clone(), next));
        let mut whole = BTreeMap::new();
        if let Some(others) = others {
            for (root, array) in self.others.roots.iter().zip(others.columns()) {
                whole.insert(*root, restore(self.segment.columns[*root].stored, Arc::clone(array)));
            }
        }
        let shown = self.shown(ranges, &mut whole)?;
        let rows_count = rows_in(ranges);
        let count = shown.as_ref().map_or(rows_count, BooleanArray::true_count);
        if count == 0 {
            return Ok(None);
        }
        let shown = shown.filter(|_| count < rows_count);
        // In a sorted segment the shown rows mostly follow each other.
        let long =
            shown.as_ref().is_none_or(|it| it.values().set_slices().nth((count / STRETCH_ROWS_MIN).max(1)).is_none());
        let narrow = LazyCell::new(|| match &shown {
            Some(shown) if long || count * NARROW_BELOW < rows_count => narrowed(ranges, shown.values()),
            _ => (ranges.to_vec(), shown.clone()),
        });
        let kept = |array: &ArrayRef, rows: &Option<BooleanArray>| -> Result<ArrayRef> {
            match rows {
                None => Ok(Arc::clone(array)),
                Some(rows) if long => {
                    let parts = rows.values().set_slices().map(|(start, end)| array.slice(start, end - start));
                    let parts = parts.collect::<Vec<_>>();
                    match &parts[..] {
                        [one] => Ok(Arc::clone(one)),
                        parts => Ok(concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<_>>())?),
                    }
                }
                Some(rows) => Ok(filter(array, rows)?),
            }
        };
        let picked = Picked::new(ranges, shown.as_ref(), count, next);
        let mut columns = BTreeMap::new();
        for root in self.roots.iter().flatten() {
            if !columns.contains_key(root) {
                let compared = self.range_checks.iter_mut().find(|it| it.root == *root && it.range.is_only_use);
                let stand_ins = compared.map(|check| check.stand_ins(&self.pages[root], count)).transpose()?;
                let column = match whole.get(root) {
                    _ if let Some(values) = &stand_ins => Arc::clone(values),
                    Some(array) => kept(array, &shown)?,
                    None if let Some(picked) = &picked
                        && let Some(values) = self.pages[root].read_picked(picked)? =>
                    {
                        values
                    }
                    None => {
                        let pages = self.pages.get_mut(root).expect("it is read in pages");
                        match &narrow.1 {
                            Some(rows) if !long || narrow.0.len() > 1 => pages.read_kept(&narrow.0, rows)?,
                            rows => kept(&pages.read(&narrow.0)?, rows)?,
                        }
                    }
                };
                if let Some(pages) = self.pages.get_mut(root) {
                    pages.forget_before(next);
                }
                columns.insert(*root, column);
            }
        }
        let addresses: Option<ArrayRef> = match &shown {
            _ if !self.projection.addresses() => None,
            Some(shown) => Some(filter(&positions_array(ranges), shown)?),
            None => Some(Arc::new(positions_array(ranges))),
        };
        let batch = self.projection.batch(count, |wanted| match self.roots[wanted] {
            Some(_) if self.segment.record.is_spilled && self.projection.columns[wanted].id == SEQ => {
                Some(Arc::new(Int64Array::from_value(self.segment.record.seq_min as i64, count)) as ArrayRef)
            }
            Some(root) => Some(Arc::clone(&columns[&root])),
            None => {
                let (id, positions) = (self.projection.columns[wanted].id, addresses.as_ref()?.as_primitive());
                self.view.address(id, positions, &self.projection.ctids)
            }
        });
        batch.map(Some)
    }

    /// Which of the rows are visible and may match; `None`: all. Columns that were read for it are left in `whole`.
    fn shown(&mut self, ranges: &[Range<u32>], whole: &mut BTreeMap<usize, ArrayRef>) -> Result<Option<BooleanArray>> {
        let mut shown = self.view.shown(ranges);
        let also = |shown: &mut Option<BooleanArray>, more: BooleanArray| -> Result<bool> {
            let both = shown.as_ref().map_or(Ok(more.clone()), |shown| and(shown, &more))?;
            let any = both.has_true();
            *shown = Some(both);
            Ok(any)
        };
        type Columns = BTreeMap<usize, ColumnPages>;
        let read = |pages: &mut Columns, root: usize, whole: &mut BTreeMap<usize, ArrayRef>| -> Result<ArrayRef> {
            if let Some(array) = whole.get(&root) {
                return Ok(Arc::clone(array));
            }
            let array = pages.get_mut(&root).expect("it is read in pages").read(ranges)?;
            whole.insert(root, Arc::clone(&array));
            Ok(array)
        };
        if let Some(snapshot) = self.snapshot {
            let seqs = read(&mut self.pages, self.segment.columns.len() - 1, whole)?;
            let seqs = seqs.as_primitive::<Int64Type>();
            let committed = seqs.values().iter().map(|seq| *seq as u64 <= snapshot.0).collect::<BooleanBuffer>();
            if !also(&mut shown, BooleanArray::new(committed, None))? {
                return Ok(shown);
            }
        }
        if let Some((root, bound)) = &self.bound
            && let Some(kind) = bound.kind()
        {
            let values = read(&mut self.pages, *root, whole)?;
            if let Some(found) = matches(&kind, &values) {
                let found = if bound.order.nulls_first && values.null_count() > 0 {
                    or(&found, &is_null(&values)?)?
                } else {
                    found
                };
                if !also(&mut shown, found)? {
                    return Ok(shown);
                }
            }
        }
        for check in &self.range_checks {
            let pages = self.pages.get_mut(&check.root).expect("it is read in pages");
            if let Some(found) = check.passing(pages, ranges)?
                && !also(&mut shown, BooleanArray::new(found, None))?
            {
                return Ok(shown);
            }
        }
        'checks: for alternatives in &mut self.checks {
            let mut found = None::<BooleanArray>;
            for check in alternatives {
                let pages = self.pages.get_mut(&check.root).expect("it is read in pages");
                let more = match pages.matching(ranges, check, shown.as_ref())? {
                    Some(more) => Some(more),
                    None => check.of_values(&read(&mut self.pages, check.root, whole)?, shown.as_ref()),
                };
                let Some(more) = more else { continue 'checks };
                found = Some(if let Some(found) = found { or(&found, &more)? } else { more });
            }
            let Some(found) = found else { continue };
            if !also(&mut shown, found)? {
                break;
            }
        }
        Ok(shown)
    }
}

/// The rows of a segment that may match.
///
/// # Errors
/// As a scan.
pub fn selected(
    segment: &Arc<OpenSegment>,
    predicates: &[ColumnPredicate],
    tally: &Arc<ScanTally>,
) -> Result<Selection> {
    select(segment, &BlockReader::new(Arc::clone(segment), Arc::clone(tally)), predicates)
}

/// Fewer rows around the shown ones, and which of them are shown; `None`: all.
fn narrowed(ranges: &[Range<u32>], shown: &BooleanBuffer) -> (Vec<Range<u32>>, Option<BooleanArray>) {
    // Each window is an array for each column, and a gap within one range seldom saves a page.
    let gap_rows = NARROW_GAP_ROWS.max(shown.len() / ranges.len().max(1) / 2);
    let mut windows: Vec<Range<usize>> = Vec::new();
    for (start, end) in shown.set_slices() {
        match windows.last_mut() {
            Some(last) if start - last.end < gap_rows => last.end = end,
            _ => windows.push(start..end),
        }
    }
    let whole = windows.iter().map(|window| window.len()).sum::<usize>() == shown.count_set_bits();
    let mut left = BooleanBufferBuilder::new(windows.iter().map(|window| window.len()).sum());
    let mut rows = Vec::with_capacity(windows.len());
    let mut behind = ranges.iter().cloned().collect::<VecDeque<_>>();
    let mut at = 0;
    for window in windows {
        left.append_buffer(&shown.slice(window.start, window.len()));
        take_ranges(&mut behind, window.start - at);
        rows.extend(take_ranges(&mut behind, window.len()));
        at = window.end;
    }
    (rows, (!whole).then(|| BooleanArray::new(left.finish(), None)))
}

/// The same rows as the parquet crate wants to hear of them: by row group.
fn in_row_groups(segment: &OpenSegment, rows: &[Range<u32>]) -> (Vec<usize>, RowSelection) {
    let (mut groups, mut ranges, mut before) = (Vec::new(), Vec::new(), 0);
    for (number, start) in segment.group_starts.iter().enumerate() {
        let group = *start..*start + segment.parquet().row_group(number).num_rows() as u32;
        let first = rows.partition_point(|range| range.end <= group.start);
        let mut inside = rows[first..].iter().take_while(|range| range.start < group.end).peekable();
        if inside.peek().is_none() {
            continue;
        }
        let place = |row: u32| before + (row.clamp(group.start, group.end) - group.start) as usize;
        ranges.extend(inside.map(|range| place(range.start)..place(range.end)));
        before += group.len();
        groups.push(number);
    }
    (groups, RowSelection::from_consecutive_ranges(ranges.into_iter(), before))
}

impl Iterator for SegmentScan {
    type Item = Result<RecordBatch>;

    /// A batch is empty only if a test has rejected its rows. Tests can be slow, and the reader must be able to stop.
    fn next(&mut self) -> Option<Result<RecordBatch>> {
        loop {
            let others = match self.others.reader.as_mut().map(|reader| reader.next()) {
                None => None,
                Some(None) => return None,
                Some(Some(Ok(others))) => Some(others),
                Some(Some(Err(error))) => return Some(Err(self.input.failure(error.into()))),
            };
            let first_row = self.rows.front()?.start;
            let ranges = if self.searched.is_some() {
                match self.search(first_row) {
                    Ok(found) => found,
                    Err(error) => return Some(Err(error)),
                }
            } else {
                let rows = others.as_ref().map_or_else(|| self.next_batch_rows(), |others| others.num_rows());
                take_ranges(&mut self.rows, rows)
            };
            let (tally, rows) = (Arc::clone(&self.input.tally), rows_in(&ranges));
            tally.rows_read.add(rows);
            let batch = self.batch(&ranges, others).transpose();
            let shown = batch.as_ref().map_or(0, |batch| batch.as_ref().map_or(0, RecordBatch::num_rows));
            tally.rows_filtered.add(rows - shown);
            if batch.is_some() {
                return batch;
            }
            if self.checks.iter().flatten().any(Check::is_test) {
                return Some(Ok(RecordBatch::new_empty(Arc::clone(&self.projection.schema))));
            }
        }
    }
}
