//! Which replica of each chunk a statement reads: the first that is in sync, sound and up, and that has the rows of the
//! statement's own transaction. The order of a chunk's replicas outlasts failures, so that a node that is back gets its share
//! of the load again, and the rows of one device are read on one node.
//!
//! A small read takes such a replica on its own server first. That saves a call, and spreads the reads of a chunk as the clients are
//! spread. Each server still reads a chunk at one place, so that it is cached there.

use super::journal::Noted;
use super::state::Transaction;
use crate::Cluster;
use catalog::{CatalogState, ChunkKey};
use cluster::errors::replicas_changed;
use cluster::leader::Touched;
use cluster::{Link, Reads};
use definitions::{ChunkDef, Replica, TableChunks};
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, NodeChunks, NodeName, OwnChanges, ReplicaId, Result, SubTxn, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub struct ReplicaChoice {
    cluster: Arc<Cluster>,
    /// No older than the statement's snapshot. Any replica that is in sync there has that snapshot, too.
    catalog: Arc<CatalogState>,
    touched: Arc<Touched>,
    left_out: Vec<NodeName>,
    has_alternatives: AtomicBool,
    prefers_own_node: AtomicBool,
    reads_past: AtomicBool,
}

/// The nodes as one statement reads them.
pub struct StatementLinks {
    cluster: Arc<Cluster>,
    left_out: Vec<NodeName>,
}

impl StatementLinks {
    /// A node that was left out may still have changes that the transaction has rolled back since. It is read only for chunks
    /// that the transaction has not changed, so it shows committed rows alone.
    ///
    /// # Errors
    /// `40001` for a node that was removed.
    pub fn link(&self, node: &NodeName) -> Result<Link> {
        let is_left_out = self.left_out.contains(node) && !Bug::LeftOutNodeShowsOwnChanges.is_on();
        Ok(self.cluster.nodes.link(node)?.hiding_own_changes(is_left_out))
    }
}

impl Transaction {
    /// For a statement at the transaction's snapshot.
    ///
    /// # Errors
    /// When no replica of some chunk has the transaction's own rows any more.
    pub async fn replica_choice(&mut self) -> Result<ReplicaChoice> {
        self.replica_choice_showing(None).await
    }

    /// For a statement that has fixed which of the transaction's changes it sees.
    ///
    /// # Errors
    /// As `replica_choice`; `40001` when a chunk with such changes has moved away since.
    pub async fn replica_choice_showing(&mut self, own: Option<OwnChanges>) -> Result<ReplicaChoice> {
        self.follow_replicas().await?;
        let touched = match own {
            Some(own) => self.holders_since(own.until)?,
            None => Arc::clone(&self.touched),
        };
        Ok(ReplicaChoice {
            cluster: Arc::clone(&self.cluster),
            catalog: Arc::clone(&self.followed),
            touched,
            left_out: self.staging.left_out().keys().cloned().collect(),
            has_alternatives: AtomicBool::new(false),
            prefers_own_node: AtomicBool::new(false),
            reads_past: AtomicBool::new(self.is_in_past()),
        })
    }

    /// The holders, without those that were handed a chunk in this sub-transaction or later. They have the earlier changes under
    /// the number of the hand-over, so that a reader of the sub-transactions before `sub` would see none of them.
    fn holders_since(&self, sub: SubTxn) -> Result<Arc<Touched>> {
        let (mut touched, notes) = (Arc::clone(&self.touched), self.journal.since(sub));
        if !notes.iter().any(|(_, noted)| matches!(noted, Noted::Touched(_, Some(_)))) {
            return Ok(touched);
        }
        let mut seen = BTreeSet::new();
        for (_, noted) in notes {
            let Noted::Touched(chunk, former) = noted else { continue };
            // The first note of a chunk has its holders at that time.
            let (true, Some(former)) = (seen.insert(*chunk), former) else { continue };
            let held = &self.touched[chunk];
            let has_stayed = |holder: &&Replica| former.replica(holder.id).is_some() && self.takes_part(&holder.node);
            let holders = held.replicas.iter().filter(has_stayed).cloned().collect::<Vec<_>>();
            if holders.is_empty() {
                return Err(replicas_changed());
            }
            Arc::make_mut(&mut touched).insert(*chunk, Arc::new(held.with(holders)));
        }
        Ok(touched)
    }
}

impl ReplicaChoice {
    /// For a small read or a backup, before any chunk is chosen. A transaction that has written keeps reading where its writes do.
    pub fn prefer_own_node(&self) {
        self.prefers_own_node.store(self.touched.is_empty(), Ordering::Relaxed);
    }

    /// The chunk, preferring the replica to read as the nodes are now.
    pub fn of(&self, chunk: &Arc<ChunkDef>) -> Arc<ChunkDef> {
        self.as_listed(chunk, self.catalog.chunk(ChunkKey::of(chunk)).unwrap_or(chunk))
    }

    fn as_listed(&self, chunk: &Arc<ChunkDef>, listed: &ChunkDef) -> Arc<ChunkDef> {
        let chosen = self.choose(listed);
        if chosen.id == chunk.preferred().id { Arc::clone(chunk) } else { Arc::new(chunk.with(vec![chosen.clone()])) }
    }

    /// The same for those chunks of a table that the statement goes on to read. They are noted in `reads`.
    pub fn of_table(self: &Arc<Self>, table: TableId, chunks: &TableChunks, reads: Option<Arc<Reads>>) -> TableChunks {
        // A subquery may pick its chunks only after the statement has decided whether it can fail over.
        let is_replicated = match chunks {
            TableChunks::Listed(_) => false,
            TableChunks::Indexed(index, _) => index.is_replicated() || self.catalog.chunks(table).is_replicated(),
            TableChunks::Partitioned(..) => self.catalog.default_replication_factor() > 1,
        };
        if is_replicated {
            self.has_alternatives.store(true, Ordering::Relaxed);
        }
        let is_newest =
            matches!(chunks, TableChunks::Indexed(index, _) if Arc::ptr_eq(index, self.catalog.chunks(table)));
        let choice = Arc::clone(self);
        chunks.choosing(move |chunk| {
            let chosen = if is_newest { choice.as_listed(chunk, chunk) } else { choice.of(chunk) };
            reads.iter().for_each(|reads| reads.note_choice(&chosen));
            chosen
        })
    }

    fn choose<'a>(&'a self, listed: &'a ChunkDef) -> &'a Replica {
        let held = self.touched.get(&listed.id);
        let candidates = held.map_or(listed, Arc::as_ref);
        if let [only] = &candidates.replicas[..] {
            return only;
        }
        if Bug::ReplicaBehindIsRead.is_on() {
            return &candidates.replicas[0];
        }
        self.has_alternatives.store(true, Ordering::Relaxed);
        let (nodes, is_left_out) = (&self.cluster.nodes, |replica: &Replica| self.left_out.contains(&replica.node));
        let mut candidates = candidates.in_sync().filter(|replica| held.is_none() || !is_left_out(replica));
        let newest = self.cluster.catalog();
        let stored = candidates.clone().filter(|replica| !self.is_lost(&newest, listed.id, replica));
        let mut sound = stored.clone().filter(|replica| nodes.is_sound(replica) && !is_left_out(replica));
        let mut fit = sound.clone().filter(|replica| !nodes.is_avoided(&replica.node));
        let own = match self.prefers_own_node.load(Ordering::Relaxed) {
            true => fit.clone().find(|replica| nodes.connector.is_local(&replica.node)),
            false => None,
        };
        let best = own.or_else(|| fit.next()).or_else(|| sound.next());
        let up = || stored.clone().min_by_key(|replica| !nodes.is_up(&replica.node));
        best.or_else(up).or_else(|| candidates.next()).expect("a chunk has a replica in sync, and a holder")
    }

    /// A snapshot keeps a replica on its node, unless the node is renewed. It is then up again without the replica, perhaps
    /// while the statement runs.
    fn is_lost(&self, newest: &CatalogState, chunk: ChunkId, replica: &Replica) -> bool {
        let is_kept = |catalog: &CatalogState| {
            is_listed(catalog, chunk, replica) || (catalog.is_garbage(replica) && !catalog.is_lost_garbage(replica))
        };
        self.catalog.is_lost_garbage(replica)
            || (!std::ptr::eq(newest, &*self.catalog) && is_kept(&self.catalog) && !is_kept(newest))
    }

    /// Whether a node may have dropped a replica since the statement began. Choosing again avoids that replica.
    ///
    /// # Errors
    /// The lease has ended.
    pub async fn is_outdated(&self) -> Result<bool> {
        self.cluster.sync().await?;
        let newest = self.cluster.catalog();
        let is_gone = |chunk: ChunkId, replica: &Replica| {
            // A node stays down while it is renewed, and the catalog has its replicas as garbage until they are dropped.
            let is_going = !self.cluster.nodes.is_up(&replica.node) && newest.is_garbage(replica);
            is_going || self.is_lost(&newest, chunk, replica)
        };
        let mut former = newest.changed_chunks(&self.catalog).into_iter().filter_map(|(former, _)| former);
        Ok(former.any(|chunk| chunk.in_sync().any(|replica| is_gone(chunk.id, replica))))
    }

    /// Whether it is certain that neither a commit after the snapshot nor the statement's own transaction has changed these chunks.
    ///
    /// # Errors
    /// Those of their nodes.
    pub async fn are_unchanged(&self, chunks: &BTreeSet<ChunkId>, snapshot: CommitSeq) -> Result<bool> {
        let mut by_node = BTreeMap::<&NodeName, Vec<ReplicaId>>::new();
        for id in chunks {
            let untouched = self.catalog.chunk_by_id(*id).filter(|_| !self.touched.contains_key(id));
            let Some(chunk) = untouched else { return Ok(false) };
            let replica = self.choose(chunk);
            by_node.entry(&replica.node).or_default().push(replica.id);
        }
        for (node, replicas) in by_node {
            let lasts = self.cluster.nodes.link(node)?.last_commits(replicas).await?;
            if lasts.into_iter().any(|last| last > snapshot) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub fn links(&self) -> StatementLinks {
        StatementLinks { cluster: Arc::clone(&self.cluster), left_out: self.left_out.clone() }
    }

    /// For a table that a statement of the present reads as of an earlier time.
    pub fn note_past(&self) {
        self.reads_past.store(true, Ordering::Relaxed);
    }

    /// Whether it reads an earlier time, whose chunks may have been erased.
    pub fn reads_past(&self) -> bool {
        self.reads_past.load(Ordering::Relaxed)
    }

    /// Whether a chunk was chosen for that may have another replica. A chunk of the past may have moved or been erased since.
    pub fn has_alternatives(&self) -> bool {
        self.has_alternatives.load(Ordering::Relaxed) || self.reads_past()
    }
}

fn is_listed(catalog: &CatalogState, chunk: ChunkId, replica: &Replica) -> bool {
    catalog.chunk_by_id(chunk).is_some_and(|chunk| chunk.replica(replica.id).is_some())
}
