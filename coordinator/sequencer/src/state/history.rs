//! The recent past: which snapshot was the newest at what time, and which catalog belongs to it. Holding the oldest of these
//! snapshots keeps removed rows and dropped chunks on the nodes.
//!
//! It is in the leader's memory, and is recorded in the log for the next leader (`recorded_history`).
//!
//! Invariants
//! - What the durable log says can be read is still on the nodes: a snapshot is released only after a record has given it up.
//! - Times are those that a majority of the voters agrees on. Without one, they follow the monotonic clock.

use crate::log::{Machine, Record, thinned};
use catalog::{CatalogState, ChunkKey};
use cluster::{Mirror, Sequence, Snapshot};
use proto::{Clock, CommitSeq, Error, Result, SqlState};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// With more commits than this, 64 MiB of them, or more versions of the catalog, the history is shorter than was asked for.
const MOMENTS_MAX: usize = 4 << 20;
const CATALOGS_MAX: usize = 4096;
/// One record has about this many moments at most.
const RECORDED_MAX: usize = 64;
/// A time that differs by more from what the monotonic clock leads to expect has jumped.
const JUMP_MIN_US: i64 = 2_000_000;

pub(crate) struct History {
    length_us: i64,
    /// From when on each snapshot was the newest; ascending in both, never empty.
    pub(crate) moments: VecDeque<(i64, CommitSeq)>,
    /// That of the first moment; `None` when no past is kept.
    pub(crate) oldest: Option<Arc<Snapshot>>,
    /// That of the first moment and all later ones, durable or not.
    catalogs: VecDeque<Arc<CatalogState>>,
    /// The oldest and the newest snapshot that the durable log knows.
    pub(crate) recorded_oldest: Option<Arc<Snapshot>>,
    pub(crate) recorded_newest: Option<CommitSeq>,
    /// The latest time that was noted, and the monotonic clock then.
    noted: (i64, Duration),
    jump: Option<Jump>,
}

/// A jump of the time ahead. A single server cannot know whether its clock was wrong before or is wrong now, so the jump makes
/// nothing expire, and is taken out of the moments if the clock comes back.
struct Jump {
    ahead_us: i64,
    /// The newest snapshot before it.
    after: CommitSeq,
    /// On the monotonic clock. After the length of the history it no longer matters.
    at: Duration,
}

/// A snapshot, and the catalog with exactly the commits that it shows.
pub(crate) struct Moment {
    pub(crate) time_us: i64,
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) catalog: Arc<CatalogState>,
}

impl History {
    /// Goes on from what earlier leaders have recorded. Their commits after that count as made now.
    pub(crate) fn new(
        length: Duration,
        agreed_us: Option<i64>,
        clock: &dyn Clock,
        sequence: &Sequence,
        machine: &Machine,
    ) -> History {
        let recorded = machine.history.as_ref();
        let recorded = recorded.and_then(|past| Some((past.moments.clone(), past.catalogs(&machine.catalog)?)));
        let (mut moments, mut catalogs) = recorded.unwrap_or_default();
        catalogs.pop_back();
        catalogs.push_back(Arc::clone(&machine.catalog));
        // Moments that were recorded during a jump are no later than those that follow them.
        for at in (1..moments.len()).rev() {
            moments[at - 1].0 = moments[at - 1].0.min(moments[at].0);
        }
        let (last, now_us, elapsed) =
            (moments.back().copied(), agreed_us.unwrap_or_else(|| clock.now_us()), clock.elapsed());
        let jump = last.filter(|(last_us, _)| agreed_us.is_none() && now_us > *last_us);
        moments.push_back((last.map_or(now_us, |(last_us, _)| now_us.max(last_us)), sequence.snapshot()));
        let recorded_oldest =
            (machine.history.is_some() || !length.is_zero()).then(|| sequence.inherit(moments[0].1, None));
        History {
            length_us: length.as_micros() as i64,
            moments,
            oldest: recorded_oldest.clone().filter(|_| !length.is_zero()),
            catalogs,
            recorded_oldest,
            recorded_newest: last.map(|(_, seq)| seq),
            noted: (now_us, elapsed),
            jump: jump.map(|(last_us, after)| Jump { ahead_us: now_us - last_us, after, at: elapsed }),
        }
    }

    /// What the log lacks, if anything.
    pub(crate) fn unrecorded(&self) -> Option<Record> {
        let (recorded, oldest) = (self.recorded_oldest.as_ref()?.seq(), self.oldest.as_ref().map(|it| it.seq()));
        let known_count = self.moments.partition_point(|(_, seq)| Some(*seq) <= self.recorded_newest);
        let moments = thinned(&self.moments.range(known_count..).copied().collect::<Vec<_>>(), RECORDED_MAX);
        (!moments.is_empty() || oldest != Some(recorded)).then_some(Record::History { moments, oldest })
    }

    /// Under the commit lock.
    pub(crate) fn note_catalog(&mut self, catalog: &Arc<CatalogState>) {
        if self.catalogs.back().is_none_or(|last| last.seq() < catalog.seq()) {
            self.catalogs.push_back(Arc::clone(catalog));
        }
    }

    /// Returns what time it is.
    fn follow_clock(&mut self, agreed_us: Option<i64>, elapsed: Duration) -> i64 {
        let since_us = |moment: Duration| elapsed.saturating_sub(moment).as_micros() as i64;
        let expected_us = self.noted.0 + since_us(self.noted.1);
        let now_us = agreed_us.unwrap_or(expected_us);
        self.noted = (now_us, elapsed);
        self.jump.take_if(|jump| since_us(jump.at) >= self.length_us);
        if now_us - expected_us > JUMP_MIN_US {
            let newest = self.moments.back().expect("it is never empty").1;
            let (earlier_us, after) = self.jump.take().map_or((0, newest), |jump| (jump.ahead_us, jump.after));
            self.jump = Some(Jump { ahead_us: earlier_us + now_us - expected_us, after, at: elapsed });
        } else if let Some(jump) = self.jump.as_mut().filter(|_| expected_us - now_us > JUMP_MIN_US) {
            let back_us = jump.ahead_us.min(expected_us - now_us);
            jump.ahead_us -= back_us;
            let mut previous_us = i64::MIN;
            for (time_us, seq) in &mut self.moments {
                if *seq > jump.after {
                    *time_us = previous_us.max(*time_us - back_us);
                }
                previous_us = *time_us;
            }
        }
        now_us
    }

    fn note(&mut self, agreed_us: Option<i64>, elapsed: Duration, snapshot: CommitSeq) {
        let now_us = self.follow_clock(agreed_us, elapsed);
        let (last_us, last) = *self.moments.back().expect("it is never empty");
        let now_us = now_us.max(last_us);
        if last < snapshot {
            self.moments.push_back((now_us, snapshot));
        }
        let kept_us = self.jump.as_ref().map_or(0, |jump| jump.ahead_us) + self.length_us;
        while let Some(&(next_us, next)) = self.moments.get(1)
            && (next_us <= now_us - kept_us || self.moments.len() > MOMENTS_MAX || self.catalogs.len() > CATALOGS_MAX)
        {
            self.moments.pop_front();
            self.catalogs.drain(..self.catalog_at(next));
            self.oldest = self.oldest.as_ref().map(|oldest| oldest.later(next));
        }
    }

    fn catalog_at(&self, snapshot: CommitSeq) -> usize {
        self.catalogs.partition_point(|catalog| catalog.seq() <= snapshot).saturating_sub(1)
    }

    /// `None`: now.
    ///
    /// # Errors
    /// 72000 for a time before the history.
    pub(crate) fn moment(&self, mirror: &Mirror, time_us: Option<i64>) -> Result<Moment> {
        let now_us = mirror.clock.now_us();
        let snapshot = match time_us {
            None => mirror.sequence.read(),
            Some(time_us) => {
                let at = self.moments.partition_point(|(since_us, _)| *since_us <= time_us).checked_sub(1);
                let Some((oldest, at)) = self.oldest.as_ref().zip(at) else {
                    let agreed_us = mirror.agreed_now_us().unwrap_or(now_us);
                    let seconds = (agreed_us - self.moments[0].0).clamp(0, self.length_us) / 1_000_000;
                    return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                        .detail(format!("The history goes back {seconds} seconds."))
                        .hint("The flag --history says how much is kept."));
                };
                if self.moments[at].1 < mirror.catalog().rewound() {
                    return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                        .detail("The cluster or one of its chunks has been restored since."));
                }
                oldest.later(self.moments[at].1)
            }
        };
        let catalog = Arc::clone(&self.catalogs[self.catalog_at(snapshot.seq())]);
        check_nodes(&catalog, &mirror.catalog())?;
        Ok(Moment { time_us: time_us.unwrap_or(now_us), snapshot, catalog })
    }

    /// After each commit, before its client hears of it; and now and then, so that the past goes.
    pub(crate) fn note_moment(&mut self, mirror: &Mirror) {
        // Without a past to read, a commit need not pay for comparing clocks.
        let agreed_us = if self.length_us == 0 { None } else { mirror.agreed_now_us() };
        self.note(agreed_us, mirror.clock.elapsed(), mirror.sequence.snapshot());
    }
}

/// A node that has taken the name of a deleted one has never heard of that one's dropped chunks, and would show them as empty.
fn check_nodes(then: &CatalogState, today: &CatalogState) -> Result<()> {
    for node in then.nodes().filter(|node| today.node(&node.name).is_ok_and(|now| now.oid != node.oid)) {
        let mut dropped = then.all_chunks().filter(|chunk| today.chunk(ChunkKey::of(chunk)).is_none());
        if dropped.any(|chunk| chunk.replica_on(&node.name).is_some()) {
            return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                .detail(format!("Data node \"{}\" had chunks of that time, and has been deleted since.", node.name)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::testing::{FixedClock, NEW_YEAR_US};
    use proto::ClusterId;

    const SECOND_US: i64 = 1_000_000;

    /// The seconds of the moments that are kept, if commit N comes in second 10 N, and the clock is wrong for the second one.
    fn seconds_with(wrong_us: Option<i64>) -> Vec<i64> {
        let (sequence, machine) = (Sequence::new(1), Machine::new(CatalogState::new(ClusterId::NONE)));
        let mut history = History::new(Duration::from_hours(1), Some(NEW_YEAR_US), &FixedClock, &sequence, &machine);
        for (second, error_us) in [(10_i64, Some(0)), (20, wrong_us), (30, Some(0))] {
            let seq = sequence.open();
            sequence.close(seq);
            let now_us = error_us.map(|error_us| NEW_YEAR_US + second * SECOND_US + error_us);
            history.note(now_us, Duration::from_secs(second.unsigned_abs()), seq);
        }
        history.moments.iter().map(|(time_us, _)| (time_us - NEW_YEAR_US) / SECOND_US).collect()
    }

    #[test]
    fn a_clock_that_is_ahead_or_doubted_for_a_while_leaves_the_past_as_it_was() {
        for wrong_us in [Some(0), None, Some(600 * SECOND_US), Some(7200 * SECOND_US)] {
            assert_eq!(seconds_with(wrong_us), [0, 10, 20, 30], "{wrong_us:?}");
        }
    }
}
