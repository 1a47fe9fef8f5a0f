//! What a cluster has in its bucket beside the sets of its chunks.

use definitions::SharedMap;
use proto::CommitSeq;
use proto::tier::ObjectSet;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct BucketState {
    /// By the set's id.
    pub retired: SharedMap<u64, RetiredSet>,
    /// The claims that this cluster may have written, the oldest first.
    pub claims: Arc<Vec<u64>>,
}

/// A set that no listed replica will use again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredSet {
    pub set: ObjectSet,
    /// The commit that retired it.
    pub seq: CommitSeq,
    /// When the wait for its next sweep began. A change knows no clock, so the leader adds this later.
    pub waits_since_us: Option<i64>,
    pub is_swept: bool,
}

impl BucketState {
    pub(crate) fn is_unused(&self) -> bool {
        self.retired.is_empty() && self.claims.is_empty()
    }
}
