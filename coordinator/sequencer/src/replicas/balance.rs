//! Which replicas to add and to remove, decided without I/O from the catalog and from how the nodes are.
//!
//! A replica is removed only when what takes its place is in sync: a node that is thought gone may be back first.

use catalog::{CatalogChange, CatalogState, Placement, ReplicaChange, is_second_copy};
use definitions::{ChunkDef, Replica, ReplicaState};
use proto::{CommitSeq, NodeName, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// In one commit.
const CHANGES_MAX: usize = 1000;
/// Nodes are level when they differ by less than one part in so many.
const LEVEL_PARTS: u64 = 10;

pub(super) struct Situation<'a> {
    pub(super) catalog: &'a CatalogState,
    pub(super) up: BTreeSet<NodeName>,
    /// Down for so long that nobody counts on them.
    pub(super) gone: BTreeSet<NodeName>,
    /// Down for so long that their replicas are replaced if they have missed commits.
    pub(super) away: BTreeSet<NodeName>,
    pub(super) is_damaged: &'a dyn Fn(&Replica) -> bool,
    /// Replicas that got in sync up to here have been so for a moment. Short transactions that wrote without them have ended, and
    /// do not lose their locks when another replica leaves.
    pub(super) settled: CommitSeq,
    pub(super) new_id: &'a dyn Fn() -> ReplicaId,
}

impl Situation<'_> {
    /// The next step for each chunk that is not as it should be.
    pub(super) fn repairs(&self) -> Vec<CatalogChange> {
        let changes = self.catalog.tables().flat_map(|table| {
            let placement = self.catalog.placement(table);
            self.catalog.chunks(table.id).iter().filter_map(move |chunk| self.repair(chunk, &placement))
        });
        changes.take(CHANGES_MAX).collect()
    }

    fn is_sound(&self, replica: &Replica) -> bool {
        replica.is_in_sync() && self.up.contains(&replica.node) && !(self.is_damaged)(replica)
    }

    fn must_go(&self, replica: &Replica) -> bool {
        self.gone.contains(&replica.node)
            || replica.state > ReplicaState::EMPTY && self.away.contains(&replica.node)
            || self.catalog.node(&replica.node).is_ok_and(|node| node.draining)
    }

    fn repair(&self, chunk: &ChunkDef, placement: &Placement) -> Option<CatalogChange> {
        let replicas = || chunk.replicas.iter();
        // Else there is nothing to copy from, and whatever is left may be needed.
        replicas().find(|replica| self.is_sound(replica))?;
        let is_settled = |replica: &&Replica| {
            self.is_sound(replica) && replica.state <= ReplicaState::InSync { since: self.settled }
        };
        if let Some(damaged) =
            replicas().find(|replica| replica.state != ReplicaState::EMPTY && (self.is_damaged)(replica))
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

    fn add(&self, chunk: &ChunkDef, node: &NodeName, instead_of: Option<ReplicaId>) -> CatalogChange {
        ReplicaChange::Add { node: node.clone(), instead_of }.of(chunk, (self.new_id)())
    }

    /// The one move that levels the nodes most, if all is well otherwise. What a node has of a table's hash slice moves as a
    /// whole, so that the rows of a device stay on one node. Each move lowers the sum of the squares of the nodes' bytes:
    /// nothing moves to and fro.
    pub(super) fn rebalancing(
        &self,
        bytes: &BTreeMap<ReplicaId, u64>,
        imbalance_bytes_max: impl Fn(&NodeName) -> u64,
    ) -> Vec<CatalogChange> {
        let bytes_of = |replica: &Replica| bytes.get(&replica.id).copied().unwrap_or(0);
        let mut loads = self.up.iter().map(|node| (node, 0)).collect::<BTreeMap<_, u64>>();
        for replica in self.catalog.all_chunks().flat_map(|chunk| &chunk.replicas) {
            if !self.is_sound(replica) || replica.instead_of.is_some() {
                return Vec::new();
            }
            *loads.entry(&replica.node).or_default() += bytes_of(replica);
        }
        let (mut best, mut gain_max) = (None, 0);
        for table in self.catalog.tables() {
            let has_space = table.hypertable.as_ref().is_some_and(|hypertable| hypertable.space.is_some());
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for chunk in self.catalog.chunks(table.id).iter() {
                for replica in &chunk.replicas {
                    groups
                        .entry((&replica.node, chunk.slots, (!has_space).then_some(chunk.id)))
                        .or_default()
                        .push((chunk, replica));
                }
            }
            for to in self.catalog.placement(table).nodes.iter().filter(|node| self.up.contains(node)) {
                let tolerated = imbalance_bytes_max(to);
                for ((from, ..), group) in &groups {
                    let difference = loads[from].saturating_sub(loads[to]);
                    let movable = group.iter().copied().filter(|(chunk, _)| chunk.replica_on(to).is_none());
                    let moved = movable.clone().map(|(_, replica)| bytes_of(replica)).sum::<u64>();
                    let gain = u128::from(moved) * u128::from(difference.saturating_sub(moved));
                    let is_worth_it =
                        difference > tolerated.max(loads[from] / LEVEL_PARTS) && moved + moved / 4 < difference;
                    if is_worth_it && gain > gain_max {
                        (best, gain_max) = (Some((to.clone(), movable.collect::<Vec<_>>())), gain);
                    }
                }
            }
        }
        let Some((to, group)) = best else { return Vec::new() };
        group.into_iter().map(|(chunk, replica)| self.add(chunk, &to, Some(replica.id))).collect()
    }
}
