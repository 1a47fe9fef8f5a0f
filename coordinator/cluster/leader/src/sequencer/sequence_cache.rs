//! Numbers that sequences give. The coordinator that leads hands them out from memory, and notes in the log up to where it may
//! have come before it does: the next leader goes on behind, so that some are left out, as after a crash of PostgreSQL.
//!
//! A sequence that only an open transaction knows needs no note: its commit carries how far it came. So does the
//! commit of a transaction that has altered one.

use crate::sequencer::Sequencer;
use catalog::{CatalogChange, SequenceDef, SequencePosition};
use cluster::locks::Wanted;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex as AsyncMutex;

/// Numbers that are reserved at a time: twice as many each time, as who asks often would wait for the log often.
const RESERVED_MIN: usize = 32;
const RESERVED_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct SequenceCache {
    counters: Mutex<HashMap<TableId, Arc<AsyncMutex<Counter>>>>,
}

struct Counter {
    position: SequencePosition,
    /// So many more may be given before the log has to know, but only by these `steps`: others lead past the position in the log.
    reserved: usize,
    steps: Steps,
    reserves_next: usize,
}

/// What decides which number follows which: the increment, the bounds, and whether the sequence cycles.
type Steps = (i64, i64, i64, bool);

fn steps_of(sequence: &SequenceDef) -> Steps {
    (sequence.increment, sequence.min, sequence.max, sequence.cycle)
}

impl SequenceCache {
    /// Sequences go on where the catalog says.
    pub(crate) fn reset(&self) {
        self.counters.lock().clear();
    }

    /// After a gateway's commit, and before its locks are released: the sequences that it has moved go on where the catalog says.
    /// The counter of one that it has created is there already, and may be in use.
    pub(crate) fn follow(&self, changes: &[CatalogChange]) {
        let mut created = HashSet::new();
        for change in changes {
            match change {
                CatalogChange::CreateSequence(sequence) => created.extend([sequence.id]),
                CatalogChange::MoveSequence { sequence, .. } if !created.contains(sequence) => {
                    self.counters.lock().remove(sequence);
                }
                _ => {}
            }
        }
    }

    fn counter(&self, sequence: &SequenceDef) -> Arc<AsyncMutex<Counter>> {
        let fresh = || Counter {
            position: sequence.position,
            reserved: 0,
            steps: steps_of(sequence),
            reserves_next: RESERVED_MIN,
        };
        let mut counters = self.counters.lock();
        Arc::clone(counters.entry(sequence.id).or_insert_with(|| Arc::new(AsyncMutex::new(fresh()))))
    }

    /// Where a sequence is that nobody else can ask; `None` when it was never asked.
    pub fn position(&self, sequence: TableId) -> Option<SequencePosition> {
        let counter = self.counters.lock().get(&sequence).cloned()?;
        let counter = counter.try_lock().ok()?;
        Some(counter.position)
    }
}

impl Sequencer {
    /// As the log has it, which may be newer than what a transaction sees; `None`: only the transaction knows it.
    fn committed(&self, sequence: &SequenceDef) -> Option<Arc<SequenceDef>> {
        self.catalog().sequence(sequence.id).cloned()
    }

    /// The next `count` numbers.
    ///
    /// # Errors
    /// `2200H` when there are not as many; the log's.
    pub async fn next_numbers(self: &Arc<Self>, sequence: &SequenceDef, count: usize) -> Result<Vec<i64>> {
        let committed = self.committed(sequence);
        let counter = self.sequence_cache.counter(committed.as_deref().unwrap_or(sequence));
        let mut counter = counter.lock().await;
        // A caller that has altered the sequence does not ask, so its definition can only be an outdated one.
        let sequence = committed.as_deref().unwrap_or(sequence);
        if std::mem::replace(&mut counter.steps, steps_of(sequence)) != steps_of(sequence) {
            counter.reserved = 0;
        }
        let mut numbers = Vec::new();
        while numbers.len() < count {
            if committed.is_some() && counter.reserved == 0 {
                self.reserve(sequence, &mut counter, count - numbers.len()).await?;
            }
            numbers.push(sequence.advance(&mut counter.position)?);
            counter.reserved = counter.reserved.saturating_sub(1);
        }
        Ok(numbers)
    }

    /// As `next_numbers`, once the lock on the sequence is granted.
    ///
    /// # Errors
    /// Also the lock's, and `42P01` if its holder has dropped the sequence.
    pub(crate) async fn lock_and_next_numbers(
        self: &Arc<Self>,
        wanted: Wanted,
        limit: Option<Duration>,
        sequence: &SequenceDef,
        count: usize,
    ) -> Result<Vec<i64>> {
        let was_committed = self.committed(sequence).is_some();
        self.locks.acquire(wanted, limit).await?;
        if was_committed && self.committed(sequence).is_none() {
            return Err(Error::new(
                SqlState::UNDEFINED_TABLE,
                format!("relation \"{}\" does not exist", sequence.name),
            ));
        }
        self.next_numbers(sequence, count).await
    }

    async fn reserve(self: &Arc<Self>, sequence: &SequenceDef, counter: &mut Counter, wanted: usize) -> Result<()> {
        let count = counter.reserves_next.max(wanted.min(RESERVED_MAX));
        let (mut position, mut reserved) = (counter.position, 0);
        while reserved < count && sequence.advance(&mut position).is_ok() {
            reserved += 1;
        }
        if reserved == 0 {
            return Err(sequence.exhausted());
        }
        self.note_position(sequence.id, position).await?;
        counter.reserved = reserved;
        counter.reserves_next = (2 * count).min(RESERVED_MAX);
        Ok(())
    }

    async fn note_position(self: &Arc<Self>, sequence: TableId, position: SequencePosition) -> Result<()> {
        self.change(vec![CatalogChange::MoveSequence { sequence, position }]).await
    }

    /// `setval`, which no rollback undoes.
    ///
    /// # Errors
    /// The log's.
    pub async fn set_number(self: &Arc<Self>, sequence: &SequenceDef, position: SequencePosition) -> Result<()> {
        let committed = self.committed(sequence);
        let counter = self.sequence_cache.counter(committed.as_deref().unwrap_or(sequence));
        let mut counter = counter.lock().await;
        if committed.is_some() {
            self.note_position(sequence.id, position).await?;
        }
        (counter.position, counter.reserved) = (position, 0);
        Ok(())
    }
}
