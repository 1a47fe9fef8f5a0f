//! The sizes and row counts of a database's chunks, asked from the nodes at most once for each statement.

use crate::host::wait;
use catalog::{CatalogState, Tag};
use definitions::ChunkDef;
use gateway::Cluster;
use parking_lot::Mutex;
use proto::{ChunkId, ChunkStats, IndexSize, KeyPart, ReplicaId, TableId};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use types::Collation;

/// A statement about so many tables never asks about others.
const FEW_TABLES: usize = 8;

pub struct Statistics {
    cluster: Arc<Cluster>,
    catalog: Arc<CatalogState>,
    database: String,
    stats: Mutex<Answers<BTreeMap<ReplicaId, ChunkStats>>>,
    index_sizes: Mutex<Answers<BTreeMap<ReplicaId, Vec<IndexSize>>>>,
}

/// What the nodes were asked about, and what they said.
#[derive(Default)]
struct Answers<T> {
    tables: BTreeSet<TableId>,
    chunks: BTreeSet<ChunkId>,
    said: T,
}

impl Statistics {
    pub fn new(cluster: Arc<Cluster>, catalog: Arc<CatalogState>, database: String) -> Statistics {
        Statistics { cluster, catalog, database, stats: Mutex::default(), index_sizes: Mutex::default() }
    }

    /// `None` if its node is down.
    pub fn replica_stats(&self, chunk: &ChunkDef, replica: ReplicaId) -> Option<ChunkStats> {
        let mut known = self.stats.lock();
        if let Some(chunks) = self.next_question(chunk, &mut known) {
            known
                .said
                .extend(tokio::task::block_in_place(|| wait(self.cluster.nodes().stats(chunks.iter().collect()))));
        }
        known.said.get(&replica).copied()
    }

    /// The bytes that the index with this oid, or all indexes, take for one of the chunk's replicas.
    pub fn index_bytes(&self, chunk: &ChunkDef, replica: ReplicaId, oid: Option<u32>) -> u64 {
        let keys = self.catalog.table_by_id(chunk.table).map(|table| table.index_keys(oid, self.collation()));
        let Some(keys) = keys.filter(|keys| !keys.is_empty()) else { return 0 };
        let is_own = |size: &IndexSize| keys.iter().any(|key| key.parts == size.key.parts);
        self.sizes(chunk, replica).into_iter().filter(is_own).map(|size| size.bytes).sum()
    }

    /// As `SystemCatalog::index_scans`.
    pub fn index_scans(&self, table: TableId, index: Option<&str>) -> Option<u64> {
        let table = self.catalog.table_by_id(table)?;
        let (mut names, implied) = (table.index_names(self.collation()), table.default_indexes());
        if table.keys.is_empty() && table.indexes.is_empty() && implied.is_empty() {
            return None;
        }
        for (name, columns) in implied {
            names.entry(vec![KeyPart::Column(columns[0])]).or_insert(name);
        }
        let is_own =
            |size: &IndexSize| names.get(&size.key.parts).is_some_and(|name| index.is_none_or(|it| it == name));
        let chunks = self.catalog.chunks(table.id).iter();
        let sizes =
            chunks.flat_map(|chunk| chunk.replicas.iter().flat_map(move |replica| self.sizes(chunk, replica.id)));
        Some(sizes.filter(is_own).map(|size| size.scans).sum())
    }

    fn sizes(&self, chunk: &ChunkDef, replica: ReplicaId) -> Vec<IndexSize> {
        let mut known = self.index_sizes.lock();
        if let Some(chunks) = self.next_question(chunk, &mut known) {
            for size in tokio::task::block_in_place(|| wait(self.cluster.nodes().index_sizes(chunks.iter().collect())))
            {
                known.said.entry(size.replica).or_default().push(size);
            }
        }
        known.said.get(&replica).cloned().unwrap_or_default()
    }

    fn collation(&self) -> Option<Collation> {
        self.catalog.default_collation(&self.database)
    }

    /// The same for one of its replicas that are in sync.
    pub fn chunk_index_bytes(&self, chunk: &ChunkDef, oid: Option<u32>) -> u64 {
        chunk.in_sync().map(|replica| self.index_bytes(chunk, replica.id, oid)).max().unwrap_or(0)
    }

    /// Of all replicas and their indexes.
    pub fn database_bytes(&self) -> u64 {
        let chunks = self
            .catalog
            .tables_with(Tag::Database(&self.database))
            .flat_map(|table| self.catalog.chunks(table.id).iter());
        let replicas = chunks.flat_map(|chunk| chunk.replicas.iter().map(move |replica| (chunk, replica.id)));
        replicas
            .map(|(chunk, id)| {
                self.replica_stats(chunk, id).as_ref().map_or(0, bytes_of) + self.index_bytes(chunk, id, None)
            })
            .sum()
    }

    /// As `SystemCatalog::row_counts`.
    pub fn row_counts(&self, oids: &[u32]) -> HashMap<u32, u64> {
        let rows_of = |chunk: &Arc<ChunkDef>| {
            // A node does not list a chunk that has never had rows.
            let is_reached = || chunk.in_sync().any(|replica| self.cluster.nodes().is_sound(replica));
            self.chunk_stats(chunk).map(|stats| stats.rows).or_else(|| is_reached().then_some(0))
        };
        let own = |id: TableId| self.catalog.table_by_id(id).filter(|table| table.database == self.database);
        let count = |oid: u32| match self.catalog.chunk_by_oid(oid) {
            Some(chunk) => own(chunk.table).and_then(|_| rows_of(chunk)),
            None => self.catalog.chunks_in(own(TableId(oid))?.id).map(rows_of).sum(),
        };
        oids.iter().filter_map(|oid| Some((*oid, count(*oid)?))).collect()
    }

    /// Of one of its replicas that are in sync.
    pub fn chunk_stats(&self, chunk: &ChunkDef) -> Option<ChunkStats> {
        chunk.in_sync().find_map(|replica| self.replica_stats(chunk, replica.id))
    }

    /// What to ask the nodes about, unless they were asked about this chunk. The first question is about it alone. Later ones are about
    /// its table, and about as many others as before, so that a statement over all tables makes few calls.
    fn next_question<T>(&self, chunk: &ChunkDef, known: &mut Answers<T>) -> Option<Vec<Arc<ChunkDef>>> {
        let mut chunks = known.chunks.insert(chunk.id).then(|| vec![Arc::new(chunk.clone())])?;
        if known.chunks.len() > 1 {
            let all = self.catalog.tables_with(Tag::Database(&self.database)).map(|table| table.id);
            let others =
                all.filter(|id| !known.tables.contains(id)).take(known.tables.len().saturating_sub(FEW_TABLES));
            for table in others.chain([chunk.table]).collect::<Vec<_>>() {
                known.tables.insert(table);
                chunks.extend(self.catalog.chunks(table).iter().filter(|other| known.chunks.insert(other.id)).cloned());
            }
        }
        Some(chunks)
    }
}

/// What a replica takes on its node. Objects in the bucket are shared, and do not count.
pub fn bytes_of(stats: &ChunkStats) -> u64 {
    stats.disk_bytes - stats.bucket_bytes + stats.delta_bytes
}
