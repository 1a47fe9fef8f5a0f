//! Files that are dropped on the console. Each is read by a child process with limits, one at a time, so that no file can use up
//! the memory of the server.

use async_trait::async_trait;
use bytes::Bytes;
use frontend::http::{Imported, Importer, Upload, UploadSession};
use futures::future::BoxFuture;
use proto::{Error, Result, SqlState};
use rlimit::Resource;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::sync::Mutex;
use tools::import::{Connection, RowReader, SqlError, upload};

/// Makes this program the child, and names the folder that it shares with the server.
pub const FOLDER_VARIABLE: &str = "SERIATIM_UPLOAD_FOLDER";
const MEMORY_BYTES_MAX: u64 = 512 << 20;
const CPU_SECONDS_MAX: u64 = 120;
const WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct Uploads {
    /// The next upload waits until this one's files are gone.
    turn: Mutex<()>,
}

struct Session<'a>(UploadSession<'a>);

/// It does not outlive its request.
struct Child(std::process::Child);

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Importer for Uploads {
    fn import<'a>(&'a self, upload: Upload, session: UploadSession<'a>) -> BoxFuture<'a, Result<Imported>> {
        Box::pin(async move {
            let (Upload { name, contents, table, flags, is_preview }, mut session) = (upload, Session(session));
            let Ok(_turn) = tokio::time::timeout(WAIT_MAX, self.turn.lock()).await else {
                return Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, "another file is being imported"));
            };
            let existing = upload::existing_columns(&mut session, &table).await.map_err(refused)?;
            let request = upload::Request { name, table, flags, existing, is_preview };
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
            let dir = tempfile::Builder::new().permissions(private).tempdir().map_err(failed)?;
            if !run_child(dir.path(), &request, contents).await.map_err(failed)? {
                let error = Error::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "the file is damaged, or takes too much memory or time for the console",
                );
                return Err(error.hint("Load it with seriatim import."));
            }
            let mut prepared = upload::outcome(dir.path()).map_err(failed)?.map_err(invalid)?;
            let (loaded, replaced) = prepared.load(&mut session, dir.path(), &request).await.map_err(refused)?;
            let upload::Prepared { report, columns, rows: first_rows, .. } = prepared;
            Ok(Imported { report, columns, first_rows, loaded, replaced })
        })
    }
}

#[async_trait]
impl Connection for Session<'_> {
    async fn run(&mut self, sql: &str) -> anyhow::Result<u64> {
        Ok(self.0.run(sql, Vec::new(), &mut |_| Ok(())).await.map_err(SqlError)?)
    }

    async fn read(&mut self, sql: &str, parameters: Vec<String>, reader: RowReader<'_>) -> anyhow::Result<()> {
        self.0.run(sql, parameters, &mut |row| reader(row).map_err(refused)).await.map_err(SqlError)?;
        Ok(())
    }

    async fn copy(&mut self, sql: &str, text: Bytes) -> anyhow::Result<u64> {
        Ok(self.0.copy(sql, text).await.map_err(SqlError)?)
    }
}

/// Returns whether it has ended well.
async fn run_child(dir: &Path, request: &upload::Request, contents: Vec<u8>) -> anyhow::Result<bool> {
    tokio::fs::write(dir.join(upload::FILE), contents).await?;
    request.write(dir)?;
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
    let mut limits = vec![(Resource::CPU, CPU_SECONDS_MAX), (Resource::FSIZE, upload::BYTES_MAX), (Resource::CORE, 0)];
    if cfg!(target_os = "macos") {
        std::thread::spawn(exit_when_too_large);
    } else {
        limits.push((Resource::DATA, MEMORY_BYTES_MAX));
    }
    for (resource, limit) in limits {
        let limit = limit.min(resource.get()?.1);
        resource.set(limit, limit)?;
    }
    crate::zones::install();
    upload::run(dir)
}

/// Stands in for the limit on memory, which macOS refuses to set. Its thread ends with the child.
fn exit_when_too_large() {
    while crate::machine::resident_bytes().is_none_or(|bytes| bytes <= MEMORY_BYTES_MAX) {
        std::thread::sleep(POLL_INTERVAL);
    }
    std::process::exit(1);
}

/// Keeps the SQLSTATE, and puts the file and its lines before the message.
fn refused(error: anyhow::Error) -> Error {
    let Some(SqlError(cause)) = error.downcast_ref() else { return invalid(format!("{error:#}")) };
    let places = error.chain().take_while(|link| !link.is::<SqlError>()).map(|place| format!("{place}: "));
    Error { message: places.collect::<String>() + &cause.message, position: None, ..cause.clone() }
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::new(SqlState::IO_ERROR, format!("the server could not read the upload: {error}"))
}
