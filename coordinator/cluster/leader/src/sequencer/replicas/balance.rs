//! Which replicas to add and to remove, decided without I/O from the catalog and from how the nodes are.
//!
//! A replica is removed only when what takes its place is in sync: a node that is thought gone may be back first.

use crate::sequencer::state::Inventory;
use catalog::{CatalogChange, Placement, ReplicaChange, is_second_copy};
use definitions::{ChunkDef, Replica, ReplicaState};
use proto::{CommitSeq, NodeName, ReplicaId};
use std::collections::BTreeSet;

/// In one commit.
pub(super) const CHANGES_MAX: usize = 1000;

#[derive(Clone)]
pub(super) struct Situation<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) up: BTreeSet<NodeName>,
    /// Down for so long that nobody counts on them.
    pub(super) gone: BTreeSet<NodeName>,
    /// Down for so long that their replicas are replaced if they have missed commits.
    pub(super) away: BTreeSet<NodeName>,
    /// Replicas that got in sync up to here have been so for a moment. Short transactions that wrote without them have ended, and
    /// do not lose their locks when another replica leaves.
    pub(super) settled: CommitSeq,
    pub(super) new_id: &'a dyn Fn() -> ReplicaId,
}

impl Situation<'_> {
    /// The next step for each chunk that is not as it should be.
    pub(super) fn repairs(&self) -> Vec<CatalogChange> {
        // The chunks of a group differ only in how long they have been in sync, and time never takes a step away.
        let later = Situation { settled: CommitSeq::MAX, new_id: &|| ReplicaId::FURTHER, ..self.clone() };
        let placement = |chunk: &ChunkDef| self.inventory.catalog.placement(self.inventory.table_of(chunk));
        let groups = self.inventory.groups_where(|chunk| later.repair(chunk, &placement(chunk)).is_some());
        let changes = groups.flat_map(|group| {
            let placement = placement(group.sample());
            group.chunks().filter_map(move |chunk| self.repair(chunk, &placement))
        });
        changes.take(CHANGES_MAX).collect()
    }

    /// Whether all replicas can be read, and none is moving.
    pub(super) fn is_calm(&self) -> bool {
        let mut replicas = self.inventory.groups().flat_map(|group| &group.sample().replicas);
        replicas.all(|replica| self.is_sound(replica) && replica.instead_of.is_none())
    }

    /// The nodes that are losing replicas because they are down.
    pub(super) fn replaced_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let loses = |node: &&NodeName| {
            let mut chunks = self.inventory.groups().map(|group| group.sample());
            chunks.any(|chunk| chunk.replica_on(node).is_some_and(|replica| chunk.is_leaving(replica)))
        };
        self.away.union(&self.gone).filter(loses)
    }

    fn is_damaged(&self, replica: &Replica) -> bool {
        self.up.contains(&replica.node) && self.inventory.is_damaged(replica)
    }

    fn is_sound(&self, replica: &Replica) -> bool {
        replica.is_in_sync() && self.up.contains(&replica.node) && !self.is_damaged(replica)
    }

    fn must_go(&self, replica: &Replica) -> bool {
        self.gone.contains(&replica.node)
            || replica.state > ReplicaState::EMPTY && self.away.contains(&replica.node)
            || self.inventory.catalog.node(&replica.node).is_ok_and(|node| node.draining)
    }

    fn repair(&self, chunk: &ChunkDef, placement: &Placement) -> Option<CatalogChange> {
        let replicas = || chunk.replicas.iter();
        // Else there is nothing to copy from, and whatever is left may be needed.
        replicas().find(|replica| self.is_sound(replica))?;
        let is_settled = |replica: &&Replica| {
            self.is_sound(replica) && replica.state <= ReplicaState::InSync { since: self.settled }
        };
        if let Some(damaged) =
            replicas().find(|replica| replica.state != ReplicaState::EMPTY && self.is_damaged(replica))
        {
            return Some(ReplicaChange::Damaged.of(chunk, damaged.id));
        }
        let mut moved = replicas().filter(is_settled).filter_map(|replica| replica.instead_of);
        if let Some(moved) = moved.find(|old| !is_second_copy(chunk, *old)) {
            return Some(ReplicaChange::Replaced.of(chunk, moved));
        }
        let staying = || replicas().filter(|replica| !chunk.is_leaving(replica));
        // The nodes behind that of the first replica: chunks that lay together do so again.
        let position = placement.nodes.iter().position(|node| *node == chunk.replicas[0].node).unwrap_or(0);
        let free =
            placement.from(position as i64).find(|node| self.up.contains(node) && chunk.replica_on(node).is_none());
        if let Some(going) = staying().find(|replica| self.must_go(replica)) {
            let others = staying().filter(is_settled).filter(|other| !self.must_go(other)).count();
            return match others >= placement.factor || going.state == ReplicaState::EMPTY {
                true => Some(ReplicaChange::Remove.of(chunk, going.id)),
                // A move that cannot end yet has taken the last node. Its copy serves as the replacement.
                false if free.is_none() => {
                    let may_stay = |old| chunk.replica(old).is_some_and(|old| !self.must_go(old));
                    let arrived = staying()
                        .filter(is_settled)
                        .find(|other| other.id != going.id && other.instead_of.is_some_and(may_stay))?;
                    Some(ReplicaChange::InsteadOf(going.id).of(chunk, arrived.id))
                }
                false => Some(self.add(chunk, free?, Some(going.id))),
            };
        }
        free.filter(|_| staying().count() < placement.factor).map(|node| self.add(chunk, node, None))
    }

    pub(super) fn add(&self, chunk: &ChunkDef, node: &NodeName, instead_of: Option<ReplicaId>) -> CatalogChange {
        ReplicaChange::Add { node: node.clone(), instead_of }.of(chunk, (self.new_id)())
    }
}
