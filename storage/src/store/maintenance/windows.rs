//! The windows of a chunk as their records describe them, and what some of them would be if they were merged.

use crate::store::StoreOptions;
use crate::store::relocation::KEPT_PART;
use crate::store::rewrite::Width;
use segment::{SKETCH_BUCKETS, Segment};
use std::collections::BTreeMap;
use std::sync::Arc;

/// About what `Positions` takes for rows that move together.
const RUN_BYTES: f64 = 2.0;
const POSITIONS_BYTES_MIN: usize = 1 << 20;

/// A segment outside of a window counts as one.
pub(super) struct Window<'a> {
    pub(super) segments: Vec<&'a Arc<Segment>>,
    pub(super) rows: u64,
    pub(super) raw_bytes: u64,
    pub(super) times: (i64, i64),
}

/// A window whose segments all have a profile.
pub(super) struct Profiled<'a> {
    pub(super) window: &'a Window<'a>,
    pub(super) length: f64,
    pub(super) run_length: f64,
    pub(super) slices_count: u32,
    sketch: [f64; SKETCH_BUCKETS],
}

/// What some windows would be if they were merged.
#[derive(Clone, Copy, Default)]
pub(super) struct Merged {
    pub(super) count: usize,
    pub(super) rows: u64,
    /// Of the largest window, and of the largest one without slices.
    pub(super) rows_max: u64,
    unsliced_rows_max: u64,
    /// The sum of the lengths, each times its rows.
    lengths: f64,
    sketch: [f64; SKETCH_BUCKETS],
    /// The sums of the norms of the windows' sketches, and of their squares.
    norms: f64,
    squares: f64,
    runs_count: f64,
    width: Width,
}

pub(super) fn windows_of<'a>(segments: impl Iterator<Item = &'a Arc<Segment>>) -> Vec<Window<'a>> {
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

/// The part of all rows that a reader of one moment of all series meets, for the moment of an average row.
pub(super) fn moment_share(windows: &[Window]) -> f64 {
    let rows = windows.iter().map(|window| window.rows).sum::<u64>() as f64;
    windows.iter().map(|window| window.rows as f64 * window.moment_rows() as f64).sum::<f64>() / (rows * rows)
}

/// The memory in which a compaction remembers where its rows have gone.
pub(super) fn positions_bytes_max(options: &StoreOptions) -> usize {
    POSITIONS_BYTES_MIN.max(options.delta_bytes_max / KEPT_PART)
}

impl Window<'_> {
    /// Whether the last merge of its chunk has made it.
    pub(super) fn is_finished(&self) -> bool {
        self.segments.iter().any(|it| it.record.series.as_ref().is_some_and(|series| series.moment_rows.is_some()))
    }

    fn moment_rows(&self) -> u64 {
        let of_segments = self.segments.iter().map(|segment| match segment.record.series.as_deref() {
            Some(series) => series.moment_rows.map_or(segment.record.rows / u64::from(series.slices_count), u64::from),
            None => segment.record.rows,
        });
        of_segments.sum()
    }
}

impl<'a> Profiled<'a> {
    pub(super) fn of(window: &'a Window<'a>) -> Option<Profiled<'a>> {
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
    pub(super) fn with(mut self, next: &Profiled) -> Merged {
        let Window { rows, raw_bytes, .. } = *next.window;
        self.count += 1;
        self.rows += rows;
        self.rows_max = self.rows_max.max(rows);
        self.unsliced_rows_max = self.unsliced_rows_max.max(if next.slices_count > 1 { 0 } else { rows });
        self.lengths += next.length * rows as f64;
        self.sketch.iter_mut().zip(next.sketch).for_each(|(sum, bucket)| *sum += bucket);
        self.norms += squared(&next.sketch).sqrt();
        self.squares += squared(&next.sketch);
        // Sparse series have few rows, but each is a run.
        let censuses = next.window.segments.iter().filter_map(|it| it.record.series.as_ref()?.census);
        self.runs_count += (rows as f64 / next.run_length).max(censuses.map(|it| f64::from(it.count)).sum::<f64>());
        self.width = self.width.plus(Width::of(next.slices_count.into(), rows, raw_bytes));
        self
    }

    /// The sketches tell in how many of the windows a series has rows.
    pub(super) fn length(&self) -> f64 {
        let overlap = if self.squares > 0.0 { squared(&self.sketch) / self.squares } else { 1.0 };
        overlap.max(1.0) * self.lengths / self.rows.max(1) as f64
    }

    /// Whether the windows mostly have the same series: the mean cosine between two of their sketches is at least a half.
    pub(super) fn has_recurring_series(&self) -> bool {
        2.0 * (squared(&self.sketch) - self.squares) >= self.norms * self.norms - self.squares
    }

    /// Whether memory suffices to merge them.
    pub(super) fn fits(&self, options: &StoreOptions) -> bool {
        self.width.fits(options) && self.runs_count * RUN_BYTES <= positions_bytes_max(options) as f64
    }

    /// Whether each window loses its slices, or grows by half.
    pub(super) fn grows(&self) -> bool {
        self.count > 0 && 3 * self.unsliced_rows_max <= 2 * self.rows
    }
}

fn squared(sketch: &[f64]) -> f64 {
    sketch.iter().map(|bucket| bucket * bucket).sum()
}
