//! The holders of a chunk that a transaction writes to: the replicas that have all its writes there.
//!
//! At the first write they are the replicas in sync on nodes that are up. One whose node is left out (`Staging`) holds nothing
//! any more. One that gets in sync later is given what the transaction has staged so far, so that neither a move nor a catch-up
//! costs anybody an error. Whichever replica is in sync at the commit point and no holder is marked as behind.

use super::barrier::Passage;
use crate::ingest::{Block, is_node_failure};
use crate::txn::savepoint::Noted;
use crate::txn::{Link, Transaction};
use catalog::{CatalogChange, CatalogState, ChunkKey, ReplicaChange};
use consensus::ELECTION_TICKS;
use definitions::{ChunkDef, Replica};
use futures::TryStreamExt;
use proto::{ChunkId, ChunkWrite, DataNode, Error, NodeName, Reaction, Result, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::failpoint::has_bug;

/// How often a commit turns back from the barrier for replicas that got in sync while it waited.
const ENTRIES_MAX: u32 = 8;

/// Chunks written to, each with its holders for its replicas, the primary first.
pub(in crate::txn) type Touched = BTreeMap<ChunkId, Arc<ChunkDef>>;

/// A transaction that is being committed: no replica of its chunks gets in sync until this is dropped.
pub(in crate::txn) struct Entry {
    _passage: Passage,
    /// It needs a record, even with one participant.
    pub(in crate::txn) marks: bool,
}

impl Transaction {
    pub(in crate::txn) fn can_write_to(&self, node: &NodeName) -> bool {
        self.takes_part(node) && self.cluster.nodes.is_up(node)
    }

    /// Whether a replica in sync is to get the writes. One on a sick disk gets them only if no other can.
    fn should_hold(&self, listed: &ChunkDef, replica: &Replica) -> bool {
        let nodes = &self.cluster.nodes;
        let is_better =
            |other: &Replica| self.takes_part(&other.node) && nodes.is_sound(other) && !nodes.is_avoided(&other.node);
        self.can_write_to(&replica.node) && !(nodes.is_avoided(&replica.node) && listed.in_sync().any(is_better))
    }

    fn takes_part(&self, node: &NodeName) -> bool {
        !self.staging.left_out().contains_key(node)
    }

    /// When no node is up, one that is down: the write then says why.
    pub(in crate::txn) fn first_holders(&self, chunk: &Arc<ChunkDef>) -> Arc<ChunkDef> {
        let listed = self.followed.chunk(ChunkKey::of(chunk)).unwrap_or(chunk);
        if listed.replicas.len() == 1 {
            return Arc::clone(listed);
        }
        let mut holders =
            listed.in_sync().filter(|replica| self.should_hold(listed, replica)).cloned().collect::<Vec<_>>();
        if holders.is_empty() {
            holders.push(listed.preferred().clone());
        }
        in_write_order(listed, holders)
    }

    pub(in crate::txn) fn set_holders(&mut self, held: Arc<ChunkDef>) {
        let id = held.id;
        let former = Arc::make_mut(&mut self.touched).insert(id, held);
        self.journal.push(self.staging.sub(), Noted::Touched(id, former));
    }

    /// # Errors
    /// Why the last holder of a chunk was left out.
    pub(in crate::txn) fn check_holders(&self) -> Result<()> {
        let left_out = self.staging.left_out();
        if left_out.is_empty() {
            return Ok(());
        }
        let lost = self.touched.values().find(|held| !held.nodes().any(|node| self.takes_part(node)));
        lost.map_or(Ok(()), |held| Err(left_out[&held.preferred().node].clone()))
    }

    /// On return each chunk has a holder, and all holders are in sync in `followed`, the newest catalog.
    ///
    /// # Errors
    /// As a write.
    pub(in crate::txn) async fn follow_replicas(&mut self) -> Result<()> {
        self.staging.leave_out_lost();
        let catalog = self.cluster.catalog();
        if self.must_follow || !Arc::ptr_eq(&catalog, &self.followed) {
            self.must_follow = true;
            self.leave_out_outdated(&catalog);
            for (held, listed) in self.unsettled(&catalog) {
                Box::pin(self.hand_over(&held, &listed)).await?;
            }
            (self.followed, self.must_follow) = (catalog, false);
        }
        self.check_holders()
    }

    /// A holder that fell behind, even for a while, has judged the writes against too few rows, and must not commit them. A
    /// node commits all that it has of a transaction or nothing.
    fn leave_out_outdated(&mut self, catalog: &CatalogState) {
        for held in Arc::clone(&self.touched).values() {
            let Some(listed) = catalog.chunk(ChunkKey::of(held)) else { continue };
            let is_outdated =
                |holder: &&Replica| listed.replica(holder.id).is_some_and(|now| now.state != holder.state);
            held.replicas
                .iter()
                .filter(is_outdated)
                .for_each(|holder| self.staging.leave_out(&holder.node, replicas_changed()));
        }
    }

    /// The chunk in the catalog; a new one as the transaction will add it. `None`: it drops the chunk itself.
    fn listed<'a>(&'a self, catalog: &'a CatalogState, held: &ChunkDef) -> Option<&'a Arc<ChunkDef>> {
        let own = self.view.chunk(ChunkKey::of(held))?;
        Some(catalog.chunk(ChunkKey::of(held)).unwrap_or(own))
    }

    /// Replicas that could be holders and are none.
    fn lacking(&self, held: &ChunkDef, listed: &ChunkDef) -> Vec<Replica> {
        let lacks = |replica: &&Replica| held.replica(replica.id).is_none() && self.should_hold(listed, replica);
        listed.in_sync().filter(lacks).cloned().collect()
    }

    /// Chunks that should have other holders, as they are held and as they are listed.
    fn unsettled(&self, catalog: &CatalogState) -> Vec<(Arc<ChunkDef>, Arc<ChunkDef>)> {
        let unsettled = self.touched.values().filter_map(|held| {
            let listed = self.listed(catalog, held)?;
            let has_left = held.replicas.iter().any(|holder| listed.replica(holder.id).is_none());
            (has_left || !self.lacking(held, listed).is_empty()).then(|| (Arc::clone(held), Arc::clone(listed)))
        });
        unsettled.collect()
    }

    /// A replica that has left keeps what it got, and commits it: nobody reads it there.
    async fn hand_over(&mut self, held: &ChunkDef, listed: &ChunkDef) -> Result<()> {
        self.staging.flush().await?;
        let lacking = self.lacking(held, listed);
        let holds = |replica: &&Replica| held.replica(replica.id).is_some() || lacking.contains(replica);
        let holders = listed.in_sync().filter(holds).cloned().collect::<Vec<_>>();
        for target in lacking.iter().filter(|_| !has_bug("staged-rows-not-handed-over")) {
            self.check_holders()?;
            let source = held.replicas.iter().find(|holder| self.takes_part(&holder.node)).expect("it was checked");
            match self.restage(source, target).await {
                Err(error) if is_node_failure(&error) => self.staging.leave_out(&target.node, error),
                restaged => restaged?,
            }
        }
        if holders.is_empty() {
            return Err(replicas_changed());
        }
        self.set_holders(in_write_order(listed, holders));
        Ok(())
    }

    /// Reads back what the transaction has staged on one replica, and stages it on another, which judges it like any write.
    async fn restage(&mut self, source: &Replica, target: &Replica) -> Result<()> {
        let link = self.cluster.nodes.link(&target.node)?;
        let mut staged = self.cluster.nodes.link(&source.node)?.staged(self.id, source.id).await?;
        while let Some(write) = staged.try_next().await? {
            let writes = vec![ChunkWrite { chunk: target.id, ..write }];
            self.staging
                .send(link.clone(), Block { rank: 0, node: target.node.clone(), is_replicated: true, writes })
                .await?;
            self.staging.flush().await?;
        }
        Ok(())
    }

    /// The first step of a commit: its rows have arrived on every replica that can have them, and it has its `entry`.
    ///
    /// # Errors
    /// As a write.
    pub(in crate::txn) async fn enter(&mut self) -> Result<()> {
        self.staging.arrived().await?;
        let cluster = Arc::clone(&self.cluster);
        let mut entries = 0;
        let (passage, catalog) = loop {
            // Not inside: it may wait for another transaction, and that one for a barrier.
            self.follow_replicas().await?;
            let passage = cluster.replication.barriers.pass(self.touched.keys().copied().collect()).await;
            let catalog = cluster.catalog();
            entries += 1;
            self.must_follow = !self.unsettled(&catalog).is_empty();
            if !self.must_follow || entries == ENTRIES_MAX {
                break (passage, catalog);
            }
        };
        // By what is durable: a commit without a record must not rest on a mark that may still be lost.
        let marks = !self.marks(&catalog)?.is_empty();
        if marks && !cluster.nodes.all().iter().all(Link::is_fenced) {
            // Till then the former leader may hold its lease, and would read there what is about to be changed elsewhere.
            let lease_end = cluster.replication.began + cluster.options.raft_tick * ELECTION_TICKS;
            tokio::time::sleep(lease_end.saturating_sub(cluster.clock.elapsed())).await;
        }
        self.entry = Some(Entry { _passage: passage, marks });
        Ok(())
    }

    /// What a commit on top of this catalog must say of replicas that lack its writes. Leaves out nodes that must not commit.
    ///
    /// # Errors
    /// When no replica in sync would have the writes to some chunk.
    pub(in crate::txn) fn marks(&mut self, catalog: &CatalogState) -> Result<Vec<CatalogChange>> {
        self.leave_out_outdated(catalog);
        self.check_holders()?;
        let mut marks = Vec::new();
        for held in self.touched.values() {
            let Some(listed) = self.listed(catalog, held) else { continue };
            let holds = |replica: &Replica| held.replica(replica.id).is_some() && self.takes_part(&replica.node);
            // A new chunk may have been placed on a node that was deleted since.
            if !listed.in_sync().any(holds) || listed.nodes().any(|node| catalog.node(node).is_err()) {
                return Err(replicas_changed());
            }
            let lacking = listed.in_sync().filter(|replica| !holds(replica) && !has_bug("lacking-replica-not-marked"));
            marks.extend(lacking.map(|replica| ReplicaChange::Behind.of(listed, replica.id)));
        }
        Ok(marks)
    }

    /// For a commit without a record.
    pub(in crate::txn) fn check_no_marks(&mut self, catalog: &CatalogState) -> Result<()> {
        let is_whole = self.marks(catalog)?.is_empty() && !self.staging.links().is_empty();
        if is_whole { Ok(()) } else { Err(replicas_changed()) }
    }
}

fn in_write_order(chunk: &ChunkDef, mut holders: Vec<Replica>) -> Arc<ChunkDef> {
    holders.sort_by_key(|holder| holder.state);
    Arc::new(chunk.with(holders))
}

fn replicas_changed() -> Error {
    let text = "could not serialize access due to a concurrent change of replicas";
    Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort)
}
