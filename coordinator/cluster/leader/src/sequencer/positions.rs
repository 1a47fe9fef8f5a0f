//! Reserves the numbers that this leader's commits have in the stream of changes (`proto::lsn`). A commit in one round leaves no
//! record, so the next leader begins after all numbers that this one may have used.

use crate::sequencer::Sequencer;
use crate::sequencer::log::{Machine, Record};
use proto::failpoint::Bug;
use proto::{CommitSeq, Positions, Result};
use std::sync::atomic::Ordering;

/// Each epoch has so many without a record. Clients store their positions, so this can never change.
const USUAL_COUNT: u64 = 1 << 20;
/// Far more than there can be commits under way.
const AHEAD_MIN: u64 = 1 << 19;
/// Commits wait for a reservation once in so many.
const AHEAD: u64 = 1 << 22;

pub(crate) fn of_leader(epoch: u64, machine: &Machine) -> Positions {
    Positions::new(epoch, usual_count(), machine.reserved_positions.clone())
}

impl Sequencer {
    /// Returns when the durable log has reserved numbers well beyond the snapshot. As a rule it has already.
    ///
    /// # Errors
    /// The log's.
    pub(crate) async fn secure_positions(&self) -> Result<()> {
        let used_count = self.snapshot().0 - CommitSeq::before(self.epoch).0;
        if used_count + AHEAD_MIN <= usual_count().max(self.reserved_positions.load(Ordering::Relaxed))
            || Bug::NumbersNotReserved.is_on()
        {
            return Ok(());
        }
        let count = used_count + AHEAD;
        let position = {
            let record = Record::ReservePositions { epoch: self.epoch, count };
            self.tip.lock().apply_once(&record, || self.log.append(&record))?
        };
        self.log.sync(position).await?;
        self.reserved_positions.fetch_max(count, Ordering::Relaxed);
        Ok(())
    }
}

fn usual_count() -> u64 {
    if Bug::FewPositions.is_on() { 8 } else { USUAL_COUNT }
}
