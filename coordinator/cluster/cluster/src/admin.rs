//! Requests to the leader that are not part of a transaction: administration, monitoring, and the mail between servers.
//!
//! Requests and answers travel as JSON, so a field can be added without a new version of the wire.

use crate::slots::SlotRequest;
use catalog::ChunkKey;
use proto::{CommitSeq, Digest, Lsn, NodeName, ReplicaId, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// Where `seriatim node` listens unless told otherwise.
pub const DEFAULT_NODE_PORT: u16 = 5435;

/// Each is made by one method of `Cluster`, which describes it and knows the type of its answer.
#[derive(Debug, Serialize, Deserialize)]
pub enum AdminRequest {
    AddNode(NewNode),
    RestoreStaleNode { node: NodeName, accept_data_loss: bool },
    Verify(ChunkKey),
    Replicas { database: String, tables: Option<Vec<proto::TableId>> },
    HasReached(ReplicaGoal),
    Status { asking_pid: Option<i32> },
    Waits,
    TimeZones { digest: u64 },
    OpenMailbox { server: u64 },
    ReceiveMail(Vec<Backlog>),
    Subscribe { database: String },
    UnreadBytes { database: String, channels: BTreeSet<String> },
    Notify(Notifications),
    Ask { server: Option<u64>, body: String },
    Reply { id: u64, body: String },
    TakeHold { name: String, age_max: Duration },
    MoveHold { name: String, snapshot: CommitSeq, age_max: Duration },
    HeldPeriod { name: String, after: CommitSeq, until: CommitSeq },
    Period { after: CommitSeq, until: CommitSeq },
    Positions,
    GroupSizes(RangeInclusive<Lsn>),
    Slot(SlotRequest),
    Tier,
    ClaimTier,
    Deletions(Vec<proto::TableId>),
    Purge { tables: Vec<proto::TableId>, until: CommitSeq },
}

/// JSON text.
#[derive(Debug, Serialize, Deserialize)]
pub struct AdminAnswer(pub String);

/// The arguments of `add_data_node`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NewNode {
    pub name: NodeName,
    pub host: String,
    /// `None`: `DEFAULT_NODE_PORT`.
    pub port: Option<i32>,
    pub database: String,
    pub owner: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ListedReplica {
    pub state: String,
    pub node_up: bool,
    /// In this try; `None` unless it is behind.
    pub copied_bytes: Option<u64>,
    /// Why its last try failed.
    pub error: Option<String>,
    /// The node whose hints have what it lacks.
    pub hints_on: Option<NodeName>,
}

/// What a statement waits for. The work goes on without the statement.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ReplicaGoal {
    /// It is in sync, and what it replaces has left.
    Arrived(ChunkKey, ReplicaId),
    /// It has no replicas.
    Drained(NodeName),
    /// This server has left the cluster.
    Removed(u64),
    /// These servers vote, and no others. Ascending.
    Voters(Vec<u64>),
    /// It has arrived in the tier, or is back from there.
    Settled(ChunkKey),
}

/// The replicas of a chunk that are in sync, at one snapshot.
#[derive(Default, Serialize, Deserialize)]
pub struct Verified {
    pub digests: Vec<(NodeName, Result<Digest>)>,
    /// Those that could be read do not all have the same rows.
    pub differ: bool,
}

/// What is still stored of a table's deleted rows and dropped columns.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Deletions {
    pub table: proto::TableId,
    /// Rows that only a log, a dropped chunk or a former object has are not counted.
    pub rows_count: u64,
    pub columns_count: usize,
    /// The oldest of those rows was deleted at this time, or shortly before.
    pub oldest_us: Option<i64>,
    /// What keeps a purge from removing them, as people read it.
    pub holders: BTreeSet<String>,
}

/// Which of some commits were groups.
#[derive(Default, Serialize, Deserialize)]
pub struct GroupSizes {
    /// Ascending by position, each with the number of its members.
    pub counts: Vec<(Lsn, u32)>,
    pub unknown_until: Option<Lsn>,
}

impl GroupSizes {
    /// The number of clients' transactions in the commit, unless the leader has forgotten it.
    pub fn of(&self, position: Lsn) -> Option<u32> {
        match self.counts.binary_search_by_key(&position, |(group, _)| *group) {
            Ok(at) => Some(self.counts[at].1),
            Err(_) => (Some(position) > self.unknown_until).then_some(1),
        }
    }
}

/// What one transaction sends with NOTIFY.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Notifications {
    pub database: String,
    pub pid: i32,
    /// Channels and payloads.
    pub sent: Vec<(String, String)>,
}

/// What the slowest of a server's listeners to a channel has not read yet.
#[derive(Debug, Serialize, Deserialize)]
pub struct Backlog {
    pub database: String,
    pub channel: String,
    pub bytes: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Mail {
    Notifications(Arc<Notifications>),
    Question { id: u64, body: String },
}

impl Mail {
    pub fn bytes(&self) -> usize {
        match self {
            Mail::Notifications(all) => {
                all.sent.iter().map(|sent| size_of_val(sent) + sent.0.len() + sent.1.len()).sum()
            }
            Mail::Question { body, .. } => body.len(),
        }
    }
}
