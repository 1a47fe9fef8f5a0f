//! Numbers that sequences give. The coordinator that leads hands them out from memory, and notes in the log up to where it may
//! have come before it does: the next leader goes on behind, so that some are left out, as after a crash of PostgreSQL.
//!
//! A sequence that only an open transaction knows needs no note: its commit carries how far it came.

use crate::txn::Sequencer;
use catalog::{CatalogChange, SequenceDef, SequencePosition};
use parking_lot::Mutex;
use proto::{Result, TableId};
use std::collections::HashMap;
use std::sync::Arc;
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
    /// So many more may be given before the log has to know.
    reserved: usize,
    reserves_next: usize,
}

impl Counter {
    /// Gives a number that is reserved, or needs not to be. `None`: none is left.
    fn take(&mut self, sequence: &SequenceDef) -> Option<i64> {
        let last = sequence.following(self.position)?;
        self.position = SequencePosition { last, is_called: true };
        self.reserved = self.reserved.saturating_sub(1);
        Some(last)
    }
}

impl SequenceCache {
    /// Sequences go on where the catalog says.
    pub(crate) fn reset(&self) {
        self.counters.lock().clear();
    }

    fn counter(&self, sequence: &SequenceDef) -> Arc<AsyncMutex<Counter>> {
        let fresh = || Counter { position: sequence.position, reserved: 0, reserves_next: RESERVED_MIN };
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
        let mut numbers = Vec::new();
        while numbers.len() < count {
            if committed.is_some() && counter.reserved == 0 {
                self.reserve(sequence, &mut counter, count - numbers.len()).await?;
            }
            numbers.push(counter.take(sequence).ok_or_else(|| sequence.exhausted())?);
        }
        Ok(numbers)
    }

    async fn reserve(self: &Arc<Self>, sequence: &SequenceDef, counter: &mut Counter, wanted: usize) -> Result<()> {
        let count = counter.reserves_next.max(wanted.min(RESERVED_MAX));
        let (mut position, mut reserved) = (counter.position, 0);
        while reserved < count
            && let Some(last) = sequence.following(position)
        {
            position = SequencePosition { last, is_called: true };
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
