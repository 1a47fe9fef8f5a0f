//! What the store uses of its disk, its write memory and its tier, for monitoring.

use super::Store;
use proto::NodeUsage;
use proto::tier::{Tier, TierUsage};

impl Store {
    /// Waits for no write and no fsync. A local file system knows its free space without reading the disk.
    pub fn usage(&self) -> NodeUsage {
        let core = &self.core;
        let (disk_bytes, disk_free_bytes) = core.vfs.space(&core.dir).unwrap_or_default();
        let log_bytes = core.log.bytes();
        let tier = self.tier_usage();
        let compaction_backlog_bytes = core.backlog.lock().total() as u64;
        let state = core.state.lock();
        NodeUsage {
            disk_bytes,
            disk_free_bytes,
            log_bytes,
            write_memory_bytes: (state.bytes + core.intakes.bytes()) as u64,
            write_memory_bytes_max: core.options.delta_bytes_max as u64,
            forgotten: state.forgotten.clone(),
            waiting_for_memory: state.memory.waiters.clone(),
            compaction_backlog_bytes,
            tier,
        }
    }

    fn tier_usage(&self) -> TierUsage {
        let (dir, bucket) = (self.core.places.tier.as_ref(), self.core.options.bucket.as_ref());
        let (directory_bytes, directory_free_bytes) =
            dir.and_then(|dir| self.core.vfs.space(dir).ok()).unwrap_or_default();
        TierUsage {
            kind: bucket.map(|bucket| Tier::Bucket(bucket.bucket_url().to_owned())).or(dir.map(|_| Tier::Directory)),
            directory_bytes,
            directory_free_bytes,
            cache_bytes: bucket.map_or(0, |bucket| bucket.cached_bytes()),
            bucket_fault: bucket.and_then(|bucket| bucket.failure()),
            damaged_sets: self.core.state.lock().tiers.damaged.iter().copied().collect(),
        }
    }
}
