//! Bringing a replica in sync while people write: rounds, each with the commits since the one before, until they are short; then
//! a last one under the chunk's barrier, and the commit that says so. A whole copy is the same from commit 0.
//!
//! Whoever dies in the middle leaves nothing to clean up: the catalog says that the replica is behind, and its node how far it
//! has come.

use crate::Sequencer;
use crate::state::Progress;
use catalog::{ChunkKey, ReplicaChange, errors};
use cluster::runtime::{sleep, timeout};
use cluster::{Link, Snapshot};
use definitions::{ChunkDef, Replica, ReplicaState};
use futures::{StreamExt, TryStreamExt};
use proto::failpoint::has_bug;
use proto::metrics::METRICS;
use proto::{CommitSeq, Error, NodeChunks, NodeControl, NodeReplicas, Result, SqlState};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// After a round that took less, or was not shorter than the one before, the barrier is tried.
const SHORT_ROUND: Duration = Duration::from_millis(100);
/// How long commits wait at the barrier before it is given up, try by try. Longer each time, or a slow disk would never get
/// in sync.
const BARRIER_LIMITS_MS: [u64; 6] = [500, 500, 1000, 1000, 2000, 4000];
/// Between two tries for a replica that fails again and again.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Each has a queue of its own, so that a node that was away for a moment does not wait for gigabytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lack {
    LatestCommits,
    Everything,
}

impl Lack {
    fn of(replica: &Replica) -> Option<Lack> {
        match replica.state {
            ReplicaState::InSync { .. } => None,
            ReplicaState::EMPTY => Some(Lack::Everything),
            ReplicaState::Behind { .. } => Some(Lack::LatestCommits),
        }
    }
}

impl Sequencer {
    /// One after the other: chunks with the fewest replicas in sync first, and of these the newest.
    pub(super) async fn catch_up_all(self: Arc<Self>, lack: Lack) {
        for (chunk, replica) in self.due(lack) {
            self.note(&replica, |progress| (progress.is_running, progress.copied_bytes) = (true, 0));
            let outcome = self.catch_up(&chunk, &replica).await;
            self.note(&replica, |progress| {
                progress.is_running = false;
                let (chunk, node, bytes) = (chunk.id, &replica.node, progress.copied_bytes);
                let Err(error) = outcome else { return tracing::info!(%chunk, %node, bytes, "a replica is in sync") };
                proto::mark!("retry: a replica could not catch up");
                tracing::warn!(%chunk, %node, %error, "a replica could not catch up");
                let pause = Duration::from_millis(250 << progress.failures.min(8)).min(RETRY_PAUSE_MAX);
                (progress.error, progress.retry_at) = (Some(error), self.clock.elapsed() + pause);
                progress.failures += 1;
            });
        }
    }

    fn due(&self, lack: Lack) -> Vec<(Arc<ChunkDef>, Replica)> {
        let (catalog, now) = (self.catalog(), self.clock.elapsed());
        let all = catalog.all_chunks().flat_map(|chunk| chunk.replicas.iter().map(move |replica| (chunk, replica)));
        let mut behind = all.filter(|(_, replica)| !replica.is_in_sync()).collect::<Vec<_>>();
        let ids = behind.iter().map(|(_, replica)| replica.id).collect::<BTreeSet<_>>();
        let mut progress = self.replication.progress.lock();
        progress.retain(|id, _| ids.contains(id));
        behind.retain(|(chunk, replica)| {
            Lack::of(replica) == Some(lack)
                && self.node_up(&replica.node)
                && !self.nodes.is_avoided(&replica.node)
                && (chunk.nodes().any(|node| self.node_up(node)) || self.hints_for(&catalog, chunk, replica).is_some())
                && progress.get(&replica.id).is_none_or(|progress| !progress.is_running && progress.retry_at <= now)
        });
        behind.sort_by_key(|(chunk, _)| {
            (chunk.nodes().filter(|node| self.node_up(node)).count(), Reverse(chunk.time.end()))
        });
        behind.into_iter().map(|(chunk, replica)| (Arc::clone(chunk), replica.clone())).collect()
    }

    fn note(&self, replica: &Replica, change: impl FnOnce(&mut Progress)) {
        change(self.replication.progress.lock().entry(replica.id).or_default());
    }

    async fn catch_up(self: &Arc<Self>, chunk: &ChunkDef, replica: &Replica) -> Result<()> {
        let ReplicaState::Behind { after } = replica.state else { return Ok(()) };
        let target = self.nodes.link(&replica.node)?;
        let mut rounds = Rounds { sequencer: self, chunk: ChunkKey::of(chunk), replica, target, after, _held: None };
        for limit in BARRIER_LIMITS_MS.map(Duration::from_millis) {
            rounds.until_short().await?;
            let closed = self.clock.elapsed();
            let last_round = async {
                let barrier = Some(self.replication.barriers.close(chunk.id).await)
                    .filter(|_| !has_bug("in-sync-without-barrier"));
                if has_bug("in-sync-without-last-round") {
                    return Ok(barrier);
                }
                // Not up to the snapshot, which commits on other chunks may hold back.
                rounds.copy(self.unused_sequence()).await?;
                // A copy of the node's directory from before the catch-up must not pass for one that is in sync.
                self.mark(&rounds.target).await.map(|()| barrier)
            };
            let Ok(barrier) = timeout(limit, last_round).await else {
                METRICS.replica_barriers.add(limit);
                continue;
            };
            let (sequencer, barrier) = (Arc::clone(self), barrier?);
            let in_sync = ReplicaChange::InSync { from: replica.state }.of(chunk, replica.id);
            let committed = async move {
                let outcome = sequencer.change(vec![in_sync]).await;
                drop(barrier);
                METRICS.replica_barriers.add(sequencer.clock.elapsed().saturating_sub(closed));
                outcome
            };
            return self.mirror.see_through(committed).await;
        }
        Err(Error::new(
            SqlState::LOCK_NOT_AVAILABLE,
            "the last commits could not be copied without holding writers up too long",
        ))
    }

    /// Above every commit so far, below all that follow.
    pub(crate) fn unused_sequence(&self) -> CommitSeq {
        let seq = self.sequence.open();
        self.sequence.close(seq);
        seq
    }
}

struct Rounds<'a> {
    sequencer: &'a Arc<Sequencer>,
    chunk: ChunkKey,
    replica: &'a Replica,
    target: Link,
    /// It has all commits up to here.
    after: CommitSeq,
    /// Of the last round. Rows that are removed behind it stay where the next one can name them.
    _held: Option<Arc<Snapshot>>,
}

impl Rounds<'_> {
    async fn until_short(&mut self) -> Result<()> {
        let sequencer = self.sequencer;
        if self.after > CommitSeq::ZERO {
            // A round may have ended without anybody hearing of it.
            let stats = self.target.chunk_stats(vec![self.replica.id]).await?;
            self.after = stats.iter().map(|stats| stats.caught_up).fold(self.after, CommitSeq::max);
        }
        let mut before = Duration::MAX;
        loop {
            let began = sequencer.clock.elapsed();
            sequencer.wait_visible(sequencer.unused_sequence()).await;
            let snapshot = sequencer.sequence.read();
            self.copy(snapshot.seq()).await?;
            self._held = Some(snapshot);
            let took = sequencer.clock.elapsed().saturating_sub(began);
            if took < SHORT_ROUND || took >= std::mem::replace(&mut before, took) {
                // A whole copy has mended what the link remembers as damaged.
                return self.target.hello().await.map(drop);
            }
        }
    }

    /// All commits on the chunk up to `until` have ended: a replica that is in sync now, on a node that is up, has them.
    /// So have hints that are listed now.
    async fn copy(&mut self, until: CommitSeq) -> Result<()> {
        self.sequencer.check()?;
        let (catalog, nodes) = (self.sequencer.catalog(), &self.sequencer.nodes);
        let is_as_it_was =
            |chunk: &&Arc<ChunkDef>| chunk.replica(self.replica.id).is_some_and(|now| now.state == self.replica.state);
        let chunk =
            catalog.chunk(self.chunk).filter(is_as_it_was).ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
        let source = chunk.in_sync().find(|source| nodes.is_sound(source));
        let frames = match (source, self.sequencer.hints_for(&catalog, chunk, self.replica)) {
            (None, Some(hints)) => self.sequencer.export_hints(hints, self.after, until).await?,
            _ => {
                proto::mark!("recovery: a replica catches up from another");
                let source = source.unwrap_or(chunk.preferred());
                nodes.link(&source.node)?.export(source.id, self.after, until, until.epoch()).await?
            }
        };
        let (sequencer, replica) = (Arc::clone(self.sequencer), self.replica.clone());
        let rate = (self.after == CommitSeq::ZERO).then_some(sequencer.options.replicas.copy_bytes_per_second);
        let mut paid_until = sequencer.clock.elapsed();
        let frames = frames.and_then(move |frame| {
            METRICS.replica_bytes.add(frame.len() as u64);
            sequencer.note(&replica, |progress| progress.copied_bytes += frame.len() as u64);
            paid_until += rate.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(frame.len() as f64 / rate as f64));
            let pause = paid_until.saturating_sub(sequencer.clock.elapsed());
            async move {
                if !pause.is_zero() {
                    sleep(pause).await;
                }
                Ok(frame)
            }
        });
        self.target.import(self.replica.id, frames.boxed()).await?;
        self.after = until;
        Ok(())
    }
}
