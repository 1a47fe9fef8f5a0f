//! Which replicas to add and to remove, decided without I/O from the catalog and from how the nodes are.
//!
//! A replica is removed only when what takes its place is in sync: a node that is thought gone may be back first.

use crate::sequencer::state::Inventory;
use catalog::{CatalogChange, Placement, ReplicaChange, RingPlace, is_second_copy};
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
        // A zone has come back while its replica was being replaced in another, where that would be the second.
        let is_needless = |new: &&Replica| {
            let old = new.instead_of.and_then(|old| chunk.replica(old)).filter(is_settled);
            old.is_some_and(|old| {
                !self.must_go(old) && self.crowding(chunk, new, &new.node) > self.crowding(chunk, new, &old.node)
            })
        };
        if let Some(new) = replicas().filter(is_needless).find(|new| !is_second_copy(chunk, new.id)) {
            return Some(ReplicaChange::Remove.of(chunk, new.id));
        }
        let mut moved = replicas().filter(is_settled).filter_map(|replica| replica.instead_of);
        if let Some(moved) = moved.find(|old| !is_second_copy(chunk, *old)) {
            return Some(ReplicaChange::Replaced.of(chunk, moved));
        }
        let staying = || replicas().filter(|replica| !chunk.is_leaving(replica));
        if let Some(going) = staying().find(|replica| self.must_go(replica)) {
            let others = staying().filter(is_settled).filter(|other| !self.must_go(other)).count();
            let free = self.free_node(chunk, placement, Some(going.id));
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
                false => Some(self.add(chunk, &free?, Some(going.id))),
            };
        }
        if staying().count() < placement.factor {
            return Some(self.add(chunk, &self.free_node(chunk, placement, None)?, None));
        }
        let is_at_rest = replicas().all(|replica| is_settled(&replica) && replica.instead_of.is_none());
        if is_at_rest { self.move_apart(chunk, placement) } else { None }
    }

    /// Moves a replica out of the zone that has most. Rebalancing never crowds a zone more, so nothing moves to and fro.
    fn move_apart(&self, chunk: &ChunkDef, placement: &Placement) -> Option<CatalogChange> {
        let crowded = chunk.replicas.iter().map(|replica| (self.crowding(chunk, replica, &replica.node), replica));
        let (most, replica) = crowded.filter(|(count, _)| *count > 0).max_by_key(|(count, _)| *count)?;
        let free = self.free_node(chunk, placement, Some(replica.id))?;
        (self.crowding(chunk, replica, &free) < most).then(|| self.add(chunk, &free, Some(replica.id)))
    }

    /// With how many of the chunk's other replicas this one would share a zone on that node.
    pub(super) fn crowding(&self, chunk: &ChunkDef, replica: &Replica, node: &NodeName) -> usize {
        self.inventory.catalog.servers().crowding(node, staying_nodes(chunk, Some(replica.id)))
    }

    /// The search begins at the node of the first replica, so chunks that lay together do so again. In a wide cluster, the
    /// chunks of a lost node go to several.
    fn free_node(&self, chunk: &ChunkDef, placement: &Placement, instead_of: Option<ReplicaId>) -> Option<NodeName> {
        let position = placement.nodes.iter().position(|node| *node == chunk.replicas[0].node).unwrap_or(0);
        let used = staying_nodes(chunk, instead_of).collect::<Vec<_>>();
        let is_free = |node: &NodeName| self.up.contains(node) && chunk.replica_on(node).is_none();
        let interval = self.inventory.table_of(chunk).interval_at(chunk.time.start());
        let place = RingPlace { position: position as i64, interval };
        placement.pick(self.inventory.catalog.servers(), place, 1, &used, is_free).pop()
    }

    pub(super) fn add(&self, chunk: &ChunkDef, node: &NodeName, instead_of: Option<ReplicaId>) -> CatalogChange {
        ReplicaChange::Add { node: node.clone(), instead_of }.of(chunk, (self.new_id)())
    }
}

fn staying_nodes(chunk: &ChunkDef, except: Option<ReplicaId>) -> impl Iterator<Item = &NodeName> {
    let staying = chunk.replicas.iter().filter(move |replica| Some(replica.id) != except && !chunk.is_leaving(replica));
    staying.map(|replica| &replica.node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sequencer::replicas::rebalance::Rebalancing;
    use crate::sequencer::state::inventory::tests::{NODES, commit, filled};
    use catalog::{ServerChange, ServerDef, node_of_member};
    use std::cell::Cell;
    use std::collections::BTreeMap;
    use std::sync::Arc;

    /// The servers that will have each chunk after one round. Three chunks in turn begin on 23, 13 and 12.
    fn places(
        zones: &str,
        chunks_count: u32,
        gone: &[&str],
        decide: fn(&Situation<'_>) -> Vec<CatalogChange>,
    ) -> Vec<String> {
        let (mut catalog, next) = (filled(1, chunks_count), Cell::new(ReplicaId::FURTHER.0));
        let servers = (1..).zip(zones.chars()).map(|(number, letter)| ServerDef {
            number,
            nodes: vec![node_of_member(number)],
            zone: (letter != '-').then(|| letter.to_string()),
            ..ServerDef::default()
        });
        commit(&mut catalog, &[CatalogChange::Server(ServerChange::Found(servers.collect()))]);
        let changes = decide(&Situation {
            inventory: &Inventory::new(&catalog, BTreeSet::new()),
            up: NODES.into_iter().filter(|node| !gone.contains(node)).map(NodeName::from).collect(),
            gone: gone.iter().copied().map(NodeName::from).collect(),
            away: BTreeSet::new(),
            settled: CommitSeq::MAX,
            new_id: &|| ReplicaId(next.replace(next.get() + 1)),
        });
        commit(&mut catalog, &changes);
        let nodes = catalog.all_chunks().map(|chunk| staying_nodes(chunk, None).collect::<BTreeSet<_>>());
        nodes.map(|nodes| nodes.into_iter().map(|node| &node.as_str()[2..]).collect::<String>()).collect()
    }

    #[test]
    fn replicas_move_apart_only_if_another_zone_can_take_one() {
        for zones in ["----", "a---", "aaaa", "abca"] {
            assert_eq!(places(zones, 3, &[], |now| now.repairs()), ["23", "13", "12"], "{zones}");
        }
        assert_eq!(places("aaab", 3, &["dn4"], |now| now.repairs()), ["23", "13", "12"]);
        assert_eq!(places("aaab", 3, &[], |now| now.repairs()), ["24", "34", "14"]);
    }

    #[test]
    fn a_replacement_avoids_the_zone_of_the_replica_that_stays() {
        assert_eq!(places("abba", 3, &["dn1"], |now| now.repairs()), ["24", "34", "24"]);
    }

    #[test]
    fn a_replacement_in_the_same_zone_is_given_up_when_the_other_zone_is_back() {
        let replace_and_repair = |now: &Situation<'_>| {
            let mut catalog = Arc::clone(&now.inventory.catalog);
            let chunk = Arc::clone(catalog.all_chunks().next().unwrap());
            let mut changes = vec![now.add(&chunk, &"dn4".into(), Some(chunk.replicas[1].id))];
            commit(&mut catalog, &changes);
            changes
                .extend(Situation { inventory: &Inventory::new(&catalog, BTreeSet::new()), ..now.clone() }.repairs());
            changes
        };
        assert_eq!(places("caba", 1, &[], replace_and_repair), ["23"]);
        assert_eq!(places("cabb", 1, &[], replace_and_repair), ["24"]);
    }

    #[test]
    fn rebalancing_puts_no_two_replicas_into_one_zone() {
        let found = places("abca", 60, &[], |now| {
            let (newcomers, filling) = (BTreeSet::new(), BTreeSet::new());
            let mut rebalancing = Rebalancing { imbalance_bytes_max: 0, plan_bytes_max: u64::MAX, newcomers, filling };
            rebalancing.plan(now, &BTreeMap::new())
        });
        assert!(found.iter().any(|nodes| nodes.contains('4')), "{found:?}");
        assert!(found.iter().all(|nodes| nodes != "14"), "{found:?}");
    }
}
