//! What the store uses of its disk and of its write memory, for monitoring.

use super::Store;
use proto::NodeUsage;

impl Store {
    /// Waits for no write and no fsync. A local file system knows its free space without reading the disk.
    pub fn usage(&self) -> NodeUsage {
        let core = &self.core;
        let (disk_bytes, disk_free_bytes) = core.vfs.space(&core.dir).unwrap_or_default();
        let log_bytes = core.log.bytes();
        let state = core.state.lock();
        NodeUsage {
            disk_bytes,
            disk_free_bytes,
            log_bytes,
            write_memory_bytes: (state.bytes + core.intakes.bytes()) as u64,
            write_memory_bytes_max: core.options.delta_bytes_max as u64,
            waiting_for_memory: state.memory.waiters.clone(),
        }
    }
}
