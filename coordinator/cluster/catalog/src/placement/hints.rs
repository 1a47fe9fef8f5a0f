//! Which node keeps hints for a chunk: a second copy of the commits that only one replica has.
//!
//! Invariants
//! - Hints that are listed have every commit on their chunk since they began. A commit without its hints ends them.
//! - They are listed only while one replica is in sync, and they can complete another. Then they become garbage.

use crate::{CatalogChange, CatalogState, ChunkKey, HintPlace, Hints, ReplicaChange};
use definitions::{ChunkDef, Replica, ReplicaState};
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, NodeName, Result};
use std::sync::Arc;

impl HintPlace {
    /// To their node, hints are replicas like any others.
    pub fn replicas(&self) -> [Replica; 2] {
        self.chunks.ids().map(|id| Replica::new(self.node.clone(), id))
    }

    /// The commit with this change is the first whose hints are here.
    pub fn begin(&self, chunk: ChunkKey) -> CatalogChange {
        CatalogChange::ChangeReplica {
            chunk,
            replica: self.chunks.rows,
            change: ReplicaChange::BeginHints(self.clone()),
        }
    }
}

impl Hints {
    /// Whether they have all the commits that the replica lacks.
    pub fn complete(&self, replica: &Replica) -> bool {
        replica.state > ReplicaState::EMPTY && replica.state >= ReplicaState::Behind { after: self.after }
    }

    pub fn end(&self) -> CatalogChange {
        CatalogChange::ChangeReplica {
            chunk: self.chunk,
            replica: self.place.chunks.rows,
            change: ReplicaChange::EndHints,
        }
    }
}

impl CatalogState {
    pub fn hints(&self, chunk: ChunkId) -> Option<&Hints> {
        self.hints.get(&chunk)
    }

    pub fn all_hints(&self) -> impl Iterator<Item = &Hints> {
        self.hints.values()
    }

    /// The chunks whose hints have begun or ended since the older catalog.
    pub fn changed_hints(&self, older: &CatalogState) -> Vec<ChunkId> {
        self.hints.differences(&older.hints).into_iter().map(|(id, ..)| *id).collect()
    }

    /// The chunks whose hints are on this node.
    pub fn hinted_on(&self, node: &NodeName) -> impl Iterator<Item = &Arc<ChunkDef>> {
        self.all_hints().filter(move |hints| hints.place.node == *node).filter_map(|hints| self.chunk(hints.chunk))
    }

    pub(crate) fn begin_hints(&mut self, chunk: ChunkKey, place: &HintPlace) -> Result<()> {
        self.node(&place.node)?;
        self.replica_ids_taken(&place.replicas());
        let hints = Hints { chunk, place: place.clone(), after: CommitSeq(self.seq.0 - 1) };
        if let Some(former) = self.hints.insert(chunk.id, hints) {
            self.add_garbage(&former.place.replicas());
        }
        Ok(())
    }

    pub(crate) fn end_hints(&mut self, ends: impl Fn(&CatalogState, &Hints) -> bool) {
        self.end_hints_of(Vec::from_iter(self.hints.keys().copied()), ends);
    }

    pub(crate) fn end_hints_of(
        &mut self,
        chunks: impl IntoIterator<Item = ChunkId>,
        ends: impl Fn(&CatalogState, &Hints) -> bool,
    ) {
        for chunk in chunks {
            if self.hints(chunk).is_some_and(|hints| ends(self, hints))
                && let Some(hints) = self.hints.remove(&chunk)
            {
                self.add_garbage(&hints.place.replicas());
            }
        }
    }

    /// After a commit. The hints that the catalog had `before` it were useful, and stay so unless they or their chunks have changed.
    pub(crate) fn end_useless_hints(&mut self, before: Option<&CatalogState>) {
        let changed: Vec<ChunkId> = match before {
            None => self.hints.keys().copied().collect(),
            Some(before) => {
                let chunks = self.changed_chunks(before).into_iter().filter_map(|(old, _)| Some(old?.id));
                chunks.chain(self.changed_hints(before)).collect()
            }
        };
        self.end_hints_of(changed, |catalog, hints| {
            let is_useful = catalog.chunk(hints.chunk).is_some_and(|chunk| {
                chunk.in_sync().count() == 1 && chunk.replicas.iter().any(|replica| hints.complete(replica))
            });
            !is_useful && !Bug::HintsNeverEnded.is_on()
        });
    }
}
