//! Child processes and their directories, neither of which outlives the benchmark.

use anyhow::{Context, Result};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::LazyLock;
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

/// A command whose process ends with the thread that starts it, even if the benchmark is killed. That needs util-linux's `setpriv`.
pub fn tied_command(program: &Path) -> Command {
    const FLAGS: [&str; 2] = ["--pdeathsig", "KILL"];
    static HAS_SETPRIV: LazyLock<bool> = LazyLock::new(|| {
        Command::new("setpriv").args(FLAGS).arg("true").output().is_ok_and(|output| output.status.success())
    });
    if !*HAS_SETPRIV {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command.args(FLAGS).arg(program);
    command
}

pub fn remove_dir(dir: &Path) -> Result<()> {
    if dir.exists() {
        std::fs::remove_dir_all(dir).with_context(|| dir.display().to_string())?;
    }
    Ok(())
}

pub fn scratch_dir(parent: &Path) -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix("seriatim-bench-").tempdir_in(parent)?)
}
