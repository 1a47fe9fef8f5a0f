//! What a tiering policy does with the chunks that are old enough. It only queues them, and the leader moves them.

use catalog::{CatalogChange, ChunkMove};
use definitions::{ChunkDef, ChunkTier};
use gateway::Cluster;
use proto::tier::TierStats;
use proto::{Result, boxed};
use std::sync::Arc;

/// A changed chunk is written again when nobody has written to it for so long,
const QUIET_US: i64 = 86_400_000_000;
/// or when one in so many of its rows has changed.
const CHANGED_PART: u64 = 10;

/// The changes that one run makes. A tiered chunk whose nodes are down is left to the next run.
///
/// # Errors
/// `55000` if the cluster has no tier; those of the nodes.
#[boxed]
pub async fn tiering_changes(cluster: &Cluster, old: &[Arc<ChunkDef>], now_us: i64) -> Result<Vec<CatalogChange>> {
    cluster.tier().await?;
    let (mut changes, mut tiered) = (Vec::new(), Vec::new());
    for chunk in old {
        if chunk.is_moving() {
            continue;
        }
        if !chunk.is_tiered() {
            changes.push(ChunkMove::Queue.of(chunk));
        } else if chunk.in_sync().any(|replica| cluster.nodes().is_sound(replica)) {
            tiered.push(Arc::clone(chunk));
        }
    }
    let stats = cluster.nodes().tier_stats(&tiered, false).await?;
    changes.extend(tiered.iter().filter_map(|chunk| {
        next_step(chunk.tier.as_deref()?, stats.get(&chunk.id)?, now_us).map(|step| step.of(chunk))
    }));
    Ok(changes)
}

fn next_step(tier: &ChunkTier, stats: &TierStats, now_us: i64) -> Option<ChunkMove> {
    // A rewrite would keep the removed rows that the history still needs.
    let changed_count = stats.late_rows + stats.expired_rows;
    if changed_count == 0 {
        return None;
    }
    if changed_count * CHANGED_PART >= stats.rows {
        return Some(ChunkMove::Queue);
    }
    match tier.last_change {
        // Another replica may have answered last time, and reported a later commit.
        Some((commit, seen_us)) if commit >= stats.last_commit => {
            (now_us - seen_us >= QUIET_US).then_some(ChunkMove::Queue)
        }
        _ => Some(ChunkMove::NoteChange { commit: stats.last_commit, at_us: now_us }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::CommitSeq;

    /// For a chunk with 100 rows in the tier, half of which are removed. The policy has `noted` a commit at time 0.
    fn step([late_rows, expired_rows]: [u64; 2], commit: u64, noted: Option<u64>, now_us: i64) -> Option<ChunkMove> {
        let tier = ChunkTier { last_change: noted.map(|seq| (CommitSeq(seq), 0)), ..ChunkTier::default() };
        let stats = TierStats { rows: 100, removed_rows: 50, last_commit: CommitSeq(commit), ..TierStats::default() };
        next_step(&tier, &TierStats { late_rows, expired_rows, ..stats }, now_us)
    }

    #[test]
    fn a_chunk_is_written_again_after_a_quiet_day_or_when_a_tenth_has_changed() {
        let note = |commit, at_us| Some(ChunkMove::NoteChange { commit: CommitSeq(commit), at_us });
        assert_eq!(step([0, 0], 6, Some(6), QUIET_US), None);
        assert_eq!(step([5, 5], 6, None, 0), Some(ChunkMove::Queue));
        assert_eq!(step([5, 4], 6, None, 0), note(6, 0));
        assert_eq!(step([5, 4], 6, Some(6), QUIET_US - 1), None);
        assert_eq!(step([5, 4], 6, Some(6), QUIET_US), Some(ChunkMove::Queue));
        assert_eq!(step([5, 4], 7, Some(6), QUIET_US), note(7, QUIET_US));
    }
}
