//! The sizes and row counts of a database's chunks, asked from the nodes at most once for each statement.

use crate::host::wait;
use catalog::CatalogState;
use definitions::ChunkDef;
use gateway::Cluster;
use proto::{ChunkStats, IndexSize, ReplicaId};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

pub struct Statistics {
    cluster: Arc<Cluster>,
    catalog: Arc<CatalogState>,
    database: String,
    stats: OnceLock<BTreeMap<ReplicaId, ChunkStats>>,
    /// Sorted by replica.
    index_sizes: OnceLock<Vec<IndexSize>>,
}

impl Statistics {
    pub fn new(cluster: Arc<Cluster>, catalog: Arc<CatalogState>, database: String) -> Statistics {
        Statistics { cluster, catalog, database, stats: OnceLock::new(), index_sizes: OnceLock::new() }
    }

    /// What the nodes say of this database's chunks; those of a node that is down are missing.
    pub fn stats(&self) -> &BTreeMap<ReplicaId, ChunkStats> {
        self.stats.get_or_init(|| {
            let tables = self.catalog.tables().filter(|table| table.database == self.database);
            let chunks = tables.flat_map(|table| self.catalog.chunks(table.id).iter()).collect();
            tokio::task::block_in_place(|| wait(self.cluster.nodes().stats(chunks)))
        })
    }

    /// The bytes that the index with this oid, or all indexes, take for one of the chunk's replicas.
    pub fn index_bytes(&self, chunk: &ChunkDef, replica: ReplicaId, oid: Option<u32>) -> u64 {
        let keys = self.catalog.table_by_id(chunk.table).map(|table| table.index_keys(oid)).unwrap_or_default();
        if keys.is_empty() {
            return 0;
        }
        let sizes = self.index_sizes.get_or_init(|| {
            let mut sizes = tokio::task::block_in_place(|| wait(self.cluster.nodes().index_sizes()));
            sizes.sort_by_key(|size| size.replica);
            sizes
        });
        let own = sizes[sizes.partition_point(|size| size.replica < replica)..].iter();
        own.take_while(|size| size.replica == replica)
            .filter(|size| keys.contains(&size.key))
            .map(|size| size.bytes)
            .sum()
    }

    /// The same for one of its replicas that are in sync.
    pub fn chunk_index_bytes(&self, chunk: &ChunkDef, oid: Option<u32>) -> u64 {
        chunk.in_sync().map(|replica| self.index_bytes(chunk, replica.id, oid)).max().unwrap_or(0)
    }

    /// Of all replicas and their indexes.
    pub fn database_bytes(&self) -> u64 {
        let tables = self.catalog.tables().filter(|table| table.database == self.database);
        let chunks = tables.flat_map(|table| self.catalog.chunks(table.id).iter());
        let indexes = chunks
            .flat_map(|chunk| chunk.replicas.iter().map(move |replica| self.index_bytes(chunk, replica.id, None)));
        self.stats().values().map(bytes_of).chain(indexes).sum()
    }

    /// As `SystemCatalog::row_counts`.
    pub fn row_counts(&self) -> HashMap<u32, u64> {
        let rows_of = |chunk: &Arc<ChunkDef>| {
            // A node does not list a chunk that has never had rows.
            let is_reached = || chunk.in_sync().any(|replica| self.cluster.nodes().is_sound(replica));
            self.chunk_stats(chunk).map(|stats| stats.rows).or_else(|| is_reached().then_some(0))
        };
        let mut counts = HashMap::new();
        for table in self.catalog.tables().filter(|table| table.database == self.database) {
            counts.extend(
                self.catalog.chunks(table.id).iter().filter_map(|chunk| Some((chunk.id.oid(), rows_of(chunk)?))),
            );
            counts.extend(
                self.catalog.chunks_in(table.id).map(rows_of).sum::<Option<u64>>().map(|rows| (table.id.0, rows)),
            );
        }
        counts
    }

    /// Of one of its replicas that are in sync.
    pub fn chunk_stats(&self, chunk: &ChunkDef) -> Option<&ChunkStats> {
        chunk.in_sync().find_map(|replica| self.stats().get(&replica.id))
    }
}

pub fn bytes_of(stats: &ChunkStats) -> u64 {
    stats.disk_bytes + stats.delta_bytes
}
