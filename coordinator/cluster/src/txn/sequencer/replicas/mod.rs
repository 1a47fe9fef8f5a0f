//! Replicas of chunks. Every replica that is in sync votes in the two-phase commit; which ones are stands in the catalog. There is
//! no quorum and no raft group for a chunk, so that two copies survive the loss of one.
//!
//! On a gateway: `holders` which replicas have all its writes, and what its commit says of the others · `choice` which
//! one a statement reads. In the background: `balance` decides what to add and remove, `upkeep` does it · `catch_up` brings a
//! replica in sync, at the end under a `barrier` · `renewal` takes an empty disk for a lost one · `stale` renews a node
//! that has lost commits · `scrub` checks files and compares. `hints` are the second copy while a node is away.
//! `removed` repairs replicas that are listed although they were dropped. For people: `loss` and `status`.
//!
//! Invariants
//! - A commit is on every replica that is in sync behind it. Its own record marks the others as behind: the mark and the first
//!   commit that the replica lacks happen together or not at all, and chunks that nobody writes to stay in sync.
//! - No replica that is behind takes part in a commit. So it has exactly the commits up to its mark or its last catch-up.
//! - A replica gets in sync only while no commit on its chunk is under way.
//! - A statement reads replicas that are in sync in a catalog that is no older than its snapshot.
//!
//! Copies go through the leader and not from node to node. That costs a hop; in return a node's certificate opens no other
//! node's rows, and throttle and progress are in one place.

mod balance;
pub(crate) mod barrier;
mod catch_up;
pub(crate) mod hints;
mod loss;
mod removed;
mod renewal;
mod scrub;
mod stale;
mod status;
mod upkeep;

pub use loss::describe_chunks;
pub use scrub::Verified;
pub use status::{ListedReplica, ReplicaGoal, ReplicaReport};

use barrier::Barriers;
use parking_lot::Mutex;
use proto::{ChunkId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Clone)]
pub struct ReplicaOptions {
    /// Of whole copies. A replica that only lacks its latest commits is not held back.
    pub copy_bytes_per_second: u64,
    /// The replicas of a node that is down for so long are made anew on others.
    pub replace_after: Duration,
    /// The same for those of its replicas that have missed commits.
    pub replace_behind_after: Duration,
    /// On each node.
    pub hint_bytes_max: u64,
    /// Replicas move when a node has so many bytes more than another, and a tenth more. `None`: never.
    pub imbalance_bytes_max: Option<u64>,
    /// Each chunk is checked once in this time.
    pub scrub_interval: Duration,
}

impl Default for ReplicaOptions {
    fn default() -> Self {
        ReplicaOptions {
            copy_bytes_per_second: 64 << 20,
            replace_after: Duration::from_mins(5),
            replace_behind_after: Duration::from_secs(10),
            hint_bytes_max: 16 << 30,
            imbalance_bytes_max: None,
            scrub_interval: Duration::from_hours(7 * 24),
        }
    }
}

/// What a leadership knows of replicas beside the catalog. The next one does without it.
pub(crate) struct Replication {
    /// When the leadership began, by its clock.
    pub(crate) began: Duration,
    pub(crate) barriers: Arc<Barriers>,
    hints: hints::HintState,
    /// Of replicas that are behind.
    progress: Mutex<BTreeMap<ReplicaId, catch_up::Progress>>,
    /// When each of them was first seen to be behind, by the cluster's clock.
    behind_since: Mutex<BTreeMap<ReplicaId, Duration>>,
    /// Chunks whose replicas showed different rows when they were last compared.
    diverged: Mutex<BTreeSet<ChunkId>>,
}

impl Replication {
    pub(crate) fn new(began: Duration) -> Replication {
        Replication {
            began,
            barriers: Arc::default(),
            hints: hints::HintState::default(),
            progress: Mutex::default(),
            behind_since: Mutex::default(),
            diverged: Mutex::default(),
        }
    }
}
