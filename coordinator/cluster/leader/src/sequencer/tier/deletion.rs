//! Writes the cluster's claims, and deletes its retired sets. The rules are in `mod.rs`.
//!
//! A claim is an empty object with a random name, which is committed before it is written. So after the directories of a cluster
//! were copied, each of the two soon sees a claim that it does not know.
//!
//! Doubtful cases
//! - An object belongs to no known set. It stays, because a copy of the cluster may have written it.
//! - An upload ends after its set was swept. The second sweep removes its objects.
//! - This leader has been deposed. `claims` confirms the leadership before each round, and a retired set is never used again.
//! - The clock is not trusted. No wait begins or ends.
//! - A deletion fails halfway. The set stays retired, and is swept again.

use crate::sequencer::Sequencer;
use bytes::Bytes;
use catalog::{CatalogChange, RetiredSet, TierChange};
use cluster::clocks::Verdict;
use proto::failpoint::Bug;
use proto::tier::ObjectSet;
use proto::{Error, Result, Rng};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// So many claims are written while a retired set waits, but at least one every hour.
const CLAIMS_PER_WAIT: u32 = 24;
const CLAIM_INTERVAL_MAX: Duration = Duration::from_hours(1);
/// How often the claims are listed when nothing is due.
const ROUND_INTERVAL_MAX: Duration = Duration::from_mins(1);
/// The claims are listed again after so many sets.
const SWEEPS_PER_ROUND: usize = 32;
const WAITS_PER_COMMIT: usize = 10_000;

/// The claims in the bucket.
struct Claims {
    own: BTreeSet<u64>,
    unknown_keys: Vec<String>,
}

impl Sequencer {
    pub(super) async fn tend_bucket(self: Arc<Self>, rng: Arc<dyn Rng>) {
        let (now, due_at) = (self.clock.elapsed(), self.tiering.watch.lock().due_at);
        if now < due_at {
            return;
        }
        let outcome = self.claim_and_sweep(rng.as_ref()).await;
        let mut watch = self.tiering.watch.lock();
        if !matches!(outcome, Ok(SWEEPS_PER_ROUND)) {
            watch.due_at = now + self.claim_interval().min(ROUND_INTERVAL_MAX);
        }
        if let (Err(error), None) = (&outcome, &watch.error) {
            proto::mark!("retry: the leader could not use the bucket");
            tracing::warn!(%error, "could not write a claim to the bucket or delete objects there; it is tried again");
        }
        watch.error = outcome.err().map(|error| error.message);
    }

    /// Removes the unknown claims, and returns their number. All waits begin again, so that a copy that still runs has the time to
    /// write its next claim.
    ///
    /// # Errors
    /// 55000 without a bucket; the bucket's, the log's.
    pub(crate) async fn claim_tier(self: &Arc<Self>) -> Result<usize> {
        let _deleting = self.tiering.deleting.lock().await;
        let unknown = self.claims().await?.unknown_keys;
        if !Bug::TierTakeoverKeepsDelays.is_on() {
            self.change_tier(TierChange::ResetWaits).await?;
        }
        self.bucket()?.delete(&unknown).await?;
        self.tiering.watch.lock().unknown_claims_count = 0;
        Ok(unknown.len())
    }

    /// Returns the number of sets that it has swept.
    async fn claim_and_sweep(self: &Arc<Self>, rng: &dyn Rng) -> Result<usize> {
        let _deleting = self.tiering.deleting.lock().await;
        // The time is read first. A set must have been due already when no unknown claim was there.
        let now_us = self.trusted_now_us();
        let Claims { own, unknown_keys } = self.claims().await?;
        let count = unknown_keys.len();
        if std::mem::replace(&mut self.tiering.watch.lock().unknown_claims_count, count) == 0 && count > 0 {
            tracing::warn!(
                "a copy of this cluster has used the bucket: no object is deleted until seriatim.claim_tier() is called"
            );
        }
        self.renew_claim(own, rng).await?;
        let waiting = self.retired(WAITS_PER_COMMIT, |retired| retired.waits_since_us.is_none());
        self.begin_waits(&waiting).await?;
        match now_us {
            Some(now_us) if count == 0 || Bug::TierNoClaims.is_on() => self.sweep_sets(now_us).await,
            _ => Ok(0),
        }
    }

    async fn claims(&self) -> Result<Claims> {
        let mut keys = BTreeSet::from_iter(self.claim_keys().await?);
        // A deposed leader would not know the claims of its successor, nor its readers.
        self.confirm_leadership().await?;
        let own =
            self.catalog().bucket().claims.iter().copied().filter(|id| keys.remove(&self.claim_key(*id))).collect();
        Ok(Claims { own, unknown_keys: keys.into_iter().collect() })
    }

    async fn renew_claim(self: &Arc<Self>, listed: BTreeSet<u64>, rng: &dyn Rng) -> Result<()> {
        let (now, due_at) = (self.clock.elapsed(), self.tiering.watch.lock().claim_due_at);
        if now < due_at && !listed.is_empty() {
            return Ok(());
        }
        let (id, older) = (rng.next_u64(), listed.iter().map(|id| self.claim_key(*id)).collect::<Vec<_>>());
        self.change_tier(TierChange::Claim { id, listed }).await?;
        self.bucket()?.put(&self.claim_key(id), Bytes::new()).await?;
        self.tiering.watch.lock().claim_due_at = now + self.claim_interval();
        self.bucket()?.delete(&older).await
    }

    async fn begin_waits(self: &Arc<Self>, sets: &[RetiredSet]) -> Result<()> {
        let Some(at_us) = self.trusted_now_us().filter(|_| !sets.is_empty()) else { return Ok(()) };
        let sets = sets.iter().map(|retired| retired.set.id).collect();
        self.change_tier(TierChange::BeginWaits { sets, at_us }).await
    }

    async fn sweep_sets(self: &Arc<Self>, now_us: i64) -> Result<usize> {
        if Bug::TierUnlistedObjectsDeleted.is_on() {
            self.delete_unlisted().await?;
        }
        let kept_from = self.history.lock().horizon();
        let read_from = self.sequence.oldest().min(kept_from);
        let keep_us = i64::try_from(self.options.tier.keep.as_micros()).unwrap_or(i64::MAX);
        let due = self.retired(SWEEPS_PER_ROUND, |retired| {
            let has_waited = retired.waits_since_us.is_some_and(|since_us| now_us.saturating_sub(since_us) > keep_us);
            (retired.seq <= read_from || Bug::TierReadersIgnored.is_on())
                && (has_waited || (!retired.is_swept && Bug::TierNoDelay.is_on()))
        });
        let (mut swept, mut outcome) = (Vec::new(), Ok(due.len()));
        for retired in due {
            if let Err(error) = self.delete_set(retired.set).await {
                // It waits again, so that a set that cannot be deleted does not hold up the others.
                self.begin_waits(&[retired]).await?;
                outcome = Err(error);
                break;
            }
            swept.push(retired.set.id);
        }
        if !swept.is_empty() {
            self.change_tier(TierChange::Swept(swept)).await?;
        }
        outcome
    }

    async fn delete_set(&self, set: ObjectSet) -> Result<()> {
        // This is an error and no assertion, because the catalog may come from a backup.
        if self.catalog().chunk_by_id(set.chunk).is_some_and(|chunk| chunk.sets().any(|(_, used)| used == set)) {
            return Err(Error::internal(format!("chunk {} still uses the retired set {}", set.chunk, set.prefix())));
        }
        let keys = self.keys_in(&set.prefix()).await?;
        self.bucket()?.delete(&keys).await
    }

    /// Only an injected bug does this.
    async fn delete_unlisted(&self) -> Result<()> {
        let (mut keys, catalog) = (self.keys_in(&self.id.to_string()).await?, self.catalog());
        let mut known = Vec::from_iter(catalog.bucket().retired.values().map(|retired| retired.set.prefix()));
        known.extend(catalog.all_chunks().flat_map(|chunk| chunk.sets()).map(|(_, set)| set.prefix()));
        keys.retain(|key| !key.contains("/claims/") && !known.iter().any(|prefix| key.starts_with(prefix)));
        self.bucket()?.delete(&keys).await
    }

    fn retired(&self, count_max: usize, is_wanted: impl Fn(&RetiredSet) -> bool) -> Vec<RetiredSet> {
        self.catalog().bucket().retired.values().copied().filter(is_wanted).take(count_max).collect()
    }

    async fn change_tier(self: &Arc<Self>, change: TierChange) -> Result<()> {
        self.change(vec![CatalogChange::Tier(change)]).await
    }

    fn trusted_now_us(&self) -> Option<i64> {
        self.clocks.get().filter(|clocks| clocks.verdict() == Verdict::Trusted)?.agreed_now_us()
    }

    fn claim_interval(&self) -> Duration {
        CLAIM_INTERVAL_MAX.min(self.options.tier.keep / CLAIMS_PER_WAIT)
    }

    fn claim_key(&self, id: u64) -> String {
        format!("{}/claims/{id:016x}", self.id)
    }
}
