//! Moves chunks to the tier and back (`moves`), deletes the objects that nobody needs any more (`deletion`), and reads damaged
//! ones again (`recheck`). Each has a task of its own, so a bucket that is absent holds up nothing else.
//!
//! A statement only queues a chunk. The leader gives it a goal, has one replica upload the goal's set, has all replicas adopt it,
//! and *settles* the goal. That commit retires the chunk's other sets, as a drop of the chunk retires all of them.
//!
//! Invariants
//! - A set is in the catalog before its first object is written, and only the leader that has named it has it uploaded.
//! - A goal is settled only when every listed replica is in sync, has reported the goal's version, and has then got a marker. The
//!   commit checks that goal and replicas are unchanged. A store never goes back to a lower version.
//! - Only retired sets are deleted. A listing of the bucket is never compared with the catalog.
//! - A set is deleted when no snapshot is older than its retirement, and `TierOptions::keep` has passed on a trusted clock. It is
//!   swept once more after the same time, for uploads that were under way.
//! - Nothing is deleted while the bucket has a claim that the catalog does not know. It comes from a copy of this cluster's
//!   directories, which shares its objects.

mod deletion;
mod moves;
mod recheck;

use crate::sequencer::Sequencer;
use crate::sequencer::state::Moves;
use catalog::{ChunkKey, errors};
use cluster::Link;
use cluster::errors::refused;
use cluster::runtime::timeout;
use cluster::tier::TierStatus;
use parking_lot::MutexGuard;
use proto::bucket::Bucket;
use proto::tier::{ObjectSet, Tier};
use proto::{Result, Rng};
use std::sync::Arc;
use std::time::Duration;

const FLAGS_HINT: &str = "Start every data node with --tier-dir, or every process with the same --tier-to.";

impl Sequencer {
    /// Looks after the tier for as long as the leadership lasts. The ids of sets and claims come from `rng`.
    pub fn keep_tier(self: &Arc<Self>, rng: Arc<dyn Rng>) {
        if self.options.tier.bucket.is_some() {
            let rng = Arc::clone(&rng);
            self.repeat(self.options.check_interval, move |sequencer| sequencer.tend_bucket(Arc::clone(&rng)));
            self.recheck_damaged_sets();
        }
        self.repeat(Duration::ZERO, move |sequencer| {
            let (rng, queued) = (Arc::clone(&rng), Arc::clone(&sequencer.tiering.queued));
            async move {
                let pause = sequencer.move_chunks(rng).await;
                let _ = timeout(pause, queued.notified()).await;
            }
        });
    }

    /// # Errors
    /// 55000 unless the leader and all nodes that are up agree on one.
    pub(crate) fn tier(&self) -> Result<Tier> {
        let own = self.options.tier.bucket.as_ref().map(|bucket| Tier::Bucket(bucket.url().to_owned()));
        let up = self.nodes.all().into_iter().filter(Link::is_up);
        let of_nodes = up.filter_map(|link| Some((link.report()?.1.tier.kind, link))).collect::<Vec<_>>();
        if own.is_none() && of_nodes.iter().all(|(tier, _)| tier.is_none()) {
            return Err(refused("this cluster has no tier").hint(FLAGS_HINT));
        }
        let wanted = own.unwrap_or(Tier::Directory);
        let text = match of_nodes.iter().find(|(tier, _)| tier.as_ref() != Some(&wanted)) {
            None => return Ok(wanted),
            Some((Some(tier), _)) if wanted == Tier::Directory => format!("the leader was not started with {tier}"),
            Some((_, link)) => format!("data node \"{}\" was not started with {wanted}", link.name()),
        };
        Err(refused(text).hint(FLAGS_HINT))
    }

    /// As `tier`, with the URL under which other programs find the objects.
    pub(crate) fn located_tier(&self) -> Result<Tier> {
        let tier = self.tier()?;
        Ok(self.options.tier.bucket.as_ref().map_or(tier, |bucket| Tier::Bucket(bucket.objects_url())))
    }

    /// Whether the chunk is where the catalog wants it.
    ///
    /// # Errors
    /// Why it will not get there for the time being.
    pub(crate) fn has_settled(&self, key: ChunkKey) -> Result<bool> {
        const HINT: &str = "The chunk moves by itself when it can.";
        let catalog = self.catalog();
        let chunk = catalog.chunk(key).ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
        if !chunk.is_moving() {
            return Ok(true);
        }
        if let Some(absent) = chunk.replicas.iter().find(|replica| !self.node_up(&replica.node)) {
            return Err(refused(format!("data node \"{}\" is not available", absent.node)).hint(HINT));
        }
        let mut moves = self.moves();
        let Some(pending) = moves.pending.get_mut(&key.id) else { return Ok(false) };
        // The caller neither sits out a long pause, nor gets the error from before it.
        if pending.tried_at + 2 * self.options.check_interval < self.clock.elapsed() {
            pending.retry_at = Duration::ZERO;
            return Ok(false);
        }
        let Some(mut error) = pending.lasting_error().cloned() else { return Ok(false) };
        error.hint.get_or_insert_with(|| HINT.to_owned());
        Err(error)
    }

    pub fn tier_status(&self) -> TierStatus {
        let (moves, watch) = (self.moves(), self.tiering.watch.lock());
        let mut failing = moves.pending.iter().filter_map(|(id, pending)| Some((*id, pending.lasting_error()?)));
        TierStatus {
            tiered_count: moves.tiered_count,
            moving_count: moves.pending.len(),
            retired_count: self.catalog().bucket().retired.len(),
            unknown_claims_count: watch.unknown_claims_count,
            bucket_error: watch.error.clone(),
            failing_count: failing.clone().count(),
            move_error: failing.next().map(|(id, error)| (id, error.message.clone())),
        }
    }

    /// As of the current catalog.
    fn moves(&self) -> MutexGuard<'_, Moves> {
        let mut moves = self.tiering.moves.lock();
        moves.follow(&self.catalog(), self.nodes.all().iter().map(Link::generation).collect());
        moves
    }

    fn bucket(&self) -> Result<&Arc<dyn Bucket>> {
        let none = || refused("this cluster has no bucket").hint("Start every process with --tier-to.");
        self.options.tier.bucket.as_ref().ok_or_else(none)
    }

    /// # Errors
    /// Also 55000 if the bucket has neither a claim nor the set of a tiered chunk. Writing there would leave the cluster's rows in
    /// two buckets.
    async fn claim_keys(&self) -> Result<Vec<String>> {
        let keys = self.keys_in(&format!("{}/claims", self.id)).await?;
        if keys.is_empty()
            && let Some(set) = self.any_settled_set()
            && self.keys_in(&set.prefix()).await?.is_empty()
        {
            let text = format!("--tier-to {} lacks the tiered chunks of this cluster", self.bucket()?.url());
            return Err(
                refused(text).hint("Use the former bucket, or copy its objects. If they are lost, drop those chunks.")
            );
        }
        Ok(keys)
    }

    fn any_settled_set(&self) -> Option<ObjectSet> {
        self.catalog().all_chunks().find_map(|chunk| {
            let settled = chunk.tier.as_ref()?.settled;
            chunk.sets().find_map(|(version, set)| (version == settled).then_some(set))
        })
    }

    async fn keys_in(&self, folder: &str) -> Result<Vec<String>> {
        Ok(self.bucket()?.list(folder).await?.into_iter().map(|(key, _)| key).collect())
    }
}
