//! Whether rows may be added: none has the key of a row that is there, or that an open transaction may make be there.
//!
//! `key_search` finds rows with the same keys without a lock. They are judged under the state lock, once no segment is left to
//! search, and the new rows are registered before it is given up.
//!
//! What rows a key can collide with:
//! - rows of the same write and of the same transaction: a violation, unless the transaction removes them,
//! - committed rows: the same; when another open transaction removes one, wait for its end,
//! - rows of another open transaction: wait for its end, even if it has removed them, since it may roll that back.

use super::key_search::Probe;
use crate::delta::{DeltaBlock, NO_ROWS};
use crate::error::{Result, StorageError};
use crate::redo::Removal;
use crate::store::Core;
use crate::store::conflicts::{Busy, Staging};
use crate::store::staged::StagedChunk;
use crate::store::state::{StagedWrite, State, Txn};
use proto::TxnId;
use segment::address::Part;
use std::cell::Cell;

impl Core {
    /// `None`: no key stands in the way. The probes are current.
    pub(in crate::store) fn keys_busy(
        &self,
        state: &State,
        txn: TxnId,
        staging: &mut Staging,
        probes: &[Probe],
    ) -> Result<Option<Busy>> {
        let mut of_chunks = foldhash::HashMap::<_, Vec<&Removal>>::default();
        for (chunk, removal) in &staging.removals {
            of_chunks.entry(*chunk).or_default().push(removal);
        }
        staging.keeps_keys = true;
        for probe in probes {
            let (_, write) = &staging.writes[probe.write];
            let removals = of_chunks.get(&write.chunk).map_or(&[][..], Vec::as_slice);
            let look = Look { state, txn, removals, write, probe, kept_count: Cell::new(0) };
            if let Some(busy) = look.staged()? {
                return Ok(Some(busy));
            }
            if let Some(busy) = look.committed()? {
                return Ok(Some(busy));
            }
            staging.keeps_keys &= look.kept_count.get() == write.rows.len();
        }
        Ok(None)
    }
}

/// One key of one write, against all other rows.
struct Look<'a> {
    state: &'a State,
    txn: TxnId,
    /// What the same call removes from the write's chunk.
    removals: &'a [&'a Removal],
    write: &'a StagedWrite,
    probe: &'a Probe,
    /// The new rows that have this key from a row that the same call removes.
    kept_count: Cell<usize>,
}

impl Look<'_> {
    /// Against rows that open transactions add.
    fn staged(&self) -> Result<Option<Busy>> {
        for (id, entry) in &self.probe.rivals(self.state, self.write)? {
            let Some(staged) = entry.staged.get(&self.write.chunk) else { continue };
            let logged = staged.blocks().iter().map(|block| (&block.rows, Some(block)));
            for (rows, block) in logged.chain(staged.arriving().map(|rows| (rows, None))) {
                let skipped = block.filter(|_| *id == self.txn).map_or(&*NO_ROWS, DeltaBlock::withdrawn);
                for (row, old) in self.probe.matches_except(self.write, rows, skipped)? {
                    if let Some(busy) = self.pending(*id, staged, row, block.map(|block| block.address(old)))? {
                        return Ok(Some(busy));
                    }
                }
            }
            for (part, matches) in self.probe.hits.iter().filter(|(part, _)| staged.rows_of(*part).is_some()) {
                for (row, old) in matches {
                    if let Some(busy) = self.pending(*id, staged, *row, Some((*part, *old)))? {
                        return Ok(Some(busy));
                    }
                }
            }
        }
        Ok(None)
    }

    /// A row of an open transaction with the key of a new one.
    fn pending(
        &self,
        owner: TxnId,
        staged: &StagedChunk,
        row: u32,
        address: Option<(Part, u32)>,
    ) -> Result<Option<Busy>> {
        match address {
            Some((part, old)) if owner != self.txn && staged.has_dropped(part, old) => Ok(None),
            _ if owner != self.txn => Ok(Some(self.busy(owner))),
            Some((part, old)) if staged.removes(part, old) || self.removed_now(part, old) => Ok(None),
            _ => Err(self.violation(row)),
        }
    }

    /// Against committed rows, of the delta and of segments.
    fn committed(&self) -> Result<Option<Busy>> {
        let Some(chunk) = self.state.chunks.get(&self.write.chunk) else { return Ok(None) };
        for block in chunk.delta.blocks_to_search(self.probe.arrival()) {
            for (row, old) in self.probe.matches_except(self.write, &block.rows, block.deletes().all())? {
                let (part, old) = block.address(old);
                if let Some(busy) = self.standing(row, part, old)? {
                    return Ok(Some(busy));
                }
            }
        }
        for (part, matches) in self.probe.hits.iter().filter(|(part, _)| chunk.rows_of(*part).is_some()) {
            let removed = chunk.deletes.get(part);
            for (row, old) in
                matches.iter().filter(|(_, old)| !removed.is_some_and(|removed| removed.all().contains(*old)))
            {
                if let Some(busy) = self.standing(*row, *part, *old)? {
                    return Ok(Some(busy));
                }
            }
        }
        Ok(None)
    }

    /// A committed row with the key of a new one, which no committed transaction removed.
    fn standing(&self, row: u32, part: Part, old: u32) -> Result<Option<Busy>> {
        if self.removed_now(part, old) {
            return Ok(None);
        }
        let near = self.state.txns.near_rows(self.write.chunk, part, [old]);
        let mut removers = near.iter().filter(|(_, entry)| self.removed_by(entry, part, old));
        match removers.next() {
            Some((id, _)) if *id == self.txn => Ok(None),
            Some((id, _)) => Ok(Some(self.busy(*id))),
            None => Err(self.violation(row)),
        }
    }

    fn removed_by(&self, entry: &Txn, part: Part, row: u32) -> bool {
        entry.staged.get(&self.write.chunk).is_some_and(|staged| staged.removes(part, row))
    }

    /// By the same `stage` call. The row has the key of a new one.
    fn removed_now(&self, part: Part, row: u32) -> bool {
        let is_removed = self.removals.iter().any(|removal| removal.contains(part, row));
        self.kept_count.update(|count| count + usize::from(is_removed));
        is_removed
    }

    fn busy(&self, holder: TxnId) -> Busy {
        Busy { chunk: self.write.chunk, holder: Some(holder) }
    }

    fn violation(&self, row: u32) -> StorageError {
        self.probe.violation(row)
    }
}
