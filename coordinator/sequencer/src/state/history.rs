//! The recent past: which snapshot was the newest at what time, and which catalog belongs to it. The nodes keep the removed
//! rows and dropped chunks that these snapshots show. It is no reader, so nothing else waits for it.
//!
//! It is in the leader's memory, and is recorded in the log for the next leader (`recorded_history`).
//!
//! Invariants
//! - What the durable log says can be read is still on the nodes: a snapshot is released only after a record has given it up.
//!   A full disk takes no record, so that does not hold while a disk is short. A node refuses a read of what it no longer has.
//! - Times are those that a majority of the voters agrees on. Without one, they follow the monotonic clock.

use crate::log::{Machine, Record, thinned};
use catalog::{PastCatalog, Versions};
use cluster::{Mirror, Sequence, Snapshot};
use proto::{Clock, CommitSeq, Error, NodeName, NodeUsage, Result, SqlState};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// So many moments are kept, at 16 bytes each, and fewer for less than an hour. Of more, those close together are thinned out.
const MOMENTS_MAX: usize = 4 << 20;
/// The history is shortened if more commits than this have changed the catalog, with more changes than this between them.
const CATALOG_COMMITS_MAX: usize = 4096;
const CATALOG_CHANGES_MAX: usize = 50_000;
/// A disk is short if less than this part of it is free, and less than so many bytes. At half of that, no past is kept.
const SHORT_PART: u64 = 4;
const SHORT_BYTES: u64 = 4 << 30;
/// One record has about this many moments at most.
const RECORDED_MAX: usize = 64;
/// A time that differs by more from what the monotonic clock leads to expect has jumped.
const JUMP_MIN_US: i64 = 2_000_000;

pub(crate) struct History {
    wanted_us: i64,
    /// Less while a disk is short.
    length_us: i64,
    short_disk: Option<NodeName>,
    /// None is begun while a data node may be of the previous release, where it would make updates ever slower.
    pub(crate) awaits_upgrade: bool,
    /// The time up to which it was last given up for changes to the catalog.
    crowded_us: i64,
    /// What `shortage` said when it was last logged.
    logged: Option<String>,
    /// From when on each snapshot was the newest; ascending in both, never empty.
    moments: VecDeque<(i64, CommitSeq)>,
    /// That of the first moment and all later ones, durable or not.
    pub(crate) catalogs: Versions,
    /// The oldest and the newest snapshot that the durable log knows.
    pub(crate) recorded_oldest: Option<CommitSeq>,
    pub(crate) recorded_newest: Option<CommitSeq>,
    /// The latest time that was noted, and the monotonic clock then.
    noted: (i64, Duration),
    jump: Option<Jump>,
    /// This leader's first snapshot, until a majority has agreed on the time. Of the moments from there on, only the intervals
    /// between them are known, so they are neither read nor recorded.
    undated: Option<CommitSeq>,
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
    pub(crate) catalog: PastCatalog,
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
        let (mut moments, catalogs) = recorded.unwrap_or_else(|| (VecDeque::new(), Versions::new(&machine.catalog)));
        // Moments that were recorded during a jump are no later than those that follow them.
        for at in (1..moments.len()).rev() {
            moments[at - 1].0 = moments[at - 1].0.min(moments[at].0);
        }
        let last = moments.back().copied();
        let now_us = agreed_us.or(last.map(|(last_us, _)| last_us)).unwrap_or_else(|| clock.now_us());
        moments.push_back((last.map_or(now_us, |(last_us, _)| now_us.max(last_us)), sequence.snapshot()));
        History {
            wanted_us: length.as_micros() as i64,
            length_us: length.as_micros() as i64,
            short_disk: None,
            awaits_upgrade: false,
            crowded_us: i64::MIN,
            logged: None,
            recorded_oldest: machine.history.as_ref().map(|_| moments[0].1),
            moments,
            catalogs,
            recorded_newest: last.map(|(_, seq)| seq),
            noted: (now_us, clock.elapsed()),
            jump: None,
            undated: agreed_us.is_none().then(|| sequence.snapshot()),
        }
    }

    /// The oldest snapshot that can be read. `None` when no past is kept.
    pub(crate) fn oldest(&self) -> Option<CommitSeq> {
        (self.length_us > 0).then_some(self.moments[0].1)
    }

    /// The newest snapshot that can be read.
    pub(crate) fn newest(&self) -> Option<CommitSeq> {
        self.oldest().and(self.dated_count().checked_sub(1)).map(|at| self.moments[at].1)
    }

    fn dated_count(&self) -> usize {
        self.moments.partition_point(|(_, seq)| self.undated.is_none_or(|first| *seq < first))
    }

    /// The oldest snapshot that the nodes must keep for it. Ask for the readers afterwards, or one may come in between.
    pub(crate) fn horizon(&self) -> CommitSeq {
        let recorded = self.recorded_oldest.filter(|_| self.short_disk.is_none());
        recorded.into_iter().chain(self.oldest()).fold(CommitSeq::MAX, CommitSeq::min)
    }

    /// What the log lacks, if anything.
    pub(crate) fn unrecorded(&self) -> Option<Record> {
        let oldest = self.oldest();
        let known_count =
            self.moments.partition_point(|(_, seq)| oldest.is_none() || Some(*seq) <= self.recorded_newest);
        let lacking = self.moments.range(..self.dated_count()).skip(known_count);
        let moments = thinned(&lacking.copied().collect::<Vec<_>>(), RECORDED_MAX);
        (!moments.is_empty() || oldest != self.recorded_oldest).then_some(Record::History { moments, oldest })
    }

    /// Shortens the history in step with the fullest disk, so that the latest mistakes can be undone the longest.
    pub(crate) fn follow_disks(&mut self, disks: impl Iterator<Item = (NodeName, NodeUsage)>) {
        let lengths = disks.filter(|(_, usage)| usage.disk_bytes > 0).map(|(node, usage)| {
            let share =
                2.0 * usage.disk_free_bytes as f64 / (usage.disk_bytes / SHORT_PART).min(SHORT_BYTES) as f64 - 1.0;
            ((self.wanted_us as f64 * share.clamp(0.0, 1.0)) as i64, Some(node))
        });
        let shortest =
            lengths.filter(|_| !proto::failpoint::has_bug("history-fills-disk")).fold((self.wanted_us, None), Ord::min);
        (self.length_us, self.short_disk) = if self.awaits_upgrade { (0, None) } else { shortest };
        let shortage = self.shortage();
        match (&self.logged, &shortage) {
            (None, Some(reason)) => tracing::warn!(reason, "the history is shortened"),
            (Some(_), None) => tracing::info!("the history is no longer shortened"),
            _ => {}
        }
        self.logged = shortage;
    }

    /// Why less is kept than was asked for.
    pub(crate) fn shortage(&self) -> Option<String> {
        if self.awaits_upgrade && self.wanted_us > 0 {
            return Some("a data node may still be of the previous release".to_owned());
        }
        let is_crowded = self.crowded_us > self.noted.0 - self.wanted_us;
        let disk = self.short_disk.as_ref().map(|node| format!("the disk of data node {node} is nearly full"));
        disk.or_else(|| is_crowded.then(|| "definitions change too often".to_owned()))
    }

    /// How far back it can be read.
    pub(crate) fn seconds(&self) -> i64 {
        (self.noted.0 - self.moments[0].0).clamp(0, self.length_us) / 1_000_000
    }

    /// Returns what time it is.
    fn follow_clock(&mut self, agreed_us: Option<i64>, elapsed: Duration) -> i64 {
        let since_us = |moment: Duration| elapsed.saturating_sub(moment).as_micros() as i64;
        let expected_us = self.noted.0 + since_us(self.noted.1);
        let now_us = agreed_us.unwrap_or(expected_us);
        self.noted = (now_us, elapsed);
        self.jump.take_if(|jump| since_us(jump.at) >= self.length_us);
        if let Some(first) = self.undated.take_if(|_| agreed_us.is_some()) {
            self.shift(first, now_us - expected_us);
        } else if now_us - expected_us > JUMP_MIN_US {
            let newest = self.moments.back().expect("it is never empty").1;
            let (earlier_us, after) = self.jump.take().map_or((0, newest), |jump| (jump.ahead_us, jump.after));
            self.jump = Some(Jump { ahead_us: earlier_us + now_us - expected_us, after, at: elapsed });
        } else if let Some(jump) = self.jump.as_mut().filter(|_| expected_us - now_us > JUMP_MIN_US) {
            let back_us = jump.ahead_us.min(expected_us - now_us);
            jump.ahead_us -= back_us;
            let first = CommitSeq(jump.after.0 + 1);
            self.shift(first, -back_us);
        }
        now_us
    }

    /// Moves the moments from this snapshot on, but not before the earlier ones.
    fn shift(&mut self, first: CommitSeq, by_us: i64) {
        let mut previous_us = i64::MIN;
        for (time_us, seq) in &mut self.moments {
            if *seq >= first {
                *time_us = previous_us.max(*time_us + by_us);
            }
            previous_us = *time_us;
        }
    }

    fn note(&mut self, agreed_us: Option<i64>, elapsed: Duration, snapshot: CommitSeq) {
        let now_us = self.follow_clock(agreed_us, elapsed);
        let (last_us, last) = *self.moments.back().expect("it is never empty");
        let now_us = now_us.max(last_us);
        if last < snapshot {
            self.moments.push_back((now_us, snapshot));
        }
        let kept_us = self.jump.as_ref().map_or(0, |jump| jump.ahead_us) + self.length_us;
        while let Some(&(next_us, next)) = self.moments.get(1) {
            if next_us > now_us - kept_us {
                let (commits_count, changes_count) = self.catalogs.counts_after(self.moments[0].1);
                if commits_count <= CATALOG_COMMITS_MAX || changes_count <= CATALOG_CHANGES_MAX {
                    break;
                }
                self.crowded_us = next_us;
            }
            self.moments.pop_front();
            self.catalogs.forget_before(next);
        }
        let count_max = if self.wanted_us < 3_600_000_000 { MOMENTS_MAX / 4 } else { MOMENTS_MAX };
        if self.moments.len() >= count_max {
            self.moments = thinned(self.moments.make_contiguous(), count_max / 2).into();
        }
    }

    /// `None`: now.
    ///
    /// # Errors
    /// 72000 for a time before the history, and 55000 while it is not known what was committed by then.
    pub(crate) fn moment(&self, mirror: &Mirror, time_us: Option<i64>) -> Result<Moment> {
        let now_us = mirror.clock.now_us();
        let snapshot = match time_us {
            None => mirror.sequence.read(),
            Some(time_us) => {
                let at = self.moments.partition_point(|(since_us, _)| *since_us <= time_us).checked_sub(1);
                if self.oldest().is_some() && at.unwrap_or(0) >= self.dated_count() {
                    return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "the servers' clocks disagree")
                        .detail("The times of the latest commits are not known.")
                        .hint("Correct the clocks, or start the servers that are down."));
                }
                let Some(at) = self.oldest().and(at) else {
                    let reason = self.shortage().map(|reason| format!(", because {reason}")).unwrap_or_default();
                    return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                        .detail(format!("The history goes back {} seconds{reason}.", self.seconds()))
                        .hint("Give a later time, or restore a backup. The flag --history says how much is kept."));
                };
                if self.moments[at].1 < mirror.catalog().rewound() {
                    return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                        .detail("The cluster or one of its chunks has been restored since."));
                }
                mirror.sequence.inherit(self.moments[at].1, None)
            }
        };
        let catalog = self.catalogs.at(snapshot.seq());
        Ok(Moment { time_us: time_us.unwrap_or(now_us), snapshot, catalog })
    }

    /// After each commit, before its client hears of it; and now and then, so that the past goes.
    pub(crate) fn note_moment(&mut self, mirror: &Mirror) {
        // Without a past to read, a commit need not pay for comparing clocks.
        let agreed_us = if self.wanted_us == 0 { None } else { mirror.agreed_now_us() };
        let (elapsed, last_us) = (mirror.clock.elapsed(), self.moments.back().expect("it is never empty").0);
        // A leader whose clock was ahead has left moments in the future. A single server cannot tell that from being behind now.
        if agreed_us.is_some_and(|now_us| last_us - now_us > JUMP_MIN_US)
            && mirror.clocks.get().is_some_and(|clocks| clocks.knows_others())
        {
            let now_us = self.follow_clock(agreed_us, elapsed);
            self.moments.iter_mut().for_each(|(time_us, _)| *time_us = now_us.min(*time_us));
        }
        self.note(agreed_us, elapsed, mirror.sequence.snapshot());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{CatalogChange, CatalogState, Role};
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

    /// A history of 1,000 seconds in which commit N comes in second N / `rate`, and replaces the role `r` with one of oid N.
    fn churned(commits_count: u32, rate: u32) -> History {
        let mut first = CatalogState::new(ClusterId::NONE);
        let create = |oid: u32| CatalogChange::CreateRole(Role::new(oid, "r"));
        first.apply(&create(0)).unwrap();
        let (length, machine) = (Duration::from_secs(1000), Machine::new(first));
        let mut history = History::new(length, Some(NEW_YEAR_US), &FixedClock, &Sequence::new(0), &machine);
        for number in 1..=commits_count {
            let (seq, elapsed) = (CommitSeq(number.into()), Duration::from_secs(number.into()) / rate);
            history.catalogs.replay(seq, [CatalogChange::DropRole("r".to_owned()), create(number)].into()).unwrap();
            history.note(Some(NEW_YEAR_US + elapsed.as_micros() as i64), elapsed, seq);
        }
        history
    }

    #[test]
    fn frequent_definitions_shorten_it_only_at_their_limit_and_each_version_comes_back() {
        let history = churned(30_000, 100);
        assert_eq!((history.oldest(), history.seconds()), (Some(CommitSeq(5000)), 250));
        assert_eq!(history.shortage().unwrap(), "definitions change too often");
        for number in [5000, 5119, 5120, 5121, 29_999, 30_000_u32] {
            let then = history.catalogs.at(CommitSeq(number.into())).build(history.catalogs.newest()).unwrap();
            assert_eq!(then.role("r").unwrap().oid, number);
        }
    }

    #[test]
    fn the_oldest_past_gives_way_first_and_does_not_wait_for_the_log() {
        let mut history = churned(1000, 1);
        history.recorded_oldest = history.oldest();
        for (free_gib, horizon) in [(4_u64, CommitSeq(0)), (3, CommitSeq(500)), (2, CommitSeq::MAX)] {
            let usage = NodeUsage { disk_bytes: 1 << 40, disk_free_bytes: free_gib << 30, ..NodeUsage::default() };
            history.follow_disks([("dn1".into(), usage), ("unknown".into(), NodeUsage::default())].into_iter());
            history.note(None, Duration::from_secs(1000), CommitSeq(1000));
            assert_eq!((history.horizon(), history.shortage().is_some()), (horizon, free_gib < 4));
        }
    }

    #[test]
    fn a_leader_dates_its_commits_only_when_a_majority_agrees_on_the_time() {
        for began_us in [NEW_YEAR_US - 7200 * SECOND_US, NEW_YEAR_US + 7200 * SECOND_US] {
            let machine = Machine::new(CatalogState::new(ClusterId::NONE));
            let mut history = History::new(Duration::from_hours(1), None, &FixedClock, &Sequence::new(0), &machine);
            history.note(None, Duration::from_secs(10), CommitSeq(1));
            assert!(matches!(history.unrecorded(), Some(Record::History { moments, .. }) if moments.is_empty()));
            history.note(Some(began_us + 20 * SECOND_US), Duration::from_secs(20), CommitSeq(2));
            let seconds = history.moments.iter().map(|(time_us, _)| (time_us - began_us) / SECOND_US);
            assert_eq!(seconds.collect::<Vec<_>>(), [0, 10, 20]);
        }
    }

    #[test]
    fn a_clock_that_is_ahead_or_doubted_for_a_while_leaves_the_past_as_it_was() {
        for wrong_us in [Some(0), None, Some(600 * SECOND_US), Some(7200 * SECOND_US)] {
            assert_eq!(seconds_with(wrong_us), [0, 10, 20, 30], "{wrong_us:?}");
        }
    }
}
