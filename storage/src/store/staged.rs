//! What an open transaction has staged in one chunk.
//!
//! Its rows form a delta of their own, whose small blocks are merged, and its removals are also kept as one set. So a search for
//! a key or an address stays quick in a transaction of very many statements.

use super::state::{StagedRemoval, StagedWrite};
use crate::deletes::{Part, RowSet};
use crate::delta::{Delta, DeltaBlock, DeltaRows, DeltaWrite};
use crate::log::Lsn;
use proto::{ChunkLayout, CommitSeq, SubTxn};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct StagedChunk {
    /// Rows that are not in the log yet. They hold their keys, but have no address, and nobody reads them.
    arriving: Vec<StagedWrite>,
    /// The other rows, with commit sequence 0. Removals are not applied to them before the commit.
    delta: Delta,
    /// One for each write in `delta`.
    logged: Vec<LoggedWrite>,
    removals: Vec<StagedRemoval>,
    /// The union of `removals`.
    removed: Arc<RowSet>,
    /// Nothing here belongs to a later subtransaction.
    sub_max: Option<SubTxn>,
}

struct LoggedWrite {
    sub: SubTxn,
    part: Part,
    rows_count: u32,
    /// Shared by consecutive writes.
    layout: Arc<ChunkLayout>,
}

/// The rows of one write that its transaction has not removed again.
pub(super) struct RemainingRows {
    pub(super) layout: Arc<ChunkLayout>,
    pub(super) rows: Arc<DeltaRows>,
    pub(super) positions: Vec<u32>,
}

impl StagedChunk {
    pub(super) fn add_write(&mut self, write: StagedWrite) {
        self.sub_max = self.sub_max.max(Some(write.sub));
        self.arriving.push(write);
    }

    /// Rows that were added are in the log now, and have this address.
    pub(super) fn set_logged(&mut self, rows: &Arc<DeltaRows>, part: Part) {
        let at = self.arriving.iter().position(|write| Arc::ptr_eq(&write.rows, rows));
        let StagedWrite { sub, layout, rows, .. } =
            self.arriving.remove(at.expect("nothing is discarded during a stage"));
        let same = self.logged.last().map(|last| Arc::clone(&last.layout)).filter(|last| **last == layout);
        let layout = same.unwrap_or_else(|| Arc::new(layout));
        self.logged.push(LoggedWrite { sub, part, rows_count: rows.batch.num_rows() as u32, layout });
        let write = DeltaWrite { part, seq: CommitSeq::ZERO, first_lsn: Lsn(0), commit_lsn: Lsn(0) };
        self.delta.push(DeltaBlock::new(rows, write));
    }

    pub(super) fn add_removal(&mut self, staged: StagedRemoval) {
        self.sub_max = self.sub_max.max(Some(staged.sub));
        add_to(Arc::make_mut(&mut self.removed), &staged);
        self.removals.push(staged);
    }

    pub(super) fn take_removals(&mut self) -> Vec<StagedRemoval> {
        self.removed = Arc::default();
        std::mem::take(&mut self.removals)
    }

    /// Forgets what was staged under these numbers.
    pub(super) fn discard(&mut self, subs: &Range<SubTxn>) {
        if self.sub_max < Some(subs.start) {
            return;
        }
        self.arriving.retain(|write| !subs.contains(&write.sub));
        let gone = self.logged.extract_if(.., |write| subs.contains(&write.sub)).map(|write| write.part);
        self.delta.forget(&gone.collect::<BTreeSet<_>>());
        if self.removals.extract_if(.., |staged| subs.contains(&staged.sub)).count() > 0 {
            self.removed = Arc::new(union(self.removals.iter()));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.arriving.is_empty() && self.logged.is_empty() && self.removals.is_empty()
    }

    /// What it takes in memory.
    pub(super) fn bytes(&self) -> usize {
        self.rows_bytes() + self.removals.iter().map(|staged| staged.removal.bytes).sum::<usize>()
    }

    pub(super) fn rows_bytes(&self) -> usize {
        self.delta.bytes() + self.arriving().map(|rows| rows.bytes).sum::<usize>()
    }

    pub(super) fn arriving(&self) -> impl Iterator<Item = &Arc<DeltaRows>> {
        self.arriving.iter().map(|write| &write.rows)
    }

    pub(super) fn blocks(&self) -> &[DeltaBlock] {
        self.delta.blocks()
    }

    /// That of the last write; `None` if there are only removals.
    pub(super) fn layout(&self) -> Option<&ChunkLayout> {
        self.logged.last().map(|write| &*write.layout)
    }

    /// How many rows a write has; `None` if it is not one of these.
    pub(super) fn rows_of(&self, part: Part) -> Option<u64> {
        self.delta.find(part).map(|(_, _, rows)| rows.len() as u64)
    }

    pub(super) fn removals(&self) -> &[StagedRemoval] {
        &self.removals
    }

    pub(super) fn removed(&self) -> &RowSet {
        &self.removed
    }

    pub(super) fn removes(&self, part: Part, row: u32) -> bool {
        self.removed.get(&part).is_some_and(|rows| rows.contains(row))
    }

    /// The rows that are hidden from a reader of the subtransactions before `until`: those that they have removed, and those
    /// that later ones have added.
    pub(super) fn hidden(&self, until: SubTxn) -> Arc<RowSet> {
        if self.sub_max < Some(until) {
            return Arc::clone(&self.removed);
        }
        let mut hidden = union(self.removals.iter().filter(|staged| staged.sub < until));
        for write in self.logged.iter().filter(|write| write.sub >= until) {
            hidden.entry(write.part).or_default().insert_range(0..write.rows_count);
        }
        Arc::new(hidden)
    }

    /// Write by write, without those that have no row left.
    pub(super) fn remaining(&self) -> Vec<RemainingRows> {
        let logged = self.logged.iter().filter_map(|write| {
            let (block, _, range) = self.delta.find(write.part)?;
            let positions = range.clone().filter(|at| !self.removes(write.part, at - range.start)).collect();
            Some(RemainingRows { layout: Arc::clone(&write.layout), rows: Arc::clone(&block.rows), positions })
        });
        let arriving = self.arriving.iter().map(|write| RemainingRows {
            layout: Arc::new(write.layout.clone()),
            rows: Arc::clone(&write.rows),
            positions: (0..write.rows.batch.num_rows() as u32).collect(),
        });
        logged.chain(arriving).filter(|write| !write.positions.is_empty()).collect()
    }
}

fn add_to(set: &mut RowSet, staged: &StagedRemoval) {
    for (part, rows) in &staged.removal.parts {
        *set.entry(*part).or_default() |= rows;
    }
}

fn union<'a>(removals: impl Iterator<Item = &'a StagedRemoval>) -> RowSet {
    let mut set = RowSet::new();
    removals.for_each(|staged| add_to(&mut set, staged));
    set
}
