//! Ids and the numbers of sequences. The leader gives them, so they ascend over all servers.
//!
//! As in PostgreSQL, a transaction that alters or restarts a sequence counts on by itself, and its commit carries how far it
//! has come. A rollback leaves the sequence where it was. Meanwhile a lock keeps others from taking numbers.

use super::state::Transaction;
use crate::Cluster;
use catalog::{CatalogChange, SequenceDef, SequencePosition};
use cluster::errors::wrong_answer;
use cluster::leader::{Answer, IdKind, Request, wait};
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use cluster::running::OwnPosition;
use proto::{ReplicaId, Result, TableId, boxed};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A session that takes numbers in its open transaction.
#[derive(Debug, Clone, Copy)]
pub struct SequenceUser {
    pub owner: Owner,
    pub lock_timeout: Option<Duration>,
}

impl Cluster {
    /// Never given before, in this cluster.
    pub fn new_oid(&self) -> u32 {
        self.new_id(IdKind::Oid)
    }

    pub fn new_hypertable_id(&self) -> u32 {
        self.new_id(IdKind::Hypertable)
    }

    pub fn new_job_id(&self) -> u32 {
        self.new_id(IdKind::Job)
    }

    pub fn new_replica_id(&self) -> ReplicaId {
        ReplicaId(self.new_id(IdKind::Replica))
    }

    pub(crate) fn try_new_id(&self, kind: IdKind) -> Result<u32> {
        let Answer::Id(id) = wait(self.leader.call(Request::NewId(kind)))? else { return Err(wrong_answer()) };
        Ok(id)
    }

    /// After the end of the lease it returns a placeholder, which no transaction can commit any more.
    fn new_id(&self, kind: IdKind) -> u32 {
        self.try_new_id(kind).unwrap_or_else(|reason| {
            self.end(reason);
            u32::MAX / 2 - self.void_ids.fetch_add(1, Ordering::Relaxed)
        })
    }

    /// The next `count` numbers. Waits for a transaction that is altering the sequence.
    ///
    /// # Errors
    /// `2200H` when there are not as many; the lock's; the log's.
    #[boxed]
    pub async fn next_numbers(&self, user: SequenceUser, sequence: &SequenceDef, count: usize) -> Result<Vec<i64>> {
        let own = self.with_own_position(user.owner, sequence.id, |position| {
            (0..count).map(|_| sequence.advance(position)).collect::<Result<Vec<_>>>()
        });
        if let Some(numbers) = own {
            return numbers;
        }
        let (lock, sequence) = (self.missing_lock(user.owner, sequence.id), Box::new(sequence.clone()));
        let taken = lock.as_ref().map(|wanted| (wanted.term, sequence.id));
        let request = match lock {
            Some(wanted) => Request::LockAndNextNumbers { wanted, limit: user.lock_timeout, sequence, count },
            None => Request::NextNumbers { sequence, count },
        };
        let Answer::Numbers(numbers) = self.leader.call(request).await? else { return Err(wrong_answer()) };
        if let Some((Term::Transaction(txn), id)) = taken
            && let Some(open) = self.running.lock().open.get_mut(&txn)
        {
            open.held_locks.insert((Object::Table(id), Mode::RowExclusive));
        }
        Ok(numbers)
    }

    /// `setval`. A rollback undoes it only together with an earlier change of the sequence.
    ///
    /// # Errors
    /// The lock's; the log's.
    #[boxed]
    pub async fn set_number(
        &self,
        user: SequenceUser,
        sequence: &SequenceDef,
        position: SequencePosition,
    ) -> Result<()> {
        if self.with_own_position(user.owner, sequence.id, |own| *own = position).is_some() {
            return Ok(());
        }
        if let Some(wanted) = self.missing_lock(user.owner, sequence.id) {
            self.locks.acquire(wanted, user.lock_timeout).await?;
        }
        self.leader.call(Request::SetNumber { sequence: Box::new(sequence.clone()), position }).await.map(drop)
    }

    /// As `number_positions`, with what the session's own transaction has done to sequences that it has altered.
    pub fn positions_for(&self, owner: Owner, sequences: Vec<TableId>) -> Result<Vec<Option<SequencePosition>>> {
        let shared = self.number_positions(sequences.clone())?;
        let own = sequences.into_iter().map(|id| self.with_own_position(owner, id, |position| *position));
        Ok(own.zip(shared).map(|(own, shared)| own.or(shared)).collect())
    }

    /// How far these sequences have come. `None` for one that is where the catalog says.
    pub(crate) fn number_positions(&self, sequences: Vec<TableId>) -> Result<Vec<Option<SequencePosition>>> {
        if sequences.is_empty() {
            return Ok(Vec::new());
        }
        let Answer::Positions(positions) = wait(self.leader.call(Request::Positions(sequences)))? else {
            return Err(wrong_answer());
        };
        Ok(positions)
    }

    /// `None` unless the owner's transaction has altered the sequence.
    fn with_own_position<T>(
        &self,
        owner: Owner,
        sequence: TableId,
        work: impl FnOnce(&mut SequencePosition) -> T,
    ) -> Option<T> {
        let mut running = self.running.lock();
        let (_, open) = running.open_for(owner)?;
        open.positions.iter_mut().rfind(|own| own.sequence == sequence).map(|own| work(&mut own.position))
    }

    /// The lock that the owner's transaction needs to use the sequence, unless it has it.
    fn missing_lock(&self, owner: Owner, sequence: TableId) -> Option<Wanted> {
        let mode = Mode::RowExclusive;
        let txn = self
            .running
            .lock()
            .open_for(owner)
            .filter(|(_, open)| !open.held_locks.contains(&(Object::Table(sequence), mode)))?
            .0;
        self.locks.announce(txn);
        Some(Wanted { owner, object: Object::Table(sequence), mode, term: Term::Transaction(txn) })
    }
}

impl Transaction {
    /// Keeps all other transactions from using or altering the sequence until this one ends. Returns the sequence's position.
    ///
    /// # Errors
    /// The lock's.
    #[boxed]
    pub async fn lock_sequence(&mut self, sequence: &SequenceDef, limit: Option<Duration>) -> Result<SequencePosition> {
        let (id, term) = (sequence.id, Term::Transaction(self.id.number));
        let wanted = Wanted { owner: self.owner, object: Object::Table(id), mode: Mode::ShareRowExclusive, term };
        self.cluster.locks.acquire(wanted, limit).await?;
        let known = self.cluster.positions_for(self.owner, vec![id])?.pop().flatten();
        let committed = self.cluster.catalog().sequence(id).map(|committed| committed.position);
        Ok(known.or(committed).unwrap_or(sequence.position))
    }

    /// After `lock_sequence`. The transaction's numbers follow this position from now on, and after its commit everybody's do. A
    /// rollback undoes them.
    ///
    /// # Errors
    /// As `change`.
    pub fn move_sequence(&mut self, sequence: TableId, position: SequencePosition) -> Result<()> {
        self.change(CatalogChange::MoveSequence { sequence, position })?;
        let own = OwnPosition { sequence, position, changes_count: self.changes.len() };
        self.with_positions(|positions| positions.push(own));
        Ok(())
    }

    /// Forgets the positions that came with changes which it no longer has.
    pub(crate) fn roll_back_positions(&mut self) {
        self.with_positions(|positions| positions.retain(|own| own.changes_count <= self.changes.len()));
    }

    /// Has its commit carry how far the sequences have come that it has altered.
    ///
    /// # Errors
    /// As `change`; the lease has ended.
    pub(crate) fn note_own_positions(&mut self) -> Result<()> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let positions = self.with_positions(std::mem::take).unwrap_or_default();
        let latest = positions.into_iter().map(|own| (own.sequence, own.position)).collect::<BTreeMap<_, _>>();
        for (id, position) in latest {
            // The leader keeps its counter of a sequence that is new, because others may use that as soon as it is listed.
            if let Some(new) = self.view.sequence(id).filter(|_| self.cluster.catalog().sequence(id).is_none()) {
                let request = Request::SetNumber { sequence: Box::new(SequenceDef::clone(new)), position };
                wait(self.cluster.leader.call(request))?;
            }
            self.change(CatalogChange::MoveSequence { sequence: id, position })?;
        }
        Ok(())
    }

    fn with_positions<T>(&self, work: impl FnOnce(&mut Vec<OwnPosition>) -> T) -> Option<T> {
        self.cluster.running.lock().open.get_mut(&self.id.number).map(|open| work(&mut open.positions))
    }

    /// How far sequences came that nobody else knew.
    pub(crate) fn note_new_sequences(&mut self) -> Result<()> {
        let created = self.changes.iter().filter_map(|change| match change {
            CatalogChange::CreateSequence(sequence) => Some(sequence.id),
            _ => None,
        });
        let created = created.collect::<Vec<_>>();
        let positions = self.cluster.number_positions(created.clone())?;
        let mut moved = created.into_iter().zip(positions).filter_map(|(id, position)| Some((id, position?)));
        let change = |(sequence, position)| self.change(CatalogChange::MoveSequence { sequence, position });
        moved.try_for_each(change)
    }
}
