//! The tier, a slower place for old chunks: where a chunk is to be, how a node moves its replica there, and what it reports.

use crate::{ChunkId, ClusterId, CommitSeq, ReplicaId, TableId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The tier that a process was started with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tier {
    /// Each node has its own.
    Directory,
    /// With its URL.
    Bucket(String),
}

impl fmt::Display for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Tier::Directory => f.write_str("--tier-dir"),
            Tier::Bucket(url) => write!(f, "--tier-to {url}"),
        }
    }
}

/// The objects of one chunk in the bucket. They are written once, and all replicas share them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectSet {
    pub cluster: ClusterId,
    pub table: TableId,
    pub chunk: ChunkId,
    /// It is random, so that a copy of the cluster names other sets than its original.
    pub id: u64,
}

impl ObjectSet {
    /// The folder of its objects, without a slash at the end.
    pub fn prefix(&self) -> String {
        format!("{}/{}/{}-{:016x}", self.cluster, self.table, self.chunk, self.id)
    }
}

/// Where the segments of a chunk are, apart from those of rows that came later.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    #[default]
    Local,
    Directory,
    Set(ObjectSet),
}

/// Where the catalog wants a chunk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goal {
    /// The commit that set it. A set has the rows of this snapshot.
    pub version: CommitSeq,
    pub place: Place,
}

/// One step of a replica towards a goal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaMove {
    pub replica: ReplicaId,
    /// The goal's version.
    pub version: CommitSeq,
    pub step: MoveStep,
    /// A caller whose epoch is over is refused.
    pub epoch: u64,
    pub bytes_per_second: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveStep {
    /// Writes the rows up to the goal's version into the set, and leaves the replica as it is. It must be asked only once for a set,
    /// because a second try would write other bytes.
    Upload(ObjectSet),
    /// Replaces the rows up to the goal's version by references to the set.
    Adopt(ObjectSet),
    /// Rewrites the rows up to a snapshot that the caller holds.
    ToDirectory { snapshot: CommitSeq },
    /// Brings all segments back into the data directory.
    Download,
}

/// What a call does with the segments that are in the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetAccess {
    Read,
    /// An export sends references to them. A digest checks their sizes, and leaves their rows out.
    Refer,
}

/// What a replica has in the tier.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierStats {
    /// The version of the last goal that it has reached, or 0.
    pub version: CommitSeq,
    /// The prefix of the set that it uses.
    pub set: Option<String>,
    pub files: Vec<TieredFile>,
    pub bucket_bytes: u64,
    pub directory_bytes: u64,
    /// The rows in those files, removed or not.
    pub rows: u64,
    /// The live rows outside them.
    pub late_rows: u64,
    /// The rows in them that have been removed.
    pub removed_rows: u64,
    /// The removed rows that no snapshot needs any more. A rewrite leaves out only these.
    pub expired_rows: u64,
    pub last_commit: CommitSeq,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TieredFile {
    /// A key in the bucket, or a path.
    pub name: String,
    pub rows: u64,
    pub bytes: u64,
}

/// How a node's tier is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TierUsage {
    pub kind: Option<Tier>,
    /// The size of the file system that holds the tier's directory; 0 if that is unknown.
    pub directory_bytes: u64,
    pub directory_free_bytes: u64,
    pub cache_bytes: u64,
    /// Why requests to the bucket fail at present.
    pub bucket_fault: Option<String>,
    /// The replicas that have found an object missing or damaged.
    pub damaged_sets: Vec<ReplicaId>,
}
