//! Ids and the numbers of sequences. The leader gives them all, so they ascend over all servers.

use crate::txn::Cluster;
use crate::txn::leader::requests::{IdKind, wrong_answer};
use crate::txn::leader::{Answer, Request, wait};
use catalog::{SequenceDef, SequencePosition};
use proto::{ReplicaId, Result, TableId};
use std::sync::atomic::Ordering;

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

    /// The next `count` numbers.
    ///
    /// # Errors
    /// `2200H` when there are not as many; the log's.
    pub async fn next_numbers(&self, sequence: &SequenceDef, count: usize) -> Result<Vec<i64>> {
        let request = Request::NextNumbers { sequence: Box::new(sequence.clone()), count };
        let Answer::Numbers(numbers) = self.leader.call(request).await? else { return Err(wrong_answer()) };
        Ok(numbers)
    }

    /// `setval`, which no rollback undoes.
    ///
    /// # Errors
    /// The log's.
    pub async fn set_number(&self, sequence: &SequenceDef, position: SequencePosition) -> Result<()> {
        self.leader.call(Request::SetNumber { sequence: Box::new(sequence.clone()), position }).await.map(drop)
    }

    /// How far these sequences have come. `None` for one that is where the catalog says.
    pub fn number_positions(&self, sequences: Vec<TableId>) -> Result<Vec<Option<SequencePosition>>> {
        if sequences.is_empty() {
            return Ok(Vec::new());
        }
        let Answer::Positions(positions) = wait(self.leader.call(Request::Positions(sequences)))? else {
            return Err(wrong_answer());
        };
        Ok(positions)
    }
}
