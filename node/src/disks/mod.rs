//! Watches the disks under the directories of a process. Every fsync is timed (`timings`), and a thread writes a byte to the
//! file `PROBE` twice a second, so that an idle disk is judged too. Reads are not timed. Every access counts as `blocking` for work in place.

mod timings;

use parking_lot::Mutex;
use proto::Clock;
use proto::health::DiskHealth;
use proto::in_place::blocking;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use storage::vfs::{DirLock, VfsFile};
use storage::{DiskSpace, Vfs};
use timings::Timings;

const PROBE_FILE: &str = "PROBE";
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The file stays within one block.
const PROBE_BYTES_MAX: u64 = 512;
/// A disk that lags for longer is named in the log.
const LOGGED_LAG: Duration = Duration::from_millis(1500);
/// After so long without a slow fsync, the log says that it has recovered.
const RECOVERED_AFTER: Duration = Duration::from_secs(5);

/// All watched directories of a process. Clones share them.
#[derive(Clone)]
pub struct Disks {
    clock: Arc<dyn Clock>,
    timings: Arc<Mutex<Timings>>,
}

impl Disks {
    pub fn new(clock: Arc<dyn Clock>) -> Disks {
        Disks { clock, timings: Arc::default() }
    }

    /// The file system to use for everything in `dir`.
    pub fn watch(&self, vfs: Arc<dyn Vfs>, dir: &Path) -> Arc<WatchedDisk> {
        let timer = Timer { disks: self.clone(), disk: self.timings.lock().add_disk() };
        let (fault, is_logged) = (Mutex::new(None), AtomicBool::new(false));
        Arc::new(WatchedDisk { vfs, dir: dir.to_owned(), timer, fault, is_logged })
    }
}

pub struct WatchedDisk {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    timer: Timer,
    /// Why the last probe failed.
    fault: Mutex<Option<String>>,
    /// The log has named the disk, and has not said yet that it has recovered.
    is_logged: AtomicBool,
}

impl WatchedDisk {
    /// Probes the disk until it is dropped. The directory must exist, and be locked by this process. Nobody joins the thread,
    /// because it may hang with the disk.
    ///
    /// # Errors
    /// When no thread can be started.
    pub fn start_probes(self: &Arc<Self>) -> io::Result<()> {
        let watched = Arc::downgrade(self);
        let probing = move || {
            let mut file = None;
            while let Some(disk) = watched.upgrade() {
                let fault = disk.timer.time(1, || disk.probe(&mut file)).err().map(|error| describe(&error));
                *disk.fault.lock() = fault;
                drop(disk);
                std::thread::sleep(PROBE_INTERVAL);
            }
        };
        std::thread::Builder::new().name("disk probe".to_owned()).spawn(probing).map(drop)
    }

    /// Never waits for the disk. Logs a change for the worse or the better.
    pub fn health(&self) -> DiskHealth {
        let Disks { clock, timings } = &self.timer.disks;
        let mut health = timings.lock().health(self.timer.disk, clock.elapsed());
        health.fault = self.fault.lock().clone();
        let dir = self.dir.display();
        if let Some(problem) =
            health.fault.clone().or_else(|| (health.lag >= LOGGED_LAG).then(|| health.describe_lag()))
        {
            if !self.is_logged.swap(true, Ordering::Relaxed) {
                tracing::warn!(%dir, hint = "Check the free space, the device and the kernel's log.", "{problem}");
            }
        } else if health.is_prompt_for(RECOVERED_AFTER) && self.is_logged.swap(false, Ordering::Relaxed) {
            tracing::info!(%dir, "the disk works normally again");
        }
        health
    }

    /// The file is kept open, so that a lack of file descriptors is not taken for a fault of the disk.
    fn probe(&self, kept: &mut Option<Arc<dyn VfsFile>>) -> io::Result<()> {
        if DiskSpace::of(self.vfs.as_ref(), &self.dir).is_some_and(DiskSpace::is_full) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let path = self.dir.join(PROBE_FILE);
        let file = match kept.take() {
            Some(file) => file,
            None if self.vfs.exists(&path)? => self.vfs.open(&path)?,
            None => self.vfs.create(&path)?,
        };
        if file.len()? >= PROBE_BYTES_MAX {
            file.truncate(1)?;
        }
        file.append(&[b"\n".as_slice()])?;
        kept.insert(file).sync()
    }

    fn timed(&self, file: Arc<dyn VfsFile>) -> Arc<dyn VfsFile> {
        Arc::new(TimedFile { file, timer: self.timer.clone(), unsynced_bytes: AtomicU64::new(0) })
    }
}

fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "the disk is full".to_owned(),
        _ => format!("the disk refuses writes: {error}"),
    }
}

#[derive(Clone)]
struct Timer {
    disks: Disks,
    disk: usize,
}

impl Timer {
    fn time(&self, bytes: u64, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let Disks { clock, timings } = &self.disks;
        let id = timings.lock().begin(self.disk, bytes, clock.elapsed());
        let outcome = blocking(sync);
        timings.lock().end(id, clock.elapsed());
        outcome
    }
}

impl Vfs for WatchedDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        blocking(|| self.vfs.create(path)).map(|file| self.timed(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        blocking(|| self.vfs.open(path)).map(|file| self.timed(file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        blocking(|| self.vfs.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        blocking(|| self.vfs.remove(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        blocking(|| self.vfs.list(dir))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        blocking(|| self.vfs.exists(path))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        blocking(|| self.vfs.create_dir(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.timer.time(0, || self.vfs.sync_dir(dir))
    }

    fn rewrite(&self, path: &Path, offset: u64) -> io::Result<()> {
        blocking(|| self.vfs.rewrite(path, offset))
    }

    fn space(&self, dir: &Path) -> io::Result<(u64, u64)> {
        blocking(|| self.vfs.space(dir))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        blocking(|| self.vfs.lock(path))
    }
}

struct TimedFile {
    file: Arc<dyn VfsFile>,
    timer: Timer,
    unsynced_bytes: AtomicU64,
}

impl VfsFile for TimedFile {
    fn len(&self) -> io::Result<u64> {
        blocking(|| self.file.len())
    }

    fn append(&self, parts: &[&[u8]]) -> io::Result<()> {
        self.unsynced_bytes.fetch_add(parts.iter().map(|part| part.len() as u64).sum(), Ordering::Relaxed);
        blocking(|| self.file.append(parts))
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        blocking(|| self.file.read_at(offset, buf))
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        blocking(|| self.file.truncate(len))
    }

    fn sync(&self) -> io::Result<()> {
        self.timer.time(self.unsynced_bytes.swap(0, Ordering::Relaxed), || self.file.sync())
    }
}
