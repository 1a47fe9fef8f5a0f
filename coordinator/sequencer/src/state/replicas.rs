//! What a leadership knows of replicas and hints beside the catalog. The next one does without it.

use super::barrier::Barriers;
use catalog::HintPlace;
use parking_lot::Mutex;
use proto::{ChunkId, Error, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Replication {
    /// When the leadership began, by its clock.
    pub(crate) began: Duration,
    pub(crate) barriers: Arc<Barriers>,
    pub(crate) hints: HintState,
    /// Of replicas that are behind.
    pub(crate) progress: Mutex<BTreeMap<ReplicaId, Progress>>,
    /// When each of them was first seen to be behind, by the cluster's clock.
    pub(crate) behind_since: Mutex<BTreeMap<ReplicaId, Duration>>,
    /// Chunks whose replicas showed different rows when they were last compared.
    pub(crate) diverged: Mutex<BTreeSet<ChunkId>>,
}

/// How a replica that is behind is getting on.
#[derive(Default, Clone)]
pub(crate) struct Progress {
    pub(crate) is_running: bool,
    pub(crate) copied_bytes: u64,
    /// Of its last try.
    pub(crate) error: Option<Error>,
    pub(crate) failures: u32,
    /// By the cluster's clock.
    pub(crate) retry_at: Duration,
}

/// What a leadership knows of hints beside the catalog.
#[derive(Default)]
pub(crate) struct HintState {
    /// Places that no commit has listed yet. Concurrent commits share them.
    pub(crate) proposed: Mutex<BTreeMap<ChunkId, Weak<HintPlace>>>,
    /// The size of all hints when they were last measured.
    pub(crate) bytes: AtomicU64,
}
