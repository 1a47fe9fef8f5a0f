//! Chunks that do not exist yet. The first transaction that needs one makes it here; others that need the same one
//! before it is committed share it. The commit of any of them publishes it; when all abort, it is forgotten. So is one that
//! can take no rows any more: it is planned again, and the commits of those who have written to it fail.

use catalog::{CatalogState, ChunkIndex, Placement};
use cluster::errors::replicas_changed;
use cluster::placement::{Site, plan_chunk};
use definitions::ChunkDef;
use parking_lot::Mutex;
use proto::{ChunkId, ReplicaId, Result, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

pub(crate) struct NewChunks {
    state: Mutex<State>,
    next_replica: AtomicU32,
}

struct State {
    next: u32,
    tables: BTreeMap<TableId, Pending>,
}

#[derive(Default)]
struct Pending {
    index: ChunkIndex,
    /// How many transactions use it.
    users: BTreeMap<ChunkId, usize>,
}

impl NewChunks {
    pub(crate) fn new(catalog: &CatalogState) -> NewChunks {
        let state = Mutex::new(State { next: catalog.next_chunk(), tables: BTreeMap::new() });
        NewChunks { state, next_replica: AtomicU32::new(catalog.next_replica()) }
    }

    /// No lower ids are given from now on.
    pub(crate) fn skip_to(&self, next_chunk: u32, next_replica: u32) {
        let mut state = self.state.lock();
        state.next = state.next.max(next_chunk);
        self.next_replica.fetch_max(next_replica, Ordering::Relaxed);
    }

    /// Those of the next chunk and of the next further replica.
    pub(crate) fn next_ids(&self) -> (u32, u32) {
        (self.state.lock().next, self.next_replica.load(Ordering::Relaxed))
    }

    /// For a replica that is not the first of its chunk.
    pub(crate) fn replica_id(&self) -> ReplicaId {
        ReplicaId(self.next_replica.fetch_add(1, Ordering::Relaxed))
    }

    /// The chunk for the site: another transaction's, or a new one. `newest` is called under the lock and must show
    /// every chunk that `published` was told of.
    pub(crate) fn open(&self, site: &Site<'_>, newest: impl FnOnce() -> Arc<CatalogState>) -> Result<Arc<ChunkDef>> {
        let mut state = self.state.lock();
        let newest = newest();
        let id = ChunkId(state.next);
        // The transaction's catalog may be older than the removal of a node.
        let nodes = site.placement.nodes.iter().filter(|node| newest.node(node).is_ok()).cloned().collect::<Vec<_>>();
        if nodes.is_empty() && !site.placement.nodes.is_empty() {
            return Err(replicas_changed());
        }
        // A replica on a node that is down serves only to get hints, and those need a second node that is up.
        let has_hints = newest.nodes().filter(|node| (site.is_up)(&node.name)).nth(1).is_some();
        let placement = Placement { nodes, factor: if has_hints { site.placement.factor } else { 1 } };
        let site = &Site { placement: &placement, ..*site };
        let shared = state.tables.get(&site.table.id).and_then(|pending| pending.index.find(site.time, site.slot));
        if let Some(unusable) = shared.filter(|chunk| !is_usable(chunk, site, &newest)).map(|chunk| chunk.id) {
            state.forget(site.table.id, unusable);
        }
        let pending = state.tables.entry(site.table.id).or_default();
        if let Some(chunk) = pending.index.find(site.time, site.slot).cloned() {
            *pending.users.entry(chunk.id).or_default() += 1;
            return Ok(chunk);
        }
        let existing = newest.chunks(site.table.id);
        if let Some(chunk) = existing.find(site.time, site.slot) {
            return Ok(Arc::clone(chunk));
        }
        let chunk = Arc::new(plan_chunk(site, id, &[&pending.index, existing], || self.replica_id())?);
        pending.index.insert(Arc::clone(&chunk));
        pending.users.insert(id, 1);
        state.next += 1;
        Ok(chunk)
    }

    /// For a chunk that only one transaction knows.
    pub(crate) fn chunk_id(&self) -> ChunkId {
        let mut state = self.state.lock();
        state.next += 1;
        ChunkId(state.next - 1)
    }

    /// Whether it was neither committed nor given up.
    pub(crate) fn is_pending(&self, chunk: &ChunkDef) -> bool {
        let state = self.state.lock();
        state.tables.get(&chunk.table).is_some_and(|pending| pending.index.contains(chunk))
    }

    /// The catalog has these now.
    pub(crate) fn published(&self, chunks: impl Iterator<Item = (TableId, ChunkId)>) {
        let mut state = self.state.lock();
        chunks.for_each(|(table, chunk)| state.forget(table, chunk));
    }

    /// One transaction less uses them.
    pub(crate) fn release(&self, chunks: &[(TableId, ChunkId)]) {
        let mut state = self.state.lock();
        for (table, chunk) in chunks {
            let Some(pending) = state.tables.get_mut(table) else { continue };
            let Some(users) = pending.users.get_mut(chunk) else { continue };
            *users -= 1;
            if *users == 0 {
                state.forget(*table, *chunk);
            }
        }
        state.tables.retain(|_, pending| !pending.index.is_empty());
    }
}

impl State {
    fn forget(&mut self, table: TableId, chunk: ChunkId) {
        let Some(pending) = self.tables.get_mut(&table) else { return };
        pending.index.remove(chunk);
        pending.users.remove(&chunk);
        if pending.index.is_empty() {
            self.tables.remove(&table);
        }
    }
}

/// Whether a chunk that is not committed yet could be, and has a node that is up if any of the table's is.
fn is_usable(chunk: &ChunkDef, site: &Site<'_>, newest: &CatalogState) -> bool {
    let is_reachable = chunk.nodes().any(site.is_up) || !site.placement.nodes.iter().any(site.is_up);
    is_reachable
        && chunk.nodes().all(|node| newest.node(node).is_ok())
        && newest.chunks(chunk.table).conflict(chunk).is_none()
}
