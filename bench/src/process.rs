//! Child processes and their directories, neither of which outlives the benchmark.

use anyhow::{Context, Result};
use std::path::Path;
use std::process::{Child, Command};
use tempfile::TempDir;

/// It is killed when dropped.
pub struct Process(pub Child);

impl Process {
    pub fn spawn(command: &mut Command) -> Result<Process> {
        command.spawn().map(Process).with_context(|| command.get_program().display().to_string())
    }

    pub fn kill(&mut self) {
        // Both fail only when it has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

pub fn scratch_dir(parent: &Path) -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix("seriatim-bench-").tempdir_in(parent)?)
}
