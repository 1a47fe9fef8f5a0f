//! Whether a finished chunk gains from becoming one window, and which of its windows are merged first.
//!
//! Windows end when a typical row's series is long enough. That serves a table whose series have the same rate and short keys, so it
//! keeps them: one window would make a reader of an hour of all series meet the whole chunk. Two kinds of chunks gain more than that
//! costs, if their series recur. `Aim` names them. The largest window stands for the whole chunk.

use super::windows::{Merged, Profiled, Window};
use crate::store::StoreOptions;

/// Series are sparse if they have at most this part of the typical length, and of the wanted one.
const SPARSE_PART: f64 = 4.0;
/// Keys are worth saving while their texts are at least this part of a window's bytes on the disk.
const KEYS_PART: u64 = 16;
/// To save keys, series get so many times the wanted length. More would save little, and cost readers of a short time further pages.
const LENGTH_FACTOR: f64 = 16.0;
/// This bounds the time for which other compactions wait, and the room for the second copy.
const ROWS_MAX: u64 = 64 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Aim {
    /// Most series are sparse, and have a few rows in each window. Each becomes one run. The dense ones keep slices of time within their
    /// segments, so that a reader of a short time of all series meets about as many rows as before.
    GatherSparse,
    /// Each window repeats long keys, as those of Prometheus' series. The new one has no slices, which would repeat them again.
    SaveKeys,
}

pub(super) fn largest<'a, 'b>(windows: &'b [Profiled<'a>]) -> Option<&'b Profiled<'a>> {
    windows.iter().max_by_key(|it| it.window.rows)
}

impl Aim {
    /// `None`: the windows stay.
    pub(super) fn of(windows: &[Profiled], options: &StoreOptions) -> Option<Aim> {
        let sample = largest(windows).filter(|_| windows.len() > 1)?;
        if options.finishes_all_chunks {
            return Some(Aim::GatherSparse);
        }
        let (wanted, is_finished) = (options.window_length as f64, sample.window.is_finished());
        let all = windows.iter().fold(Merged::default(), Merged::with);
        // Series that are short even in the whole chunk are left to the ordinary rules.
        if !(is_finished || all.has_recurring_series() && all.length() >= wanted) {
            return None;
        }
        let sparse_length = (if is_finished { sample.length } else { sample.length.min(wanted) }) / SPARSE_PART;
        let (mut count, mut sparse_count, mut long_key_bytes, mut bytes) = (0, 0, 0, 0);
        for segment in &sample.window.segments {
            let census = segment.record.series.as_ref()?.census?;
            let own = u64::from(census.count);
            count += own;
            sparse_count += if f64::from(census.median_length) <= sparse_length { own } else { 0 };
            long_key_bytes += if census.has_long_keys() { own * u64::from(census.key_bytes) } else { 0 };
            bytes += segment.record.bytes;
        }
        if 2 * sparse_count >= count {
            Some(Aim::GatherSparse)
        } else if long_key_bytes * KEYS_PART >= bytes || is_finished && long_key_bytes > 0 {
            Some(Aim::SaveKeys)
        } else {
            // No other rule takes late rows into a finished window.
            is_finished.then_some(Aim::GatherSparse)
        }
    }

    /// The windows of each merge that is due. If one merge cannot take them all, those that have had none go first. Otherwise the first
    /// result would be written again with each further group.
    pub(super) fn groups<'a>(
        self,
        windows: &[Profiled<'a>],
        options: &StoreOptions,
        is_due: &dyn Fn(&Merged) -> bool,
    ) -> Vec<Vec<&'a Window<'a>>> {
        let groups = self.neighbours(windows.iter().collect(), options, is_due);
        if groups.first().is_some_and(|group| group.len() == windows.len()) {
            return groups;
        }
        let first = self.neighbours(windows.iter().filter(|it| !it.window.is_finished()).collect(), options, is_due);
        if first.is_empty() { groups } else { first }
    }

    /// Divides windows that are in order of time into the longest groups that are possible, and returns those that are due.
    fn neighbours<'a>(
        self,
        windows: Vec<&Profiled<'a>>,
        options: &StoreOptions,
        is_due: &dyn Fn(&Merged) -> bool,
    ) -> Vec<Vec<&'a Window<'a>>> {
        let (mut rest, mut groups) = (&windows[..], Vec::new());
        while !rest.is_empty() {
            let mut merged = Merged::default();
            for next in rest {
                let more = merged.with(next);
                let is_long = self == Aim::SaveKeys && merged.length() >= LENGTH_FACTOR * options.window_length as f64;
                if merged.count > 0 && (is_long || more.rows > ROWS_MAX || !more.fits(options)) {
                    break;
                }
                merged = more;
            }
            if is_due(&merged) {
                groups.push(rest[..merged.count].iter().map(|it| it.window).collect());
            }
            rest = &rest[merged.count..];
        }
        groups
    }
}
