//! The recent past: which snapshot was the newest at what time, and which catalog belongs to it. The nodes keep the removed
//! rows and dropped chunks that these snapshots show. It is no reader, so nothing else waits for it.
//!
//! It goes back as far as `--history` says, or to the oldest of its `holds`. Only the first part can be read `AS OF` a time.
//!
//! It is in the leader's memory, and is recorded in the log for the next leader (`recorded_history`), which begins with all holds.
//!
//! Invariants
//! - What the durable log says can be read is still on the nodes: a snapshot is released only after a record has given it up.
//!   A full disk takes no record, so that does not hold while a disk is short. A node refuses a read of what it no longer has.
//! - Times are those that a majority of the voters agrees on. Without one, they follow the monotonic clock.
//!
//! Doubtful cases
//! - A read of the past begins while the horizon moves. It becomes a reader under this lock, and readers are asked for last.
//! - The clock jumps ahead. The jump is added to the length of the history, so nothing expires early.
//! - A hold is taken while a horizon is on its way. It begins at the last moment, which no horizon passes.

use crate::sequencer::log::{Holds, Machine, Record, thinned};
use catalog::{CatalogState, PastCatalog, Period, Versions};
use cluster::{Mirror, Sequence, Snapshot};
use definitions::TableDef;
use proto::failpoint::Bug;
use proto::{Clock, CommitSeq, Error, NodeName, NodeUsage, Positions, Result, SqlState, TableId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// So many moments are kept, at 16 bytes each, and fewer for less than an hour. Of more, those close together are thinned out.
const MOMENTS_MAX: usize = 4 << 20;
/// The history is shortened if more commits than this have changed the catalog, with more changes than this between them.
const CATALOG_COMMITS_MAX: usize = 4096;
const CATALOG_CHANGES_MAX: usize = 50_000;
/// The same limit for a hold.
const HELD_CHANGES_MAX: usize = 200_000;
/// For so long, a new leader gives up no hold for its age. After a long stop, its owner needs some time to move it.
const HOLD_GRACE: Duration = Duration::from_mins(5);
/// A short disk costs no slot that is less far behind. It keeps little, and its client would have to copy all tables again.
const SLOT_AGE_MIN: Duration = Duration::from_mins(1);
/// A little less than the age at which the nodes give up a reader, their `snapshot_age_max`.
const READER_AGE_MAX: Duration = Duration::from_hours(23);
/// A disk is short if less than this part of it is free, and less than so many bytes. At half of that, no past is kept.
const SHORT_PART: u64 = 4;
const SHORT_BYTES: u64 = 4 << 30;
/// One record has about this many moments at most.
const RECORDED_MAX: usize = 64;
/// And a period this many. Those of 10 minutes are then less than 0.1 seconds apart.
const PERIOD_MOMENTS_MAX: usize = 1 << 14;
/// A time that differs by more from what the monotonic clock leads to expect has jumped.
const JUMP_MIN_US: i64 = 2_000_000;
/// Whoever reads all of the history leaves out the part that expires within this time.
const START_MARGIN_US: i64 = 5_000_000;

pub(crate) struct History {
    wanted_us: i64,
    /// Less while a disk is short.
    length_us: i64,
    /// With the share of their usual lengths that the history and the holds may have.
    short_disk: Option<(NodeName, f64)>,
    /// The tables of which a node has given up some past for its memory, each with the last commit that is affected.
    forgotten: BTreeMap<TableId, CommitSeq>,
    /// The time up to which it was last given up for changes to the catalog.
    crowded_us: i64,
    /// What `shortage` said when it was last logged.
    logged: Option<String>,
    /// From when on each snapshot was the newest; ascending in both, never empty.
    moments: VecDeque<(i64, CommitSeq)>,
    /// The moments before this snapshot are kept only for holds.
    readable_from: CommitSeq,
    pub(crate) holds: Holds,
    /// That of the oldest snapshot and all later ones, durable or not.
    pub(crate) catalogs: Versions,
    pub(crate) recorded: Recorded,
    /// The monotonic clock when this leader began.
    began: Duration,
    /// The latest time that was noted, and the monotonic clock then.
    noted: (i64, Duration),
    jump: Option<Jump>,
    /// This leader's first snapshot, until a majority has agreed on the time. Of the moments from there on, only the intervals
    /// between them are known, so they are neither read nor recorded.
    undated: Option<CommitSeq>,
}

/// What the durable log knows.
pub(crate) struct Recorded {
    pub(crate) oldest: Option<CommitSeq>,
    newest: Option<CommitSeq>,
    holds: Holds,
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
        let mut holds = if Bug::NewLeaderForgetsHolds.is_on() { Holds::default() } else { machine.holds.clone() };
        holds.give_up(|_, _, _| recorded.is_none().then(|| "the history began afresh".to_owned()));
        let (mut moments, catalogs) = recorded.unwrap_or_else(|| (VecDeque::new(), Versions::new(&machine.catalog)));
        // Moments that were recorded during a jump are no later than those that follow them.
        for at in (1..moments.len()).rev() {
            moments[at - 1].0 = moments[at - 1].0.min(moments[at].0);
        }
        let last = moments.back().copied();
        let now_us = agreed_us.or(last.map(|(last_us, _)| last_us)).unwrap_or_else(|| clock.now_us());
        moments.push_back((last.map_or(now_us, |(last_us, _)| now_us.max(last_us)), sequence.snapshot()));
        let oldest = machine.history.as_ref().map(|_| moments[0].1.min(holds.oldest().unwrap_or(CommitSeq::MAX)));
        History {
            wanted_us: length.as_micros() as i64,
            length_us: length.as_micros() as i64,
            short_disk: None,
            forgotten: BTreeMap::new(),
            crowded_us: i64::MIN,
            logged: None,
            readable_from: moments[0].1,
            moments,
            holds,
            catalogs,
            recorded: Recorded { oldest, newest: last.map(|(_, seq)| seq), holds: machine.holds.clone() },
            began: clock.elapsed(),
            noted: (now_us, clock.elapsed()),
            jump: None,
            undated: agreed_us.is_none().then(|| sequence.snapshot()),
        }
    }

    /// The oldest snapshot that is kept. `None` when no past is.
    fn oldest(&self) -> Option<CommitSeq> {
        (self.length_us > 0).then_some(self.readable_from).into_iter().chain(self.holds.oldest()).min()
    }

    /// The index of the first moment that can be read `AS OF` a time.
    fn first_readable(&self) -> usize {
        self.moments.partition_point(|(_, seq)| *seq < self.readable_from)
    }

    fn last_moment(&self) -> (i64, CommitSeq) {
        *self.moments.back().expect("it is never empty")
    }

    fn dated_count(&self) -> usize {
        self.moments.partition_point(|(_, seq)| self.undated.is_none_or(|first| *seq < first))
    }

    /// The oldest snapshot that the nodes must keep for it. Ask for the readers afterwards, or one may come in between.
    /// It is never above the last moment, where a new hold begins.
    pub(crate) fn horizon(&self) -> CommitSeq {
        let recorded =
            self.recorded.oldest.filter(|_| self.short_disk.is_none() && !Bug::ReleasedBeforeDurable.is_on());
        recorded.into_iter().chain(self.oldest()).fold(self.last_moment().1, CommitSeq::min)
    }

    /// The nodes are told of no older reader. They let a horizon expire that a reader sets, and that must not take a hold along.
    pub(crate) fn oldest_read_min(&self) -> CommitSeq {
        let old = self.holds.oldest().filter(|held| self.age_after(*held) > Some(READER_AGE_MAX));
        old.map_or(CommitSeq::ZERO, |held| CommitSeq(held.0 + 1))
    }

    /// The records that the log lacks, and what it knows with them. The holds come first, so that none is left without its past.
    pub(crate) fn unrecorded(&self) -> (Vec<Record>, Recorded) {
        let (oldest, mut records) = (self.oldest(), Vec::new());
        if self.holds != self.recorded.holds {
            records.push(Record::Holds(self.holds.clone()));
        }
        let known_count =
            self.moments.partition_point(|(_, seq)| oldest.is_none() || Some(*seq) <= self.recorded.newest);
        let lacking = self.moments.range(..self.dated_count()).skip(known_count);
        let moments = thinned(&lacking.copied().collect::<Vec<_>>(), RECORDED_MAX);
        if !moments.is_empty() || oldest != self.recorded.oldest {
            records.push(Record::History { moments, oldest });
        }
        let newest = oldest.and(self.dated_count().checked_sub(1)).map(|at| self.moments[at].1);
        (records, Recorded { oldest, newest, holds: self.holds.clone() })
    }

    pub(crate) fn take_hold(&mut self, mirror: &Mirror, name: String, age_max: Duration) {
        self.note_moment(mirror);
        self.holds.take(name, self.last_moment().1, age_max);
    }

    /// See `Cluster::held_period`.
    pub(crate) fn held_period(
        &mut self,
        mirror: &Mirror,
        positions: &Positions,
        name: &str,
        after: CommitSeq,
        until: CommitSeq,
    ) -> Result<Period> {
        self.note_moment(mirror);
        self.age_holds(&mirror.catalog());
        let not_held = || {
            let text = match self.holds.given_up(name) {
                Some(reason) => format!("the policy's hold was given up, because {reason}"),
                None => "the policy had no hold".to_owned(),
            };
            Error::new(SqlState::SNAPSHOT_TOO_OLD, text)
        };
        if !self.holds.covers(name, after) {
            return Err(not_held());
        }
        let [first, end] = [after, until].map(|bound| self.moments.partition_point(|(_, seq)| *seq <= bound));
        if end > self.dated_count() {
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "the servers' clocks disagreed"));
        }
        let moments = self.moments.range(first.min(end)..end).copied().collect::<Vec<_>>();
        self.catalogs
            .period(after, until, thinned(&moments, PERIOD_MOMENTS_MAX), positions.clone())
            .ok_or_else(not_held)
    }

    /// The moments at which snapshots came to show the commits between these two. Call `note_moment` first.
    pub(crate) fn moments_of(&self, after: CommitSeq, until: CommitSeq) -> Vec<(i64, CommitSeq)> {
        let first = self.moments.partition_point(|(_, seq)| *seq <= after);
        let end = self.moments.len().min(self.moments.partition_point(|(_, seq)| *seq < until) + 1);
        let moments = self.moments.range(first.min(end)..end).map(|(time_us, seq)| (*time_us, until.min(*seq)));
        thinned(&moments.collect::<Vec<_>>(), PERIOD_MOMENTS_MAX)
    }

    /// The age of the first commit after the snapshot, if there is one.
    pub(crate) fn age_after(&self, snapshot: CommitSeq) -> Option<Duration> {
        let (next_us, _) = self.moments.get(self.moments.partition_point(|(_, seq)| *seq <= snapshot))?;
        let age_us = self.noted.0 - self.jump.as_ref().map_or(0, |jump| jump.ahead_us) - next_us;
        Some(Duration::from_micros(age_us.max(0).unsigned_abs()))
    }

    /// Drops the holds whose owners are gone, and gives up those that cannot be kept.
    pub(crate) fn age_holds(&mut self, catalog: &CatalogState) {
        if self.holds.is_empty() {
            return;
        }
        let mut holds = self.holds.clone();
        holds.keep_only(&catalog.hold_names());
        holds.give_up(|name, snapshot, age_max| self.reason_to_give_up(catalog, name, snapshot, age_max));
        self.holds = holds;
    }

    fn reason_to_give_up(
        &self,
        catalog: &CatalogState,
        name: &str,
        snapshot: CommitSeq,
        age_max: Duration,
    ) -> Option<String> {
        if snapshot < catalog.rewound() {
            return Some("the cluster or one of its chunks was restored".to_owned());
        }
        if self.is_crowded_after(snapshot, HELD_CHANGES_MAX) {
            return Some("definitions changed too often".to_owned());
        }
        // A hold on the newest snapshot costs nothing.
        let age = self.age_after(snapshot)?;
        let age_min = self.holds.slot(name).map_or(Duration::ZERO, |_| SLOT_AGE_MIN);
        if let Some((node, _)) =
            self.short_disk.as_ref().filter(|(_, share)| age >= age_max.mul_f64(*share).max(age_min))
        {
            return Some(format!("the disk of data node {node} was nearly full"));
        }
        let is_too_old = age > age_max && self.noted.1.saturating_sub(self.began) > age_max.min(HOLD_GRACE);
        is_too_old.then(|| format!("it was more than {} seconds behind", age_max.as_secs()))
    }

    fn is_crowded_after(&self, snapshot: CommitSeq, changes_max: usize) -> bool {
        let (commits_count, changes_count) = self.catalogs.counts_after(snapshot);
        commits_count > CATALOG_COMMITS_MAX && changes_count > changes_max
    }

    /// Shortens the history in step with the fullest disk, so that the latest mistakes can be undone the longest.
    pub(crate) fn follow_disks(&mut self, disks: impl Iterator<Item = (NodeName, NodeUsage)>) {
        let shares = disks.filter(|(_, usage)| usage.disk_bytes > 0).map(|(node, usage)| {
            let space = wal::DiskSpace { total_bytes: usage.disk_bytes, free_bytes: usage.disk_free_bytes };
            // Rows cannot use the headroom.
            let usable_bytes = space.free_bytes.saturating_sub(space.headroom_bytes());
            let share = 2.0 * usable_bytes as f64 / (usage.disk_bytes / SHORT_PART).min(SHORT_BYTES) as f64 - 1.0;
            (node, share.max(0.0))
        });
        let short = shares.filter(|(_, share)| *share < 1.0 && !Bug::HistoryFillsDisk.is_on());
        self.short_disk = short.min_by(|(_, one), (_, other)| one.total_cmp(other));
        let share = self.short_disk.as_ref().map_or(1.0, |(_, share)| *share);
        self.length_us = (self.wanted_us as f64 * share) as i64;
        let shortage = self.shortage();
        match (&self.logged, &shortage) {
            (None, Some(reason)) => tracing::warn!(reason, "the history is shortened"),
            (Some(_), None) => tracing::info!("the history is no longer shortened"),
            _ => {}
        }
        self.logged = shortage;
    }

    /// Takes what the nodes report as `NodeUsage::forgotten`. It is remembered while they are down.
    pub(crate) fn note_forgotten(&mut self, reported: impl Iterator<Item = (TableId, CommitSeq)>) {
        for (table, seq) in reported {
            let until = self.forgotten.entry(table).or_default();
            *until = seq.max(*until);
        }
        let oldest = self.oldest().unwrap_or(CommitSeq::MAX);
        self.forgotten.retain(|_, until| *until > oldest);
    }

    /// The full names of the tables that a hold may need, and of which it has lost changes. It is not given up for that, because
    /// it still serves the other tables, and only a slot's client knows which ones it follows.
    pub(crate) fn incomplete_tables(
        &self,
        catalog: &CatalogState,
        hold: &str,
        may_need: impl Fn(&TableDef) -> bool,
    ) -> Vec<String> {
        let lost = self.forgotten.iter().filter(|(_, until)| self.holds.covers(hold, CommitSeq(until.0 - 1)));
        let tables = lost.filter_map(|(id, _)| catalog.table_by_id(*id)).filter(|table| may_need(table));
        tables.map(|table| format!("{}.{}.{}", table.database, table.schema, table.name)).collect()
    }

    /// Why less is kept than was asked for.
    pub(crate) fn shortage(&self) -> Option<String> {
        if self.wanted_us == 0 {
            return None;
        }
        let is_crowded = self.crowded_us > self.noted.0 - self.wanted_us;
        let disk = self.short_disk.as_ref().map(|(node, _)| format!("the disk of data node {node} is nearly full"));
        let has_forgotten = self.forgotten.values().any(|until| *until > self.readable_from);
        disk.or_else(|| is_crowded.then(|| "definitions change too often".to_owned()))
            .or_else(|| has_forgotten.then(|| "a table has too many updates for the write memory".to_owned()))
    }

    /// How far back all tables can be read.
    pub(crate) fn seconds(&self) -> i64 {
        let complete_from = self.forgotten.values().copied().fold(self.readable_from, CommitSeq::max);
        let first = self.moments.get(self.moments.partition_point(|(_, seq)| *seq < complete_from));
        first.map_or(0, |(time_us, _)| self.noted.0 - time_us).clamp(0, self.length_us) / 1_000_000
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
            let newest = self.last_moment().1;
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
        let (last_us, last) = self.last_moment();
        let now_us = now_us.max(last_us);
        if last < snapshot {
            self.moments.push_back((now_us, snapshot));
        }
        let kept_us = self.jump.as_ref().map_or(0, |jump| jump.ahead_us) + self.length_us;
        let mut first = self.first_readable();
        while let Some(&(next_us, _)) = self.moments.get(first + 1) {
            if next_us > now_us - kept_us {
                if !self.is_crowded_after(self.moments[first].1, CATALOG_CHANGES_MAX) {
                    break;
                }
                self.crowded_us = next_us;
            }
            first += 1;
        }
        self.readable_from = self.moments[first].1;
        let oldest = self.holds.oldest().unwrap_or(CommitSeq::MAX).min(self.readable_from);
        while self.moments.pop_front_if(|(_, seq)| *seq < oldest).is_some() {}
        self.catalogs.forget_before(oldest);
        let count_max = if self.wanted_us < 3_600_000_000 { MOMENTS_MAX / 4 } else { MOMENTS_MAX };
        if self.moments.len() >= count_max {
            self.moments = thinned(self.moments.make_contiguous(), count_max / 2).into();
        }
    }

    /// The earliest time that can still be read when a statement, a moment later, asks what has happened since.
    fn start_us(&self, rewound: CommitSeq) -> i64 {
        let first = self.moments.partition_point(|(_, seq)| *seq < self.readable_from.max(rewound));
        let lasting_us = self.noted.0 - self.length_us + START_MARGIN_US.min(self.length_us / 10);
        self.moments.get(first).map_or(lasting_us, |(time_us, _)| lasting_us.max(*time_us))
    }

    /// `None` is now, and `i64::MIN` the start of the history.
    ///
    /// # Errors
    /// 72000 for a time before the history, and 55000 while it is not known what was committed by then.
    pub(crate) fn moment(&self, mirror: &Mirror, time_us: Option<i64>) -> Result<Moment> {
        let now_us = mirror.clock.now_us();
        let time_us = time_us.map(|us| if us == i64::MIN { self.start_us(mirror.catalog().rewound()) } else { us });
        let snapshot = match time_us {
            None => mirror.sequence.read(),
            Some(time_us) => {
                let at = self.moments.partition_point(|(since_us, _)| *since_us <= time_us).checked_sub(1);
                if self.length_us > 0 && at.unwrap_or(0) >= self.dated_count() {
                    return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "the servers' clocks disagree")
                        .detail("The times of the latest commits are not known.")
                        .hint("Correct the clocks, or start the servers that are down."));
                }
                let Some(at) = at.filter(|at| self.length_us > 0 && *at >= self.first_readable()) else {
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
        // Without a past to keep, a commit need not pay for comparing clocks.
        let agreed_us = if self.wanted_us == 0 && self.holds.is_empty() { None } else { mirror.agreed_now_us() };
        let (elapsed, last_us) = (mirror.clock.elapsed(), self.last_moment().0);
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
mod tests;
