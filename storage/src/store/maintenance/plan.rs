//! Which segments of a chunk are due to be compacted. It decides from their records alone.
//!
//! - A segment of which more than a fifth is removed for good is written again.
//! - Four or more small segments of about one size become one, which keeps its slices of time while its series are short.
//! - Neighbouring windows whose series are short become one window, which is long enough or many times as long. If that would not
//!   lengthen the series, as with ids of traces, they stay as they are. A segment outside of a window counts as one.
//! - Once nobody writes to the chunk, the short windows that are left over are merged too, and late rows enter their windows.
//! - A finished chunk becomes one window if that helps, which `last_merge` decides. The two rules above leave that window alone.
//!
//! Invariants
//! - Each plan leaves fewer windows, slices or removed rows, so compaction comes to an end.
//! - A window is rewritten only to grow by half, or for late rows that are a tenth of it. That bounds the bytes written for a row.

use super::last_merge::{Aim, largest};
use super::windows::{Merged, Profiled, Window, moment_share, windows_of};
use crate::agenda::{Point, Watch};
use crate::manifest::deletes::{ChunkDeletes, emptied_by};
use crate::store::StoreOptions;
use proto::ChunkLayout;
use segment::address::Part;
use segment::{Destination, PAGE_ROWS, Segment, SegmentRecord};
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
/// A chunk whose table has a later one is finished after this part of `seal_age` without a write.
const FINISHED_AGE_PART: u32 = 5;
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
/// With `has_small_windows`, a window has about so many segments.
const SMALL_WINDOW_SEGMENTS: u64 = 3;
/// A slice of a finished window has at least so many rows, because its last page is only partly filled.
const SLICE_ROWS_MIN: usize = 2 * PAGE_ROWS;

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
    /// The same, in a finished chunk.
    Finish(Aim),
}

/// How far a chunk is from being finished.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Release 0.5.0 may still get its segments, and would not expect slices of time in a window.
    Unfinalized,
    Unsealed,
    Sealed,
    /// It is sealed, and the node has a later chunk of its table.
    Superseded,
}

/// One chunk, at one moment.
pub(super) struct Rules<'a> {
    pub(super) options: &'a StoreOptions,
    pub(super) layout: &'a ChunkLayout,
    pub(super) deletes: &'a ChunkDeletes,
    pub(super) watch: &'a Watch,
    pub(super) delta_since: Duration,
    pub(super) last_write: Duration,
    pub(super) stage: Stage,
    /// Only windows are planned, and as if the chunk were at rest and finished.
    pub(super) is_asked: bool,
}

impl Rules<'_> {
    /// The most urgent first. Plans may have segments in common, so only one is carried out.
    pub(super) fn due(&self, segments: &[Arc<Segment>]) -> Vec<Plan> {
        let (windows, mut plans) = (self.windows(segments), Vec::new());
        if !self.is_asked {
            let worn = segments.iter().filter(|it| !self.is_emptied(it) && self.is_worn(&it.record));
            plans.extend(worn.map(|segment| Plan { kind: Kind::Combine, segments: vec![Arc::clone(segment)] }));
            self.combine(&windows, &mut plans);
        }
        let mut profiled = self.profiled(&windows);
        self.finish(&profiled, &mut plans);
        profiled.retain(|it| !it.window.is_finished());
        self.lengthen(&profiled, &mut plans);
        plans
    }

    /// The segments of earlier releases whose records lack what plans need. Only the largest window needs a census.
    pub(super) fn unprofiled(&self, segments: &[Arc<Segment>]) -> Vec<Arc<Segment>> {
        let windows = self.windows(segments);
        let profiled = self.profiled(&windows);
        let sample = largest(&profiled).filter(|_| profiled.len() > 1 && self.stage != Stage::Unfinalized);
        let uncounted = sample.into_iter().flat_map(|it| it.window.segments.iter().copied());
        let uncounted = uncounted.filter(|it| it.record.series.as_ref().is_some_and(|series| series.census.is_none()));
        let unlisted = segments.iter().filter(|it| it.record.series.is_none() && self.has_series(&it.record));
        unlisted.map(Arc::clone).chain(uncounted.map(Arc::clone)).collect()
    }

    fn windows<'a>(&self, segments: &'a [Arc<Segment>]) -> Vec<Window<'a>> {
        windows_of(segments.iter().filter(|it| it.record.rows < APART_ROWS_MIN || !self.is_emptied(it)))
    }

    /// Those that are sorted by series and have rows, in order of time.
    fn profiled<'a>(&self, windows: &'a [Window<'a>]) -> Vec<Profiled<'a>> {
        let sorted = windows.iter().filter(|window| window.segments.iter().all(|it| self.has_series(&it.record)));
        let sorted = sorted.filter(|window| !window.segments.iter().all(|it| self.is_emptied(it)));
        let mut profiled = sorted.filter_map(Profiled::of).collect::<Vec<_>>();
        profiled.sort_by_key(|it| it.window.times);
        profiled
    }

    /// Whether the segment is in the layout's order, and that is by series and then by time.
    fn has_series(&self, record: &SegmentRecord) -> bool {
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

    fn is_finished(&self) -> bool {
        let quiet = Point::Time(self.last_write + self.options.seal_age / FINISHED_AGE_PART);
        self.is_asked || self.stage == Stage::Superseded && self.watch.has_reached(quiet)
    }

    fn combine(&self, windows: &[Window], plans: &mut Vec<Plan>) {
        if windows.len() < self.options.merge_segments_min {
            return;
        }
        let is_filling = !self.watch.has_reached(Point::Time(self.delta_since + FILLING_TIME));
        let small_bytes = if is_filling { FILLING_SMALL_BYTES } else { SMALL_BYTES };
        let mut sized = windows.iter().filter(|it| it.segments.len() == 1 && !it.is_finished()).collect::<Vec<_>>();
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

    fn finish(&self, profiled: &[Profiled], plans: &mut Vec<Plan>) {
        if self.stage == Stage::Unfinalized || self.stage == Stage::Unsealed && !self.is_asked {
            return;
        }
        let (Some(aim), Some(host)) = (Aim::of(profiled, self.options), largest(profiled)) else { return };
        let is_due = |merged: &Merged| {
            let added_rows = merged.rows - merged.rows_max;
            // The newest chunk of a table may only be pausing between two batches, which must not rewrite it for each tenth.
            added_rows * LATE_PART >= host.window.rows
                && (self.is_finished() || 2 * added_rows >= merged.rows_max && self.is_at_rest())
        };
        let groups = aim.groups(profiled, self.options, &is_due);
        plans.extend(groups.into_iter().map(|group| Plan::of(Kind::Finish(aim), group.into_iter())));
    }

    fn lengthen(&self, profiled: &[Profiled], plans: &mut Vec<Plan>) {
        let (all, wanted) = (profiled.iter().fold(Merged::default(), Merged::with), self.options.window_length as f64);
        let reach = all.length();
        if reach * LENGTH_PART_MIN < wanted && !self.options.has_small_windows {
            return;
        }
        let gains =
            |it: &Profiled| it.run_length * GAIN_MIN <= reach || it.slices_count > 1 && reach * UNSLICED_PART >= wanted;
        let is_short = |it: &&Profiled| it.run_length < wanted && gains(it);
        let (short, long) = profiled.iter().partition::<Vec<_>, _>(is_short);
        let mut rest = &short[..];
        while !rest.is_empty() {
            let count = self.first_group(rest, &long, &all);
            plans.extend(count.map(|count| Plan::of(Kind::Lengthen, rest[..count].iter().map(|it| it.window))));
            rest = &rest[count.unwrap_or(1)..];
        }
        // Only long windows take late rows. Those that stay as they are because nothing would lengthen them keep their slices.
        for host in long.into_iter().filter(|it| (wanted..wanted * LENGTH_FACTOR_MAX).contains(&it.run_length)) {
            plans.extend(self.with_late_rows(host, profiled));
        }
    }

    /// How many of the first short windows are due to be merged.
    fn first_group(&self, short: &[&Profiled], long: &[&Profiled], all: &Merged) -> Option<usize> {
        let (mut merged, mut end, mut is_full) = (Merged::default(), i64::MAX, false);
        for next in short {
            let (start, more) = (next.window.times.0, merged.with(next));
            let after = long.partition_point(|it| it.window.times.0 <= end);
            if long.get(after).is_some_and(|between| between.window.times.1 < start) {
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
        merged.count <= WINDOWS_MAX && merged.fits(self.options)
    }
}

impl Kind {
    pub(super) fn makes_window(self) -> bool {
        matches!(self, Kind::Lengthen | Kind::Finish(_))
    }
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
        if self.kind.makes_window() {
            proto::failpoint::pass(point);
        }
    }

    /// The usual size of a new segment, in memory.
    pub(super) fn segment_bytes(&self, options: &StoreOptions) -> usize {
        let usual = options.window_segment_bytes.min(options.segment_bytes_max / 2);
        let raw_bytes = self.segments.iter().map(|segment| segment.record.raw_bytes).sum::<u64>();
        match self.kind {
            Kind::Lengthen | Kind::Finish(_) if options.has_small_windows => {
                usual.min(raw_bytes.div_ceil(SMALL_WINDOW_SEGMENTS) as usize)
            }
            Kind::Lengthen | Kind::Finish(_) => usual,
            Kind::Combine | Kind::Reorder => usize::MAX,
        }
    }

    /// How the new segments are cut into slices.
    pub(super) fn destination(&self, options: &StoreOptions) -> Destination {
        let windows = windows_of(self.segments.iter());
        let share = match self.kind {
            Kind::Finish(Aim::SaveKeys) => 1.0,
            Kind::Finish(Aim::GatherSparse) => moment_share(&windows),
            // A segment that is rewritten alone stays a part of its finished window.
            _ if windows.iter().any(Window::is_finished) => moment_share(&windows),
            _ => return Destination::default(),
        };
        let slice_rows_min = if options.finishes_all_chunks { 1 } else { SLICE_ROWS_MIN };
        Destination::finished(share, options.window_length, slice_rows_min)
    }

    /// On the disk.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.record.bytes).sum()
    }
}
