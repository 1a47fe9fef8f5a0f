//! Asks the nodes what they still store of deleted rows and dropped columns.

use crate::sequencer::Sequencer;
use catalog::CatalogState;
use cluster::Link;
use definitions::ChunkDef;
use futures::future::join_all;
use proto::purge::{Columns, PurgeStep, Remains};
use proto::{ColumnId, CommitSeq, NodeChunks, NodeName, ReplicaId, Result, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use wal::replication::hints::{HINTED_REMOVALS, HINTED_ROWS};

/// Keeps each answer small.
const REPLICAS_PER_CALL: usize = 1024;

#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    All,
    /// With the chunks that they have lost, and that the nodes still keep.
    Tables(&'a [TableId]),
}

pub(super) struct Survey {
    pub(super) catalog: Arc<CatalogState>,
    pub(super) chunks: Vec<Arc<ChunkDef>>,
    /// A node that has not answered is missing.
    nodes: BTreeMap<NodeName, BTreeMap<ReplicaId, Remains>>,
    /// The replicas that the tables have lost, and the hints that have ended, each with the commit that dropped it.
    pub(super) garbage: Vec<(NodeName, CommitSeq, Remains)>,
}

impl Scope<'_> {
    pub(super) fn chunks(self, catalog: &CatalogState) -> Vec<Arc<ChunkDef>> {
        match self {
            Scope::All => catalog.all_chunks().cloned().collect(),
            Scope::Tables(tables) => tables.iter().flat_map(|table| catalog.chunks(*table).iter()).cloned().collect(),
        }
    }
}

impl Survey {
    /// What the chunk's replicas have reported.
    pub(super) fn remains_of(&self, chunk: &ChunkDef) -> Vec<&Remains> {
        chunk.replicas.iter().filter_map(|replica| self.remains_on(&replica.node, replica.id)).collect()
    }

    pub(super) fn remains_on(&self, node: &NodeName, replica: ReplicaId) -> Option<&Remains> {
        self.nodes.get(node)?.get(&replica)
    }

    pub(super) fn has_answered(&self, node: &NodeName) -> bool {
        self.nodes.contains_key(node)
    }

    /// The dropped columns that some replica of the chunk still stores.
    pub(super) fn columns_of(&self, chunk: &ChunkDef) -> Columns {
        self.remains_of(chunk).into_iter().flat_map(|remains| remains.columns.iter().copied()).collect()
    }
}

impl Sequencer {
    pub(super) async fn survey(&self, scope: Scope<'_>) -> Survey {
        let catalog = self.catalog();
        let (chunks, mut asked) = (scope.chunks(&catalog), BTreeMap::<NodeName, Vec<(ReplicaId, Columns)>>::new());
        let mut dropped = BTreeMap::<TableId, Columns>::new();
        for chunk in &chunks {
            let columns = dropped.entry(chunk.table).or_insert_with(|| dropped_columns(&catalog, chunk.table));
            for replica in &chunk.replicas {
                asked.entry(replica.node.clone()).or_default().push((replica.id, columns.clone()));
            }
        }
        // Only the nodes know to which table a dropped replica belonged.
        let tables: BTreeSet<TableId> = match scope {
            Scope::All => BTreeSet::new(),
            Scope::Tables(tables) => tables.iter().copied().collect(),
        };
        if !tables.is_empty() {
            for (node, garbage) in catalog.garbage() {
                asked.entry(node.clone()).or_default().extend(garbage.keys().map(|id| (*id, Columns::new())));
            }
        }
        let mut calls = Vec::new();
        for link in self.nodes.all() {
            let replicas = asked.remove(link.name()).unwrap_or_default();
            calls.push(survey_node(link, replicas));
        }
        let nodes = join_all(calls).await.into_iter().flatten().collect::<BTreeMap<_, _>>();
        let mut garbage = Vec::new();
        for (node, found) in &nodes {
            for remains in found.values().filter(|remains| tables.contains(&remains.table) || is_hint(remains)) {
                let dropped_by = catalog.garbage().get(node).and_then(|all| all.get(&remains.replica));
                garbage.extend(dropped_by.map(|seq| (node.clone(), *seq, remains.clone())));
            }
        }
        Survey { catalog, chunks, nodes, garbage }
    }

    /// The oid of the tables' database, if they all have the same.
    pub(super) fn database_of(&self, tables: &[TableId]) -> Option<u32> {
        let catalog = self.catalog();
        let oid = |id: &TableId| Some(catalog.database(&catalog.table_by_id(*id)?.database).ok()?.oid);
        let first = oid(tables.first()?);
        first.filter(|_| tables.iter().all(|id| oid(id) == first))
    }
}

/// Hints belong to no table, so they may have the deleted rows of any.
pub(super) fn is_hint(remains: &Remains) -> bool {
    [HINTED_ROWS, HINTED_REMOVALS].contains(&remains.table)
}

async fn survey_node(
    link: Link,
    replicas: Vec<(ReplicaId, Columns)>,
) -> Result<(NodeName, BTreeMap<ReplicaId, Remains>)> {
    let mut found = BTreeMap::new();
    for part in replicas.chunks(REPLICAS_PER_CALL) {
        for remains in link.purge(PurgeStep::Survey(part.to_vec())).await?.remains {
            found.insert(remains.replica, remains);
        }
    }
    Ok((link.name().clone(), found))
}

/// The ids that the table has given out, and that neither a column nor a key has any more. An id is never given again.
fn dropped_columns(catalog: &CatalogState, id: TableId) -> Columns {
    let Some(table) = catalog.table_by_id(id) else { return Columns::new() };
    let mut dropped = (1..table.next_column.0).map(ColumnId).collect::<Columns>();
    // The rows of a partition may be written through the tables above it.
    for own in catalog.ancestors(id) {
        let stored = own.computed_keys().flat_map(|(_, key)| key.stored.iter().map(|(column, _)| *column));
        for column in own.columns.iter().map(|column| column.id).chain(stored) {
            dropped.remove(&column);
        }
    }
    dropped
}
