//! What a node says about itself.

use crate::tier::TierUsage;
use crate::{ClusterId, CommitSeq, NodeName, ReplicaId, TxnId};
use serde::{Deserialize, Serialize};

/// The cluster a node is bound to and the name it has there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub cluster: ClusterId,
    pub name: NodeName,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeStatus {
    pub protocol: u32,
    pub build: String,
    /// `None` until the node was attached to a cluster.
    pub identity: Option<NodeIdentity>,
    /// Drawn when the data directory was made: tells a node that lost its disk from one that restarted.
    pub incarnation: u64,
    /// Prepared, and waiting for a decision.
    pub in_doubt: Vec<TxnId>,
    /// Open, and not asked to vote yet.
    pub staged: Vec<TxnId>,
    /// Highest commit sequence the node has applied.
    pub commit_seq_max: CommitSeq,
    /// Highest coordinator epoch the node has seen.
    pub epoch_max: u64,
    /// Tells the time zone rules that the node computes with from others; 0 when it computes nothing.
    pub time_zones: u64,
    /// Where clients fetch rows that were offered to them: `host:port`, or `:port` on the host that the coordinator knows.
    /// Empty: nowhere.
    pub flight_addr: String,
    /// Replicas of which a file was found damaged or missing.
    pub damaged: Vec<ReplicaId>,
    pub usage: NodeUsage,
}

/// What a node uses of its disk, its memory and its tier.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUsage {
    /// The size of the file system that holds the data directory; 0 if that is unknown.
    pub disk_bytes: u64,
    pub disk_free_bytes: u64,
    pub log_bytes: u64,
    pub write_memory_bytes: u64,
    pub write_memory_bytes_max: u64,
    pub waiting_for_memory: Vec<TxnId>,
    /// The size on disk of the segments that are due to be compacted.
    #[serde(default)]
    pub compaction_backlog_bytes: u64,
    /// The tables that have lost more of their past than the leader has released, each with the last commit that is affected.
    #[serde(skip)]
    pub forgotten: std::collections::BTreeMap<crate::TableId, CommitSeq>,
    #[serde(default)]
    pub tier: TierUsage,
}
