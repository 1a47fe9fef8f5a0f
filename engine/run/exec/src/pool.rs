//! DataFusion's runtime over another memory pool, such as that of a role.

use datafusion::common::Result;
use datafusion::execution::disk_manager::{DiskManager, DiskManagerBuilder};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SpillFile, TempFileFactory};
use std::sync::Arc;

/// Spilled files that one merge reads at a time. It would take all memory there is for buffers, and leave nothing to what is
/// above it; so there is one for each part of memory of this size.
const FAN_IN_MAX: usize = 16;
const FAN_IN_BYTES: usize = 16 << 20;

/// The same spill files with other memory.
pub fn with_pool(runtime: &RuntimeEnv, memory_pool: Arc<dyn MemoryPool>) -> Arc<RuntimeEnv> {
    let disk_manager = match memory_pool.memory_limit() {
        // The width of a merge must suit the memory, and DataFusion asks the disk manager for it.
        MemoryLimit::Finite(bytes) if runtime.disk_manager.tmp_files_enabled() => {
            let files = Arc::new(ProcessFiles(Arc::clone(&runtime.disk_manager)));
            let disk =
                DiskManagerBuilder::default().with_temp_file_factory(files).with_max_spill_merge_fan_in(fan_in(bytes));
            Arc::new(disk.build().expect("it makes no directory"))
        }
        _ => Arc::clone(&runtime.disk_manager),
    };
    Arc::new(RuntimeEnv { memory_pool, disk_manager, ..RuntimeEnv::clone(runtime) })
}

pub(crate) fn fan_in(memory_bytes: usize) -> usize {
    (memory_bytes / FAN_IN_BYTES).clamp(2, FAN_IN_MAX)
}

/// Spill files that count against the limit of the process.
struct ProcessFiles(Arc<DiskManager>);

impl TempFileFactory for ProcessFiles {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        self.0.create_tmp_file(description)
    }
}
