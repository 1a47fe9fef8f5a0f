//! Earlier versions of the catalog. Few are kept whole, because a version takes several times the memory of its changes. The
//! others are made again from the changes.

use crate::temporary::is_temporary;
use crate::{CatalogChange, CatalogState, ChunkMove, TierChange};
use definitions::{ChunkDef, Replica};
use proto::{ChunkId, CommitSeq, Error, Positions, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A whole version is kept after so many changes.
const REPLAYED_MAX: usize = 128;

pub struct Versions {
    /// Ascending, and never empty.
    whole: VecDeque<Arc<CatalogState>>,
    /// All that follow the first of those.
    commits: VecDeque<Commit>,
    newest: Arc<CatalogState>,
    /// Of all commits so far.
    changes_count: usize,
}

struct Commit {
    seq: CommitSeq,
    changes: Arc<[CatalogChange]>,
    changes_before: usize,
    /// The chunks whose replicas it has changed, as it left them.
    placed: Vec<Arc<ChunkDef>>,
    /// The tables whose owner or row security it has changed.
    secured: Vec<TableId>,
}

/// What it takes to make one version, which is then done without a lock.
pub struct PastCatalog {
    base: Arc<CatalogState>,
    commits: Vec<(CommitSeq, Arc<[CatalogChange]>)>,
    placed_since: BTreeMap<ChunkId, Arc<ChunkDef>>,
    secured_since: BTreeSet<TableId>,
}

/// Every state of the catalog from one snapshot to a later one, with its time. Backups store it: a field may be added, never changed.
#[derive(Serialize, Deserialize)]
pub struct Period {
    /// The snapshot with which it begins.
    pub after: CommitSeq,
    /// Times in microseconds, with the later snapshot that was the newest from then on; ascending in both.
    pub moments: Vec<(i64, CommitSeq)>,
    pub positions: Positions,
    /// No newer than `after`.
    base: Arc<CatalogState>,
    commits: Vec<(CommitSeq, Arc<[CatalogChange]>)>,
}

impl Versions {
    pub fn new(first: &Arc<CatalogState>) -> Versions {
        Versions {
            whole: [Arc::clone(first)].into(),
            commits: VecDeque::new(),
            newest: Arc::clone(first),
            changes_count: 0,
        }
    }

    pub fn newest(&self) -> &Arc<CatalogState> {
        &self.newest
    }

    /// Adds the version that the changes have made of the newest one.
    pub fn push(&mut self, catalog: &Arc<CatalogState>, changes: Arc<[CatalogChange]>) {
        self.newest = Arc::clone(catalog);
        self.note(changes);
    }

    /// The same, if that version is not at hand.
    ///
    /// # Errors
    /// As [`CatalogState::replay`].
    pub fn replay(&mut self, seq: CommitSeq, changes: Arc<[CatalogChange]>) -> Result<()> {
        Arc::make_mut(&mut self.newest).replay(seq, &changes)?;
        self.note(changes);
        Ok(())
    }

    fn note(&mut self, changes: Arc<[CatalogChange]>) {
        let (mut placed, mut secured, changes_before) = (Vec::new(), Vec::new(), self.changes_count);
        for change in changes.iter() {
            match change {
                CatalogChange::ChangeReplica { chunk, .. }
                | CatalogChange::Tier(TierChange::Chunk(chunk, ChunkMove::Revive { .. })) => {
                    placed.extend(self.newest.chunk(*chunk).cloned())
                }
                CatalogChange::SetOwner { relation: table, .. } | CatalogChange::SetRowSecurity { table, .. } => {
                    secured.push(*table)
                }
                _ => {}
            }
        }
        self.changes_count += changes.len();
        self.commits.push_back(Commit { seq: self.newest.seq, changes, changes_before, placed, secured });
        if self.changes_count / REPLAYED_MAX > changes_before / REPLAYED_MAX {
            self.whole.push_back(Arc::clone(&self.newest));
        }
    }

    /// No version for an older snapshot will be asked for.
    pub fn forget_before(&mut self, snapshot: CommitSeq) {
        if self.newest.seq <= snapshot && !self.commits.is_empty() {
            *self = Versions::new(&self.newest);
        }
        while self.whole.get(1).is_some_and(|next| next.seq <= snapshot) {
            self.whole.pop_front();
            self.commits.drain(..self.first_after(self.whole[0].seq));
        }
    }

    /// How many commits follow the snapshot, and how many changes they have.
    pub fn counts_after(&self, snapshot: CommitSeq) -> (usize, usize) {
        let first = self.first_after(snapshot);
        (
            self.commits.len() - first,
            self.commits.get(first).map_or(0, |first| self.changes_count - first.changes_before),
        )
    }

    /// The version with exactly the commits that the snapshot shows.
    pub fn at(&self, snapshot: CommitSeq) -> PastCatalog {
        let base =
            self.whole.iter().chain([&self.newest]).rfind(|whole| whole.seq <= snapshot).unwrap_or(&self.whole[0]);
        let later = self.commits.range(self.first_after(snapshot)..);
        PastCatalog {
            base: Arc::clone(base),
            commits: self.commits_between(base.seq, snapshot).collect(),
            placed_since: self.placed_after(snapshot),
            secured_since: later.flat_map(|commit| &commit.secured).copied().collect(),
        }
    }

    /// `None` if the version of `after` has been forgotten.
    pub fn period(
        &self,
        after: CommitSeq,
        until: CommitSeq,
        moments: Vec<(i64, CommitSeq)>,
        positions: Positions,
    ) -> Option<Period> {
        let base = Arc::clone(self.whole.iter().rfind(|whole| whole.seq <= after)?);
        let commits = self.commits_between(base.seq, until).collect();
        Some(Period { after, moments, positions, base, commits })
    }

    /// The commits that the second snapshot shows and the first does not.
    pub fn commits_between(
        &self,
        after: CommitSeq,
        until: CommitSeq,
    ) -> impl Iterator<Item = (CommitSeq, Arc<[CatalogChange]>)> {
        let commits = self.commits.range(self.first_after(after)..).take_while(move |commit| commit.seq <= until);
        commits.map(|commit| (commit.seq, Arc::clone(&commit.changes)))
    }

    /// The chunks whose replicas have changed after the snapshot, as the last such change left them.
    pub fn placed_after(&self, snapshot: CommitSeq) -> BTreeMap<ChunkId, Arc<ChunkDef>> {
        let (later, mut placed) = (self.commits.range(self.first_after(snapshot)..), BTreeMap::new());
        placed.extend(later.flat_map(|commit| &commit.placed).map(|chunk| (chunk.id, Arc::clone(chunk))));
        placed
    }

    fn first_after(&self, seq: CommitSeq) -> usize {
        self.commits.partition_point(|commit| commit.seq <= seq)
    }
}

impl PastCatalog {
    /// Chunks that have been dropped since get the replicas that they had last, because no others are kept for the history.
    /// Nothing is kept of temporary tables.
    ///
    /// # Errors
    /// 72000 if a node would be asked for a dropped chunk of a deleted node with its name. It would show that as empty.
    pub fn build(self, today: &CatalogState) -> Result<Arc<CatalogState>> {
        let mut then = Arc::unwrap_or_clone(self.base);
        self.commits.iter().try_for_each(|(seq, changes)| then.replay(*seq, changes))?;
        then.secured_since = self.secured_since;
        for changed in today.changed_chunks(&then) {
            let (Some(chunk), None) = changed else { continue };
            if then.table_by_id(chunk.table).is_some_and(|table| !is_temporary(&table.schema)) {
                let last = self.placed_since.get(&chunk.id).unwrap_or(&chunk);
                then.replace_chunk(chunk.with(today.remaining_replicas(last)?));
            } else if then.chunks.remove(&chunk.table).is_some() {
                // One that something depends on stays, without rows.
                let _ = then.apply(&CatalogChange::DropTable(chunk.table));
            }
        }
        Ok(Arc::new(then))
    }
}

impl Period {
    /// Its commits that have changed the catalog.
    pub fn commits(&self) -> impl Iterator<Item = &(CommitSeq, Arc<[CatalogChange]>)> {
        self.commits.iter().filter(|(seq, _)| *seq > self.after)
    }

    /// The snapshot that was the newest at this time.
    pub fn snapshot_at(&self, time_us: i64) -> CommitSeq {
        let earlier = &self.moments[..self.moments.partition_point(|(since_us, _)| *since_us <= time_us)];
        earlier.last().map_or(self.after, |(_, snapshot)| *snapshot)
    }

    /// The version with exactly the commits that the snapshot shows.
    ///
    /// # Errors
    /// As [`CatalogState::replay`].
    pub fn catalog_at(&self, snapshot: CommitSeq) -> Result<CatalogState> {
        let mut then = CatalogState::clone(&self.base);
        let mut shown = self.commits.iter().take_while(|(seq, _)| *seq <= snapshot);
        shown.try_for_each(|(seq, changes)| then.replay(*seq, changes))?;
        Ok(then)
    }

    /// The chunks that its commits have dropped, with the replicas that they had last. Those of temporary tables are left out,
    /// because the nodes do not keep them.
    ///
    /// # Errors
    /// As [`CatalogState::replay`].
    pub fn dropped_chunks(&self) -> Result<Vec<Arc<ChunkDef>>> {
        let (mut catalog, mut dropped) = (self.catalog_at(self.after)?, Vec::new());
        for (seq, changes) in self.commits() {
            let before = catalog.clone();
            catalog.replay(*seq, changes)?;
            for changed in catalog.changed_chunks(&before) {
                let (Some(chunk), None) = changed else { continue };
                if before.table_by_id(chunk.table).is_some_and(|table| !is_temporary(&table.schema)) {
                    dropped.push(chunk);
                }
            }
        }
        Ok(dropped)
    }
}

impl CatalogState {
    /// If all their nodes have been deleted, the replicas stay listed, and only a read of this chunk fails.
    ///
    /// # Errors
    /// As [`PastCatalog::build`].
    pub fn remaining_replicas(&self, dropped: &ChunkDef) -> Result<Vec<Replica>> {
        let (kept, lost): (Vec<_>, Vec<_>) = dropped.in_sync().cloned().partition(|replica| self.is_garbage(replica));
        match lost.iter().find(|replica| self.node(&replica.node).is_ok()) {
            _ if !kept.is_empty() => Ok(kept),
            None => Ok(lost),
            Some(replica) => Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old")
                .detail(format!("Data node \"{}\" no longer has the chunks of that time.", replica.node))),
        }
    }

    /// As `apply_commit`, without the copies that let it be taken back.
    ///
    /// # Errors
    /// As `apply`. The state is of no use afterwards.
    pub fn replay(&mut self, seq: CommitSeq, changes: &[CatalogChange]) -> Result<()> {
        let is_new_with_rows = |change: &CatalogChange| matches!(change, CatalogChange::AddChunk(chunk) if self.table_by_id(chunk.table).is_none());
        let rewrites = changes.iter().any(is_new_with_rows);
        let before = (!self.hints.is_empty()).then(|| self.clone());
        self.seq = self.seq.max(seq);
        changes.iter().try_for_each(|change| self.apply(change))?;
        if rewrites {
            self.rewritten = self.seq;
        }
        self.end_useless_hints(before.as_ref());
        Ok(())
    }

    /// Of a catalog of the past: whether the table has got another owner or other row security since.
    pub fn is_secured_since(&self, table: TableId) -> bool {
        self.secured_since.contains(&table)
    }
}
