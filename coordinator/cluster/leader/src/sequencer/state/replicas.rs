//! What a leadership knows of replicas and hints beside the catalog. The next one does without it.

use super::barrier::Barriers;
use catalog::{CatalogState, HintPlace};
use definitions::ChunkDef;
use parking_lot::Mutex;
use proto::{ChunkId, Error, NodeName, ReplicaId};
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
    pub(crate) behind: Mutex<Behind>,
    /// Chunks whose replicas showed different rows when they were last compared.
    pub(crate) diverged: Mutex<BTreeSet<ChunkId>>,
    /// Nodes whose replicas were replaced while they were down, until they have their share again.
    pub(crate) replaced: Mutex<BTreeSet<NodeName>>,
}

/// When each replica that is behind was first seen to be, by the cluster's clock.
#[derive(Default)]
pub(crate) struct Behind {
    seen: Option<Arc<CatalogState>>,
    since: BTreeMap<ReplicaId, Duration>,
    by_time: BTreeSet<(Duration, ReplicaId)>,
}

impl Replication {
    /// Notes which replicas are behind, and forgets the progress of all others. Returns their number, and the longest time for
    /// which one has been.
    pub(crate) fn follow(&self, catalog: &Arc<CatalogState>, now: Duration) -> (usize, Duration) {
        let Behind { seen, since, by_time } = &mut *self.behind.lock();
        let older = seen.replace(Arc::clone(catalog)).unwrap_or_else(|| Arc::new(CatalogState::new(catalog.cluster())));
        let (former, current): (Vec<_>, Vec<_>) = catalog.changed_chunks(&older).into_iter().unzip();
        let [former, current] = [former, current].map(|chunks: Vec<Option<Arc<ChunkDef>>>| {
            let replicas = chunks.iter().flatten().flat_map(|chunk| &chunk.replicas);
            replicas.filter(|it| !it.is_in_sync()).map(|it| it.id).collect::<BTreeSet<_>>()
        });
        for (id, time) in former.difference(&current).filter_map(|id| since.remove_entry(id)) {
            by_time.remove(&(time, id));
        }
        by_time.extend(current.iter().map(|id| (*since.entry(*id).or_insert(now), *id)));
        if older.seq() != catalog.seq() {
            self.progress.lock().retain(|id, _| since.contains_key(id));
        }
        (since.len(), by_time.first().map_or(Duration::ZERO, |(time, _)| now.saturating_sub(*time)))
    }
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
