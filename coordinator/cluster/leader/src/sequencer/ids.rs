//! The ids of objects, hypertables, jobs, chunks and replicas. The leader gives them from memory.
//!
//! Invariants
//! - An id leaves the leader only when the durable log has reserved it. The next leader begins after all reserved ids, so it
//!   does not repeat those of transactions that were lost.
//!
//! A leader that stops in good order gives back what it has not used. After a crash the numbers have a gap.

use crate::sequencer::Sequencer;
use crate::sequencer::log::{Machine, NextIds, Position, Record};
use crate::sequencer::state::NewChunks;
use catalog::CatalogState;
use cluster::leader::IdKind;
use cluster::runtime::timeout;
use parking_lot::Mutex;
use proto::failpoint::Bug;
use proto::{Result, SqlState};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// So many are reserved ahead. Hypertables and jobs are rare and people read their numbers, so each of those waits for the log.
const AHEAD: NextIds = NextIds { oid: 256, hypertable: 0, job: 0, chunk: 32, replica: 256 };
/// More are reserved when fewer than these are left.
const AHEAD_MIN: NextIds = NextIds { oid: 128, hypertable: 0, job: 0, chunk: 16, replica: 128 };
/// How long a leader that stops waits for the log to take back its unused ids.
const RETURN_TIMEOUT: Duration = Duration::from_millis(500);

impl NextIds {
    fn of(catalog: &CatalogState) -> NextIds {
        NextIds {
            oid: catalog.next_oid(),
            hypertable: catalog.next_hypertable(),
            job: catalog.next_job(),
            chunk: catalog.next_chunk(),
            replica: catalog.next_replica(),
        }
    }

    fn combined(self, other: NextIds, combine: fn(u32, u32) -> u32) -> NextIds {
        NextIds {
            oid: combine(self.oid, other.oid),
            hypertable: combine(self.hypertable, other.hypertable),
            job: combine(self.job, other.job),
            chunk: combine(self.chunk, other.chunk),
            replica: combine(self.replica, other.replica),
        }
    }

    fn plus(self, counts: NextIds) -> NextIds {
        self.combined(counts, u32::saturating_add)
    }

    fn covers(self, other: NextIds) -> bool {
        self.combined(other, u32::max) == self
    }
}

/// `NewChunks` counts the ids of chunks and replicas.
pub(crate) struct Ids {
    next_oid: AtomicU32,
    next_hypertable: AtomicU32,
    next_job: AtomicU32,
    /// The previous and the latest. It is locked before the commit lock.
    reservations: Mutex<[Reservation; 2]>,
}

#[derive(Clone, Copy)]
struct Reservation {
    until: NextIds,
    /// Of its record. `None` for what this leadership began with.
    position: Option<Position>,
}

impl Ids {
    /// Begins after all ids that earlier leaders may have given, and has `new_chunks` do the same.
    pub(crate) fn new(machine: &Machine, new_chunks: &NewChunks) -> Ids {
        let listed = NextIds::of(&machine.catalog);
        let reserved = machine.reserved_ids.filter(|_| !Bug::OnCommitOutlivesRollback.is_on());
        let next = reserved.map_or(listed, |reserved| reserved.combined(listed, u32::max));
        new_chunks.skip_to(next.chunk, next.replica);
        Ids {
            next_oid: AtomicU32::new(next.oid),
            next_hypertable: AtomicU32::new(next.hypertable),
            next_job: AtomicU32::new(next.job),
            reservations: Mutex::new([Reservation { until: next, position: None }; 2]),
        }
    }
}

impl Sequencer {
    /// Never given before in this cluster, and never given again.
    ///
    /// # Errors
    /// The leadership has ended.
    pub async fn new_id(&self, kind: IdKind) -> Result<u32> {
        let id = match kind {
            IdKind::Oid => self.new_oid(),
            IdKind::Hypertable => self.ids.next_hypertable.fetch_add(1, Ordering::Relaxed),
            IdKind::Job => self.ids.next_job.fetch_add(1, Ordering::Relaxed),
            IdKind::Chunk => self.new_chunks.chunk_id().0,
            IdKind::Replica => self.new_replica_id().0,
        };
        self.secure_ids().await.map(|()| id)
    }

    /// For a change that the leader commits itself.
    pub fn new_oid(&self) -> u32 {
        self.ids.next_oid.fetch_add(1, Ordering::Relaxed)
    }

    /// No number that this catalog has is given from now on.
    pub(crate) fn skip_ids_of(&self, catalog: &CatalogState) {
        self.ids.next_oid.fetch_max(catalog.next_oid(), Ordering::Relaxed);
        self.ids.next_hypertable.fetch_max(catalog.next_hypertable(), Ordering::Relaxed);
        self.ids.next_job.fetch_max(catalog.next_job(), Ordering::Relaxed);
        self.new_chunks.skip_to(catalog.next_chunk(), catalog.next_replica());
    }

    /// Returns when the durable log has reserved all ids that were taken so far. As a rule it has already.
    ///
    /// # Errors
    /// The leadership has ended.
    pub(crate) async fn secure_ids(&self) -> Result<()> {
        let taken = self.next_ids();
        let reservations = self.reserve_ids()?;
        match reservations.iter().find(|reserved| reserved.until.covers(taken)).and_then(|reserved| reserved.position) {
            Some(position) => self.log.sync(position).await,
            None => Ok(()),
        }
    }

    /// So that the first ids of a leadership need not wait. A log that has ended is noticed by `watch`.
    pub(crate) async fn reserve_first_ids(&self) {
        if let Ok([_, Reservation { position: Some(position), .. }]) = self.reserve_ids() {
            let _ = self.log.sync(position).await;
        }
    }

    /// Keeps ahead of the ids that the leader takes for itself. A log that has ended is noticed by `watch`.
    pub(crate) fn keep_ids_reserved(&self) {
        let _ = self.reserve_ids();
    }

    /// Lets the next leader go on without a gap.
    pub(crate) async fn return_unused_ids(&self) {
        let position = {
            let mut reservations = self.ids.reservations.lock();
            let until = self.next_ids();
            if reservations[1].position.is_none() {
                return;
            }
            let Ok(returned) = self.record_reservation(until) else { return };
            *reservations = [Reservation { until, position: Some(returned) }; 2];
            returned
        };
        let _ = timeout(RETURN_TIMEOUT, self.log.sync(position)).await;
    }

    /// Appends a reservation if few ids are left, and does not wait for it.
    fn reserve_ids(&self) -> Result<[Reservation; 2]> {
        let mut reservations = self.ids.reservations.lock();
        let (next, latest) = (self.next_ids(), reservations[1]);
        if latest.until.covers(next.plus(AHEAD_MIN)) {
            return Ok(*reservations);
        }
        let until = next.plus(AHEAD);
        match self.record_reservation(until) {
            Ok(position) => *reservations = [latest, Reservation { until, position: Some(position) }],
            // A gateway takes a missing id for the end of its lease, and a full log must not end that. The price is that
            // the ids of this time may be repeated if the leader is lost before the log has room again.
            Err(error) if error.code == SqlState::DISK_FULL || error.code == SqlState::INSUFFICIENT_RESOURCES => {}
            Err(error) => return Err(error),
        }
        Ok(*reservations)
    }

    fn record_reservation(&self, until: NextIds) -> Result<Position> {
        let record = Record::ReserveIds(until);
        self.tip.lock().apply_once(&record, || self.log.append(&record))
    }

    fn next_ids(&self) -> NextIds {
        let (chunk, replica) = self.new_chunks.next_ids();
        NextIds {
            oid: self.ids.next_oid.load(Ordering::Relaxed),
            hypertable: self.ids.next_hypertable.load(Ordering::Relaxed),
            job: self.ids.next_job.load(Ordering::Relaxed),
            chunk,
            replica,
        }
    }
}
