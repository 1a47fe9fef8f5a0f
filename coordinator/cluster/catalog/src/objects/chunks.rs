//! A chunk with only one replica in sync may have [`Hints`] on another node.

use definitions::ChunkKey;
use proto::{CommitSeq, NodeName};
use serde::{Deserialize, Serialize};
use wal::replication::HintChunks;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Hints {
    pub chunk: ChunkKey,
    pub place: HintPlace,
    /// They have every commit on the chunk after this one.
    pub after: CommitSeq,
}

/// Where the hints for one chunk are stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HintPlace {
    pub node: NodeName,
    pub chunks: HintChunks,
}
