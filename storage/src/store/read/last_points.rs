//! Last points without reading history. A scan goes through the segments from its bound on the time outwards, and reads only the
//! series that it has not seen yet. It opens no segment that is known to have none. First points work in the same way, from old to new.
//!
//! `nearest_parts` is that walk. Two things tell it which series a segment may add. If the scan lists its series, these are the
//! ones that still lack a row (`listed_series`). Otherwise an old segment may have a series that has stopped. So the store remembers
//! which series each segment has, as a bitmap, and where the last row of each is. Most segments then cost one subtraction of bitmaps.
//!
//! A series is here a combination of values in the columns that the query groups by. It is known by a hash of 128 bits. All this
//! is kept only in memory, so the first such query after a start reads the directory or those columns of each segment.

use super::listed_series::ListedSeries;
use super::scan::SegmentPart;
use super::visible::Visible;
use crate::delta::{integers, is_integer};
use crate::error::Result;
use crate::store::{Core, ScanRequest};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, UInt32Type};
use foldhash::HashMap;
use parking_lot::Mutex;
use proto::{ColumnId, ColumnPredicate, CommitSeq, LastPoint, PredicateKind, ReplicaId, Scalar};
use roaring::RoaringBitmap;
use segment::address::{Part, PartView, is_address};
use segment::projection::{Projection, ScanColumn};
use segment::{PAGE_ROWS, Segment, SegmentRecord, SegmentScan, Selection, selected, tells_last};
use std::cell::LazyCell;
use std::cmp::Reverse;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_128;

/// A segment is examined once scans have read this part of it.
const READ_PART: usize = 4;
/// Opening a chunk cannot be interrupted. After so many rows, other segments wait for the next scan.
const EXAMINED_ROWS_MAX: usize = 4 << 20;
/// Series that have one row each are not worth remembering, unless they are few.
const SERIES_MIN: usize = 4096;
/// Finding, remembering or fetching the last row of a series costs as much as reading and grouping so many rows.
const SERIES_COST_ROWS: usize = 16;
/// A segment whose series have fewer rows than that is examined only after it has been read so many times.
const COSTLY_READS: usize = 8;
const SERIES_BYTES: usize = 48;
const KEY_BYTES: usize = 128;
/// When there are too many series, their numbers start again after this time. Until then they serve the segments that have them.
const LIFETIME: Duration = Duration::from_secs(600);

/// The chunk, the segment, the columns of the series followed by the time, and whether first rows are meant.
type Key = (ReplicaId, u64, Vec<ColumnId>, bool);

/// The numbers of the series in all bitmaps. It is one entry of the store's cache, beside those of the segments.
struct SeriesNumbers {
    numbers: Mutex<HashMap<u128, u32>>,
    /// Numbers of different generations cannot be compared.
    generation: u64,
    since: Duration,
}

#[derive(Clone)]
enum Entry {
    /// Scans have read so many rows of the segment.
    Unexamined(usize),
    /// The same, and it is known to have many series.
    Costly(usize),
    Known(Arc<LastRows>),
    Useless,
}

/// The last rows of one segment, removed ones included. A rank is a time, or its complement if first rows are meant.
struct LastRows {
    generation: u64,
    series: RoaringBitmap,
    /// In the order of `series`.
    positions: Vec<u32>,
    rank_min: i64,
    rank_max: i64,
    /// A series may have another row with the time of its last one.
    is_tied: bool,
}

/// Series of which a scan has seen a visible row, with a rank that these rows reach.
#[derive(Default)]
struct Seen {
    generation: u64,
    sets: Vec<(i64, RoaringBitmap)>,
}

/// What the chunks of one scan share.
struct Progress {
    times: RangeInclusive<i64>,
    seen: Mutex<Seen>,
    listed: Option<ListedSeries>,
}

impl Progress {
    /// `None` unless the scan wants the last rows by `time`, which is the time column of its chunk, and no addresses.
    fn of(request: &ScanRequest, time: Option<ColumnId>) -> Option<(&LastPoint, Arc<Progress>)> {
        let wanted = request.last_point.as_ref().filter(|wanted| time == Some(wanted.time))?;
        request.columns.iter().all(|column| !is_address(column.id)).then_some(())?;
        let fresh = || {
            let times = wanted_times(wanted, &request.predicates);
            let listed = ListedSeries::of(request, wanted, times.clone());
            Arc::new(Progress { times, seen: Mutex::default(), listed })
        };
        let Some(shared) = &request.shared else { return Some((wanted, fresh())) };
        let progress = shared.memo.get_or_init(|| Box::new(fresh())).downcast_ref::<Arc<Progress>>()?;
        Some((wanted, Arc::clone(progress)))
    }
}

impl Core {
    /// A scan for last rows takes the `segments`, and gets the parts that may have such rows. `None` if a segment has gone meanwhile.
    /// The scan may then begin again, because no first or last row changes if a row is seen twice.
    pub(super) fn nearest_parts(
        &self,
        segments: &mut Vec<&Arc<Segment>>,
        request: &ScanRequest,
        visible: &Visible,
    ) -> Result<Option<Vec<SegmentPart>>> {
        let Some((wanted, progress)) = Progress::of(request, visible.time) else { return Ok(Some(Vec::new())) };
        if let Some(listed) = &progress.listed {
            listed.search_delta(request, visible)?;
        }
        let projection = LazyCell::new(|| Projection::new(request.columns.clone()));
        let (mut parts, mut examined_rows) = (Vec::new(), 0);
        segments.sort_by_key(|segment| Reverse(best_rank(&segment.record, wanted)));
        for segment in std::mem::take(segments) {
            let record = &segment.record;
            if self.is_ruled_out(record, request, wanted, &progress) {
                request.tally.rows_skipped_by_last.add(record.rows as usize);
                continue;
            }
            let Some(open) = self.open_segment(request.chunk, segment, &request.tally)? else { return Ok(None) };
            let view = visible.hidden.view(Part::segment(record.number));
            let is_whole = record.seq_max <= request.snapshot.0 && !is_cut(record.time, wanted, &progress.times);
            let last_only =
                is_whole && !wanted.earliest && tells_last(&open, &view, &projection, wanted, request.snapshot);
            let mut part = SegmentPart { segment: open, view, selection: None, last_only };
            // Opening a chunk must not wait for rows from the bucket.
            let may_search = !segment.is_in_bucket() && examined_rows < EXAMINED_ROWS_MAX;
            if let Some(listed) = progress.listed.as_ref().filter(|listed| may_search && listed.can_search(record)) {
                let positions = listed.search(&part.segment, &part.view, request, &mut examined_rows)?;
                read_only(&mut part, Selection::at(positions.into_iter()), request);
            } else if !part.offer(request, &projection)? {
                continue;
            } else if is_whole && let Some(last) = self.last_rows(&mut part, request, wanted, &mut examined_rows)? {
                keep_unseen(&mut part, &last, &progress.seen, request, wanted)?;
            }
            parts.push(part);
        }
        Ok(Some(parts))
    }

    /// Whether that is known without opening a segment that may match the predicates. `time` is the time column of its chunk.
    pub(super) fn has_no_last_row(
        &self,
        record: &SegmentRecord,
        request: &ScanRequest,
        time: Option<ColumnId>,
    ) -> bool {
        Progress::of(request, time)
            .is_some_and(|(wanted, progress)| self.is_ruled_out(record, request, wanted, &progress))
    }

    fn is_ruled_out(
        &self,
        record: &SegmentRecord,
        request: &ScanRequest,
        wanted: &LastPoint,
        progress: &Progress,
    ) -> bool {
        let Progress { times, seen, listed } = progress;
        if times.is_empty() || listed.as_ref().is_some_and(|listed| listed.lacking(record).is_none()) {
            return true;
        }
        let entry = self.remembered(&key_of(record, request, wanted));
        matches!(entry, Some(Entry::Known(last)) if seen.lock().unseen(&last).is_empty())
    }

    fn last_rows(
        &self,
        part: &mut SegmentPart,
        request: &ScanRequest,
        wanted: &LastPoint,
        examined_rows: &mut usize,
    ) -> Result<Option<Arc<LastRows>>> {
        let (key, rows) = (key_of(&part.segment.record, request, wanted), part.segment.record.rows as usize);
        let Some(projection) = series_columns(part, &key.2, request) else { return Ok(None) };
        let (read_before, is_costly) = match self.remembered(&key) {
            Some(Entry::Known(last)) => return Ok(Some(last)),
            Some(Entry::Useless) => return Ok(None),
            Some(Entry::Unexamined(read)) => (read, false),
            Some(Entry::Costly(read)) => (read, true),
            None => (0, false),
        };
        let Some(numbers) = self.numbers_with_room() else { return Ok(None) };
        let selected = selected(&part.segment, &request.predicates, &Arc::default())?.rows_count();
        let read = read_before + selected.next_multiple_of(PAGE_ROWS);
        let is_due = if is_costly { read >= rows * COSTLY_READS } else { read * READ_PART >= rows };
        if !is_due || *examined_rows >= EXAMINED_ROWS_MAX {
            part.last_only &= selected > PAGE_ROWS;
            self.remember(key, if is_costly { Entry::Costly(read) } else { Entry::Unexamined(read) });
            return Ok(None);
        }
        // Opening a chunk must not wait for rows from the bucket. A later scan may find them in the cache.
        if !part.last_only && !part.segment.has_on_node(&projection) {
            return Ok(None);
        }
        let (series_max, otherwise) = match is_costly {
            true => (SERIES_MIN.max(rows / 2), Entry::Useless),
            false => (cheap_series_max(rows), Entry::Costly(read)),
        };
        let found = examine(part, projection, request, wanted, series_max, examined_rows)?;
        let last = found.map(|found| Arc::new(numbers.numbered(found)));
        self.cache.put((), Arc::clone(&numbers), numbers.bytes());
        self.remember(key, last.clone().map_or(otherwise, Entry::Known));
        Ok(last)
    }
}

/// Narrows the part to the last rows of the series that have no better row elsewhere.
fn keep_unseen(
    part: &mut SegmentPart,
    last: &LastRows,
    seen: &Mutex<Seen>,
    request: &ScanRequest,
    wanted: &LastPoint,
) -> Result<()> {
    let unseen = seen.lock().unseen(last);
    if unseen.len() as usize > cheap_series_max(part.segment.record.rows as usize) && part.view.hidden.is_none() {
        seen.lock().add(last, unseen);
        return Ok(());
    }
    let mut positions = match unseen.len() == last.series.len() {
        true => last.positions.clone(),
        false => unseen.iter().map(|series| last.positions[last.series.rank(series) as usize - 1]).collect(),
    };
    if part.view.hidden.as_ref().is_some_and(|hidden| positions.iter().any(|row| hidden.contains(*row))) {
        return Ok(());
    }
    seen.lock().add(last, unseen);
    if !(wanted.ties && last.is_tied) || positions.is_empty() {
        positions.sort_unstable();
        let mut selection = Selection::at(positions.into_iter());
        if !selection.rows.is_empty() && !request.predicates.is_empty() {
            selection.restrict(&selected(&part.segment, &request.predicates, &Arc::default())?.rows);
        }
        read_only(part, selection, request);
    }
    Ok(())
}

/// With more series, it is cheaper to read all rows of a segment than their last ones.
fn cheap_series_max(rows: usize) -> usize {
    SERIES_MIN.max(rows / SERIES_COST_ROWS)
}

fn key_of(record: &SegmentRecord, request: &ScanRequest, wanted: &LastPoint) -> Key {
    (request.chunk, record.number, wanted.of.iter().copied().chain([wanted.time]).collect(), wanted.earliest)
}

fn best_rank(record: &SegmentRecord, wanted: &LastPoint) -> Option<i64> {
    record.time.map(|(min, max)| if wanted.earliest { !min } else { max })
}

/// Rows at other times do not count.
fn wanted_times(wanted: &LastPoint, predicates: &[ColumnPredicate]) -> RangeInclusive<i64> {
    let end = |end: &Option<Scalar>, open: i64| if let Some(Scalar::Int(time)) = end { *time } else { open };
    let (mut first, mut last) = (i64::MIN, i64::MAX);
    for predicate in predicates.iter().filter(|predicate| predicate.column == wanted.time) {
        if let PredicateKind::Range { min, max } = &predicate.kind {
            (first, last) = (first.max(end(min, first)), last.min(end(max, last)));
        }
    }
    first..=last
}

/// Whether a bound on the time may leave out the last rows of a segment, but not all others.
fn is_cut(stored: Option<(i64, i64)>, wanted: &LastPoint, times: &RangeInclusive<i64>) -> bool {
    let (low, high) = stored.unwrap_or((i64::MIN, i64::MAX));
    if wanted.earliest { *times.start() > low } else { *times.end() < high }
}

/// Has the part read only these rows, or its directory if that is less work.
fn read_only(part: &mut SegmentPart, selection: Selection, request: &ScanRequest) {
    let record = &part.segment.record;
    // The directory has each series once for each slice of time, but the last rows are mostly in the pages of one.
    let page = |row: u32| row as usize / PAGE_ROWS;
    let pages_count = selection.rows.chunk_by(|a, b| page(a.start) == page(b.start)).count();
    part.last_only &= pages_count * PAGE_ROWS * READ_PART > record.rows as usize;
    if !part.last_only {
        request.tally.rows_skipped_by_last.add(record.rows as usize - selection.rows_count());
        request.tally.segment(request.chunk, record.number, !selection.rows.is_empty());
        part.selection = Some(selection);
    }
}

/// `None` unless the segment has them all as texts or integers, in the types that the scan wants. `SELECT DISTINCT` does not want
/// the time.
fn series_columns(part: &SegmentPart, ids: &[ColumnId], request: &ScanRequest) -> Option<Projection> {
    let columns = ids.iter().map(|id| {
        let field = part.segment.field(*id)?;
        let (wanted, ty) = (request.columns.iter().find(|column| column.id == *id), field.data_type());
        let is_fit = wanted.is_none_or(|wanted| wanted.value_type() == ty) && (*ty == DataType::Utf8 || is_integer(ty));
        is_fit.then(|| ScanColumn { id: *id, field, missing: None }.encoded())
    });
    columns.collect::<Option<_>>().map(Projection::new)
}

/// `None` if there are too many series, or rows without a time.
fn examine(
    part: &SegmentPart,
    projection: Projection,
    request: &ScanRequest,
    wanted: &LastPoint,
    series_max: usize,
    examined_rows: &mut usize,
) -> Result<Option<Search>> {
    let (segment, view) = (&part.segment, PartView::whole(request.chunk, part.view.part));
    let mut search = Search { flip: -i64::from(wanted.earliest), ..Search::default() };
    if !wanted.earliest
        && tells_last(segment, &view, &projection, wanted, CommitSeq::MAX)
        && let Some((rows, positions)) = segment.last_positions(&projection, &request.tally)?
    {
        *examined_rows += rows.num_rows();
        search.may_lack_ties = !segment.is_untied();
        return Ok(search.add(&rows, positions.into_iter()).map(|()| search));
    }
    *examined_rows += segment.record.rows as usize;
    let mut start = 0u32;
    for rows in SegmentScan::new(Arc::clone(segment), view, projection, &[], CommitSeq::MAX, SERIES_MIN)? {
        let rows = rows?;
        if search.add(&rows, start..).is_none() || search.best.len() > series_max {
            return Ok(None);
        }
        start += rows.num_rows() as u32;
    }
    Ok(Some(search))
}

#[derive(Default)]
struct Search {
    /// It turns a time into a rank.
    flip: i64,
    /// For each series the best rank, the position of that row, and whether another row has that rank too.
    best: HashMap<u128, (i64, u32, bool)>,
    may_lack_ties: bool,
    /// By column, the last dictionary and the hashes of its entries.
    entries: HashMap<u64, (ArrayRef, Vec<u128>)>,
}

impl Search {
    /// The time is the last column.
    fn add(&mut self, rows: &RecordBatch, positions: impl Iterator<Item = u32>) -> Option<()> {
        let (times, columns) = rows.columns().split_last()?;
        let times = integers(times).filter(|times| times.null_count() == 0)?;
        let mut hashes = vec![0u128; times.len()];
        for (column, seed) in columns.iter().zip(1..) {
            self.mix(&mut hashes, column, seed)?;
        }
        for ((hash, time), position) in hashes.into_iter().zip(times.values()).zip(positions) {
            let row = (time ^ self.flip, position, false);
            let best = self.best.entry(hash).or_insert(row);
            if row.0 > best.0 {
                *best = row;
            }
            best.2 |= row.0 == best.0 && position != best.1;
        }
        Some(())
    }

    /// NULL counts as 0.
    fn mix(&mut self, hashes: &mut [u128], column: &ArrayRef, seed: u64) -> Option<()> {
        let hash_of = |bytes: &[u8]| {
            let both = [xxh3_128(bytes).to_le_bytes(), u128::from(seed).to_le_bytes()];
            xxh3_128(both.as_flattened())
        };
        let Some(codes) = column.as_dictionary_opt::<UInt32Type>() else {
            for (hash, value) in hashes.iter_mut().zip(&integers(column)?) {
                *hash ^= value.map_or(0, |value| hash_of(&value.to_le_bytes()));
            }
            return Some(());
        };
        if !self.entries.get(&seed).is_some_and(|(known, _)| Arc::ptr_eq(known, codes.values())) {
            let texts = codes.values().as_string::<i32>().iter();
            let entries = texts.map(|text| text.map_or(0, |text| hash_of(text.as_bytes()))).collect();
            self.entries.insert(seed, (Arc::clone(codes.values()), entries));
        }
        let (_, entries) = &self.entries[&seed];
        for (hash, code) in hashes.iter_mut().zip(codes.keys()) {
            *hash ^= code.map_or(0, |code| entries[code as usize]);
        }
        Some(())
    }
}

impl Core {
    fn remembered(&self, key: &Key) -> Option<Entry> {
        let generation = || self.cache.get::<(), Arc<SeriesNumbers>>(&()).map(|numbers| numbers.generation);
        let is_outdated = |entry: &Entry| matches!(entry, Entry::Known(last) if generation() != Some(last.generation));
        self.cache.get::<Key, Entry>(key).filter(|entry| !is_outdated(entry))
    }

    fn remember(&self, key: Key, entry: Entry) {
        let bytes = match &entry {
            Entry::Known(last) => size_of_val(&last.positions[..]) + last.series.serialized_size(),
            _ => 0,
        };
        self.cache.put(key, entry, KEY_BYTES + bytes);
    }

    /// `None` while no further series may get a number.
    fn numbers_with_room(&self) -> Option<Arc<SeriesNumbers>> {
        static GENERATIONS: AtomicU64 = AtomicU64::new(0);
        let now = self.clock.elapsed();
        match self.cache.get::<(), Arc<SeriesNumbers>>(&()) {
            Some(known) if known.bytes() <= self.cache.value_bytes_max() => Some(known),
            Some(full) if now < full.since + LIFETIME => None,
            _ => {
                let generation = GENERATIONS.fetch_add(1, Ordering::Relaxed);
                let fresh = Arc::new(SeriesNumbers { numbers: Mutex::default(), generation, since: now });
                self.cache.put((), Arc::clone(&fresh), 0);
                Some(fresh)
            }
        }
    }
}

impl SeriesNumbers {
    fn bytes(&self) -> usize {
        self.numbers.lock().len() * SERIES_BYTES
    }

    fn numbered(&self, found: Search) -> LastRows {
        let mut numbers = self.numbers.lock();
        let rows = found.best.iter().map(|(hash, (_, position, _))| {
            let next = numbers.len() as u32;
            (*numbers.entry(*hash).or_insert(next), *position)
        });
        let mut rows = rows.collect::<Vec<_>>();
        rows.sort_unstable();
        let ranks = found.best.values().map(|(rank, ..)| *rank);
        LastRows {
            generation: self.generation,
            series: rows.iter().map(|(series, _)| *series).collect(),
            positions: rows.iter().map(|(_, position)| *position).collect(),
            rank_min: ranks.clone().min().unwrap_or(i64::MIN),
            rank_max: ranks.max().unwrap_or(i64::MAX),
            is_tied: found.may_lack_ties || found.best.values().any(|(.., is_tied)| *is_tied),
        }
    }
}

impl Seen {
    /// The series that are not known to have a better row elsewhere.
    fn unseen(&mut self, last: &LastRows) -> RoaringBitmap {
        if self.generation != last.generation {
            *self = Seen { generation: last.generation, sets: Vec::new() };
        }
        // The segments to come are older still, so these sets can stay united.
        let better = self.sets.extract_if(.., |(rank, _)| *rank > last.rank_max);
        let Some(better) = better.reduce(|a, b| (a.0.min(b.0), a.1 | b.1)) else { return last.series.clone() };
        let unseen = &last.series - &better.1;
        self.sets.push(better);
        unseen
    }

    fn add(&mut self, last: &LastRows, series: RoaringBitmap) {
        if self.generation == last.generation && !series.is_empty() {
            self.sets.push((last.rank_min, series));
        }
    }
}
