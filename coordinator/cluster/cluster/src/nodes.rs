//! The links to all data nodes of the catalog, and how a connection to an address is made.

use crate::errors::replicas_changed;
use crate::{Link, Timeouts};
use catalog::CatalogState;
use definitions::{ChunkDef, Replica};
use futures::future::join_all;
use parking_lot::RwLock;
use proto::{ChunkLayout, ChunkStats, DataNode, NodeChunks, NodeControl, NodeName, ReplicaId, Result, TxnId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Supplied by the binary: gRPC to another process, or the node itself in this one.
pub trait NodeConnector: Send + Sync + 'static {
    /// A handle to the node at `address` (`host:port`); it may connect on first use.
    fn connect(&self, name: &NodeName, address: &str) -> Result<Arc<dyn DataNode>>;

    /// Whether these nodes can reach each other at their addresses.
    fn are_connected(&self, names: &[NodeName]) -> bool {
        _ = names;
        true
    }

    /// Whether the node is in this process.
    fn is_local(&self, name: &NodeName) -> bool {
        _ = name;
        false
    }
}

pub struct Nodes {
    pub connector: Arc<dyn NodeConnector>,
    timeouts: Timeouts,
    links: RwLock<BTreeMap<NodeName, Link>>,
}

impl Nodes {
    pub fn new(connector: Arc<dyn NodeConnector>, timeouts: Timeouts) -> Nodes {
        Nodes { connector, timeouts, links: RwLock::default() }
    }

    /// Links for the nodes the catalog has, and no others.
    pub fn follow(&self, catalog: &CatalogState) {
        let mut links = self.links.write();
        links.retain(|name, _| catalog.node(name).is_ok());
        for node in catalog.nodes() {
            links.entry(node.name.clone()).or_insert_with(|| Link::new(node.name.clone(), self.timeouts.clone()));
        }
    }

    /// # Errors
    /// `40001` for a name that is no data node: the caller has it from a catalog, so the node was removed since.
    pub fn link(&self, name: &NodeName) -> Result<Link> {
        let missing = || replicas_changed().detail(format!("Data node \"{name}\" was removed."));
        self.links.read().get(name).cloned().ok_or_else(missing)
    }

    /// The node, for calls; they fail at once while it is down.
    pub fn get(&self, name: &NodeName) -> Result<Arc<dyn DataNode>> {
        Ok(Arc::new(self.link(name)?))
    }

    /// Whether these nodes can reach each other at the addresses the catalog has.
    pub fn are_connected(&self, names: &[NodeName]) -> bool {
        self.connector.are_connected(names)
    }

    pub fn is_up(&self, name: &NodeName) -> bool {
        self.links.read().get(name).is_some_and(Link::is_up)
    }

    /// Whether a node that is up cannot run the plans of this build. Statements then ask all nodes for bare scans.
    pub fn have_other_release(&self) -> bool {
        self.links.read().values().any(|link| link.protocol() != proto::version::protocol() && link.is_up())
    }

    /// See `Link::is_avoided`.
    pub fn is_avoided(&self, name: &NodeName) -> bool {
        self.links.read().get(name).is_some_and(Link::is_avoided)
    }

    /// Whether its node is up and has not found it damaged.
    pub fn is_sound(&self, replica: &Replica) -> bool {
        self.links.read().get(&replica.node).is_some_and(|link| link.is_up() && !link.is_damaged(replica.id))
    }

    /// Whether its node is up and has found it damaged.
    pub fn is_damaged(&self, replica: &Replica) -> bool {
        self.links.read().get(&replica.node).is_some_and(|link| link.is_up() && link.is_damaged(replica.id))
    }

    /// See `NodeControl::grant_reserve`. A node that misses it treats the transaction like any other.
    pub async fn grant_reserve(&self, txn: TxnId) {
        let mut links = self.all();
        links.retain(|link| link.is_up());
        join_all(links.iter().map(|link| link.grant_reserve(txn))).await;
    }

    /// Asks all that are up how they are, without waiting for the next check.
    pub async fn probe(&self) {
        join_all(self.all().iter().map(Link::hello)).await;
    }

    /// What the nodes say of the chunks' replicas; those of a node that is down are missing.
    pub async fn stats(&self, chunks: Vec<&Arc<ChunkDef>>) -> BTreeMap<ReplicaId, ChunkStats> {
        let answers =
            Self::by_node(&chunks).map(|(name, replicas)| async move { self.link(&name)?.chunk_stats(replicas).await });
        join_all(answers).await.into_iter().flatten().flatten().map(|stats| (stats.chunk, stats)).collect()
    }

    /// Those of a node that is down are missing.
    pub async fn index_sizes(&self, chunks: Vec<&Arc<ChunkDef>>) -> Vec<proto::IndexSize> {
        let answers =
            Self::by_node(&chunks).map(|(name, replicas)| async move { self.link(&name)?.index_sizes(replicas).await });
        join_all(answers).await.into_iter().flatten().flatten().collect()
    }

    fn by_node(chunks: &[&Arc<ChunkDef>]) -> impl Iterator<Item = (NodeName, Vec<ReplicaId>)> + use<> {
        let mut by_node = BTreeMap::<NodeName, Vec<ReplicaId>>::new();
        for replica in chunks.iter().flat_map(|chunk| &chunk.replicas) {
            by_node.entry(replica.node.clone()).or_default().push(replica.id);
        }
        by_node.into_iter()
    }

    /// Seals the replicas that are in sync, in the order of the layout. One whose node is down seals by itself later.
    ///
    /// # Errors
    /// The nodes'; 08006 when all are down.
    pub async fn seal(&self, chunk: &ChunkDef, layout: &ChunkLayout) -> Result<()> {
        let any_sound = chunk.in_sync().any(|replica| self.is_sound(replica));
        for replica in &chunk.replicas {
            if replica.is_in_sync() && (self.is_sound(replica) || !any_sound) {
                self.link(&replica.node)?.seal_chunks(vec![replica.id], layout.clone()).await?;
            }
        }
        Ok(())
    }

    /// How many are up, and how many there are.
    pub fn counts(&self) -> (usize, usize) {
        let links = self.links.read();
        (links.values().filter(|link| link.is_up()).count(), links.len())
    }

    /// See `Link::unreached`.
    pub fn unreached(&self) -> Vec<(NodeName, u64)> {
        self.links.read().iter().filter_map(|(name, link)| link.unreached().map(|it| (name.clone(), it))).collect()
    }

    pub fn all(&self) -> Vec<Link> {
        self.links.read().values().cloned().collect()
    }

    pub fn timeouts(&self) -> &Timeouts {
        &self.timeouts
    }
}
