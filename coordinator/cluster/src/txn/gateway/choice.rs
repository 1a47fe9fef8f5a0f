//! Which replica of each chunk a statement reads: the first that is in sync, sound and up, and that has the rows of the
//! statement's own transaction. The order of a chunk's replicas outlasts failures, so that a node that is back gets its share
//! of the load again, and the rows of one device are read on one node.

use crate::txn::leader::commit_request::Touched;
use crate::txn::{Cluster, Transaction};
use catalog::{CatalogState, ChunkKey};
use definitions::{ChunkDef, Replica};
use proto::{NodeName, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use storage::failpoint::has_bug;

pub struct ReplicaChoice {
    cluster: Arc<Cluster>,
    /// No older than the statement's snapshot. Any replica that is in sync there has that snapshot, too.
    catalog: Arc<CatalogState>,
    touched: Arc<Touched>,
    left_out: Vec<NodeName>,
    has_alternatives: AtomicBool,
}

impl Transaction {
    /// For a statement at the transaction's snapshot.
    ///
    /// # Errors
    /// When no replica of some chunk has the transaction's own rows any more.
    pub async fn replica_choice(&mut self) -> Result<ReplicaChoice> {
        self.follow_replicas().await?;
        Ok(ReplicaChoice {
            cluster: Arc::clone(&self.cluster),
            catalog: Arc::clone(&self.followed),
            touched: Arc::clone(&self.touched),
            left_out: self.staging.left_out().keys().cloned().collect(),
            has_alternatives: AtomicBool::new(false),
        })
    }
}

impl ReplicaChoice {
    /// The chunks, each preferring the replica to read as the nodes are now. Knowing the catalog that they are `listed_in` may save
    /// looking them up.
    pub fn apply(&self, listed_in: Option<&Arc<CatalogState>>, chunks: &mut Arc<Vec<Arc<ChunkDef>>>) {
        let is_newest = listed_in.is_some_and(|catalog| Arc::ptr_eq(catalog, &self.catalog));
        for at in 0..chunks.len() {
            let chunk = &chunks[at];
            let listed = if is_newest { chunk } else { self.catalog.chunk(ChunkKey::of(chunk)).unwrap_or(chunk) };
            let chosen = self.choose(listed);
            if chosen.id != chunk.preferred().id {
                let chosen = Arc::new(chunk.with(vec![chosen.clone()]));
                Arc::make_mut(chunks)[at] = chosen;
            }
        }
    }

    fn choose<'a>(&'a self, listed: &'a ChunkDef) -> &'a Replica {
        let held = self.touched.get(&listed.id);
        let candidates = held.map_or(listed, Arc::as_ref);
        if let [only] = &candidates.replicas[..] {
            return only;
        }
        if has_bug("replica-behind-is-read") {
            return &candidates.replicas[0];
        }
        self.has_alternatives.store(true, Ordering::Relaxed);
        let (nodes, is_left_out) = (&self.cluster.nodes, |replica: &Replica| self.left_out.contains(&replica.node));
        let mut candidates = candidates.in_sync().filter(|replica| held.is_none() || !is_left_out(replica));
        let stored = candidates.clone().filter(|replica| !self.catalog.is_lost_garbage(replica));
        let mut sound = stored.clone().filter(|replica| nodes.is_sound(replica) && !is_left_out(replica));
        let best = sound.clone().find(|replica| !nodes.is_avoided(&replica.node)).or_else(|| sound.next());
        let up = || stored.clone().min_by_key(|replica| !nodes.is_up(&replica.node));
        best.or_else(up).or_else(|| candidates.next()).expect("a chunk has a replica in sync, and a holder")
    }

    /// Whether a chunk was chosen for that has another replica.
    pub fn has_alternatives(&self) -> bool {
        self.has_alternatives.load(Ordering::Relaxed)
    }
}
