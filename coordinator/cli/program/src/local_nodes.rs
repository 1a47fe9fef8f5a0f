//! The data nodes that live in a coordinator's process, and how it reaches them and all others.

use crate::options::{ClusterOptions, cannot_open};
use crate::serve::{World, bind, guard_address};
use anyhow::Context;
use cluster::NodeConnector;
use cluster::admin::NewNode;
use exec::EngineOptions;
use network::tls::Encryption;
use network::wire::{GrpcNode, serve_node};
use node::{Node, NodeOptions, OverGrpc};
use proto::health::DiskHealth;
use proto::{DataNode, NodeAddress, NodeControl, NodeIdentity, NodeName, Publisher, Publishers};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

pub struct LocalNodes {
    nodes: BTreeMap<NodeName, Arc<Node>>,
    encryption: Encryption,
    /// The port of each of a server's nodes, and who serves it.
    listening: Vec<(u16, JoinHandle<()>)>,
}

impl LocalNodes {
    pub async fn open(world: &World, options: &ClusterOptions) -> anyhow::Result<LocalNodes> {
        let (share, encryption) = (options.local_nodes.len().max(1), options.encryption());
        let neighbours = Arc::new(Neighbours::default());
        let publishers: Arc<dyn Publishers> = match options.node_addr {
            Some(_) => Arc::new(OverGrpc::on(Handle::current(), encryption.clone())),
            None => neighbours.clone(),
        };
        let open = |name: &NodeName| {
            let dir = options.data_dir.join(name.as_str());
            let store = crate::memory::store_options(options.write_memory_bytes, share);
            let node_options = NodeOptions {
                engine: EngineOptions { memory_bytes: options.query_memory_bytes / share, spill: None },
                spill_bytes_max: options.spill_bytes_max / share as u64,
                store: options.tier.for_store(store, &dir, Some(name.as_str()), share)?,
                ..NodeOptions::default()
            };
            let (disk, clock, rng) =
                (world.disks.watch(world.vfs.clone(), &dir), world.clock.clone(), world.rng.clone());
            let node = Node::open(disk.clone(), clock, rng, &dir, publishers.clone(), node_options);
            let node = node.map_err(|error| cannot_open(&dir, options, error))?;
            disk.start_probes()?;
            let node = if options.servers().is_some() { node.with_cancellable_commits() } else { node };
            Ok((name.clone(), Arc::new(node.watching(disk))))
        };
        let nodes = options.local_nodes.iter().map(open).collect::<anyhow::Result<BTreeMap<_, _>>>()?;
        let known = nodes.iter().map(|(name, node)| (name.clone(), Arc::downgrade(node))).collect();
        neighbours.0.set(known).expect("it is set here only");
        if let Some(cluster) = options.server.as_ref().and_then(|place| place.joined) {
            for (name, node) in &nodes {
                claim_name(node, NodeIdentity { cluster, name: name.clone() }).await?;
            }
        }
        let mut listening = Vec::new();
        for (offset, node) in (0..).zip(nodes.values()) {
            let Some(mut address) = options.node_addr else { break };
            if address.port() != 0 {
                address.set_port(address.port().wrapping_add(offset));
            }
            guard_address(address, "--node-addr", options.insecure || encryption.is_on())?;
            let listener = bind(address, "--node-addr").await?;
            let node_addr = listener.local_addr()?;
            tracing::info!(%node_addr, "serving chunks");
            let serving = serve_node(Arc::clone(node), listener, encryption.clone(), std::future::pending());
            let serving =
                async { serving.await.unwrap_or_else(|error| tracing::error!(%error, "the data node's port failed")) };
            listening.push((node_addr.port(), tokio::spawn(serving)));
        }
        Ok(LocalNodes { nodes, encryption, listening })
    }

    /// Of the worst of their disks.
    pub fn disk_health(&self) -> DiskHealth {
        self.nodes.values().filter_map(|node| node.health()).fold(DiskHealth::default(), DiskHealth::worst)
    }

    pub fn ports(&self) -> Vec<(NodeName, u16)> {
        self.nodes.keys().cloned().zip(self.listening.iter().map(|(port, _)| *port)).collect()
    }

    /// Adds those that the cluster does not have yet.
    pub async fn attach(&self, core: &Arc<gateway::Cluster>) -> anyhow::Result<()> {
        for name in self.nodes.keys() {
            if core.catalog().node(name).is_err() {
                let new = NewNode {
                    name: name.clone(),
                    host: "localhost".to_owned(),
                    port: None,
                    database: "postgres".to_owned(),
                    owner: "postgres".to_owned(),
                };
                core.add_node(new).await.with_context(|| format!("cannot add built-in node {name}"))?;
            }
        }
        Ok(())
    }

    /// For nodes that other servers use.
    pub async fn drain(&self, patience: std::time::Duration) {
        futures::future::join_all(self.nodes.values().map(|node| crate::drain::drain_node(node, patience))).await;
    }

    pub async fn close(&self) -> anyhow::Result<()> {
        self.listening.iter().for_each(|(_, serving)| serving.abort());
        for node in self.nodes.values() {
            node.close().await.context("closing a node")?;
        }
        Ok(())
    }
}

/// A new directory gets its name before it answers anybody. Without one, the leader would take it for the new disk of a dead server
/// that had this address.
async fn claim_name(node: &Node, identity: NodeIdentity) -> proto::Result<()> {
    if node.hello().await?.identity.is_none() { node.attach(identity).await } else { Ok(()) }
}

/// Built-in nodes directly, all others over gRPC.
impl NodeConnector for LocalNodes {
    fn connect(&self, name: &NodeName, address: &str) -> proto::Result<Arc<dyn DataNode>> {
        match self.nodes.get(name) {
            Some(node) => Ok(node.clone()),
            None => Ok(Arc::new(GrpcNode::new(address, &self.encryption)?)),
        }
    }

    fn are_connected(&self, names: &[NodeName]) -> bool {
        let local = names.iter().filter(|name| self.nodes.contains_key(name)).count();
        !self.listening.is_empty() || local == 0 || local == names.len()
    }

    fn is_local(&self, name: &NodeName) -> bool {
        self.nodes.contains_key(name)
    }
}

/// Built-in nodes as they find each other, once all are open.
#[derive(Default)]
struct Neighbours(OnceLock<BTreeMap<NodeName, Weak<Node>>>);

impl Publishers for Neighbours {
    fn publisher(&self, node: &NodeAddress) -> proto::Result<Arc<dyn Publisher>> {
        let name = &node.identity.name;
        let neighbour = self.0.get().and_then(|nodes| nodes.get(name)?.upgrade());
        let gone = || proto::Error::internal(format!("data node \"{name}\" is not in this process"));
        Ok(neighbour.ok_or_else(gone)?)
    }
}
