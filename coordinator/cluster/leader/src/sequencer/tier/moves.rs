//! Brings the replicas of chunks to their goals. Each try begins with what the catalog, the bucket and the nodes
//! say, so whoever dies in the middle leaves nothing to clean up but a set that the catalog lists.
//!
//! Doubtful cases
//! - A replica is down or behind. It may still read a former set, so the goal is not settled and the set is not retired.
//! - The goal or the replicas change during a move. The commit of `Settle` compares both, and is refused.
//! - A node restarts with an older directory. It lacks the marker that `confirm` has written, so it counts as stale.
//! - A step that timed out arrives after a later one. The store refuses the lower version.

use crate::sequencer::Sequencer;
use crate::sequencer::state::PendingMove;
use catalog::{ChunkKey, ChunkMove, errors};
use cluster::Link;
use cluster::errors::{refused, wrong_answer};
use cluster::runtime::{sleep, timeout};
use definitions::{ChunkDef, ChunkTier, Replica};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::failpoint::Bug;
use proto::tier::{Goal, MoveStep, ObjectSet, Place, ReplicaMove, Tier};
use proto::{ChunkId, CommitSeq, Error, NodeChunks, NodeName, NodeReplicas, ReplicaId, Result, Rng, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A step that is less than half as fast as this and as the copy budget is given up, so that other chunks get their turn.
const SLOW_BYTES_PER_SECOND: u64 = 1 << 20;
/// The link would take its node down after a day.
const STEP_TIMEOUT_MAX: Duration = Duration::from_hours(23);
/// A chunk with so many sets comes back before it gets another. That goal cannot become unreachable, and retires them all.
const FORMER_SETS_MAX: usize = 8;

impl Sequencer {
    /// Chunks on different nodes move side by side, so each node keeps to its budget. Returns how long it is until there may be
    /// more to do.
    pub(super) async fn move_chunks(self: Arc<Self>, rng: Arc<dyn Rng>) -> Duration {
        let (interval, mut moves) = (self.options.check_interval, FuturesUnordered::new());
        let mut under_way = BTreeMap::<ChunkId, Vec<NodeName>>::new();
        while self.check().is_ok() {
            let (catalog, busy) = (self.catalog(), under_way.values().flatten().cloned().collect::<BTreeSet<_>>());
            let nodes_of = |key| catalog.chunk(key).into_iter().flat_map(|chunk| &chunk.replicas).map(|it| &it.node);
            let is_free =
                |key: ChunkKey| !under_way.contains_key(&key.id) && !nodes_of(key).any(|it| busy.contains(it));
            let next = self.moves().next(self.clock.elapsed(), is_free);
            let pause = next.as_ref().map_or(interval, |(pause, _)| interval.min(*pause));
            if let Some((Duration::ZERO, pending)) = next {
                under_way.insert(pending.chunk.id, nodes_of(pending.chunk).cloned().collect());
                moves.push(Arc::clone(&self).move_chunk(pending, Arc::clone(&rng)));
                continue;
            }
            match timeout(pause, moves.next()).await {
                Ok(Some(ended)) => drop(under_way.remove(&ended)),
                Ok(None) => return pause,
                Err(_) => {}
            }
        }
        interval
    }

    /// Tries once. Returns the chunk.
    async fn move_chunk(self: Arc<Self>, mut pending: PendingMove, rng: Arc<dyn Rng>) -> ChunkId {
        let (chunk, outcome) = (pending.chunk.id, self.try_move(&mut pending, rng.as_ref()).await);
        if !matches!(outcome, Ok(true)) {
            proto::mark!("retry: a chunk has not reached its goal in the tier");
            tracing::debug!(%chunk, ?outcome, "a chunk has not reached its goal");
            let is_lasting =
                |error: &Error| ![SqlState::OBJECT_IN_USE, SqlState::SERIALIZATION_FAILURE].contains(&error.code);
            let error = outcome.err().filter(is_lasting);
            self.moves().postpone(pending, error, self.clock.elapsed(), self.options.check_interval);
            // A try may fail without ever waiting, and thousands of chunks may be due.
            sleep(Duration::from_millis(1)).await;
        }
        chunk
    }

    /// Whether the goal is settled. `false`: a replica is not available.
    async fn try_move(self: &Arc<Self>, pending: &mut PendingMove, rng: &dyn Rng) -> Result<bool> {
        // A replica can adopt a set only while it can name the rows that were removed since the goal's version.
        let _held = self.sequence.read();
        let (chunk, tier) = self.moving_chunk(pending.chunk)?;
        if self.available(&chunk).is_empty() {
            return Ok(false);
        }
        let goal = match self.new_place(&chunk, &tier, pending, rng).await? {
            Some(place) => self.set_goal(&chunk, tier.goal.version, place, pending).await?,
            None => tier.goal,
        };
        pending.unused = None;

        // Replicas that are in sync in a later catalog have every commit of this snapshot.
        let snapshot = self.snapshot();
        let (chunk, tier) = self.moving_chunk(pending.chunk)?;
        if tier.goal != goal {
            return Err(errors::changed_meanwhile("the chunk"));
        }
        let step = match goal.place {
            Place::Local => MoveStep::Download,
            Place::Directory => MoveStep::ToDirectory { snapshot },
            Place::Set(set) => MoveStep::Adopt(set),
        };
        let (available, mut outcome) = (self.available(&chunk), Ok(()));
        for replica in &available {
            let reached = self.move_replica_to_goal(replica, goal.version, step, pending).await;
            outcome = outcome.and(reached);
        }
        outcome?;
        if available.len() < chunk.replicas.len() && !Bug::TierAbsentReplicaIgnored.is_on() {
            return Ok(false);
        }
        for replica in &available {
            self.confirm(replica, goal.version).await?;
        }
        let replicas = chunk.replicas.iter().map(|replica| replica.id).collect();
        self.change(vec![ChunkMove::Settle { version: goal.version, replicas }.of(&chunk)]).await?;
        tracing::info!(chunk = %chunk.id, is_tiered = goal.place != Place::Local, "a chunk has moved to or from the tier");
        Ok(true)
    }

    /// The place of a new goal, if the chunk needs one.
    async fn new_place(
        &self,
        chunk: &ChunkDef,
        tier: &ChunkTier,
        pending: &PendingMove,
        rng: &dyn Rng,
    ) -> Result<Option<Place>> {
        let is_unreachable = pending.unreachable == Some(tier.goal.version);
        if !chunk.wants_tier() || tier.former_sets.len() >= FORMER_SETS_MAX {
            return Ok((is_unreachable || tier.goal.place != Place::Local).then_some(Place::Local));
        }
        let is_outdated = tier.is_queued || is_unreachable;
        if self.tier()? == Tier::Directory {
            return Ok((is_outdated || tier.goal.place != Place::Directory).then_some(Place::Directory));
        }
        let new = ObjectSet { cluster: self.id, table: chunk.table, chunk: chunk.id, id: rng.next_u64() };
        if let Place::Set(set) = tier.goal.place
            && !is_outdated
        {
            proto::mark!("recovery: an unfinished move to the bucket is taken up");
            if self.is_uploaded(set).await? {
                return Ok(None);
            }
        }
        // No set is named while the bucket is absent, or is the wrong one.
        self.claim_keys().await?;
        Ok(Some(Place::Set(new)))
    }

    /// Also has the goal's set uploaded, if it has one.
    async fn set_goal(
        self: &Arc<Self>,
        chunk: &ChunkDef,
        former: CommitSeq,
        place: Place,
        pending: &mut PendingMove,
    ) -> Result<Goal> {
        let is_former_unused = pending.unused == Some(former);
        self.change(vec![ChunkMove::SetGoal { former, place, is_former_unused }.of(chunk)]).await?;
        let (chunk, tier) = self.moving_chunk(pending.chunk)?;
        if tier.goal.place != place {
            return Err(errors::changed_meanwhile("the chunk"));
        }
        let Place::Set(set) = place else { return Ok(tier.goal) };
        pending.unused = Some(tier.goal.version);
        // The choice is random, because the bucket may be out of one node's reach.
        let available = self.available(&chunk);
        let uploader = (set.id as usize).checked_rem(available.len()).map_or(chunk.preferred(), |at| available[at]);
        self.take_step(&self.nodes.link(&uploader.node)?, uploader.id, tier.goal.version, MoveStep::Upload(set))
            .await?;
        if !self.is_uploaded(set).await? {
            let text = format!("the leader does not find what data node \"{}\" has uploaded", uploader.node);
            return Err(refused(text).hint("Check that --tier-to leads all processes to the same bucket."));
        }
        Ok(tier.goal)
    }

    async fn move_replica_to_goal(
        &self,
        replica: &Replica,
        version: CommitSeq,
        step: MoveStep,
        pending: &mut PendingMove,
    ) -> Result<()> {
        let link = self.nodes.link(&replica.node)?;
        let own = version_of(&link, replica.id).await?;
        if own == version {
            return Ok(());
        }
        let outcome = self.take_step(&link, replica.id, version, step).await;
        let is_set_unusable =
            matches!((step, &outcome), (MoveStep::Adopt(_), Err(error)) if error.code == SqlState::SNAPSHOT_TOO_OLD);
        // A replica is ahead of the catalog only if the log has lost its end.
        if is_set_unusable || own > version {
            pending.unreachable = Some(version);
        }
        outcome
    }

    /// Afterwards, a directory of the node in which the replica has an earlier version counts as stale.
    async fn confirm(self: &Arc<Self>, replica: &Replica, version: CommitSeq) -> Result<()> {
        let link = self.nodes.link(&replica.node)?;
        let generation = link.generation();
        let own = version_of(&link, replica.id).await?;
        if !Bug::TierNoMarker.is_on() {
            self.mark(&link).await?;
        }
        if own != version || link.generation() != generation {
            return Err(errors::changed_meanwhile("the data node"));
        }
        Ok(())
    }

    async fn take_step(&self, link: &Link, replica: ReplicaId, version: CommitSeq, step: MoveStep) -> Result<()> {
        let bytes_per_second = self.options.replicas.copy_bytes_per_second;
        let bytes = link.chunk_stats(vec![replica]).await?.first().map_or(0, |it| it.disk_bytes + it.delta_bytes);
        let slow = Duration::from_secs(2 * bytes / bytes_per_second.clamp(1, SLOW_BYTES_PER_SECOND));
        let limit = STEP_TIMEOUT_MAX.min(self.options.timeouts.seal + slow);
        let request = ReplicaMove { replica, version, step, epoch: self.epoch, bytes_per_second };
        timeout(limit, link.move_replica(request)).await.unwrap_or_else(|_| {
            Err(refused(format!(
                "data node \"{}\" has not moved the chunk within {} seconds",
                link.name(),
                limit.as_secs()
            )))
        })
    }

    /// The object `frames` is written last.
    async fn is_uploaded(&self, set: ObjectSet) -> Result<bool> {
        Ok(self.keys_in(&set.prefix()).await?.iter().any(|key| key.ends_with("/frames")))
    }

    fn moving_chunk(&self, key: ChunkKey) -> Result<(Arc<ChunkDef>, Arc<ChunkTier>)> {
        let chunk = self.catalog().chunk(key).filter(|chunk| chunk.is_moving()).cloned();
        let tier = chunk.as_ref().and_then(|chunk| chunk.tier.clone());
        chunk.zip(tier).ok_or_else(|| errors::changed_meanwhile("the chunk"))
    }

    fn available<'a>(&self, chunk: &'a ChunkDef) -> Vec<&'a Replica> {
        chunk.in_sync().filter(|replica| self.nodes.is_sound(replica)).collect()
    }
}

async fn version_of(link: &Link, replica: ReplicaId) -> Result<CommitSeq> {
    link.tier_stats(vec![replica], false).await?.first().map(|stats| stats.version).ok_or_else(wrong_answer)
}
