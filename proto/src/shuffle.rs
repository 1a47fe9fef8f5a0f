//! What data nodes ask of each other: rows of a query, or the `copies` of a replica, that one of them has published for another.
//! The coordinator says who publishes what, and who is to fetch it. A node starts nothing by itself.
//!
//! Published rows lie in numbered streams, each fetched once by one node. They are there as long as the fragment that
//! publishes them runs: dropping its answer ends it, and with it every claim to its rows.

use crate::data_node::{FragmentStream, FrameStream, NodeIdentity};
use crate::{CommitSeq, Result};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A node as other nodes find it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    pub identity: NodeIdentity,
    /// `host:port`; nodes in one process know each other by name.
    pub address: String,
}

/// What a fragment has to do with rows on their way from node to node.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Shuffle {
    /// Its rows are not the answer: they are there under this number, for those who fetch them. The number is the
    /// coordinator's; one of another epoch may use it too.
    pub publishes: Option<u64>,
    /// What its plan reads of published rows.
    pub inputs: Vec<ShuffledInput>,
}

/// Rows for one leaf of a plan, `input` being the leaf's number.
#[derive(Debug, Clone, PartialEq)]
pub struct ShuffledInput {
    pub input: u32,
    pub exchange: u64,
    /// For each of the leaf's own streams, the published stream it reads.
    pub streams: Vec<u32>,
    /// All who publish; empty when there is nothing for this node.
    pub sources: Vec<PublishingNode>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum PublishingNode {
    /// The node itself.
    Here,
    Peer(NodeAddress),
}

/// Which rows.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchRequest {
    /// Whom the caller takes the node for.
    pub from: NodeIdentity,
    /// The snapshot of the fragment that publishes them.
    pub snapshot: CommitSeq,
    pub exchange: u64,
    pub stream: u32,
}

/// A node as another node sees it.
#[async_trait]
pub trait Publisher: Send + Sync + 'static {
    /// The rows of one stream as they come; behind the last a `FragmentMessage::Metrics`, which says that they were
    /// all. Dropping the stream tells that no more are wanted.
    ///
    /// # Errors
    /// `DATA_NODE_ASSIGNMENT` when it is another node, `CONNECTION_FAILURE` when it cannot be reached or has no such rows
    /// any more; its own.
    async fn fetch(&self, request: FetchRequest) -> Result<FragmentStream>;

    /// The frames of the export that was published under this ticket.
    ///
    /// # Errors
    /// `CONNECTION_FAILURE` when the node cannot be reached, or has no such export any more; those of the export.
    async fn fetch_copy(&self, ticket: u64) -> Result<FrameStream>;
}

/// How a node finds others. Supplied by the binary: gRPC to another process, or a node in this one.
pub trait Publishers: Send + Sync + 'static {
    /// A handle, which may connect on first use.
    ///
    /// # Errors
    /// When the address is not one.
    fn publisher(&self, node: &NodeAddress) -> Result<Arc<dyn Publisher>>;
}
