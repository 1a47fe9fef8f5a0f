//! The changes that move chunks to the tier and back, and that keep track of the objects in the bucket.

use crate::ChunkKey;
use proto::tier::Place;
use proto::{CommitSeq, NodeName, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum TierChange {
    /// Refused if the chunk is gone.
    Chunk(ChunkKey, ChunkMove),
    /// The leader is about to write the claim `id`. It has seen those that are `listed` in the bucket.
    Claim { id: u64, listed: BTreeSet<u64> },
    /// The waits of these retired sets begin.
    BeginWaits { sets: Vec<u64>, at_us: i64 },
    /// The waits of all retired sets must begin again.
    ResetWaits,
    /// The objects of these retired sets were deleted. After the second time, a set is forgotten.
    Swept(Vec<u64>),
}

/// Statements make the first three, and the leader the others.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ChunkMove {
    /// A chunk that is in the tier is written again. Does nothing for one that is on its way there.
    Queue,
    Untier,
    /// See `ChunkTier::last_change`.
    NoteChange {
        commit: CommitSeq,
        at_us: i64,
    },
    /// Replaces the goal of the version `former`, and is refused if the chunk has another. It leaves `wants_tier` as it is.
    SetGoal {
        former: CommitSeq,
        place: Place,
        /// No replica was ever asked to adopt the former goal's set, which is therefore retired at once.
        is_former_unused: bool,
    },
    /// These replicas have reached the goal of this version. Refused unless the chunk still has that goal and those replicas.
    Settle {
        version: CommitSeq,
        replicas: Vec<ReplicaId>,
    },
    /// All replicas are lost. The chunk goes on with this one alone, which adopts one of its sets before its node is let in.
    Revive {
        node: NodeName,
        replica: ReplicaId,
    },
}
