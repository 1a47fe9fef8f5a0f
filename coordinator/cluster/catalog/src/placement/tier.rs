//! The goals of chunks in the tier, and the life of a set in the bucket.
//!
//! ```text
//!  SetGoal            SetGoal, Untier            Settle             Swept, twice
//! ─────────▶  goal  ──────────────────▶ former ──────────▶ retired ──────────────▶ (forgotten)
//!               └──── the chunk is dropped ─┴────────────────▲
//! ```

use crate::{BucketState, CatalogChange, CatalogState, ChunkKey, ChunkMove, RetiredSet, TierChange, errors};
use definitions::{ChunkDef, ChunkTier, Replica, ReplicaState};
use proto::failpoint::Bug;
use proto::tier::{ObjectSet, Place};
use proto::{CommitSeq, Result};
use std::sync::Arc;

/// So many claims are remembered although the bucket does not list them, because a write may arrive late.
const RECENT_CLAIMS: usize = 48;
/// This many are reached only if the bucket refuses to delete them.
const CLAIMS_MAX: usize = 1024;

impl ChunkMove {
    pub fn of(self, chunk: &ChunkDef) -> CatalogChange {
        CatalogChange::Tier(TierChange::Chunk(ChunkKey::of(chunk), self))
    }
}

impl CatalogState {
    pub fn bucket(&self) -> &BucketState {
        &self.bucket
    }

    pub(crate) fn change_tier(&mut self, change: &TierChange) -> Result<()> {
        let BucketState { retired, claims } = &mut self.bucket;
        match change {
            TierChange::Chunk(key, change) => return self.move_chunk(*key, change),
            TierChange::Claim { id, listed } => {
                let (old, recent) = claims.split_at(claims.len().saturating_sub(RECENT_CLAIMS));
                let old = old.iter().filter(|old| listed.contains(*old)).take(CLAIMS_MAX);
                *claims = Arc::new(old.chain(recent).chain([id]).copied().collect());
            }
            TierChange::BeginWaits { sets, at_us } => {
                for id in sets {
                    if let Some(set) = retired.get_mut(id) {
                        set.waits_since_us = Some(*at_us);
                    }
                }
            }
            TierChange::ResetWaits => {
                *retired = retired.iter().map(|(id, set)| (*id, RetiredSet { waits_since_us: None, ..*set })).collect();
            }
            TierChange::Swept(sets) => {
                for id in sets {
                    if let Some(set) = retired.remove(id).filter(|set| !set.is_swept && !Bug::TierNoSecondSweep.is_on())
                    {
                        retired.insert(*id, RetiredSet { waits_since_us: None, is_swept: true, ..set });
                    }
                }
            }
        }
        Ok(())
    }

    fn move_chunk(&mut self, key: ChunkKey, change: &ChunkMove) -> Result<()> {
        let changed = || errors::changed_meanwhile(&format!("chunk {}", key.id));
        let chunk = ChunkDef::clone(self.chunk(key).ok_or_else(changed)?);
        let mut tier = chunk.tier.as_deref().cloned().unwrap_or_default();
        match change {
            ChunkMove::Queue => tier.is_queued |= !(chunk.wants_tier() && chunk.is_moving()),
            ChunkMove::Untier if tier.goal.place == Place::Local => tier.is_queued = false,
            ChunkMove::Untier => tier.replace_goal(self.seq, Place::Local),
            ChunkMove::NoteChange { commit, at_us } => tier.last_change = Some((*commit, *at_us)),
            ChunkMove::SetGoal { former, place, is_former_unused } => {
                if tier.goal.version != *former || (!chunk.wants_tier() && *place != Place::Local) {
                    return Err(changed());
                }
                tier.replace_goal(self.seq, *place);
                tier.is_queued = chunk.wants_tier() && *place == Place::Local;
                self.retire(tier.former_sets.pop_if(|(version, _)| *is_former_unused && *version == *former));
            }
            ChunkMove::Settle { version, replicas } => {
                let has_goal = tier.goal.version == *version || Bug::TierGoalUnchecked.is_on();
                let has_replicas = chunk.replicas.iter().map(|replica| &replica.id).eq(replicas)
                    || Bug::TierReplicaListUnchecked.is_on();
                if !(has_goal && has_replicas) {
                    return Err(changed());
                }
                (tier.settled, tier.is_tiered) = (tier.goal.version, tier.goal.place != Place::Local);
                self.retire(std::mem::take(&mut tier.former_sets));
            }
            ChunkMove::Revive { node, replica } => {
                self.node(node)?;
                let state = ReplicaState::InSync { since: self.seq };
                let revived = chunk.with(vec![Replica { state, ..Replica::new(node.clone(), *replica) }]);
                let others = chunk.replicas.iter().filter(|other| other.id != *replica);
                self.add_garbage(&others.cloned().collect::<Vec<_>>());
                self.replica_ids_taken(&revived.replicas);
                self.follow_rewound_chunk(&revived);
                // The only set of a chunk at rest is the one that was adopted.
                self.replace_chunk(if chunk.is_moving() { self.with_goal_renewed(revived) } else { revived });
                return Ok(());
            }
        }
        self.replace_chunk(ChunkDef { tier: (tier != ChunkTier::default()).then(|| Arc::new(tier)), ..chunk });
        Ok(())
    }

    /// For a chunk that has lost commits. Its replica may have gone back to an earlier goal, and the set of the present one may
    /// have rows that were lost.
    pub(crate) fn with_goal_renewed(&self, mut chunk: ChunkDef) -> ChunkDef {
        let wants_tier = chunk.wants_tier();
        if let Some(tier) = chunk.tier.as_mut().map(Arc::make_mut) {
            tier.replace_goal(self.seq, Place::Local);
            tier.is_queued = wants_tier;
        }
        chunk
    }

    pub(crate) fn retire(&mut self, sets: impl IntoIterator<Item = (CommitSeq, ObjectSet)>) {
        for (_, set) in sets {
            self.bucket
                .retired
                .insert(set.id, RetiredSet { set, seq: self.seq, waits_since_us: None, is_swept: false });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::conditions;
    use crate::tests::{chunk, node};
    use crate::{CatalogChange as C, ReplicaChange};
    use proto::{ClusterId, ReplicaId};

    fn commit(catalog: &mut CatalogState, change: C) -> Result<()> {
        catalog.apply_commit(CommitSeq(catalog.seq.0 + 1), &[change])
    }

    fn only(catalog: &CatalogState) -> Arc<ChunkDef> {
        Arc::clone(catalog.all_chunks().next().unwrap())
    }

    fn with_one_chunk() -> CatalogState {
        let mut catalog = CatalogState::new(ClusterId::NONE);
        for change in
            [C::AddNode(node("dn1")), C::CreateTable(conditions(20_000, &["dn1"])), C::AddChunk(chunk(1, 0, 0))]
        {
            commit(&mut catalog, change).unwrap();
        }
        catalog
    }

    /// Its chunk has had set 1 as its goal, and now has set 2.
    fn with_two_sets() -> CatalogState {
        let (mut catalog, chunk) = (with_one_chunk(), chunk(1, 0, 0));
        commit(&mut catalog, ChunkMove::Queue.of(&chunk)).unwrap();
        for id in [1, 2] {
            let place = Place::Set(ObjectSet { cluster: ClusterId::NONE, table: chunk.table, chunk: chunk.id, id });
            let former = only(&catalog).tier.as_ref().unwrap().goal.version;
            commit(&mut catalog, ChunkMove::SetGoal { former, place, is_former_unused: false }.of(&chunk)).unwrap();
        }
        catalog
    }

    #[test]
    fn every_way_to_lose_a_chunk_retires_all_its_sets() {
        let base = CatalogState { restoring: true, ..with_two_sets() };
        let (table, chunk) = (only(&base).table, only(&base).id);
        let losses = [
            C::DropChunk { table, chunk },
            C::RetireChunk { table, chunk },
            C::Truncate(table),
            C::DropTable(table),
            C::DropDatabase("postgres".to_owned()),
            C::BeginRestore(Box::new(with_one_chunk())),
        ];
        for loss in losses {
            let mut catalog = base.clone();
            commit(&mut catalog, loss.clone()).unwrap();
            assert!(catalog.bucket.retired.keys().eq(&[1, 2]), "{loss:?}");
        }
    }

    #[test]
    fn a_chunk_out_of_a_backup_shares_no_set() {
        let mut catalog = with_two_sets();
        let restored = ChunkDef { tier: only(&catalog).tier.clone(), ..ChunkDef::clone(&chunk(2, 0, 1)) };
        commit(&mut catalog, C::AddChunk(Arc::new(restored))).unwrap();
        assert!(catalog.all_chunks().map(|chunk| chunk.sets().count()).eq([2, 0]));
    }

    #[test]
    fn a_set_with_lost_commits_is_no_goal_any_more() {
        let mut catalog = with_two_sets();
        commit(&mut catalog, ReplicaChange::Rewind.of(&chunk(1, 0, 0), ReplicaId(1))).unwrap();
        let tier = only(&catalog).tier.clone().unwrap();
        assert_eq!((tier.is_queued, tier.goal.place, tier.former_sets.len()), (true, Place::Local, 2));
    }
}
