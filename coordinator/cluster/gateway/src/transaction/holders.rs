//! The holders of a chunk that a transaction writes to: the replicas that have all its writes there.
//!
//! At the first write they are the replicas in sync on nodes that are up. One whose node is left out (`Staging`) holds nothing
//! any more. One that gets in sync later is given what the transaction has staged so far, before it next reads, writes or commits.
//! Whichever replica is in sync at the commit point and no holder is marked as behind.
//!
//! Invariants
//! - A hand-over has a sub-transaction of its own, and happens as a whole or not at all. A statement whose own changes were
//!   fixed before it does not read the new holder (`choice`).
//! - Locks and removals keep others away only while a holder is in sync. After a time without one, the transaction goes on only
//!   if nobody has committed on that chunk.
//! - A hand-over that fails reports `40001`, because the statement that runs into it is not at fault.
//! - A hand-over passes on no row that the transaction has removed again. So it fails where a subscriber may be owed such a row.

use super::journal::Noted;
use super::state::Transaction;
use crate::ingest::Block;
use catalog::{CatalogState, ChunkKey};
use cluster::ReadSet;
use cluster::errors::{is_node_failure, replicas_changed};
use cluster::leader::{Holders, Notice, Request, check_held, outdated_holders};
use definitions::{ChunkDef, Replica};
use futures::TryStreamExt;
use proto::failpoint::Bug;
use proto::{ChunkWrite, CommitSeq, Error, NodeName, NodeTransactions, ReplicaId, Result, SqlState, WriteKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How often a commit turns back from the barrier for replicas that got in sync while it waited.
const ENTRIES_MAX: u32 = 8;
/// Writes that are handed over are gathered into calls of up to this size.
const GATHERED_BYTES_MAX: usize = 1 << 20;

/// The writes of each call: by how many locks or removals of their chunks come before them, and by whether they are locks.
type Gathered = BTreeMap<(usize, bool), Vec<ChunkWrite>>;

/// A chunk as it is held, one of its holders, and the replica that is to get what that holder has.
struct Transfer<'a> {
    held: &'a ChunkDef,
    source: &'a Replica,
    target: ReplicaId,
}

impl Transaction {
    pub(crate) fn can_write_to(&self, node: &NodeName) -> bool {
        self.takes_part(node) && self.cluster.nodes.is_up(node)
    }

    /// Whether a replica in sync is to get the writes. One on a sick disk gets them only if no other can.
    fn should_hold(&self, listed: &ChunkDef, replica: &Replica) -> bool {
        let nodes = &self.cluster.nodes;
        let is_better =
            |other: &Replica| self.takes_part(&other.node) && nodes.is_sound(other) && !nodes.is_avoided(&other.node);
        self.can_write_to(&replica.node) && !(nodes.is_avoided(&replica.node) && listed.in_sync().any(is_better))
    }

    pub(super) fn takes_part(&self, node: &NodeName) -> bool {
        !self.staging.left_out().contains_key(node)
    }

    /// When no node is up, one that is down: the write then says why.
    pub(crate) fn first_holders(&self, chunk: &Arc<ChunkDef>) -> Arc<ChunkDef> {
        let listed = self.followed.chunk(ChunkKey::of(chunk)).unwrap_or(chunk);
        let holds = |replica: &Replica| replica.is_in_sync() && self.should_hold(listed, replica);
        let replicas = &listed.replicas;
        if replicas.len() == 1 || (replicas.is_sorted_by_key(|replica| replica.state) && replicas.iter().all(holds)) {
            return Arc::clone(listed);
        }
        let mut holders =
            listed.in_sync().filter(|replica| self.should_hold(listed, replica)).cloned().collect::<Vec<_>>();
        if holders.is_empty() {
            holders.push(listed.preferred().clone());
        }
        in_write_order(listed, holders)
    }

    pub(crate) fn set_holders(&mut self, held: Arc<ChunkDef>) {
        let id = held.id;
        let former = Arc::make_mut(&mut self.touched).insert(id, held);
        self.journal.push(self.staging.sub(), Noted::Touched(id, former));
    }

    /// # Errors
    /// Why the last holder of a chunk was left out.
    pub(crate) fn check_holders(&self) -> Result<()> {
        check_held(&self.touched, self.staging.left_out())
    }

    /// On return each chunk has a holder, and all holders are in sync in `followed`, the newest catalog.
    ///
    /// # Errors
    /// As a write.
    pub(crate) async fn follow_replicas(&mut self) -> Result<()> {
        self.staging.leave_out_lost();
        let catalog = self.cluster.catalog();
        if self.must_follow || !Arc::ptr_eq(&catalog, &self.followed) {
            self.must_follow = true;
            self.check_new_chunks(&catalog)?;
            self.leave_out_outdated(&catalog);
            let misplaced = self.misplaced(&catalog);
            if !misplaced.is_empty() {
                Box::pin(self.hand_over(&misplaced)).await?;
            }
            (self.followed, self.must_follow) = (catalog, false);
        }
        self.check_holders()
    }

    /// Nobody moves the replicas of an uncommitted chunk away from a node that is removed.
    fn check_new_chunks(&self, catalog: &CatalogState) -> Result<()> {
        let listed = self.touched.values().filter_map(|held| self.listed(catalog, held));
        let has_lost_node = listed.flat_map(|chunk| chunk.nodes()).any(|node| catalog.node(node).is_err());
        if has_lost_node { Err(replicas_changed()) } else { Ok(()) }
    }

    fn leave_out_outdated(&mut self, catalog: &CatalogState) {
        for node in outdated_holders(&self.touched, catalog) {
            self.staging.leave_out(&node, replicas_changed());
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
    fn misplaced(&self, catalog: &CatalogState) -> Vec<(Arc<ChunkDef>, Arc<ChunkDef>)> {
        let misplaced = self.touched.values().filter_map(|held| {
            let listed = self.listed(catalog, held)?;
            let has_left = held.replicas.iter().any(|holder| listed.replica(holder.id).is_none());
            (has_left || !self.lacking(held, listed).is_empty()).then(|| (Arc::clone(held), Arc::clone(listed)))
        });
        misplaced.collect()
    }

    /// A replica that has left keeps what it got, and commits it: nobody reads it there.
    async fn hand_over(&mut self, misplaced: &[(Arc<ChunkDef>, Arc<ChunkDef>)]) -> Result<()> {
        proto::mark!("recovery: staged rows are handed to a new replica");
        self.staging.flush().await?;
        let (mut placed, mut by_node) = (Vec::new(), BTreeMap::<NodeName, Vec<(&ChunkDef, ReplicaId)>>::new());
        for (held, listed) in misplaced {
            let lacking = self.lacking(held, listed);
            let holds = |replica: &&Replica| held.replica(replica.id).is_some() || lacking.contains(replica);
            let holders = listed.in_sync().filter(holds).cloned().collect::<Vec<_>>();
            if holders.is_empty() || (!lacking.is_empty() && self.may_have_transient_rows(held.table)) {
                return Err(replicas_changed());
            }
            placed.push(in_write_order(listed, holders));
            for target in lacking.into_iter().filter(|_| !Bug::StagedRowsNotHandedOver.is_on()) {
                by_node.entry(target.node).or_default().push((&**held, target.id));
            }
        }
        let sub = self.staging.open_sub()?;
        for (node, targets) in &by_node {
            self.check_holders()?;
            let Err(error) = self.restage_all(node, targets).await else { continue };
            let reason = replicas_changed().detail(error.message.clone());
            if !is_node_failure(&error) {
                self.staging.discard(sub).await?;
                return Err(reason);
            }
            self.staging.leave_out(node, reason);
        }
        placed.into_iter().for_each(|held| self.set_holders(held));
        self.staging.open_sub().map(drop)
    }

    /// Gives these replicas on one node what the transaction has staged in their chunks.
    async fn restage_all(&mut self, node: &NodeName, targets: &[(&ChunkDef, ReplicaId)]) -> Result<()> {
        let mut all = targets
            .iter()
            .map(|&(held, target)| Transfer { held, source: self.source_among(held), target })
            .collect::<Vec<_>>();
        all.sort_by_key(|&Transfer { source, .. }| (&source.node, source.id));
        let calls = all.chunk_by(|a, b| a.source.node == b.source.node).collect::<Vec<_>>();
        for transfers in calls {
            self.restage(node, transfers).await?;
        }
        Ok(())
    }

    /// Reads back what the transaction has staged on the sources, which are sorted and on one node. The targets judge it like any
    /// write. A call has at most one lock or removal for each chunk, because the rows that it finds depend on those before it.
    async fn restage(&mut self, node: &NodeName, transfers: &[Transfer<'_>]) -> Result<()> {
        let sources = transfers.iter().map(|transfer| transfer.source.id).collect::<Vec<_>>();
        let mut staged = self.cluster.nodes.link(&transfers[0].source.node)?.staged(self.id, sources.clone()).await?;
        let (mut gathered, mut bytes, mut claims_counts) = (Gathered::new(), 0, BTreeMap::<usize, usize>::new());
        while let Some(mut write) = staged.try_next().await? {
            let at =
                sources.binary_search(&write.chunk).expect("a node answers for the replicas that it was asked for");
            write.chunk = transfers[at].target;
            if bytes + write.body.len() > GATHERED_BYTES_MAX {
                self.stage_on(node, std::mem::take(&mut gathered)).await?;
                bytes = 0;
            }
            bytes += write.body.len();
            let round = match write.kind {
                WriteKind::Insert => usize::MAX,
                _ => *claims_counts.entry(at).and_modify(|count| *count += 1).or_default(),
            };
            gathered.entry((round, matches!(write.kind, WriteKind::Lock | WriteKind::Share))).or_default().push(write);
        }
        self.stage_on(node, gathered).await?;
        let claimed = claims_counts.into_keys().map(|at| transfers[at].held).collect::<Vec<_>>();
        self.check_claims_kept(claimed).await
    }

    async fn stage_on(&mut self, node: &NodeName, calls: Gathered) -> Result<()> {
        for writes in calls.into_values() {
            let block = Block { rank: 0, node: node.clone(), is_replicated: true, writes };
            self.staging.send(self.cluster.nodes.link(node)?, block).await?;
            self.staging.flush().await?;
        }
        Ok(())
    }

    /// A holder that takes part, and preferably one that is up.
    fn source_among<'a>(&self, held: &'a ChunkDef) -> &'a Replica {
        let sources = held.replicas.iter().filter(|holder| self.takes_part(&holder.node));
        sources.min_by_key(|holder| !self.cluster.nodes.is_up(&holder.node)).expect("`check_holders` has passed")
    }

    /// A lock leaves no trace on a node, so the new holder cannot tell that somebody else has had these rows meanwhile. The leader
    /// knows the last commit on each chunk, even one that only locked rows.
    async fn check_claims_kept(&mut self, mut claimed: Vec<&ChunkDef>) -> Result<()> {
        let first_write = self.first_snapshot.as_ref().map_or(CommitSeq::ZERO, |snapshot| snapshot.seq());
        let held_until = first_write.max(self.followed.seq());
        let check = |chunks: &[&ChunkDef]| {
            Request::CheckReads(ReadSet::of_chunks(chunks.iter().map(|held| held.id).collect(), held_until))
        };
        if claimed.is_empty() || self.cluster.leader.call(check(&claimed)).await.is_ok() {
            return Ok(());
        }
        self.cluster.leader.sync().await?;
        let catalog = self.cluster.catalog();
        claimed.retain(|held| {
            let Some(listed) = self.listed(&catalog, held) else { return false };
            let has_stayed = |holder: &Replica| {
                self.takes_part(&holder.node) && listed.replica(holder.id).is_some_and(|now| now.state == holder.state)
            };
            !held.replicas.iter().any(has_stayed)
        });
        if claimed.is_empty() || self.cluster.leader.call(check(&claimed)).await.is_ok() {
            return Ok(());
        }
        let text = format!("chunk {} has moved, and another transaction may have locked the same rows", claimed[0].id);
        Err(Error::new(SqlState::SERIALIZATION_FAILURE, text))
    }

    /// The first step of a commit: its rows have arrived on every replica that can have them. Returns whether other
    /// replicas must be marked as behind.
    ///
    /// A replica that gets in sync after the votes would fall behind again at once. So while one may be catching up, the
    /// transaction passes the barriers before the votes. That is for progress only: the leader checks again.
    ///
    /// # Errors
    /// As a write.
    pub(crate) async fn enter(&mut self) -> Result<bool> {
        self.staging.arrived().await?;
        let (cluster, txn) = (Arc::clone(&self.cluster), self.id.number);
        let mut entries = 0;
        let catalog = loop {
            // Not inside: it may wait for another transaction, and that one for a barrier.
            self.follow_replicas().await?;
            if self.may_gain_holders() && !Bug::NoBarrier.is_on() {
                let chunks = self.touched.keys().copied().collect();
                cluster.leader.call(Request::Enter { txn, chunks }).await?;
            }
            let catalog = cluster.catalog();
            entries += 1;
            self.must_follow = !self.misplaced(&catalog).is_empty();
            if !self.must_follow || entries == ENTRIES_MAX {
                break catalog;
            }
            proto::mark!("retry: replicas changed just before a commit");
            cluster.leader.notify(Notice::Leave { txn });
        };
        self.leave_out_outdated(&catalog);
        let mut holders = self.holders();
        Ok(!holders.marks(&catalog)?.is_empty() || holders.has_hints(&catalog))
    }

    /// Whether one of its chunks has a replica that is behind on a node that is up.
    fn may_gain_holders(&self) -> bool {
        let listed = self.touched.values().filter_map(|held| self.followed.chunk(ChunkKey::of(held)));
        listed
            .flat_map(|chunk| &chunk.replicas)
            .any(|replica| !replica.is_in_sync() && self.cluster.node_up(&replica.node))
    }

    pub(crate) fn holders(&self) -> Holders {
        let (touched, left_out) = (Arc::clone(&self.touched), self.staging.left_out().clone());
        let (mut added, mut dropped) = (BTreeMap::new(), BTreeSet::new());
        for held in touched.values().filter(|_| !self.changes.is_empty()) {
            match (self.base.chunk(ChunkKey::of(held)), self.view.chunk(ChunkKey::of(held))) {
                (_, None) => drop(dropped.insert(held.id)),
                (None, Some(own)) => drop(added.insert(held.id, Arc::clone(own))),
                (Some(_), Some(_)) => {}
            }
        }
        Holders { touched, added, dropped, left_out }
    }
}

fn in_write_order(chunk: &ChunkDef, mut holders: Vec<Replica>) -> Arc<ChunkDef> {
    holders.sort_by_key(|holder| holder.state);
    Arc::new(chunk.with(holders))
}
