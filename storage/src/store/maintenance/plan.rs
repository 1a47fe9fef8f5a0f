//! Which segments of a chunk are due to be compacted. It decides from their records alone.
//!
//! - A segment of which more than a fifth is removed for good is written again.
//! - Four or more small segments of about one size become one, which keeps its slices of time while its series are short.
//! - Neighbouring windows whose series are short become one window, which is long enough or many times as long. If that would not
//!   lengthen the series, as with ids of traces, they stay as they are. A segment outside of a window counts as one.
//! - Once nobody writes to the chunk, the short windows that are left over are merged too, and late rows enter their windows.
//!
//! Invariants
//! - Each plan leaves fewer windows, slices or removed rows, so compaction comes to an end.
//! - A window is rewritten only to grow by half, or for late rows that are a tenth of it. That bounds the bytes written for a row.

use crate::agenda::{Point, Watch};
use crate::manifest::deletes::{ChunkDeletes, emptied_by};
use crate::store::StoreOptions;
use crate::store::relocation::KEPT_PART;
use crate::store::rewrite::Width;
use proto::ChunkLayout;
use segment::address::Part;
use segment::{SKETCH_BUCKETS, Segment, SegmentRecord};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Segments merge when the largest is at most this many times the smallest.
const SIZE_FACTOR: u64 = 4;
/// Segments below it count as equally small.
const SMALL_BYTES: u64 = 1 << 20;
/// The same in a chunk that is being filled. There the result of a compaction would be rewritten for every few tiny segments.
const FILLING_SMALL_BYTES: u64 = 16 << 10;
/// For so long after a seal, or after the first rows since, a chunk counts as being filled.
const FILLING_TIME: Duration = Duration::from_secs(60);
/// A chunk is at rest after so many times `seal_age` without a write.
const REST_FACTOR: u32 = 2;
/// A segment is rewritten when one in so many of its rows is removed for good.
const REMOVED_PART: u64 = 5;
/// A segment of removed rows stays apart if it has so many.
const APART_ROWS_MIN: u64 = 1024;
const WINDOWS_MAX: usize = 16;
/// Series that stay below this part of the wanted length in the whole chunk are not worth their slices of time.
const LENGTH_PART_MIN: f64 = 16.0;
/// Nor are those that the whole chunk would lengthen by less than this factor. It is well beyond the error of the sketches.
const GAIN_MIN: f64 = 2.5;
/// Series that reach this part of it lose their slices however little they gain, because a reader of one must search every slice.
const UNSLICED_PART: f64 = 4.0;
/// Late rows enter a window when they are this part of it, unless it is already so many times as long as wanted.
const LATE_PART: u64 = 10;
const LENGTH_FACTOR_MAX: f64 = 4.0;
/// About what `Positions` takes for rows that move together.
const RUN_BYTES: f64 = 2.0;
/// With `has_small_windows`, a window has about so many segments.
const SMALL_WINDOW_SEGMENTS: u64 = 3;
const POSITIONS_BYTES_MIN: usize = 1 << 20;

pub(super) struct Plan {
    pub(super) kind: Kind,
    pub(super) segments: Vec<Arc<Segment>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It makes at most one segment.
    Combine,
    /// The same, in an order that a statement has asked for.
    Reorder,
    /// It makes one window.
    Lengthen,
}

/// One chunk, at one moment.
pub(super) struct Rules<'a> {
    pub(super) options: &'a StoreOptions,
    pub(super) layout: &'a ChunkLayout,
    pub(super) deletes: &'a ChunkDeletes,
    pub(super) watch: &'a Watch,
    pub(super) delta_since: Duration,
    pub(super) last_write: Duration,
    /// Only windows are planned, and as if the chunk were at rest.
    pub(super) is_asked: bool,
}

struct Window<'a> {
    segments: Vec<&'a Arc<Segment>>,
    rows: u64,
    raw_bytes: u64,
    times: (i64, i64),
}

/// A window whose segments all have a profile.
struct Profiled<'a> {
    window: &'a Window<'a>,
    length: f64,
    run_length: f64,
    slices_count: u32,
    sketch: [f64; SKETCH_BUCKETS],
}

/// What some windows would be if they were merged.
#[derive(Clone, Copy, Default)]
struct Merged {
    count: usize,
    rows: u64,
    /// Of the largest window, and of the largest one without slices.
    rows_max: u64,
    unsliced_rows_max: u64,
    /// The sum of the lengths, each times its rows.
    lengths: f64,
    sketch: [f64; SKETCH_BUCKETS],
    /// The sum of the squared norms of the windows' sketches.
    squares: f64,
    runs_count: f64,
    width: Width,
}

impl Rules<'_> {
    /// The most urgent first. Plans may have segments in common, so only one is carried out.
    pub(super) fn due(&self, segments: &[Arc<Segment>]) -> Vec<Plan> {
        let windows = windows_of(segments.iter().filter(|it| it.record.rows < APART_ROWS_MIN || !self.is_emptied(it)));
        let mut plans = Vec::new();
        if !self.is_asked {
            let worn = segments.iter().filter(|it| !self.is_emptied(it) && self.is_worn(&it.record));
            plans.extend(worn.map(|segment| Plan { kind: Kind::Combine, segments: vec![Arc::clone(segment)] }));
            self.combine(&windows, &mut plans);
        }
        self.lengthen(&windows, &mut plans);
        plans
    }

    /// Whether the segment is in the layout's order, and that is by series and then by time.
    pub(super) fn has_series(&self, record: &SegmentRecord) -> bool {
        let sort = &self.layout.sort;
        record.sort == *sort && sort.len() > 1 && sort.last() == self.layout.time.as_ref()
    }

    fn is_emptied(&self, segment: &Segment) -> bool {
        emptied_by(self.deletes, &segment.record).is_some()
    }

    fn is_worn(&self, record: &SegmentRecord) -> bool {
        let is_much = |count: u64| count * REMOVED_PART > record.rows;
        let removed = self.deletes.get(&Part::segment(record.number));
        let counts = removed.filter(|it| is_much(it.all().len())).into_iter().flat_map(|it| it.running_counts());
        counts.take_while(|(seq, _)| self.watch.has_reached(Point::Horizon(*seq))).any(|(_, count)| is_much(count))
    }

    fn is_at_rest(&self) -> bool {
        self.is_asked || self.watch.has_reached(Point::Time(self.last_write + REST_FACTOR * self.options.seal_age))
    }

    fn combine(&self, windows: &[Window], plans: &mut Vec<Plan>) {
        if windows.len() < self.options.merge_segments_min {
            return;
        }
        let is_filling = !self.watch.has_reached(Point::Time(self.delta_since + FILLING_TIME));
        let small_bytes = if is_filling { FILLING_SMALL_BYTES } else { SMALL_BYTES };
        let mut sized = windows.iter().filter(|window| window.segments.len() == 1).collect::<Vec<_>>();
        sized.sort_by_key(|window| window.raw_bytes);
        let mut rest = &sized[..];
        while let Some(smallest) = rest.first() {
            let (bytes_max, mut bytes) = (smallest.raw_bytes.max(small_bytes) * SIZE_FACTOR, 0);
            let similar = rest.iter().take_while(|window| {
                bytes += window.raw_bytes;
                window.raw_bytes <= bytes_max && bytes <= self.options.segment_bytes_max as u64
            });
            let count = Some(similar.count()).filter(|count| *count >= self.options.merge_segments_min.max(2));
            plans.extend(count.map(|count| Plan::of(Kind::Combine, rest[..count].iter().copied())));
            rest = &rest[count.unwrap_or(1)..];
        }
    }

    fn lengthen(&self, windows: &[Window], plans: &mut Vec<Plan>) {
        let sorted = windows.iter().filter(|window| window.segments.iter().all(|it| self.has_series(&it.record)));
        let sorted = sorted.filter(|window| !window.segments.iter().all(|it| self.is_emptied(it)));
        let mut profiled = sorted.filter_map(Profiled::of).collect::<Vec<_>>();
        profiled.sort_by_key(|it| it.window.times);
        let (all, wanted) = (profiled.iter().fold(Merged::default(), Merged::with), self.options.window_length as f64);
        let reach = all.length();
        if reach * LENGTH_PART_MIN < wanted && !self.options.has_small_windows {
            return;
        }
        let gains =
            |it: &Profiled| it.run_length * GAIN_MIN <= reach || it.slices_count > 1 && reach * UNSLICED_PART >= wanted;
        let is_short = |it: &&Profiled| it.run_length < wanted && gains(it);
        let (short, finished) = profiled.iter().partition::<Vec<_>, _>(is_short);
        let mut rest = &short[..];
        while !rest.is_empty() {
            let count = self.first_group(rest, &finished, &all);
            plans.extend(count.map(|count| Plan::of(Kind::Lengthen, rest[..count].iter().map(|it| it.window))));
            rest = &rest[count.unwrap_or(1)..];
        }
        // Only long windows take late rows. Those that are finished because nothing would lengthen them keep their slices.
        for host in finished.into_iter().filter(|it| (wanted..wanted * LENGTH_FACTOR_MAX).contains(&it.run_length)) {
            plans.extend(self.with_late_rows(host, &profiled));
        }
    }

    /// How many of the first short windows are due to be merged.
    fn first_group(&self, short: &[&Profiled], finished: &[&Profiled], all: &Merged) -> Option<usize> {
        let (mut merged, mut end, mut is_full) = (Merged::default(), i64::MAX, false);
        for next in short {
            let (start, more) = (next.window.times.0, merged.with(next));
            let after = finished.partition_point(|it| it.window.times.0 <= end);
            if finished.get(after).is_some_and(|between| between.window.times.1 < start) {
                break;
            }
            if merged.count >= 2 && !self.fits(&more) {
                is_full = true;
                break;
            }
            end = if merged.count == 0 { next.window.times.1 } else { end.max(next.window.times.1) };
            merged = more;
            // Series that come and go are nearly as long in a part of the chunk as in all of it.
            let is_saturated =
                merged.count > 1 && 3.0 * merged.length() >= 2.0 * all.length() && 2 * merged.rows <= all.rows;
            if merged.grows() && (merged.length() >= self.options.window_length as f64 || is_saturated) {
                return Some(merged.count);
            }
        }
        let is_even = merged.rows_max * merged.count as u64 <= SIZE_FACTOR * merged.rows;
        let is_due = merged.grows() && ((is_full || merged.count == WINDOWS_MAX) && is_even || self.is_at_rest());
        is_due.then_some(merged.count)
    }

    /// The window with the much smaller ones that lie within its time. `all` are ordered by time.
    fn with_late_rows(&self, host: &Profiled, all: &[Profiled]) -> Option<Plan> {
        let (Window { rows, times: (start, end), .. }, mut merged) = (host.window, Merged::default().with(host));
        let within = all[all.partition_point(|it| it.window.times.0 < *start)..].iter();
        let within = within.take_while(|it| it.window.times.0 <= *end);
        let late = within.filter(|it| it.window.times.1 <= *end && it.window.rows * SIZE_FACTOR <= *rows);
        let late = late.take_while(|it| {
            merged = merged.with(it);
            self.fits(&merged)
        });
        let late = late.map(|it| it.window).collect::<Vec<_>>();
        let is_due = late.iter().map(|window| window.rows).sum::<u64>() * LATE_PART >= *rows && self.is_at_rest();
        is_due.then(|| Plan::of(Kind::Lengthen, std::iter::once(host.window).chain(late)))
    }

    fn fits(&self, merged: &Merged) -> bool {
        merged.count <= WINDOWS_MAX
            && merged.width.fits(self.options)
            && merged.runs_count * RUN_BYTES <= positions_bytes_max(self.options) as f64
    }
}

/// The memory in which a compaction remembers where its rows have gone.
pub(super) fn positions_bytes_max(options: &StoreOptions) -> usize {
    POSITIONS_BYTES_MIN.max(options.delta_bytes_max / KEPT_PART)
}

impl Plan {
    fn of<'a>(kind: Kind, windows: impl Iterator<Item = &'a Window<'a>>) -> Plan {
        Plan { kind, segments: windows.flat_map(|window| &window.segments).map(|it| Arc::clone(*it)).collect() }
    }

    pub(super) fn parts(&self) -> impl Iterator<Item = Part> {
        self.segments.iter().map(|segment| Part::segment(segment.record.number))
    }

    /// A failpoint that only the merge of windows has.
    pub(super) fn pass(&self, point: &str) {
        if self.kind == Kind::Lengthen {
            proto::failpoint::pass(point);
        }
    }

    /// The usual size of a new segment, in memory.
    pub(super) fn segment_bytes(&self, options: &StoreOptions) -> usize {
        let usual = options.window_segment_bytes.min(options.segment_bytes_max / 2);
        let raw_bytes = self.segments.iter().map(|segment| segment.record.raw_bytes).sum::<u64>();
        match self.kind {
            Kind::Lengthen if options.has_small_windows => {
                usual.min(raw_bytes.div_ceil(SMALL_WINDOW_SEGMENTS) as usize)
            }
            Kind::Lengthen => usual,
            Kind::Combine | Kind::Reorder => usize::MAX,
        }
    }

    /// On the disk.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.record.bytes).sum()
    }
}

fn windows_of<'a>(segments: impl Iterator<Item = &'a Arc<Segment>>) -> Vec<Window<'a>> {
    let mut windows = BTreeMap::new();
    for segment in segments {
        let record = &segment.record;
        let empty = || Window { segments: Vec::new(), rows: 0, raw_bytes: 0, times: (i64::MAX, i64::MIN) };
        let window = windows.entry(record.window.map_or(record.number, |place| place.number)).or_insert_with(empty);
        let (start, end) = record.time.unwrap_or((i64::MAX, i64::MAX));
        window.segments.push(segment);
        window.rows += record.rows;
        window.raw_bytes += record.raw_bytes;
        window.times = (window.times.0.min(start), window.times.1.max(end));
    }
    windows.into_values().collect()
}

impl<'a> Profiled<'a> {
    fn of(window: &'a Window<'a>) -> Option<Profiled<'a>> {
        let mut sum = Profiled { window, length: 0.0, run_length: 0.0, slices_count: 1, sketch: [0.0; SKETCH_BUCKETS] };
        let (mut lengths, mut run_lengths) = (0, 0);
        for segment in &window.segments {
            let (rows, series) = (segment.record.rows, segment.record.series.as_ref()?);
            lengths += u64::from(series.length) * rows;
            run_lengths += u64::from(series.run_length) * rows;
            sum.slices_count = sum.slices_count.max(series.slices_count);
            sum.sketch.iter_mut().zip(series.sketch).for_each(|(sum, bucket)| *sum += f64::from(bucket));
        }
        (sum.length, sum.run_length) = (lengths as f64 / window.rows as f64, run_lengths as f64 / window.rows as f64);
        Some(sum)
    }
}

impl Merged {
    fn with(mut self, next: &Profiled) -> Merged {
        let Window { rows, raw_bytes, .. } = *next.window;
        self.count += 1;
        self.rows += rows;
        self.rows_max = self.rows_max.max(rows);
        self.unsliced_rows_max = self.unsliced_rows_max.max(if next.slices_count > 1 { 0 } else { rows });
        self.lengths += next.length * rows as f64;
        self.sketch.iter_mut().zip(next.sketch).for_each(|(sum, bucket)| *sum += bucket);
        self.squares += squared(&next.sketch);
        self.runs_count += rows as f64 / next.run_length;
        self.width = self.width.plus(Width::of(next.slices_count.into(), rows, raw_bytes));
        self
    }

    /// The sketches tell in how many of the windows a series has rows.
    fn length(&self) -> f64 {
        let overlap = if self.squares > 0.0 { squared(&self.sketch) / self.squares } else { 1.0 };
        overlap.max(1.0) * self.lengths / self.rows.max(1) as f64
    }

    /// Whether each window loses its slices, or grows by half.
    fn grows(&self) -> bool {
        self.count > 0 && 3 * self.unsliced_rows_max <= 2 * self.rows
    }
}

fn squared(sketch: &[f64]) -> f64 {
    sketch.iter().map(|bucket| bucket * bucket).sum()
}
