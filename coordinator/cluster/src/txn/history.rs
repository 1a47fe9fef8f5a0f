//! The recent past: which snapshot was the newest at what time, and which catalog belongs to it. Holding the oldest of these
//! snapshots keeps removed rows and dropped chunks on the nodes.
//!
//! It is in the leader's memory: the next leader's history begins with its leadership.

use super::cluster::Cluster;
use super::sequence::{Sequence, Snapshot};
use catalog::CatalogState;
use proto::{CommitSeq, Error, Result, SqlState};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// With more commits than this, 64 MiB of them, or more versions of the catalog, the history is shorter than was asked for.
const MOMENTS_MAX: usize = 4 << 20;
const CATALOGS_MAX: usize = 4096;

pub(super) struct History {
    length_us: i64,
    /// From when on each snapshot was the newest; ascending in both, never empty.
    moments: VecDeque<(i64, CommitSeq)>,
    /// That of the first moment; `None` when no past is kept.
    oldest: Option<Arc<Snapshot>>,
    /// That of the first moment and all later ones, durable or not.
    catalogs: VecDeque<Arc<CatalogState>>,
}

/// A snapshot, and the catalog with exactly the commits that it shows.
pub(super) struct Moment {
    pub(super) time_us: i64,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) catalog: Arc<CatalogState>,
}

impl History {
    pub(super) fn new(length: Duration, now_us: i64, sequence: &Sequence, catalog: &Arc<CatalogState>) -> History {
        History {
            length_us: length.as_micros() as i64,
            moments: [(now_us, sequence.snapshot())].into(),
            oldest: (!length.is_zero()).then(|| sequence.read()),
            catalogs: [Arc::clone(catalog)].into(),
        }
    }

    /// Under the commit lock.
    pub(super) fn note_catalog(&mut self, catalog: &Arc<CatalogState>) {
        if self.catalogs.back().is_none_or(|last| last.seq() < catalog.seq()) {
            self.catalogs.push_back(Arc::clone(catalog));
        }
    }

    fn note(&mut self, now_us: i64, snapshot: CommitSeq) {
        let (last_us, last) = *self.moments.back().expect("it is never empty");
        let now_us = now_us.max(last_us);
        if last < snapshot {
            self.moments.push_back((now_us, snapshot));
        }
        while let Some(&(next_us, next)) = self.moments.get(1)
            && (next_us <= now_us - self.length_us
                || self.moments.len() > MOMENTS_MAX
                || self.catalogs.len() > CATALOGS_MAX)
        {
            self.moments.pop_front();
            self.catalogs.drain(..self.catalog_at(next));
            self.oldest = self.oldest.as_ref().map(|oldest| oldest.later(next));
        }
    }

    fn catalog_at(&self, snapshot: CommitSeq) -> usize {
        self.catalogs.partition_point(|catalog| catalog.seq() <= snapshot).saturating_sub(1)
    }
}

impl Cluster {
    /// After each commit, before its client hears of it; and now and then, so that the past goes.
    pub(super) fn note_moment(&self) {
        self.history.lock().note(self.clock.now_us(), self.sequence.snapshot());
    }

    /// `None`: now.
    ///
    /// # Errors
    /// 22023 for the future, 72000 for a time before the history.
    pub(super) fn moment(&self, time_us: Option<i64>) -> Result<Moment> {
        let (history, now_us) = (self.history.lock(), self.clock.now_us());
        let snapshot = match time_us {
            None => self.sequence.read(),
            Some(time_us) if time_us > now_us => {
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "cannot read as of a time in the future"));
            }
            Some(time_us) => {
                let at = history.moments.partition_point(|(since_us, _)| *since_us <= time_us).checked_sub(1);
                let Some((oldest, at)) = history.oldest.as_ref().zip(at) else {
                    let seconds = (now_us - history.moments[0].0).min(history.length_us) / 1_000_000;
                    return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                        .detail(format!("The history goes back {seconds} seconds."))
                        .hint("The flag --history says how much is kept. It begins anew with each leader."));
                };
                oldest.later(history.moments[at].1)
            }
        };
        let catalog = Arc::clone(&history.catalogs[history.catalog_at(snapshot.seq())]);
        Ok(Moment { time_us: time_us.unwrap_or(now_us), snapshot, catalog })
    }
}
