//! A transaction as the leader gets it for its commit, and the leader's verdict.

use crate::ReadSet;
use crate::admin::Notifications;
use crate::cells::Written;
use crate::errors::replicas_changed;
use crate::locks::Wanted;
use catalog::{CatalogChange, CatalogState, ChunkKey, ReplicaChange};
use definitions::{ChunkDef, KeyDef, Replica, ReplicaState};
use proto::failpoint::Bug;
use proto::{ChunkId, ChunkWrite, CommitSeq, Error, NodeName, ReplicaId, Result, SlotSet, SubTxn, TableId, TimeRange};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default, Serialize, Deserialize)]
pub struct CommitRequest {
    pub txn: u64,
    /// Each with the incarnation that it had when it was asked to vote.
    pub participants: BTreeMap<NodeName, u64>,
    pub protocol: Protocol,
    /// Rows that the only participant gets together with its commit.
    pub rows: Option<Stage>,
    pub holders: Holders,
    /// Nodes that the gateway cannot reach, with the generation in which the leader has said that they are up.
    pub unreached: Vec<(NodeName, u64)>,
    #[serde(with = "proto::json")]
    pub changes: Vec<CatalogChange>,
    /// Chunks that only this transaction knows.
    pub private: BTreeSet<ChunkId>,
    /// The unique keys that its rows were checked against.
    #[serde(with = "proto::json")]
    pub keys: BTreeMap<TableId, Vec<KeyDef>>,
    /// Tables of which it may have removed keys.
    pub removals: BTreeSet<TableId>,
    pub written: Arc<Written>,
    /// Chunks that it drops, with the snapshot at which their rows became history.
    pub archived: Vec<(ChunkId, CommitSeq)>,
    pub reads: Option<ReadSet>,
    /// Its idempotency key.
    pub key: Option<String>,
    pub is_client_write: bool,
    /// They are sent when the commit is visible.
    pub notifications: Option<Notifications>,
    /// This field and the next travel beside the request, because release 0.5.0 does not know them.
    #[serde(skip)]
    pub lock: Option<DeferredLock>,
    /// The writes that it commits, if it is a group. Otherwise 0.
    #[serde(skip)]
    pub members_count: u32,
}

/// A [`CommitRequest`] on the wire. Of the chunks that were written to, it has only what the leader compares with its catalog.
#[derive(Serialize, Deserialize)]
pub struct CommitById {
    request: Box<CommitRequest>,
    touched: Vec<HeldChunk>,
    lock: Option<DeferredLock>,
    members_count: u32,
}

#[derive(Serialize, Deserialize)]
struct HeldChunk {
    id: ChunkId,
    table: TableId,
    time: TimeRange,
    holders: Vec<(NodeName, ReplicaId, ReplicaState)>,
}

impl From<Box<CommitRequest>> for CommitById {
    fn from(mut request: Box<CommitRequest>) -> CommitById {
        let held = |chunk: &Arc<ChunkDef>| {
            let holders = chunk.replicas.iter().map(|replica| (replica.node.clone(), replica.id, replica.state));
            HeldChunk { id: chunk.id, table: chunk.table, time: chunk.time, holders: holders.collect() }
        };
        let touched = std::mem::take(&mut request.holders.touched).values().map(held).collect();
        CommitById { touched, lock: request.lock.take(), members_count: request.members_count, request }
    }
}

impl From<CommitById> for Box<CommitRequest> {
    fn from(CommitById { mut request, touched, lock, members_count }: CommitById) -> Box<CommitRequest> {
        let chunk = |HeldChunk { id, table, time, holders }| {
            let replicas = holders.into_iter().map(|(node, id, state)| Replica { node, id, state, instead_of: None });
            let (replicas, slots) = (replicas.collect(), SlotSet::ALL);
            (id, Arc::new(ChunkDef { id, table, time, slots, replicas, created_us: 0, compressed: false, tier: None }))
        };
        request.holders.touched = Arc::new(touched.into_iter().map(chunk).collect());
        (request.lock, request.members_count) = (lock, members_count);
        request
    }
}

/// The lock of a statement that has not asked the leader for anything before its commit.
#[derive(Clone, Serialize, Deserialize)]
pub struct DeferredLock {
    pub wanted: Wanted,
    /// The version by which the statement was planned, and its rights were checked.
    pub catalog: CommitSeq,
}

impl CommitRequest {
    /// As `Holders::marks`. It also leaves out participants that have lost their votes with their disks.
    pub fn marks(&mut self, catalog: &CatalogState) -> Result<Vec<CatalogChange>> {
        for (node, incarnation) in &self.participants {
            if !catalog.node(node).is_ok_and(|now| now.incarnation == *incarnation) {
                self.holders.left_out.entry(node.clone()).or_insert_with(replicas_changed);
            }
        }
        self.holders.marks(catalog)
    }

    /// The participants that were not left out.
    pub fn remaining(&self) -> impl Iterator<Item = &NodeName> {
        self.participants.keys().filter(|node| !self.holders.left_out.contains_key(*node))
    }

    pub fn begins_restore(&self) -> bool {
        self.changes.iter().any(|change| matches!(change, CatalogChange::BeginRestore(_)))
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// All participants have voted, and a record in the log decides.
    #[default]
    TwoPhase,
    /// The only participant decides, and there is no record.
    OnePhase,
    /// As `OnePhase`, but the participant answers before the commit is durable.
    Asynchronous,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Verdict {
    /// The transaction is over. After an error nothing has happened, except under `08007`, where that is not known.
    Ended(Result<CommitSeq>),
    /// It was aborted, because this earlier commit had its idempotency key.
    Repeated(CommitSeq),
    /// It is still open: its only participant did not take the rows that came with the commit.
    Declined,
    /// It is still open: replicas have changed, so that it needs votes and a record.
    NeedsVotes,
}

/// Chunks written to, each with its holders for its replicas, the primary first.
pub type Touched = BTreeMap<ChunkId, Arc<ChunkDef>>;

/// Which replicas have all writes of a transaction.
#[derive(Default, Serialize, Deserialize)]
pub struct Holders {
    /// The leader may rely only on the fields that [`CommitById`] keeps.
    #[serde(with = "proto::json")]
    pub touched: Arc<Touched>,
    /// Those of `touched` that it adds to the catalog, with all their replicas.
    #[serde(with = "proto::json")]
    pub added: BTreeMap<ChunkId, Arc<ChunkDef>>,
    /// Those of `touched` that it drops.
    pub dropped: BTreeSet<ChunkId>,
    /// Nodes that take no part in the commit, and why.
    pub left_out: BTreeMap<NodeName, Error>,
}

impl Holders {
    /// What a commit on top of this catalog must say of replicas that lack its writes. Leaves out nodes that must not commit.
    ///
    /// # Errors
    /// When no replica in sync would have the writes to some chunk.
    pub fn marks(&mut self, catalog: &CatalogState) -> Result<Vec<CatalogChange>> {
        for node in outdated_holders(&self.touched, catalog) {
            self.left_out.entry(node).or_insert_with(replicas_changed);
        }
        check_held(&self.touched, &self.left_out)?;
        let mut marks = Vec::new();
        for held in self.touched.values().filter(|held| !self.dropped.contains(&held.id)) {
            let listed = catalog.chunk(ChunkKey::of(held)).or_else(|| self.added.get(&held.id)).unwrap_or(held);
            let holds =
                |replica: &Replica| held.replica(replica.id).is_some() && !self.left_out.contains_key(&replica.node);
            // A new chunk may have been placed on a node that was deleted since.
            if !listed.in_sync().any(holds) || listed.nodes().any(|node| catalog.node(node).is_err()) {
                return Err(replicas_changed());
            }
            let lacking = listed.in_sync().filter(|replica| !holds(replica) && !Bug::LackingReplicaNotMarked.is_on());
            marks.extend(lacking.map(|replica| ReplicaChange::Behind.of(listed, replica.id)));
        }
        Ok(marks)
    }

    /// The chunks that were written to, with their tables.
    pub fn chunks(&self) -> impl Iterator<Item = (TableId, ChunkId)> {
        self.touched.values().map(|held| (held.table, held.id))
    }

    /// Whether a chunk that was written to has hints. The commit then needs a record.
    pub fn has_hints(&self, catalog: &CatalogState) -> bool {
        self.touched.keys().any(|chunk| catalog.hints(*chunk).is_some()) && !Bug::HintedCommitInOneRound.is_on()
    }

    /// Whether the node has a replica in sync of a chunk that was written to.
    pub fn involves(&self, catalog: &CatalogState, node: &NodeName) -> bool {
        let mut listed = self
            .touched
            .values()
            .filter_map(|held| catalog.chunk(ChunkKey::of(held)).or_else(|| self.added.get(&held.id)));
        listed.any(|chunk| chunk.nodes().any(|holder| holder == node))
    }
}

/// A holder that fell behind, even for a while, has judged the writes against too few rows, and must not commit them. A
/// node commits all that it has of a transaction or nothing.
pub fn outdated_holders(touched: &Touched, catalog: &CatalogState) -> Vec<NodeName> {
    let mut nodes = Vec::new();
    for held in touched.values() {
        let Some(listed) = catalog.chunk(ChunkKey::of(held)) else { continue };
        let is_outdated = |holder: &&Replica| listed.replica(holder.id).is_some_and(|now| now.state != holder.state);
        nodes.extend(held.replicas.iter().filter(is_outdated).map(|holder| holder.node.clone()));
    }
    nodes
}

/// # Errors
/// Why the last holder of a chunk was left out.
pub fn check_held(touched: &Touched, left_out: &BTreeMap<NodeName, Error>) -> Result<()> {
    if left_out.is_empty() {
        return Ok(());
    }
    let lost = touched.values().find(|held| held.nodes().all(|node| left_out.contains_key(node)));
    lost.map_or(Ok(()), |held| Err(left_out[&held.preferred().node].clone()))
}

/// What is sent to a node in one call.
#[derive(Clone, Serialize, Deserialize)]
pub struct Stage {
    pub sub: SubTxn,
    pub writes: Vec<ChunkWrite>,
}
