//! A transaction as the leader gets it for its commit, and the leader's verdict.

use crate::ingest::Stage;
use crate::txn::admin::Notifications;
use crate::txn::cells::Written;
use crate::txn::log::unknown_outcome;
use crate::txn::serializable::ReadSet;
use catalog::{CatalogChange, CatalogState, ChunkKey, ReplicaChange};
use definitions::{ChunkDef, KeyDef, Replica};
use proto::failpoint::has_bug;
use proto::{ChunkId, CommitSeq, Error, NodeName, Reaction, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default, Serialize, Deserialize)]
pub struct CommitRequest {
    pub(crate) txn: u64,
    /// Each with the incarnation that it had when it was asked to vote.
    pub(crate) participants: BTreeMap<NodeName, u64>,
    pub(crate) protocol: Protocol,
    /// Rows that the only participant gets together with its commit.
    pub(crate) rows: Option<Stage>,
    pub(crate) holders: Holders,
    /// Nodes that the gateway cannot reach, with the generation in which the leader has said that they are up.
    pub(crate) unreached: Vec<(NodeName, u64)>,
    #[serde(with = "proto::json")]
    pub(crate) changes: Vec<CatalogChange>,
    /// Chunks that only this transaction knows.
    pub(crate) private: BTreeSet<ChunkId>,
    /// The unique keys that its rows were checked against.
    #[serde(with = "proto::json")]
    pub(crate) keys: BTreeMap<TableId, Vec<KeyDef>>,
    /// Tables of which it may have removed keys.
    pub(crate) removals: BTreeSet<TableId>,
    pub(crate) written: Arc<Written>,
    /// Chunks that it drops, with the snapshot at which their rows became history.
    pub(crate) archived: Vec<(ChunkId, CommitSeq)>,
    pub(crate) reads: Option<ReadSet>,
    /// Its idempotency key.
    pub(crate) key: Option<String>,
    pub(crate) is_client_write: bool,
    /// They are sent when the commit is visible.
    pub(crate) notifications: Option<Notifications>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Protocol {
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
pub(crate) type Touched = BTreeMap<ChunkId, Arc<ChunkDef>>;

/// Which replicas have all writes of a transaction.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Holders {
    #[serde(with = "proto::json")]
    pub(crate) touched: Arc<Touched>,
    /// Those of `touched` that it adds to the catalog, with all their replicas.
    #[serde(with = "proto::json")]
    pub(crate) added: BTreeMap<ChunkId, Arc<ChunkDef>>,
    /// Those of `touched` that it drops.
    pub(crate) dropped: BTreeSet<ChunkId>,
    /// Nodes that take no part in the commit, and why.
    pub(crate) left_out: BTreeMap<NodeName, Error>,
}

impl Holders {
    /// What a commit on top of this catalog must say of replicas that lack its writes. Leaves out nodes that must not commit.
    ///
    /// # Errors
    /// When no replica in sync would have the writes to some chunk.
    pub(crate) fn marks(&mut self, catalog: &CatalogState) -> Result<Vec<CatalogChange>> {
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
            let lacking = listed.in_sync().filter(|replica| !holds(replica) && !has_bug("lacking-replica-not-marked"));
            marks.extend(lacking.map(|replica| ReplicaChange::Behind.of(listed, replica.id)));
        }
        Ok(marks)
    }

    /// Whether a chunk that was written to has hints. The commit then needs a record.
    pub(crate) fn has_hints(&self, catalog: &CatalogState) -> bool {
        self.touched.keys().any(|chunk| catalog.hints(*chunk).is_some()) && !has_bug("hinted-commit-in-one-round")
    }

    /// Whether the node has a replica in sync of a chunk that was written to.
    pub(crate) fn involves(&self, catalog: &CatalogState, node: &NodeName) -> bool {
        let mut listed = self
            .touched
            .values()
            .filter_map(|held| catalog.chunk(ChunkKey::of(held)).or_else(|| self.added.get(&held.id)));
        listed.any(|chunk| chunk.nodes().any(|holder| holder == node))
    }
}

/// A holder that fell behind, even for a while, has judged the writes against too few rows, and must not commit them. A
/// node commits all that it has of a transaction or nothing.
pub(crate) fn outdated_holders(touched: &Touched, catalog: &CatalogState) -> Vec<NodeName> {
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
pub(crate) fn check_held(touched: &Touched, left_out: &BTreeMap<NodeName, Error>) -> Result<()> {
    if left_out.is_empty() {
        return Ok(());
    }
    let lost = touched.values().find(|held| held.nodes().all(|node| left_out.contains_key(node)));
    lost.map_or(Ok(()), |held| Err(left_out[&held.preferred().node].clone()))
}

pub(crate) fn replicas_changed() -> Error {
    let text = "could not serialize access due to a concurrent change of replicas";
    Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort)
}

/// For a transaction whose lease has ended, and that can never commit.
pub(crate) fn not_decided() -> Error {
    let text = "the leader was lost before the transaction was decided";
    Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort)
}

/// For a commit that the leader may have taken.
pub(crate) fn unanswered() -> Error {
    let text = "the leader was lost during the commit: whether the transaction was committed is not known";
    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text).reaction(Reaction::Resolve)
}

/// For a commit that has ended in a panic.
pub(crate) fn cut_short() -> Error {
    unknown_outcome(&Error::internal("the commit was cut short"))
}
