//! The sizes and row counts of a database's chunks, asked from the nodes at most once for each statement.

use catalog::CatalogState;
use cluster::txn::Cluster;
use definitions::ChunkDef;
use proto::{ChunkStats, ReplicaId};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

pub struct Statistics {
    cluster: Arc<Cluster>,
    catalog: Arc<CatalogState>,
    database: String,
    stats: OnceLock<BTreeMap<ReplicaId, ChunkStats>>,
}

impl Statistics {
    pub fn new(cluster: Arc<Cluster>, catalog: Arc<CatalogState>, database: String) -> Statistics {
        Statistics { cluster, catalog, database, stats: OnceLock::new() }
    }

    /// What the nodes say of this database's chunks; those of a node that is down are missing.
    pub fn stats(&self) -> &BTreeMap<ReplicaId, ChunkStats> {
        self.stats.get_or_init(|| {
            let runtime = tokio::runtime::Handle::current();
            let tables = self.catalog.tables().filter(|table| table.database == self.database);
            let chunks = tables.flat_map(|table| self.catalog.chunks(table.id).iter()).collect();
            tokio::task::block_in_place(|| runtime.block_on(self.cluster.nodes().stats(chunks)))
        })
    }

    /// Of one of its replicas that are in sync.
    pub fn chunk_stats(&self, chunk: &ChunkDef) -> Option<&ChunkStats> {
        chunk.in_sync().find_map(|replica| self.stats().get(&replica.id))
    }
}

pub fn bytes_of(stats: &ChunkStats) -> u64 {
    stats.disk_bytes + stats.delta_bytes
}
