//! The search for rows by their identities.
//!
//! The bounds of a group narrow it only if the rows lie in some order. Two things keep its cost linear when they do not: one
//! search hashes each row at most once, and a transaction indexes the segments that it has read in vain several times over.

use super::history::{Batches, History, Run};
use super::identity::{identities, may_be_in};
use crate::delta::KeyLookup;
use crate::error::Result;
use crate::store::Core;
use crate::store::key_index::{Entry, KeyIndex};
use proto::purge::Columns;
use proto::{ChunkWrite, CommitSeq, TxnId};
use roaring::RoaringBitmap;
use segment::address::Part;
use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;
use wal::replication::identity::{Group, Identity};

/// For each identity, the addresses of all rows that have it and that no commit has removed, in order.
pub(super) type Found = HashMap<Identity, Vec<(Part, u32)>>;

const ALL_COMMITS: RangeInclusive<CommitSeq> = CommitSeq::ZERO..=CommitSeq::MAX;

impl History {
    pub(super) fn find(&self, groups: &[Group]) -> Result<Found> {
        let mut search = Search::new(self, groups);
        for run in &self.runs {
            search.within_bounds(run)?;
        }
        Ok(search.finish())
    }
}

impl Core {
    /// Searches the chunk of the write, and the transaction's own rows in it. Unless it `wants_withdrawn` rows, those that the
    /// transaction has added and removed again may be missing.
    pub(super) fn find_claimed(
        &self,
        txn: TxnId,
        write: &ChunkWrite,
        groups: &[Group],
        wants_withdrawn: bool,
    ) -> Result<Found> {
        let indexes = self.state.lock().txns.get(&txn).map(|entry| Arc::clone(&entry.key_indexes)).unwrap_or_default();
        let mut indexes = indexes.lock();
        // The groups of one write were made together, so they ignore the same columns.
        let ignored = groups.first().map(|group| group.bounds.ignored.clone()).unwrap_or_default();
        let index_key = (write.chunk, ignored.iter().copied().collect(), Vec::new());
        let index: &mut KeyIndex = indexes.entry(index_key).or_default();
        let mut candidates = HashMap::<u64, RoaringBitmap>::new();
        if !index.covered.is_empty() {
            let rows = groups.iter().flat_map(|group| &group.rows);
            let mut hashes = rows.map(|row| (*row as u64, 0u32)).collect::<Vec<_>>();
            hashes.sort_unstable();
            hashes.dedup();
            candidates = index.find(self, &hashes)?;
        }
        let mut history =
            self.history(write.chunk, Some(txn), |segment, deletes| match index.covered.contains(&segment.number) {
                _ if deletes.all().len() == segment.rows => false,
                true => candidates.contains_key(&segment.number),
                false => groups.iter().any(|group| may_be_in(&group.bounds, segment, write.layout.time)),
            })?;
        for run in history.runs.iter_mut().filter(|_| wants_withdrawn) {
            if let Run::Block(block) = run {
                *block = block.with_withdrawn_rows();
            }
        }
        let mut search = Search::new(&history, groups);
        for run in &history.runs {
            let Run::Segment(_, segment, _) = run else {
                search.within_bounds(run)?;
                continue;
            };
            let number = segment.record.number;
            if index.covered.contains(&number) {
                search.read(run, run.at(&candidates[&number])?, &ALL_COMMITS, &mut RoaringBitmap::new())?;
            } else if index.note_read(self, &segment.record, search.within_bounds(run)?) {
                let entries = run.matching(&[])?.map(|versions| -> Result<Vec<Entry>> {
                    let versions = versions?;
                    let rows = identities(&versions, &ignored)?.into_iter().zip(versions.positions);
                    Ok(rows.map(|(row, position)| (row as u64, number, position)).collect())
                });
                index.cover(self, number, entries)?;
            }
        }
        Ok(search.finish())
    }
}

struct Search<'a> {
    groups: &'a [Group],
    /// One for each group.
    keys: Vec<Option<KeyLookup>>,
    /// The columns that the groups leave out of their hashes. They differ only if a purge has begun between two groups.
    ignored: BTreeSet<&'a Columns>,
    found: Found,
}

impl<'a> Search<'a> {
    fn new(history: &History, groups: &'a [Group]) -> Search<'a> {
        let keys = groups.iter().map(|group| KeyLookup::of(&history.keys, &group.bounds.predicates)).collect();
        let found = groups.iter().flat_map(|group| &group.rows).map(|row| (*row, Vec::new())).collect();
        Search { groups, keys, ignored: groups.iter().map(|group| &group.bounds.ignored).collect(), found }
    }

    /// Goes group by group, until reading the rest of the run once is cheaper. Returns how many rows it has read in vain.
    fn within_bounds(&mut self, run: &Run) -> Result<u64> {
        let (groups, mut hashed, mut missed) = (self.groups, RoaringBitmap::new(), 0u64);
        if let Run::Block(block) = run {
            if block.withdrawn().len() == u64::from(block.len()) {
                return Ok(0);
            }
            hashed.clone_from(block.withdrawn());
        }
        for (at, Group { bounds, .. }) in groups.iter().enumerate() {
            if !run.may_have(&bounds.seqs) {
                continue;
            }
            if missed > u64::from(run.rows_count() / 2) {
                let mut rest = RoaringBitmap::new();
                rest.insert_range(0..run.rows_count());
                rest -= &hashed;
                return Ok(missed + self.read(run, run.at(&rest)?, &ALL_COMMITS, &mut hashed)?);
            }
            let rows = run.with_key(self.keys[at].as_mut())?.map_or_else(|| run.matching(&bounds.predicates), Ok)?;
            missed += self.read(run, rows, &bounds.seqs, &mut hashed)?;
        }
        Ok(missed)
    }

    /// Hashes the rows of these commits that are not `hashed` yet. Returns how many of all `rows` gave no new address.
    fn read(
        &mut self,
        run: &Run,
        rows: Batches,
        seqs: &RangeInclusive<CommitSeq>,
        hashed: &mut RoaringBitmap,
    ) -> Result<u64> {
        let (removed, mut missed) = (run.deletes().all(), 0u64);
        for versions in rows {
            let versions = versions?;
            missed += versions.positions.len() as u64;
            let versions =
                versions.filtered(|seq, row| seqs.contains(&seq) && !removed.contains(row) && !hashed.contains(row))?;
            hashed.extend(versions.positions.iter().copied());
            for ignored in &self.ignored {
                for (row, position) in identities(&versions, ignored)?.iter().zip(&versions.positions) {
                    if let Some(addresses) = self.found.get_mut(row) {
                        addresses.push(run.address(*position));
                        missed = missed.saturating_sub(1);
                    }
                }
            }
        }
        Ok(missed)
    }

    fn finish(mut self) -> Found {
        for addresses in self.found.values_mut() {
            addresses.sort_unstable();
            addresses.dedup();
        }
        self.found
    }
}
