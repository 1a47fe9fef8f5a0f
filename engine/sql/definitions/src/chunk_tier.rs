//! Where the catalog wants a chunk, and where its replicas may still be.

use proto::CommitSeq;
use proto::tier::{Goal, ObjectSet, Place};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkTier {
    /// The leader is to give the chunk a new goal in the tier.
    pub is_queued: bool,
    pub goal: Goal,
    /// The version of the last goal that all replicas have reached.
    pub settled: CommitSeq,
    /// Whether that goal is in the tier.
    pub is_tiered: bool,
    /// The sets of earlier goals that a replica may still use, with their versions in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_sets: Vec<(CommitSeq, ObjectSet)>,
    /// The last commit on the chunk that a policy has seen since the goal was set, and when it first saw it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_change: Option<(CommitSeq, i64)>,
}

impl ChunkTier {
    pub fn goal_set(&self) -> Option<(CommitSeq, ObjectSet)> {
        if let Place::Set(set) = self.goal.place { Some((self.goal.version, set)) } else { None }
    }

    pub fn replace_goal(&mut self, version: CommitSeq, place: Place) {
        self.former_sets.extend(self.goal_set());
        (self.is_queued, self.goal, self.last_change) = (false, Goal { version, place }, None);
    }
}
