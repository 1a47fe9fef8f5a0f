//! The members of a group compare their wall clocks. Commits never depend on a clock, but `now()`, the schedules of
//! jobs and retention do: a leader whose clock is hours ahead would drop rows that are to be kept.
//!
//! A reading of another member's clock is carried forward by this member's monotonic clock. So a jump of the own wall
//! clock shows at once, and a member that has failed still counts with its last reading.

use super::Sequencer;
use parking_lot::Mutex;
use proto::Clock;
use proto::peer::ClockReading;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Clocks that differ by more are logged.
const WARN_OFFSET_US: i64 = 2_000_000;
/// Clocks that differ by more disagree.
const OFFSET_MAX_US: i64 = 60_000_000;

/// What this member's clock is worth.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority agrees with it, or nobody disagrees.
    #[default]
    Trusted,
    /// Clocks disagree, and no majority says which is right. The member may lead, but runs no jobs.
    Doubtful,
    /// A majority agrees on another time. The member does not lead.
    Wrong,
}

pub(crate) struct Clocks {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    voters_count: usize,
    readings: BTreeMap<u64, ClockReading>,
    /// What the log has said: whose clocks differ from this one, and the verdict.
    differing: BTreeSet<u64>,
    verdict: Verdict,
}

/// The least and the most by which a clock may be ahead of this member's.
#[derive(Clone, Copy, Default)]
struct Offset {
    min_us: i64,
    max_us: i64,
}

impl Offset {
    /// By how much the two clocks differ for certain.
    fn distance_us(self, other: Offset) -> i64 {
        self.min_us.saturating_sub(other.max_us).max(other.min_us.saturating_sub(self.max_us)).max(0)
    }
}

impl Clocks {
    pub(super) fn new(clock: Arc<dyn Clock>, voters_count: usize) -> Clocks {
        Clocks { clock, state: Mutex::new(State { voters_count, ..State::default() }) }
    }

    pub(super) fn follow_voters(&self, voters: &[u64]) {
        let mut state = self.state.lock();
        state.voters_count = voters.len();
        state.readings.retain(|member, _| voters.contains(member));
    }

    /// Takes a reading in, and logs what has changed by it.
    pub(super) fn compare(&self, member: u64, reading: ClockReading) -> Verdict {
        let mut state = self.state.lock();
        state.readings.insert(member, reading);
        let offset = self.offset(&reading);
        let distance_us = offset.distance_us(Offset::default());
        if distance_us > WARN_OFFSET_US && state.differing.insert(member) {
            let seconds_ahead = offset.min_us as f64 / 1e6;
            tracing::warn!(member, seconds_ahead, "the clock of another member differs from this one's");
        } else if distance_us < WARN_OFFSET_US / 2 && state.differing.remove(&member) {
            tracing::info!(member, "the clock of another member agrees with this one's again");
        }
        let verdict = self.judge(&state);
        if std::mem::replace(&mut state.verdict, verdict) != verdict {
            match verdict {
                Verdict::Trusted => tracing::info!("this member's clock is trusted again"),
                Verdict::Doubtful => tracing::warn!(
                    "the members' clocks are more than a minute apart and no majority agrees: this member runs no jobs"
                ),
                Verdict::Wrong => tracing::error!(
                    "this member's clock is more than a minute off the majority's: it does not lead until the clock is set"
                ),
            }
        }
        verdict
    }

    /// By how much the member's clock is certainly ahead of this one, or behind it if negative.
    pub(super) fn certain_offset_us(&self, member: u64) -> i64 {
        let offset = self.state.lock().readings.get(&member).map(|reading| self.offset(reading)).unwrap_or_default();
        offset.min_us.max(0) + offset.max_us.min(0)
    }

    pub(super) fn verdict(&self) -> Verdict {
        self.judge(&self.state.lock())
    }

    fn judge(&self, state: &State) -> Verdict {
        let own = Offset::default();
        let all = state.readings.values().map(|reading| self.offset(reading)).chain([own]).collect::<Vec<_>>();
        let agreeing = |one: Offset| all.iter().filter(|other| one.distance_us(**other) <= OFFSET_MAX_US).count();
        let majority = state.voters_count / 2 + 1;
        if agreeing(own) >= majority.min(all.len()) {
            Verdict::Trusted
        } else if all.iter().any(|other| agreeing(*other) >= majority) {
            Verdict::Wrong
        } else {
            Verdict::Doubtful
        }
    }

    fn offset(&self, reading: &ClockReading) -> Offset {
        let (now_us, elapsed) = (self.clock.now_us(), self.clock.elapsed());
        let if_read_at = |moment: Duration| {
            let since_us = i64::try_from(elapsed.saturating_sub(moment).as_micros()).unwrap_or(i64::MAX);
            reading.now_us.saturating_add(since_us).saturating_sub(now_us)
        };
        Offset { min_us: if_read_at(reading.answered), max_us: if_read_at(reading.asked) }
    }
}

impl Sequencer {
    /// Whether jobs may act on this coordinator's wall clock.
    pub fn is_clock_trusted(&self) -> bool {
        self.clocks.get().is_none_or(|clocks| clocks.verdict() == Verdict::Trusted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicI64, Ordering};

    const HOUR_US: i64 = 3_600_000_000;
    const ELAPSED: Duration = Duration::from_hours(2);

    struct Settable(AtomicI64);

    impl Clock for Settable {
        fn now_us(&self) -> i64 {
            self.0.load(Ordering::Relaxed)
        }

        fn elapsed(&self) -> Duration {
            ELAPSED
        }
    }

    fn of_three() -> (Arc<Settable>, Clocks) {
        let clock = Arc::new(Settable(AtomicI64::new(0)));
        (Arc::clone(&clock), Clocks::new(clock, 3))
    }

    fn just_read(now_us: i64) -> ClockReading {
        ClockReading { now_us, asked: ELAPSED, answered: ELAPSED }
    }

    #[test]
    fn the_majority_says_which_clock_is_wrong() {
        let cases: [(&[i64], Verdict); 6] = [
            (&[], Verdict::Trusted),
            (&[0], Verdict::Trusted),
            (&[9], Verdict::Doubtful),
            (&[9, 0], Verdict::Trusted),
            (&[-9, -9], Verdict::Wrong),
            (&[9, -9], Verdict::Doubtful),
        ];
        for (hours_ahead, verdict) in cases {
            let (_, clocks) = of_three();
            for (member, hours) in (2..).zip(hours_ahead) {
                clocks.compare(member, just_read(hours * HOUR_US));
            }
            assert_eq!(clocks.verdict(), verdict, "{hours_ahead:?}");
        }
    }

    #[test]
    fn a_jump_of_the_own_clock_shows_before_the_next_reading() {
        let (clock, clocks) = of_three();
        clocks.compare(2, just_read(0));
        clocks.compare(3, just_read(0));
        clock.0.store(9 * HOUR_US, Ordering::Relaxed);
        assert_eq!(clocks.verdict(), Verdict::Wrong);
        assert_eq!(clocks.certain_offset_us(2), -9 * HOUR_US);
    }

    #[test]
    fn neither_an_old_reading_nor_a_slow_answer_is_a_difference() {
        let an_hour_ago = Duration::from_hours(1);
        for answered in [an_hour_ago, ELAPSED] {
            let reading = ClockReading { now_us: -HOUR_US, asked: an_hour_ago, answered };
            assert_eq!(of_three().1.compare(2, reading), Verdict::Trusted);
        }
    }
}
