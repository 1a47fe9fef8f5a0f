//! The catalog's chunks in groups that are placed alike, so that no routine question about replicas visits all chunks.
//!
//! The chunks of a group have the same [`Pattern`], so one of them answers for all: whether they need a repair, depend on a node,
//! or are behind. The number of groups depends on the number of nodes, and not on that of tables or chunks.
//!
//! The inventory follows the catalog at the cost of what has changed. It is built anew only when the nodes or the servers change,
//! or a node reports other damage.

use catalog::CatalogState;
use definitions::{ChunkDef, Replica, ReplicaState, TableDef};
use proto::{ChunkId, CommitSeq, NodeName, ReplicaId, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// 2³² over the golden ratio. Its multiples spread evenly, and all differ.
const PHASE_STEP: u32 = 0x9E37_79B9;

/// Replicas with the commits that dropped them, the oldest first.
type Dropped = BTreeSet<(CommitSeq, ReplicaId)>;

pub(crate) struct Inventory {
    pub(crate) catalog: Arc<CatalogState>,
    damaged: BTreeSet<ReplicaId>,
    policies: BTreeMap<TableId, Policy>,
    /// The tables with one replica, by the nodes that may get their chunks.
    unreplicated: BTreeSet<(NodeName, TableId)>,
    /// None is empty.
    groups: BTreeMap<Arc<Pattern>, Group>,
    by_phase: BTreeMap<u32, (ChunkId, Arc<Pattern>)>,
    /// By node and `CatalogState::garbage_database`. No set is empty.
    garbage: BTreeMap<(NodeName, Option<u32>), Dropped>,
    /// The tables that have missed a change of the servers.
    pub(crate) overdue: BTreeSet<TableId>,
    /// The version of the catalog in which existing chunks may last have got other nodes to choose from.
    pub(crate) placements_changed: CommitSeq,
    /// How many chunks it has filed so far.
    #[cfg(test)]
    visits_count: usize,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Group(BTreeMap<ChunkId, Arc<ChunkDef>>);

/// Where a table's chunks are to be.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Policy {
    nodes: Vec<NodeName>,
    factor: usize,
    due_factor: usize,
}

/// A chunk's placement without its ids and commit sequences.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    policy: Policy,
    replicas: Vec<ReplicaPattern>,
    /// Their node, and whether they are damaged.
    hints: Option<(NodeName, bool)>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ReplicaPattern {
    node: NodeName,
    /// In sync, empty and behind compare to `ReplicaState::EMPTY` as less, equal and greater.
    state: std::cmp::Ordering,
    /// A position among the chunk's replicas.
    instead_of: Option<usize>,
    is_damaged: bool,
    is_garbage: bool,
    /// The hints have all that it lacks.
    has_hints: bool,
}

impl Group {
    /// The chunk that answers for all.
    pub(crate) fn sample(&self) -> &Arc<ChunkDef> {
        self.chunks().next().expect("no group is empty")
    }

    pub(crate) fn chunks(&self) -> impl ExactSizeIterator<Item = &Arc<ChunkDef>> {
        self.0.values()
    }
}

impl Inventory {
    pub(crate) fn new(catalog: &Arc<CatalogState>, damaged: BTreeSet<ReplicaId>) -> Inventory {
        let mut inventory = Inventory {
            catalog: Arc::clone(catalog),
            damaged,
            policies: BTreeMap::new(),
            unreplicated: BTreeSet::new(),
            groups: BTreeMap::new(),
            by_phase: BTreeMap::new(),
            garbage: BTreeMap::new(),
            overdue: BTreeSet::new(),
            placements_changed: catalog.seq(),
            #[cfg(test)]
            visits_count: 0,
        };
        catalog.tables().for_each(|table| inventory.file_table(table));
        inventory.file_garbage(&CatalogState::new(catalog.cluster()));
        inventory
    }

    pub(crate) fn follow(&mut self, catalog: &Arc<CatalogState>, damaged: BTreeSet<ReplicaId>) {
        let older = std::mem::replace(&mut self.catalog, Arc::clone(catalog));
        if Arc::ptr_eq(&older, catalog) && damaged == self.damaged {
            return;
        }
        if damaged != self.damaged
            || older.nodes().ne(catalog.nodes())
            || older.servers() != catalog.servers()
            || older.default_replication_factor() != catalog.default_replication_factor()
        {
            *self = Inventory::new(catalog, damaged);
            return;
        }
        self.file_garbage(&older);
        let (former, current): (Vec<_>, Vec<_>) = catalog.changed_chunks(&older).into_iter().unzip();
        former.iter().flatten().for_each(|chunk| self.remove(chunk.id));
        for id in std::mem::take(&mut self.overdue).into_iter().chain(catalog.changed_tables(&older)) {
            match catalog.table_by_id(id) {
                Some(table) => self.file_table(table),
                None => drop(self.take_policy(id)),
            }
        }
        // Garbage is forgotten without a change to the chunk that lists it.
        let doubtful = self.groups.iter().filter(|(pattern, _)| pattern.replicas.iter().any(|it| it.is_garbage));
        let doubtful = doubtful.flat_map(|(_, group)| group.chunks()).cloned().collect::<Vec<_>>();
        let hinted = catalog.changed_hints(&older).into_iter().filter_map(|id| catalog.chunk_by_id(id));
        current.iter().flatten().chain(&doubtful).chain(hinted).for_each(|chunk| self.file(chunk));
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    /// The condition may ask only about the chunk's `Pattern`, and about nodes.
    pub(crate) fn groups_where(&self, holds: impl Fn(&ChunkDef) -> bool) -> impl Iterator<Item = &Group> {
        self.groups().filter(move |group| holds(group.sample()))
    }

    /// Whether a table with one replica may put chunks on the node.
    pub(crate) fn has_unreplicated_table(&self, node: &NodeName) -> bool {
        self.unreplicated.range((node.clone(), TableId(0))..).next().is_some_and(|(own, _)| own == node)
    }

    pub(crate) fn table_of(&self, chunk: &ChunkDef) -> &TableDef {
        self.catalog.table_by_id(chunk.table).expect("a chunk has a table")
    }

    pub(crate) fn is_damaged(&self, replica: &Replica) -> bool {
        self.damaged.contains(&replica.id)
    }

    /// Each chunk has a fixed phase, which spreads periodic work on all chunks evenly over its period.
    pub(crate) fn in_phases(&self, phases: RangeInclusive<u32>) -> impl Iterator<Item = ChunkId> {
        self.by_phase.range(phases).map(|(_, (id, _))| *id)
    }

    /// The node's garbage that was dropped up to the commit that `until` gives for its database.
    pub(crate) fn garbage_on(
        &self,
        node: &NodeName,
        until: impl Fn(Option<u32>) -> CommitSeq,
    ) -> impl Iterator<Item = ReplicaId> {
        self.garbage.iter().filter(move |((own, _), _)| own == node).flat_map(move |((_, database), all)| {
            all.range(..=(until(*database), ReplicaId(u32::MAX))).map(move |(dropped, id)| {
                let listed = self.catalog.garbage().get(node).and_then(|garbage| garbage.get(id));
                assert_eq!(listed, Some(dropped), "only the catalog's garbage is removed");
                *id
            })
        })
    }

    /// Whether a walk of the whole catalog gives the same.
    pub(crate) fn is_exact(&self) -> bool {
        let walked = Inventory::new(&self.catalog, self.damaged.clone());
        (&self.groups, &self.by_phase, &self.policies, &self.overdue, &self.garbage, &self.unreplicated)
            == (
                &walked.groups,
                &walked.by_phase,
                &walked.policies,
                &walked.overdue,
                &walked.garbage,
                &walked.unreplicated,
            )
    }

    fn file_garbage(&mut self, older: &CatalogState) {
        let none = Default::default();
        for node in self.catalog.nodes().map(|node| &node.name) {
            let [former, current] = [older, &self.catalog].map(|catalog| catalog.garbage().get(node).unwrap_or(&none));
            for (id, old, new) in former.differences(current) {
                if let Some(dropped) = old {
                    // A restore makes the catalog forget the databases.
                    for (_, all) in self.garbage.iter_mut().filter(|((own, _), _)| own == node) {
                        all.remove(&(*dropped, *id));
                    }
                }
                let key = (node.clone(), self.catalog.garbage_database(*id));
                self.garbage.entry(key).or_default().extend(new.map(|dropped| (*dropped, *id)));
            }
        }
        self.garbage.retain(|_, left| !left.is_empty());
    }

    fn file_table(&mut self, table: &TableDef) {
        let catalog = Arc::clone(&self.catalog);
        if !catalog.overdue_placement(table).is_empty() {
            self.overdue.insert(table.id);
        }
        let catalog::Placement { nodes, factor } = catalog.placement(table);
        let policy = Policy { nodes, factor, due_factor: catalog.due_factor(table) };
        let former = self.take_policy(table.id);
        self.unreplicated.extend(policy.nodes.iter().filter(|_| factor == 1).map(|node| (node.clone(), table.id)));
        self.policies.insert(table.id, policy.clone());
        match former {
            Some(former) if former == policy => return,
            Some(_) if !catalog.chunks(table.id).is_empty() => self.placements_changed = catalog.seq(),
            _ => {}
        }
        catalog.chunks(table.id).iter().for_each(|chunk| self.file(chunk));
    }

    fn take_policy(&mut self, table: TableId) -> Option<Policy> {
        let policy = self.policies.remove(&table)?;
        for node in &policy.nodes {
            self.unreplicated.remove(&(node.clone(), table));
        }
        Some(policy)
    }

    fn file(&mut self, chunk: &Arc<ChunkDef>) {
        #[cfg(test)]
        {
            self.visits_count += 1;
        }
        self.remove(chunk.id);
        let hints = self.catalog.hints(chunk.id);
        let replicas = chunk.replicas.iter().map(|replica| ReplicaPattern {
            node: replica.node.clone(),
            state: replica.state.cmp(&ReplicaState::EMPTY),
            instead_of: chunk.replicas.iter().position(|other| Some(other.id) == replica.instead_of),
            is_damaged: self.is_damaged(replica),
            is_garbage: self.catalog.is_garbage(replica),
            has_hints: hints.is_some_and(|hints| hints.complete(replica)),
        });
        let pattern = Pattern {
            policy: self.policies[&chunk.table].clone(),
            replicas: replicas.collect(),
            hints: hints.map(|it| (it.place.node.clone(), it.place.replicas().iter().any(|it| self.is_damaged(it)))),
        };
        let group = self.groups.entry(Arc::new(pattern));
        self.by_phase.insert(phase_of(chunk.id), (chunk.id, Arc::clone(group.key())));
        group.or_default().0.insert(chunk.id, Arc::clone(chunk));
    }

    fn remove(&mut self, id: ChunkId) {
        let Some((_, pattern)) = self.by_phase.remove(&phase_of(id)) else { return };
        let group = self.groups.get_mut(&pattern).expect("the chunk was filed");
        group.0.remove(&id);
        if group.0.is_empty() {
            self.groups.remove(&pattern);
        }
    }
}

fn phase_of(id: ChunkId) -> u32 {
    id.0.wrapping_mul(PHASE_STEP)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use catalog::testing::conditions;
    use catalog::{CatalogChange, NodeDef, ReplicaChange};
    use proto::{ClusterId, SlotSet, TimeRange};

    pub(crate) const NODES: [&str; 4] = ["dn1", "dn2", "dn3", "dn4"];

    pub(crate) fn commit(catalog: &mut Arc<CatalogState>, changes: &[CatalogChange]) {
        let seq = CommitSeq(catalog.seq().0 + 1);
        Arc::make_mut(catalog).apply_commit(seq, changes).unwrap();
    }

    /// So many tables with so many chunks each. A chunk has two replicas, and the last node has none.
    pub(crate) fn filled(tables_count: u32, chunks_count: u32) -> Arc<CatalogState> {
        let node = |(name, oid): (&str, u32)| NodeDef {
            oid,
            name: name.into(),
            owner: "postgres".to_owned(),
            host: name.to_owned(),
            port: 5435,
            database: "postgres".to_owned(),
            incarnation: oid.into(),
            available: true,
            draining: false,
            renewed: None,
            usage: Default::default(),
        };
        let mut changes = NODES.into_iter().zip(17_000..).map(node).map(CatalogChange::AddNode).collect::<Vec<_>>();
        for number in 0..tables_count {
            let mut table = TableDef { name: format!("t{number}"), ..conditions(20_000 + number, &NODES) };
            let own = table.hypertable.as_mut().unwrap();
            (own.id, own.space, own.replication_factor) = (number + 1, None, 2);
            changes.push(CatalogChange::CreateTable(table));
            for id in number * chunks_count + 1..=(number + 1) * chunks_count {
                let replica = |at: u32| Replica::new(NODES[(id + at) as usize % 3].into(), ReplicaId(2 * id + at));
                let chunk = ChunkDef {
                    id: ChunkId(id),
                    table: TableId(20_000 + number),
                    time: TimeRange::new(id.into(), i64::from(id) + 1).unwrap(),
                    slots: SlotSet::hash_slice(0, 1),
                    replicas: vec![replica(0), replica(1)],
                    created_us: 0,
                    compressed: false,
                    tier: None,
                };
                changes.push(CatalogChange::AddChunk(Arc::new(chunk)));
            }
        }
        let mut catalog = Arc::new(CatalogState::new(ClusterId([1; 16])));
        commit(&mut catalog, &changes);
        catalog
    }

    #[test]
    fn a_change_costs_the_same_beside_ten_times_the_tables() {
        for tables_count in [5, 50] {
            let mut catalog = filled(tables_count, 6);
            let mut inventory = Inventory::new(&catalog, BTreeSet::new());
            let chunk = Arc::clone(catalog.all_chunks().next().unwrap());
            for (change, visits_count, groups_count) in [
                (ReplicaChange::Behind.of(&chunk, chunk.replicas[0].id), 1, 4),
                (CatalogChange::DropChunk { table: chunk.table, chunk: chunk.id }, 0, 3),
                (CatalogChange::SetReplicationFactor { table: Some(chunk.table), factor: 3 }, 5, 6),
            ] {
                commit(&mut catalog, &[change]);
                inventory.visits_count = 0;
                inventory.follow(&catalog, BTreeSet::new());
                assert_eq!((inventory.visits_count, inventory.groups().count()), (visits_count, groups_count));
                assert!(inventory.is_exact());
            }
        }
    }
}
