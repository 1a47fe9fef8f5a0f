//! The times of a group's ticks, and which of them is next. It reads no clock.

/// Older ticks are not made up.
const AGE_MS_MAX: i64 = 3_600_000;
/// A tick that is further ahead was stored by a wrong clock.
const AHEAD_MS_MAX: i64 = 60_000;
/// For the samples that agents have held back during a gap.
const WAIT_MS_MAX: i64 = 120_000;
/// Sums of times stay far from overflowing.
const INTERVAL_MS_MAX: i64 = 1 << 48;

/// Ticks are whole intervals apart. A hash of the group's name shifts them, so that groups do not all run at once.
#[derive(Clone, Copy)]
pub(crate) struct Grid {
    pub interval_ms: i64,
    shift_ms: i64,
}

/// What the next tick depends on.
#[derive(Clone, Copy)]
pub(crate) struct Standing {
    pub last_tick_ms: Option<i64>,
    /// When the group was loaded or resumed.
    pub start_ms: i64,
    pub now_ms: i64,
    /// The group cannot catch up, so only its newest tick is run.
    pub is_slow: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Next {
    /// It may be in the future.
    pub tick_ms: i64,
    pub skipped_count: u64,
    /// A pause or a long outage precedes it, so nobody knows whether pending alerts were active all the time.
    pub is_after_break: bool,
}

impl Grid {
    pub fn new(file: &str, group: &str, interval_ms: i64) -> Grid {
        let interval_ms = interval_ms.clamp(1, INTERVAL_MS_MAX);
        // FNV-1a. Every release must compute the same shift.
        let bytes = file.bytes().chain([0]).chain(group.bytes());
        let hash =
            bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
        Grid { interval_ms, shift_ms: (hash % interval_ms as u64) as i64 }
    }

    pub fn next(self, Standing { last_tick_ms, start_ms, now_ms, is_slow }: Standing) -> Next {
        let ceiling_ms = now_ms + AHEAD_MS_MAX;
        let following = last_tick_ms.filter(|ms| (0..=ceiling_ms).contains(ms)).map(|ms| self.first_from(ms + 1));
        // If a wrong clock has set one of the times, there is nothing to make up.
        let is_wrong = start_ms > ceiling_ms || (last_tick_ms.is_some() && following.is_none());
        let newest = self.last_until(now_ms);
        let first = if is_wrong { newest } else { self.first_from(start_ms.max(0)) };
        let wanted = following.map_or(first, |following| following.max(first));
        let recent = wanted.max(self.first_from(now_ms - AGE_MS_MAX).min(newest));
        let tick_ms = if is_slow { recent.max(newest) } else { recent };
        let skipped_count = ((tick_ms - wanted) / self.interval_ms) as u64;
        Next { tick_ms, skipped_count, is_after_break: following != Some(recent) }
    }

    fn last_until(self, ms: i64) -> i64 {
        ms - (ms - self.shift_ms).rem_euclid(self.interval_ms)
    }

    fn first_from(self, ms: i64) -> i64 {
        self.last_until(ms + self.interval_ms - 1)
    }
}

/// How long to wait before a tick that is `overdue_ms` late after an outage. Without the samples that agents are still sending,
/// it would record wrong values and fire every `absent()`.
pub(crate) fn wait_after_gap_ms(overdue_ms: i64, harmless_ms: i64) -> i64 {
    if overdue_ms > harmless_ms { overdue_ms.min(WAIT_MS_MAX) } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const NOW: i64 = 1_000 * HOUR + 30_000;

    /// Of a group whose ticks are 7 ms after each minute.
    fn next(last_tick_ms: Option<i64>, start_ms: i64, is_slow: bool) -> (i64, u64, bool) {
        let next =
            Grid { interval_ms: 60_000, shift_ms: 7 }.next(Standing { last_tick_ms, start_ms, now_ms: NOW, is_slow });
        ((next.tick_ms - 7) / 60_000 - 60_000, next.skipped_count, next.is_after_break)
    }

    fn minute(number: i64) -> Option<i64> {
        Some(1_000 * HOUR + number * 60_000 + 7)
    }

    #[test]
    fn missed_ticks_are_made_up_for_an_hour() {
        assert_eq!(next(minute(0), 0, false), (1, 0, false));
        assert_eq!(next(minute(-60), 0, false), (-59, 0, false));
        assert_eq!(next(minute(-70), 0, false), (-59, 10, true));
        assert_eq!(next(None, NOW - 150_000, false), (-2, 0, true));
    }

    #[test]
    fn a_slow_group_skips_ticks_and_its_alerts_stay_pending() {
        assert_eq!(next(minute(-5), 0, true), (0, 4, false));
        assert_eq!(next(minute(0), 0, true), (1, 0, false));
    }

    #[test]
    fn a_pause_is_not_made_up() {
        assert_eq!(next(minute(-5), NOW, false), (1, 0, true));
    }

    #[test]
    fn times_of_a_wrong_clock_do_not_stop_a_group() {
        assert_eq!(next(Some(i64::MAX), 0, false), (0, 0, true));
        assert_eq!(next(None, NOW + HOUR, false), (0, 0, true));
        assert_eq!(next(minute(0), NOW + HOUR, false), (1, 0, false));
    }

    #[test]
    fn the_newest_tick_runs_however_old_it_is() {
        let standing = Standing { last_tick_ms: Some(960 * HOUR), start_ms: 0, now_ms: NOW, is_slow: false };
        assert_eq!(Grid { interval_ms: 24 * HOUR, shift_ms: 0 }.next(standing).tick_ms, 984 * HOUR);
    }
}
