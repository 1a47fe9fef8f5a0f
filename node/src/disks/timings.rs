//! From the times of fsyncs to the health of a disk. There is no I/O and no clock here.
//!
//! An fsync may have to wait for everything else that the process is syncing, on any of its directories. So it is *due* only
//! after the time that a modest disk needs for those bytes. This is what tells a bulk load from a sick disk.

use proto::health::DiskHealth;
use std::collections::BTreeMap;
use std::time::Duration;

/// An fsync that takes longer is slow.
const SLOW_AFTER: Duration = Duration::from_millis(500);
/// What any working disk writes.
const BYTES_PER_SECOND_MIN: f64 = (32 << 20) as f64;
/// No amount of data excuses more.
const ALLOWANCE_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Timings {
    pending: BTreeMap<u64, Pending>,
    next_id: u64,
    histories: Vec<History>,
}

struct Pending {
    disk: usize,
    began: Duration,
    bytes: u64,
    /// Its own bytes, and those of all fsyncs that have overlapped with it.
    bytes_ahead: u64,
}

impl Pending {
    fn due(&self) -> Duration {
        self.began + Duration::from_secs_f64(self.bytes_ahead as f64 / BYTES_PER_SECOND_MIN).min(ALLOWANCE_MAX)
    }
}

#[derive(Default)]
struct History {
    /// The start and the end of the latest fsyncs, if all of them were overdue.
    overdue: Option<(Duration, Duration)>,
    last_slow: Option<Duration>,
}

impl Timings {
    pub(super) fn add_disk(&mut self) -> usize {
        self.histories.push(History::default());
        self.histories.len() - 1
    }

    /// Gives the id for `end`.
    pub(super) fn begin(&mut self, disk: usize, bytes: u64, now: Duration) -> u64 {
        let mut bytes_ahead = bytes;
        for other in self.pending.values_mut() {
            other.bytes_ahead += bytes;
            bytes_ahead += other.bytes;
        }
        self.next_id += 1;
        self.pending.insert(self.next_id, Pending { disk, began: now, bytes, bytes_ahead });
        self.next_id
    }

    pub(super) fn end(&mut self, id: u64, now: Duration) {
        let ended = self.pending.remove(&id).expect("it has begun, and ends once");
        let (history, due) = (&mut self.histories[ended.disk], ended.due());
        if now > ended.began + SLOW_AFTER {
            history.last_slow = Some(now);
        }
        if now > due + SLOW_AFTER {
            history.overdue = Some((history.overdue.map_or(due, |(start, _)| start.min(due)), now));
        } else if ended.bytes > 0 {
            // An fsync without bytes may not have reached the disk, and proves nothing.
            history.overdue = None;
        }
    }

    pub(super) fn health(&self, disk: usize, now: Duration) -> DiskHealth {
        let history = &self.histories[disk];
        let pending = || self.pending.values().filter(|pending| pending.disk == disk);
        let stall = pending().map(|pending| now.saturating_sub(pending.due())).max().unwrap_or_default();
        let lag = match (history.overdue, stall > SLOW_AFTER) {
            (Some((start, _)), true) => now.saturating_sub(start).max(stall),
            (Some((start, end)), false) => end.saturating_sub(start),
            (None, true) => stall,
            (None, false) => Duration::ZERO,
        };
        let since_slow = match pending().any(|pending| now > pending.began + SLOW_AFTER) {
            true => Some(Duration::ZERO),
            false => history.last_slow.map(|then| now.saturating_sub(then)),
        };
        DiskHealth { lag, stall, since_slow, ..DiskHealth::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn slow_syncs_add_up_until_one_is_quick() {
        let mut timings = Timings::default();
        let (disk, other) = (timings.add_disk(), timings.add_disk());
        for second in 0..3 {
            let id = timings.begin(disk, 0, seconds(second));
            timings.end(id, seconds(second + 1));
        }
        let health = timings.health(disk, seconds(3));
        assert_eq!((health.lag, health.is_hung()), (seconds(3), false));
        assert_eq!(timings.health(other, seconds(3)), DiskHealth::default());
        let id = timings.begin(disk, 1, seconds(4));
        timings.end(id, seconds(4));
        let health = timings.health(disk, seconds(5));
        assert_eq!((health.lag, health.since_slow), (Duration::ZERO, Some(seconds(2))));
    }

    #[test]
    fn a_large_write_excuses_all_directories_but_not_for_ever() {
        let mut timings = Timings::default();
        let (log, segments) = (timings.add_disk(), timings.add_disk());
        timings.begin(log, 100, seconds(0));
        timings.begin(segments, 1 << 30, seconds(0));
        for disk in [log, segments] {
            let busy = timings.health(disk, seconds(8));
            assert!(busy.lag.is_zero() && !busy.is_prompt_for(seconds(1)));
            assert!(timings.health(disk, seconds(15)).is_hung());
        }
    }
}
