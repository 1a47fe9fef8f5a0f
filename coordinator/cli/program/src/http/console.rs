//! What the console learns about this process.

use crate::machine;
use frontend::http::Process;
use leader::membership::Coordinator;
use std::path::PathBuf;
use std::sync::Arc;
use storage::Vfs;

pub struct ThisProcess {
    pub coordinator: Arc<Coordinator>,
    pub vfs: Arc<dyn Vfs>,
    pub data_dir: PathBuf,
}

impl Process for ThisProcess {
    fn leadership(&self) -> (Option<u64>, usize) {
        (self.coordinator.leader(), self.coordinator.voters().len())
    }

    fn memory_bytes(&self) -> Option<u64> {
        machine::resident_bytes()
    }

    fn disk_free_bytes(&self) -> Option<u64> {
        self.vfs.space(&self.data_dir).ok().map(|(_, free)| free)
    }
}
