//! Bringing some replicas of one node in sync while people write: rounds, each with the commits since the one before, until they
//! are short; then a last one under the chunks' barriers. One marker and one commit end it for all. A replica that fails leaves the
//! batch, and the others go on.
//!
//! Whoever dies in the middle leaves nothing to clean up: the catalog says that a replica is behind, and its node how far it
//! has come.

use super::transfer::{Transfers, note};
use crate::sequencer::Sequencer;
use crate::sequencer::state::Barrier;
use catalog::{CatalogState, ChunkKey, ReplicaChange, errors};
use cluster::runtime::timeout;
use cluster::{Link, Snapshot};
use definitions::{ChunkDef, Replica, ReplicaState};
use futures::future::join_all;
use proto::failpoint::Bug;
use proto::metrics::METRICS;
use proto::{CommitSeq, Error, NodeChunks, NodeControl, ReplicaId, Result, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Copies that run at once share the fsyncs of their node.
const COPIES_MAX: usize = 32;
/// After a round that took less for each `COPIES_MAX` replicas, or was not shorter than the one before, the barriers are tried.
const SHORT_ROUND: Duration = Duration::from_millis(100);
/// How long commits wait at a barrier before it is given up. Longer after each try that was in vain, or a slow disk would never
/// get in sync.
const BARRIER_LIMITS_MS: [u64; 6] = [500, 500, 1000, 1000, 2000, 4000];
/// Between two tries for a replica that fails again and again.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

pub(super) struct Batch<'a> {
    sequencer: &'a Arc<Sequencer>,
    target: Link,
    generation: Option<u64>,
    /// Those that are neither in sync nor have failed.
    members: BTreeMap<ReplicaId, Member>,
    /// Of the last round. Rows that are removed after it stay where the next one can name them, and the leader remembers which
    /// chunks have changed.
    held: Option<Arc<Snapshot>>,
    copies: Semaphore,
    transfers: Transfers,
}

struct Member {
    chunk: Arc<ChunkDef>,
    replica: Replica,
    /// It has all commits up to here.
    after: CommitSeq,
}

impl Member {
    /// Its chunk, unless that was dropped or the replica has changed.
    fn listed<'a>(&self, catalog: &'a CatalogState) -> Result<&'a Arc<ChunkDef>> {
        let is_as_it_was =
            |chunk: &&Arc<ChunkDef>| chunk.replica(self.replica.id).is_some_and(|now| now.state == self.replica.state);
        let chunk = catalog.chunk(ChunkKey::of(&self.chunk)).filter(is_as_it_was);
        chunk.ok_or_else(|| errors::changed_meanwhile("the chunk"))
    }
}

impl<'a> Batch<'a> {
    pub(super) fn new(sequencer: &'a Arc<Sequencer>, target: Link, due: Vec<(Arc<ChunkDef>, Replica)>) -> Batch<'a> {
        let members = due.into_iter().filter_map(|(chunk, replica)| {
            let ReplicaState::Behind { after } = replica.state else { return None };
            note(sequencer, replica.id, |progress| (progress.is_running, progress.copied_bytes) = (true, 0));
            Some((replica.id, Member { chunk, replica, after }))
        });
        Batch {
            sequencer,
            generation: target.generation(),
            transfers: Transfers::to(sequencer, target.clone()),
            target,
            members: members.collect(),
            held: None,
            copies: Semaphore::new(COPIES_MAX),
        }
    }

    pub(super) async fn run(mut self) {
        if let Err(error) = self.catch_up().await {
            self.advance(self.members.keys().map(|id| (*id, Err(error.clone()))).collect());
        }
    }

    async fn catch_up(&mut self) -> Result<()> {
        for limit in BARRIER_LIMITS_MS.map(Duration::from_millis) {
            let mut count = usize::MAX;
            while self.members.len() < count {
                count = self.members.len();
                self.until_short().await?;
                self.finish(limit).await?;
                if self.members.is_empty() {
                    return Ok(());
                }
                proto::mark!("retry: a batch of replicas needs another last round");
            }
        }
        let text = "the last commits could not be copied without holding writers up too long";
        Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, text))
    }

    async fn until_short(&mut self) -> Result<()> {
        let sequencer = self.sequencer;
        // A round may have ended without anybody hearing of it.
        for stats in self.target.chunk_stats(self.members.keys().copied().collect()).await? {
            if let Some(member) = self.members.get_mut(&stats.chunk).filter(|member| member.after > CommitSeq::ZERO) {
                member.after = member.after.max(stats.caught_up);
            }
        }
        let mut before = Duration::MAX;
        loop {
            let began = sequencer.clock.elapsed();
            sequencer.wait_visible(sequencer.unused_sequence()).await;
            let (snapshot, batch, mut copies) = (sequencer.sequence.read(), &*self, Vec::new());
            for (id, member) in &batch.members {
                let until = snapshot.seq();
                copies.push(async move {
                    let _permit = batch.copies.acquire().await;
                    (*id, batch.copy(member, until).await)
                });
            }
            let outcomes = join_all(copies).await;
            self.advance(outcomes);
            self.held = Some(snapshot);
            let took = sequencer.clock.elapsed().saturating_sub(began);
            let short = SHORT_ROUND * self.members.len().div_ceil(COPIES_MAX).max(1) as u32;
            if took < short || took >= std::mem::replace(&mut before, took) {
                // A whole copy has mended what the link remembers as damaged.
                return self.target.hello().await.map(drop);
            }
        }
    }

    /// The last round and the commit, for as many members as the limit allows.
    async fn finish(&mut self, limit: Duration) -> Result<()> {
        let (sequencer, closed) = (Arc::clone(self.sequencer), self.sequencer.clock.elapsed());
        let (mut copies, mut outcomes, mut barriers) = (Vec::new(), Vec::new(), BTreeMap::new());
        for member in self.members.values() {
            copies.push(self.last_copy(member, closed, limit));
        }
        for (id, outcome, barrier) in join_all(copies).await.into_iter().flatten() {
            barriers.extend(outcome.is_ok().then_some((id, barrier)));
            outcomes.push((id, outcome));
        }
        self.advance(outcomes);
        // A copy of the node's directory from before the catch-up must not pass for one that is in sync.
        if barriers.is_empty() || timeout(limit, sequencer.mark(&self.target)).await.ok().transpose()?.is_none() {
            METRICS.replica_barriers.add(sequencer.clock.elapsed().saturating_sub(closed));
            return Ok(());
        }
        if self.target.generation() != self.generation {
            return Err(errors::changed_meanwhile("the data node"));
        }
        let newest = Arc::clone(&sequencer.newest.read());
        let (mut ids, mut changes) = (Vec::new(), Vec::new());
        for (id, member) in &self.members {
            if (barriers.contains_key(id) || Bug::WholeBatchInSync.is_on()) && member.listed(&newest).is_ok() {
                ids.push(*id);
                changes.push(ReplicaChange::InSync { from: member.replica.state }.of(&member.chunk, *id));
            }
        }
        let committed = async move {
            let outcome = sequencer.change(changes).await;
            drop(barriers);
            METRICS.replica_barriers.add(sequencer.clock.elapsed().saturating_sub(closed));
            outcome
        };
        self.sequencer.mirror.see_through(committed).await?;
        let mut progress = self.sequencer.replication.progress.lock();
        let bytes = ids.iter().filter_map(|id| progress.remove(id)).map(|it| it.copied_bytes).sum::<u64>();
        ids.iter().for_each(|id| drop(self.members.remove(id)));
        tracing::info!(node = %self.target.name(), count = ids.len(), bytes, "replicas are in sync");
        Ok(())
    }

    /// `None`: there was no time for it. None begins in the second half of the limit, so that few are cut off.
    async fn last_copy(
        &self,
        member: &Member,
        closed: Duration,
        limit: Duration,
    ) -> Option<(ReplicaId, Result<CommitSeq>, Option<Barrier>)> {
        let (sequencer, _permit) = (self.sequencer, self.copies.acquire().await);
        let spent = Some(sequencer.clock.elapsed().saturating_sub(closed)).filter(|spent| *spent < limit / 2)?;
        let copying = async {
            let barrier = sequencer.replication.barriers.close(member.chunk.id).await;
            let barrier = Some(barrier).filter(|_| !Bug::InSyncWithoutBarrier.is_on());
            if Bug::InSyncWithoutLastRound.is_on() {
                return (member.replica.id, Ok(member.after), barrier);
            }
            // Not up to the snapshot, which commits on other chunks may hold back.
            (member.replica.id, self.copy(member, sequencer.unused_sequence()).await, barrier)
        };
        timeout(limit.saturating_sub(spent), copying).await.ok()
    }

    /// Notes how far each member has come. Those that have failed leave, and are due again after a pause.
    fn advance(&mut self, outcomes: Vec<(ReplicaId, Result<CommitSeq>)>) {
        let (now, mut failed) = (self.sequencer.clock.elapsed(), Vec::new());
        for (id, outcome) in outcomes {
            let member = self.members.remove(&id).expect("only members are copied");
            match outcome {
                Ok(after) => drop(self.members.insert(id, Member { after, ..member })),
                Err(error) => note(self.sequencer, id, |progress| {
                    let pause = Duration::from_millis(250 << progress.failures.min(8)).min(RETRY_PAUSE_MAX);
                    (progress.is_running, progress.error, progress.retry_at) =
                        (false, Some(error.clone()), now + pause);
                    progress.failures += 1;
                    failed.push((member.chunk.id, error));
                }),
            }
        }
        if let Some((chunk, error)) = failed.first() {
            proto::mark!("retry: a replica could not catch up");
            tracing::warn!(node = %self.target.name(), count = failed.len(), %chunk, %error, "replicas could not catch up");
        }
    }

    /// All commits on the chunk up to `until` have ended: a replica that is in sync now, on a node that is up, has them.
    /// So have hints that are listed now. Returns `until`.
    async fn copy(&self, member: &Member, until: CommitSeq) -> Result<CommitSeq> {
        let (sequencer, after) = (self.sequencer, member.after);
        sequencer.check()?;
        let (catalog, nodes) = (sequencer.catalog(), &sequencer.nodes);
        let chunk = member.listed(&catalog)?;
        if self.held.is_some() && !sequencer.changes.lock().is_changed_after(chunk.id, after) {
            return Ok(until);
        }
        let source = chunk.in_sync().find(|source| nodes.is_sound(source));
        match (source, sequencer.hints_for(&catalog, chunk, &member.replica)) {
            (None, Some(hints)) => {
                let frames = sequencer.export_hints(hints, after, until).await?;
                self.transfers.relay(frames, member.replica.id, after).await?;
            }
            _ => {
                proto::mark!("recovery: a replica catches up from another");
                self.transfers.copy(source.unwrap_or(chunk.preferred()), member.replica.id, after, until).await?;
            }
        }
        Ok(until)
    }
}
