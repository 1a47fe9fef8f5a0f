//! Where a replica's rows are, and how many have changed since they were tiered.

use crate::store::Store;
use proto::ReplicaId;
use proto::tier::{TierStats, TieredFile};
use segment::address::Part;

impl Store {
    /// Waits neither for a disk nor for the bucket.
    pub fn tier_stats(&self, id: ReplicaId) -> TierStats {
        let state = self.core.state.lock();
        let mut stats = TierStats { version: state.tiers.version(id), ..TierStats::default() };
        let Some(chunk) = state.chunks.get(&id) else { return stats };
        let horizon = state.horizon(self.core.clock.elapsed(), self.core.options.snapshot_age_max);
        for segment in chunk.tiered() {
            let record = &segment.record;
            match record.place.key() {
                Some(key) => {
                    stats.set = key.rsplit_once('/').map(|(set, _)| set.to_owned());
                    stats.bucket_bytes += record.bytes;
                }
                None => stats.directory_bytes += record.bytes,
            }
            stats.rows += record.rows;
            if let Some(deletes) = chunk.deletes.get(&Part::segment(record.number)) {
                stats.removed_rows += deletes.all().len();
                stats.expired_rows += deletes
                    .running_counts()
                    .take_while(|(seq, _)| *seq <= horizon)
                    .last()
                    .map_or(0, |(_, count)| count);
            }
            stats.files.push(TieredFile {
                name: segment.path().display().to_string(),
                rows: record.rows,
                bytes: record.bytes,
            });
        }
        stats.late_rows = chunk.rows_count() + stats.removed_rows - stats.rows;
        stats.last_commit = chunk.last_commit().max(chunk.horizon);
        stats
    }
}
