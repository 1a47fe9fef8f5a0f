//! What a leadership knows of the tier beside the catalog. The next one does without it.

use catalog::{CatalogState, ChunkKey};
use parking_lot::Mutex;
use proto::{ChunkId, CommitSeq, Error};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// A move that has failed so often is reported.
const REPORTED_TRIES: u32 = 3;

#[derive(Default)]
pub(crate) struct Tiering {
    /// Notified by each commit that may have given a chunk somewhere to go.
    pub(crate) queued: Arc<Notify>,
    pub(crate) moves: Mutex<Moves>,
    pub(crate) watch: Mutex<BucketWatch>,
    /// Held from a listing of the claims to the end of what is done because of it.
    pub(crate) deleting: tokio::sync::Mutex<()>,
}

/// All times are those of `Clock::elapsed`.
#[derive(Default)]
pub(crate) struct BucketWatch {
    pub(crate) due_at: Duration,
    pub(crate) claim_due_at: Duration,
    pub(crate) unknown_claims_count: usize,
    pub(crate) error: Option<String>,
}

#[derive(Default)]
pub(crate) struct Moves {
    seen: Option<Arc<CatalogState>>,
    generations: Vec<Option<u64>>,
    pub(crate) tiered_count: usize,
    /// One for each chunk that is moving.
    pub(crate) pending: BTreeMap<ChunkId, PendingMove>,
    /// Each failed upload leaves a retired set behind. So all chunks whose uploads have failed share one pause.
    uploads_retry_at: Duration,
}

#[derive(Clone)]
pub(crate) struct PendingMove {
    pub(crate) chunk: ChunkKey,
    wants_tier: bool,
    tries_count: u32,
    pub(crate) tried_at: Duration,
    pub(crate) retry_at: Duration,
    error: Option<Error>,
    /// The version of a goal that this leader has set, and whose set it has not asked any replica to adopt.
    pub(crate) unused: Option<CommitSeq>,
    /// The version of a goal that some replica cannot reach.
    pub(crate) unreachable: Option<CommitSeq>,
}

impl PendingMove {
    fn new(chunk: ChunkKey, wants_tier: bool) -> PendingMove {
        let (tries_count, tried_at, retry_at, error, unused, unreachable) = Default::default();
        PendingMove { chunk, wants_tier, tries_count, tried_at, retry_at, error, unused, unreachable }
    }

    pub(crate) fn lasting_error(&self) -> Option<&Error> {
        self.error.as_ref().filter(|_| self.tries_count >= REPORTED_TRIES)
    }
}

impl Moves {
    /// `generations` are those of the links. A pause ends when a node comes or goes, or the chunk's replicas change.
    pub(crate) fn follow(&mut self, catalog: &Arc<CatalogState>, generations: Vec<Option<u64>>) {
        if std::mem::replace(&mut self.generations, generations) != self.generations {
            self.pending.values_mut().for_each(|pending| pending.retry_at = Duration::ZERO);
        }
        let older = self.seen.replace(Arc::clone(catalog));
        let older = older.unwrap_or_else(|| Arc::new(CatalogState::new(catalog.cluster())));
        for (old, new) in catalog.changed_chunks(&older) {
            self.tiered_count += usize::from(new.as_ref().is_some_and(|new| new.is_tiered()));
            self.tiered_count -= usize::from(old.as_ref().is_some_and(|old| old.is_tiered()));
            let known = old.as_ref().and_then(|old| self.pending.remove(&old.id));
            let Some(new) = new.filter(|new| new.is_moving()) else { continue };
            let known = known.filter(|known| known.wants_tier == new.wants_tier());
            let mut pending = known.unwrap_or_else(|| PendingMove::new(ChunkKey::of(&new), new.wants_tier()));
            if old.is_some_and(|old| old.replicas != new.replicas) {
                pending.retry_at = Duration::ZERO;
            }
            self.pending.insert(new.id, pending);
        }
    }

    /// The next move of a chunk that `is_free`, and how long it is until that is due. Chunks on their way back come first, because
    /// a statement waits.
    pub(crate) fn next(&self, now: Duration, is_free: impl Fn(ChunkKey) -> bool) -> Option<(Duration, PendingMove)> {
        let timed = self.pending.values().filter(|pending| is_free(pending.chunk)).map(|pending| {
            let shared = pending.unused.map_or(Duration::ZERO, |_| self.uploads_retry_at);
            (pending.retry_at.max(shared).saturating_sub(now), pending)
        });
        let (pause, next) = timed.min_by_key(|(pause, it)| (*pause, it.retry_at, it.wants_tier, it.tried_at))?;
        Some((pause, next.clone()))
    }

    /// Notes a try that has not settled the goal. The pauses double, from a quarter of the `interval` to 64 times as much.
    pub(crate) fn postpone(&mut self, tried: PendingMove, error: Option<Error>, now: Duration, interval: Duration) {
        let known = self.pending.get_mut(&tried.chunk.id).filter(|known| known.wants_tier == tried.wants_tier);
        let Some(known) = known else { return };
        let retry_at = now + interval / 4 * (1_u32 << tried.tries_count.min(8));
        if tried.unused.is_some() && tried.unused != known.unused {
            self.uploads_retry_at = retry_at;
        }
        let was_reported = known.lasting_error().is_some();
        *known =
            PendingMove { tries_count: tried.tries_count.saturating_add(1), tried_at: now, retry_at, error, ..tried };
        if let Some(error) = known.lasting_error().filter(|_| !was_reported) {
            tracing::warn!(chunk = %known.chunk.id, %error, "a chunk cannot move to or from the tier; it is tried again");
        }
    }
}
