//! Files that are dropped on the console. Each is read by a child process with limits, one at a time, so that no file can use up
//! the memory of the server.

use bytes::Bytes;
use frontend::http::{ReadUpload, Upload, UploadReader, UploadedRows};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use proto::{Error, Result, SqlState};
use rlimit::Resource;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tools::import::{Table, notes_query, upload};

/// Makes this program the child, and names the folder that it shares with the server.
pub const FOLDER_VARIABLE: &str = "SERIATIM_UPLOAD_FOLDER";
const MEMORY_BYTES_MAX: u64 = 512 << 20;
const CPU_SECONDS_MAX: u64 = 120;
const WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const BLOCK_BYTES: usize = 1 << 20;

pub struct Uploads {
    turn: Arc<Semaphore>,
}

/// The next upload waits until this one's files are gone.
struct Folder {
    dir: TempDir,
    _turn: OwnedSemaphorePermit,
}

/// It does not outlive its request.
struct Child(std::process::Child);

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Default for Uploads {
    fn default() -> Uploads {
        Uploads { turn: Arc::new(Semaphore::new(1)) }
    }
}

impl UploadReader for Uploads {
    fn columns_query(&self, table: &str) -> Result<String> {
        Table::named(table).map(|table| table.columns_query()).map_err(|error| invalid(error.to_string()))
    }

    fn notes_query(&self, table: &str) -> Result<String> {
        Table::named(table).map(|table| notes_query(Some(&table))).map_err(|error| invalid(error.to_string()))
    }

    fn read(&self, upload: Upload) -> BoxFuture<'_, Result<ReadUpload>> {
        Box::pin(async move {
            let turn = tokio::time::timeout(WAIT_MAX, Arc::clone(&self.turn).acquire_owned()).await;
            let Ok(Ok(turn)) = turn else {
                return Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, "another file is being imported"));
            };
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
            let folder = Arc::new(Folder {
                dir: tempfile::Builder::new().permissions(private).tempdir().map_err(failed)?,
                _turn: turn,
            });
            if !run_child(folder.dir.path(), upload).await.map_err(failed)? {
                let error = Error::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "the file is damaged, or takes too much memory or time for the console",
                );
                return Err(error.hint("Load it with seriatim import."));
            }
            let upload::Prepared { report, columns, rows, setup, loads } =
                upload::outcome(folder.dir.path()).map_err(failed)?.map_err(invalid)?;
            let loads = loads.into_iter().enumerate().map(|(place, (claim, copy))| UploadedRows {
                claim,
                copy,
                text: blocks(Arc::clone(&folder), place),
            });
            Ok(ReadUpload { report, columns, first_rows: rows, setup, loads: loads.collect() })
        })
    }
}

/// Returns whether it has ended well.
async fn run_child(
    dir: &Path,
    Upload { name, contents, table, existing, notes, flags, is_preview }: Upload,
) -> anyhow::Result<bool> {
    tokio::fs::write(dir.join(upload::FILE), contents).await?;
    upload::Request { name, table, flags, existing, notes, is_preview }.write(dir)?;
    // During an upgrade, the program's own path may lead to another release.
    let program = if cfg!(target_os = "linux") { PathBuf::from("/proc/self/exe") } else { std::env::current_exe()? };
    let mut command = Command::new(program);
    // What the allocator reserves counts against the limit.
    command.env_clear().env(FOLDER_VARIABLE, dir).env("TMPDIR", dir).env("MIMALLOC_ARENA_RESERVE", "32MiB");
    let mut child = Child(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    loop {
        if let Some(status) = child.0.try_wait()? {
            return Ok(status.success());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// All that the child does.
pub fn read_as_child(dir: &Path) -> anyhow::Result<()> {
    // If the machine runs out of memory all the same, Linux is to end this process rather than the server. Where a whole
    // control group is ended, as in Kubernetes, only a limit with room for this process helps.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let limits = [
        (Resource::DATA, MEMORY_BYTES_MAX),
        (Resource::CPU, CPU_SECONDS_MAX),
        (Resource::FSIZE, upload::BYTES_MAX),
        (Resource::CORE, 0),
    ];
    for (resource, limit) in limits {
        let limit = limit.min(resource.get()?.1);
        resource.set(limit, limit)?;
    }
    crate::zones::install();
    upload::run(dir)
}

fn blocks(folder: Arc<Folder>, place: usize) -> BoxStream<'static, Result<Bytes>> {
    let next = move |(folder, file): (Arc<Folder>, Option<tokio::fs::File>)| async move {
        let mut file = match file {
            Some(file) => file,
            None => tokio::fs::File::open(folder.dir.path().join(place.to_string())).await?,
        };
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        let count = file.read_buf(&mut block).await?;
        Ok::<_, std::io::Error>((count > 0).then(|| (Bytes::from(block), (folder, Some(file)))))
    };
    futures::stream::try_unfold((folder, None), next).map_err(failed).boxed()
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::new(SqlState::IO_ERROR, format!("the server could not read the upload: {error}"))
}
