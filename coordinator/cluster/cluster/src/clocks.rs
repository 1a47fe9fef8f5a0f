//! The members of a group compare their wall clocks. Commits never depend on a clock, but `now()`, the schedules of
//! jobs and retention do: a leader whose clock is hours ahead would drop rows that are to be kept.
//!
//! A reading of another member's clock is carried forward by this member's monotonic clock. So a jump of the own wall
//! clock shows at once, and a member that has failed still counts with its last reading. A server without a vote compares
//! its clock with the leader's.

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
pub enum Verdict {
    /// A majority agrees with it, or nobody disagrees.
    #[default]
    Trusted,
    /// Clocks disagree, and no majority says which is right. The member may lead, but runs no jobs.
    Doubtful,
    /// A majority agrees on another time. The member does not lead, and is not ready.
    Wrong,
}

pub struct Clocks {
    pub clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    voters_count: usize,
    readings: BTreeMap<u64, ClockReading>,
    /// Of a leader whose clock was trusted. Only a server without a vote has one.
    leader: Option<ClockReading>,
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
    /// `now_us` and `elapsed` are this member's clocks.
    fn of(reading: &ClockReading, now_us: i64, elapsed: Duration) -> Offset {
        let if_read_at = |moment: Duration| {
            let since_us = i64::try_from(elapsed.saturating_sub(moment).as_micros()).unwrap_or(i64::MAX);
            reading.now_us.saturating_add(since_us).saturating_sub(now_us)
        };
        Offset { min_us: if_read_at(reading.answered), max_us: if_read_at(reading.asked) }
    }

    /// By how much the clock is certainly ahead, or behind if negative.
    fn certain_us(self) -> i64 {
        self.min_us.max(0) + self.max_us.min(0)
    }

    /// By how much the two clocks differ for certain.
    fn distance_us(self, other: Offset) -> i64 {
        self.min_us.saturating_sub(other.max_us).max(other.min_us.saturating_sub(self.max_us)).max(0)
    }
}

impl Clocks {
    pub fn new(clock: Arc<dyn Clock>, voters_count: usize) -> Clocks {
        Clocks { clock, state: Mutex::new(State { voters_count, ..State::default() }) }
    }

    pub fn follow_voters(&self, voters: &[u64], votes: bool) {
        let mut state = self.state.lock();
        state.leader = state.leader.filter(|_| !votes);
        state.voters_count = voters.len();
        state.readings.retain(|member, _| voters.contains(member));
    }

    /// For a server without a vote.
    pub fn note_leader(&self, reading: ClockReading) {
        self.state.lock().leader = Some(reading);
    }

    /// Takes a reading in, and logs what has changed by it.
    pub fn compare(&self, member: u64, reading: ClockReading) -> Verdict {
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
    pub(crate) fn certain_offset_us(&self, member: u64) -> i64 {
        let offset = self.state.lock().readings.get(&member).map(|reading| self.offset(reading)).unwrap_or_default();
        offset.certain_us()
    }

    /// The time by this voter's clock, or by the majority's if that differs noticeably. `None` if no majority says what time it is.
    pub fn agreed_now_us(&self) -> Option<i64> {
        let (state, now_us, elapsed) = (self.state.lock(), self.clock.now_us(), self.clock.elapsed());
        let others = state.readings.values().map(|reading| Offset::of(reading, now_us, elapsed));
        let all = std::iter::once(Offset::default()).chain(others);
        let majority = (state.voters_count / 2 + 1).min(state.readings.len() + 1);
        let agreed_within = |limit_us: i64| {
            all.clone().find(|one| all.clone().filter(|other| one.distance_us(*other) <= limit_us).count() >= majority)
        };
        let agreed = agreed_within(WARN_OFFSET_US).or_else(|| agreed_within(OFFSET_MAX_US))?;
        Some(now_us.saturating_add(agreed.certain_us()))
    }

    /// Whether the clock of another voter counts for the agreed time.
    pub fn knows_others(&self) -> bool {
        !self.state.lock().readings.is_empty()
    }

    /// Whether rows may be dropped by this time, which was read from this member's clock some time ago.
    pub(crate) fn vouches_for(&self, time_us: i64) -> bool {
        let state = self.state.lock();
        let is_alone = state.readings.is_empty() && state.leader.is_none();
        is_alone
            || (self.judge(&state) == Verdict::Trusted && time_us.saturating_sub(self.clock.now_us()) <= OFFSET_MAX_US)
    }

    pub fn verdict(&self) -> Verdict {
        self.judge(&self.state.lock())
    }

    fn judge(&self, state: &State) -> Verdict {
        let own = Offset::default();
        if let Some(leader) = &state.leader {
            return if self.offset(leader).distance_us(own) <= OFFSET_MAX_US {
                Verdict::Trusted
            } else {
                Verdict::Wrong
            };
        }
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
        Offset::of(reading, self.clock.now_us(), self.clock.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::ManualClock;

    const HOUR_US: i64 = 3_600_000_000;
    const ELAPSED: Duration = Duration::from_hours(2);

    fn of_three() -> (Arc<ManualClock>, Clocks) {
        let clock = Arc::new(ManualClock::default());
        clock.set_elapsed_secs(ELAPSED.as_secs());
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
        clock.set_now_us(9 * HOUR_US);
        assert_eq!(clocks.verdict(), Verdict::Wrong);
        assert_eq!(clocks.certain_offset_us(2), -9 * HOUR_US);
    }

    #[test]
    fn a_clock_that_has_jumped_neither_tells_the_time_nor_lets_rows_be_dropped() {
        let (clock, clocks) = of_three();
        clocks.compare(2, just_read(0));
        clock.set_now_us(9 * HOUR_US);
        assert_eq!((clocks.agreed_now_us(), clocks.vouches_for(9 * HOUR_US)), (None, false), "one against one");
        clocks.compare(3, just_read(0));
        assert_eq!((clocks.agreed_now_us(), clocks.vouches_for(9 * HOUR_US)), (Some(0), false));
        clock.set_now_us(30_000_000);
        assert_eq!(clocks.agreed_now_us(), Some(0), "it may lead, but it is not right");
        clock.set_now_us(0);
        assert!(clocks.vouches_for(0) && !clocks.vouches_for(9 * HOUR_US), "a transaction may have begun meanwhile");
    }

    #[test]
    fn a_server_without_a_vote_goes_by_the_leader() {
        let (_, clocks) = of_three();
        clocks.note_leader(just_read(-9 * HOUR_US));
        assert_eq!((clocks.verdict(), clocks.vouches_for(0)), (Verdict::Wrong, false));
        clocks.follow_voters(&[1, 2, 3], true);
        assert_eq!(clocks.verdict(), Verdict::Trusted);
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
