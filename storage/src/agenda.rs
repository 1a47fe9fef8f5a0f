//! Which chunks a background job has to look at: those that have changed, and those for which it has waited long enough.
//!
//! A job reads the clock, the end of the log and the horizons only by asking a [`Watch`] whether they have reached some value. Each
//! "not yet" sets an alarm. So a rule is written once, and says both whether work is due and when to ask again.
//!
//! It knows chunks only by their ids. The rules belong to `store`, whose model test compares the outcome with a walk of all chunks.
//!
//! Invariants
//! - An alarm stays until `Agenda::defer` replaces it. A chunk may be on an agenda without need, but is never missing from it.
//! - No call costs more than the logarithm of the number of chunks, for each chunk that it is given or returns.

use foldhash::HashMap;
use proto::{CommitSeq, ReplicaId};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;
use wal::Lsn;

/// A value of something that advances while a chunk stays as it is.
#[derive(Clone, Copy)]
pub enum Point {
    Time(Duration),
    LogEnd(Lsn),
    Horizon(CommitSeq),
    OldestRead(CommitSeq),
}

const AXES_COUNT: usize = 4;

impl Point {
    fn axis_and_value(self) -> (usize, u64) {
        match self {
            Point::Time(time) => (0, u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)),
            Point::LogEnd(lsn) => (1, lsn.0),
            Point::Horizon(seq) => (2, seq.0),
            Point::OldestRead(seq) => (3, seq.0),
        }
    }
}

/// One moment, and what a job waits for in the chunk that it is looking at.
#[derive(Default)]
pub struct Watch {
    now: [u64; AXES_COUNT],
    alarms: [Cell<Option<u64>>; AXES_COUNT],
}

impl Watch {
    pub fn at(now: [Point; AXES_COUNT]) -> Watch {
        let mut watch = Watch::default();
        now.map(Point::axis_and_value).into_iter().for_each(|(axis, value)| watch.now[axis] = value);
        watch
    }

    /// If it has not, the job looks at the chunk again when it has.
    pub fn has_reached(&self, point: Point) -> bool {
        let (axis, value) = point.axis_and_value();
        if self.now[axis] < value {
            self.alarms[axis].set(Some(self.alarms[axis].get().map_or(value, |earlier| earlier.min(value))));
        }
        self.now[axis] >= value
    }

    /// Keeps the chunk on the agenda, because the answer depends on something else, such as an open transaction.
    pub fn poll(&self) {
        self.alarms[0].set(Some(0));
    }
}

#[derive(Default)]
pub struct Agenda {
    pub changed: BTreeSet<ReplicaId>,
    alarms: [Ranking<u64>; AXES_COUNT],
}

impl Agenda {
    pub fn take(&mut self, watch: &Watch) -> BTreeSet<ReplicaId> {
        for (alarms, now) in self.alarms.iter().zip(watch.now) {
            self.changed.extend(alarms.up_to(now).map(|(_, id)| id));
        }
        std::mem::take(&mut self.changed)
    }

    /// Replaces the chunk's alarms with those of the watch, which is then ready for the next chunk.
    pub fn defer(&mut self, id: ReplicaId, watch: &Watch) {
        for (alarms, alarm) in self.alarms.iter_mut().zip(&watch.alarms) {
            alarms.set(id, alarm.take());
        }
    }
}

/// Some chunks, in the order of a key that can change.
pub struct Ranking<K> {
    keys: HashMap<ReplicaId, K>,
    order: BTreeSet<(K, ReplicaId)>,
}

impl<K> Default for Ranking<K> {
    fn default() -> Self {
        Ranking { keys: HashMap::default(), order: BTreeSet::new() }
    }
}

impl<K: Ord + Copy> Ranking<K> {
    /// `None` takes the chunk out. Returns its former key.
    pub fn set(&mut self, id: ReplicaId, key: Option<K>) -> Option<K> {
        let former = match key {
            Some(key) => self.keys.insert(id, key),
            None => self.keys.remove(&id),
        };
        if former != key {
            if let Some(former) = former {
                self.order.remove(&(former, id));
            }
            self.order.extend(key.map(|key| (key, id)));
        }
        former
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (K, ReplicaId)> {
        self.order.iter().copied()
    }

    pub fn up_to(&self, key: K) -> impl DoubleEndedIterator<Item = (K, ReplicaId)> {
        self.order.range(..=(key, ReplicaId(u32::MAX))).copied()
    }

    pub fn count(&self) -> usize {
        self.order.len()
    }

    pub fn last(&self) -> Option<ReplicaId> {
        self.order.last().map(|(_, id)| *id)
    }
}

/// A ranking by bytes that knows their sum.
#[derive(Default)]
pub struct Sizes {
    ranking: Ranking<usize>,
    total: usize,
}

impl Sizes {
    pub fn set(&mut self, id: ReplicaId, bytes: Option<usize>) {
        self.total = self.total + bytes.unwrap_or(0) - self.ranking.set(id, bytes).unwrap_or(0);
    }

    pub fn total(&self) -> usize {
        self.total
    }

    pub fn largest(&self) -> Option<ReplicaId> {
        self.ranking.last()
    }
}
