//! Which replicas move so that the nodes hold about the same, decided without I/O.
//!
//! What a node has of a table's hash slice moves as a whole, so that the rows of a device stay on one node. Each move lowers the
//! sum of the squares of the nodes' bytes, so nothing moves to and fro.

use super::balance::{CHANGES_MAX, Situation};
use catalog::{CatalogChange, CatalogState};
use definitions::{ChunkDef, Replica};
use proto::{ChunkId, ChunkStats, NodeName, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// Nodes are level when they differ by less than one part in so many.
const LEVEL_PARTS: u64 = 10;
/// The same for a new node that has begun to get its share.
const FILLED_PARTS: u64 = 100;
/// Level nodes are compared again when chunks have grown or shrunk by this part of a node's share.
const DRIFT_PARTS: u64 = 50;
/// A smaller replica counts as this much, because it takes writes and files however few its rows are.
const REPLICA_BYTES_MIN: u64 = 64 << 10;
/// Unsealed rows are expected to shrink by this factor.
const COMPRESSION: u64 = 8;

pub(super) struct Rebalancing {
    pub(super) imbalance_bytes_max: u64,
    /// A plan ends with the move that reaches this size.
    pub(super) plan_bytes_max: u64,
    /// They get their share however little there is.
    pub(super) newcomers: BTreeSet<NodeName>,
    /// Newcomers that have begun to get it. They go on until a plan is empty, however long that takes.
    pub(super) filling: BTreeSet<NodeName>,
}

/// The sizes of the chunks since the nodes were found to be level.
pub(super) struct Sizes {
    bytes: BTreeMap<ChunkId, u64>,
    drift_bytes_left: u64,
}

impl Sizes {
    pub(super) fn new(catalog: &CatalogState, stats: &BTreeMap<ReplicaId, ChunkStats>) -> Sizes {
        let bytes = catalog.all_chunks().map(|chunk| (chunk.id, chunk_bytes(chunk, stats))).collect::<BTreeMap<_, _>>();
        let share = bytes.values().sum::<u64>() / catalog.nodes().count().max(1) as u64;
        Sizes { bytes, drift_bytes_left: share / DRIFT_PARTS }
    }

    /// Takes in the new sizes of some chunks. Returns whether it is time to compare the nodes again.
    pub(super) fn update(
        &mut self,
        ids: &BTreeSet<ChunkId>,
        catalog: &CatalogState,
        stats: &BTreeMap<ReplicaId, ChunkStats>,
    ) -> bool {
        for id in ids {
            let (old, new) = (self.bytes.remove(id), catalog.chunk_by_id(*id).map(|chunk| chunk_bytes(chunk, stats)));
            self.bytes.extend(new.map(|bytes| (*id, bytes)));
            self.drift_bytes_left = self.drift_bytes_left.saturating_sub(old.unwrap_or(0).abs_diff(new.unwrap_or(0)));
        }
        self.drift_bytes_left == 0
    }
}

/// Replicas that move together, each with its size.
type Unit<'a> = Vec<(&'a ChunkDef, &'a Replica, u64)>;

impl Rebalancing {
    /// The fullest node offers its largest unit, again and again. Each chunk moves once at most. The situation must be calm.
    pub(super) fn plan(&mut self, now: &Situation<'_>, stats: &BTreeMap<ReplicaId, ChunkStats>) -> Vec<CatalogChange> {
        let mut units = units_by_node(now, stats);
        let load = |node| units.get(node).into_iter().flatten().map(bytes_of).sum::<u64>();
        let mut loads = now.up.iter().map(|node| (node.clone(), load(node))).collect::<BTreeMap<_, _>>();
        let (mut changes, mut moving, mut planned_bytes) = (Vec::new(), BTreeSet::new(), 0);
        while changes.len() < CHANGES_MAX && planned_bytes < self.plan_bytes_max {
            let fullest = units.iter_mut().filter(|(_, left)| !left.is_empty()).max_by_key(|(node, _)| loads[*node]);
            let Some((from, Some(unit))) = fullest.map(|(node, left)| (node, left.pop())) else { break };
            if unit.iter().any(|(chunk, ..)| moving.contains(&chunk.id)) {
                continue;
            }
            let targets = now.inventory.catalog.placement(now.inventory.table_of(unit[0].0)).nodes;
            let offers = targets.into_iter().filter_map(|to| {
                let difference = loads[from].saturating_sub(*loads.get(&to)?);
                let may_move = |chunk: &ChunkDef, replica: &Replica| {
                    chunk.replica_on(&to).is_none()
                        && now.crowding(chunk, replica, &to) <= now.crowding(chunk, replica, from)
                };
                let movable = unit.iter().copied().filter(|(chunk, replica, _)| may_move(chunk, replica)).collect();
                let moved = Some(bytes_of(&movable)).filter(|moved| *moved > 0)?;
                let is_worth_it = difference > self.tolerance(&to, loads[from]).max(moved + moved / 4);
                is_worth_it.then(|| (u128::from(moved) * u128::from(difference - moved), to, movable, moved))
            });
            let Some((_, to, movable, moved)) = offers.max_by_key(|(gain, ..)| *gain) else { continue };
            for (chunk, replica, _) in movable {
                moving.insert(chunk.id);
                changes.push(now.add(chunk, &to, Some(replica.id)));
            }
            self.filling.extend(self.newcomers.get(&to).cloned());
            loads.entry(from.clone()).and_modify(|load| *load -= moved);
            loads.entry(to).and_modify(|load| *load += moved);
            planned_bytes += moved;
        }
        self.filling.retain(|_| !changes.is_empty());
        changes
    }

    /// By how much the node may fall short of another's load.
    fn tolerance(&self, node: &NodeName, load: u64) -> u64 {
        if self.filling.contains(node) {
            load / FILLED_PARTS
        } else if self.newcomers.contains(node) {
            load / LEVEL_PARTS
        } else {
            self.imbalance_bytes_max.max(load / LEVEL_PARTS)
        }
    }
}

/// The largest come last.
fn units_by_node<'a>(
    now: &Situation<'a>,
    stats: &BTreeMap<ReplicaId, ChunkStats>,
) -> BTreeMap<NodeName, Vec<Unit<'a>>> {
    let (catalog, mut by_node) = (&now.inventory.catalog, BTreeMap::<NodeName, Vec<Unit<'a>>>::new());
    for table in catalog.tables() {
        let mut units = BTreeMap::<_, Unit<'a>>::new();
        for chunk in catalog.chunks(table.id).iter() {
            let bytes = chunk_bytes(chunk, stats);
            for replica in &chunk.replicas {
                let key = (&replica.node, chunk.slots, (chunk.slots == proto::SlotSet::ALL).then_some(chunk.id));
                units.entry(key).or_default().push((chunk, replica, bytes));
            }
        }
        units.into_iter().for_each(|((node, ..), unit)| by_node.entry(node.clone()).or_default().push(unit));
    }
    by_node.values_mut().for_each(|units| units.sort_by_cached_key(bytes_of));
    by_node
}

/// All replicas of a chunk count the same, sealed or not, so a move does not change the sizes. Rows in the bucket do not count.
fn chunk_bytes(chunk: &ChunkDef, stats: &BTreeMap<ReplicaId, ChunkStats>) -> u64 {
    let sizes = chunk.replicas.iter().filter_map(|replica| stats.get(&replica.id));
    sizes.map(|it| it.disk_bytes - it.bucket_bytes + it.delta_bytes / COMPRESSION).fold(REPLICA_BYTES_MIN, u64::max)
}

fn bytes_of(unit: &Unit<'_>) -> u64 {
    unit.iter().map(|(.., bytes)| bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sequencer::state::Inventory;
    use crate::sequencer::state::inventory::tests::{NODES, commit, filled};
    use proto::CommitSeq;
    use std::cell::Cell;

    /// How many replicas stay on each node after one plan.
    fn shares(tables_count: u32, chunks_count: u32, newcomers: &[&str], plan_bytes_max: u64) -> [usize; 4] {
        let (mut catalog, next) = (filled(tables_count, chunks_count), Cell::new(ReplicaId::FURTHER.0));
        let now = Situation {
            inventory: &Inventory::new(&catalog, BTreeSet::new()),
            up: NODES.map(NodeName::from).into(),
            gone: BTreeSet::new(),
            away: BTreeSet::new(),
            settled: CommitSeq::ZERO,
            new_id: &|| ReplicaId(next.replace(next.get() + 1)),
        };
        let newcomers = newcomers.iter().copied().map(NodeName::from).collect();
        let mut rebalancing =
            Rebalancing { imbalance_bytes_max: 1 << 30, plan_bytes_max, newcomers, filling: BTreeSet::new() };
        commit(&mut catalog, &rebalancing.plan(&now, &BTreeMap::new()));
        NODES.map(NodeName::from).map(|node| {
            catalog.all_chunks().filter(|chunk| chunk.replica_on(&node).is_some_and(|it| !chunk.is_leaving(it))).count()
        })
    }

    #[test]
    fn ten_times_the_chunks_are_compared_a_tenth_as_often() {
        for (chunks_count, added_count) in [(200, 1), (2000, 10)] {
            let (grown, stats) = (filled(1, chunks_count + 20), BTreeMap::new());
            let mut sizes = Sizes::new(&filled(1, chunks_count), &stats);
            let due_at = (1..=chunks_count + 20).find(|id| sizes.update(&[ChunkId(*id)].into(), &grown, &stats));
            assert_eq!(due_at, Some(chunks_count + added_count));
        }
    }

    #[test]
    fn one_plan_gives_a_new_node_its_share_within_the_limits() {
        assert_eq!(shares(3, 20, &["dn4"], u64::MAX), [30; 4]);
        assert_eq!(shares(300, 1, &["dn4"], u64::MAX), [150; 4]);
        assert_eq!(shares(3, 20, &["dn4"], 6 * REPLICA_BYTES_MIN), [38, 38, 38, 6]);
        assert_eq!(shares(3, 20, &[], u64::MAX), [40, 40, 40, 0]);
    }
}
