//! Chunks and their replicas, as the planner, the catalog and the ingest path see them. Plain descriptions; who may change
//! them is the catalog's business.

use crate::{ChunkTier, Hypertable};
use proto::tier::{ObjectSet, Place};
use proto::{ChunkId, CommitSeq, NodeName, ReplicaId, SlotSet, TableId, TimeRange};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredChunk")]
pub struct ChunkDef {
    pub id: ChunkId,
    pub table: TableId,
    /// In the units of the time column: microseconds for time types.
    pub time: TimeRange,
    pub slots: SlotSet,
    /// In the order in which readers prefer them. Each is on another node, and at least one is in sync.
    pub replicas: Vec<Replica>,
    pub created_us: i64,
    /// `compress_chunk` was here: its rows of that time are sealed, those that came later need not be.
    pub compressed: bool,
    /// `None`: it has never been queued for the tier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<Arc<ChunkTier>>,
}

/// One node's copy of a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub node: NodeName,
    pub id: ReplicaId,
    pub state: ReplicaState,
    /// A move: that replica leaves when this one is in sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instead_of: Option<ReplicaId>,
}

/// Ordered as writers take replicas: the one that is in sync the longest, the primary, first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReplicaState {
    /// It has every commit on the chunk.
    InSync { since: CommitSeq },
    /// It has every commit up to `after`. 0: it needs a whole copy.
    Behind { after: CommitSeq },
}

impl ReplicaState {
    pub const EMPTY: ReplicaState = ReplicaState::Behind { after: CommitSeq::ZERO };
}

impl Replica {
    /// Of a chunk that has no rows yet.
    pub fn new(node: NodeName, id: ReplicaId) -> Replica {
        Replica { node, id, state: ReplicaState::InSync { since: CommitSeq::ZERO }, instead_of: None }
    }

    pub fn is_in_sync(&self) -> bool {
        matches!(self.state, ReplicaState::InSync { .. })
    }
}

impl ChunkDef {
    pub fn name(&self, hypertable: &Hypertable) -> String {
        format!("{}_{}_chunk", hypertable.chunk_prefix, self.id)
    }

    pub fn in_sync(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas.iter().filter(|replica| replica.is_in_sync())
    }

    /// The replica that a query reads. Who wants another to be read gives the planner a chunk `with` that one alone.
    pub fn preferred(&self) -> &Replica {
        self.in_sync().next().expect("the catalog keeps a replica of every chunk in sync")
    }

    /// Those that have all its rows.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.in_sync().map(|replica| &replica.node)
    }

    pub fn replica(&self, id: ReplicaId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.id == id)
    }

    pub fn replica_on(&self, node: &NodeName) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == *node)
    }

    /// Whether another replica is to take its place.
    pub fn is_leaving(&self, replica: &Replica) -> bool {
        self.replicas.iter().any(|other| other.instead_of == Some(replica.id))
    }

    pub fn with(&self, replicas: Vec<Replica>) -> ChunkDef {
        ChunkDef { replicas, tier: self.tier.clone(), ..*self }
    }

    /// Whether it is in the tier to stay, or on its way there.
    pub fn wants_tier(&self) -> bool {
        self.tier.as_ref().is_some_and(|tier| tier.is_queued || tier.goal.place != Place::Local)
    }

    /// Whether the last goal that all its replicas have reached is in the tier.
    pub fn is_tiered(&self) -> bool {
        self.tier.as_ref().is_some_and(|tier| tier.is_tiered)
    }

    /// Whether it is on its way to the tier or back.
    pub fn is_moving(&self) -> bool {
        self.tier.as_ref().is_some_and(|tier| tier.is_queued || tier.settled != tier.goal.version)
    }

    /// Whether some replica may have segments in the tier.
    pub fn uses_tier(&self) -> bool {
        self.is_tiered() || self.is_moving()
    }

    /// Whether the last goal that all its replicas have reached is a set, which is therefore complete.
    pub fn has_settled_set(&self) -> bool {
        self.tier.as_ref().is_some_and(|tier| self.sets().any(|(version, _)| version == tier.settled))
    }

    /// The sets that its replicas may use, with the versions of their goals. The newest comes first.
    pub fn sets(&self) -> impl Iterator<Item = (CommitSeq, ObjectSet)> {
        self.tier.iter().flat_map(|tier| tier.goal_set().into_iter().chain(tier.former_sets.iter().rev().copied()))
    }
}

/// Catalogs before version 11 name a chunk's only node instead of its replicas.
#[derive(Deserialize)]
struct StoredChunk {
    id: ChunkId,
    table: TableId,
    time: TimeRange,
    slots: SlotSet,
    #[serde(default)]
    replicas: Vec<Replica>,
    #[serde(default)]
    nodes: Vec<NodeName>,
    created_us: i64,
    #[serde(default)]
    compressed: bool,
    #[serde(default)]
    tier: Option<Arc<ChunkTier>>,
}

impl From<StoredChunk> for ChunkDef {
    fn from(stored: StoredChunk) -> ChunkDef {
        let StoredChunk { id, table, time, slots, mut replicas, nodes, created_us, compressed, tier } = stored;
        replicas.extend(nodes.into_iter().map(|node| Replica::new(node, ReplicaId::first_of(id))));
        ChunkDef { id, table, time, slots, replicas, created_us, compressed, tier }
    }
}
