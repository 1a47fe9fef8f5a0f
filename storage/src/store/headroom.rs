//! Refuses writes before the disk is really full, so that the cluster can still elect a leader and drop chunks.
//!
//! Rows leave all of `DiskSpace::headroom_bytes` free. Segments and indexes leave half of it, because a seal frees log. The rows of a
//! transaction that drops chunks leave only enough to end it. The manifest and the other records of the log are never refused here.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use vfs::{DirLock, Vfs, VfsFile};
use wal::{DiskSpace, RESERVE_STEP_BYTES};

/// A writer asks the file system again when it has written this part of the headroom.
const UNCHECKED_PART: u64 = 16;

#[derive(Clone, Copy)]
pub(super) enum Writer {
    Rows,
    File,
    RowsOfDrop,
}

/// Admits the bytes of one writer.
pub(super) struct Allowance {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    writer: Writer,
    unchecked_bytes: AtomicU64,
}

impl Allowance {
    pub(super) fn new(vfs: &Arc<dyn Vfs>, dir: &Path, writer: Writer) -> Allowance {
        Allowance { vfs: Arc::clone(vfs), dir: dir.to_owned(), writer, unchecked_bytes: AtomicU64::new(0) }
    }

    /// # Errors
    /// `StorageFull` if the parts would leave too little.
    pub(super) fn admit(&self, parts: &[&[u8]]) -> io::Result<()> {
        let bytes = parts.iter().map(|part| part.len() as u64).sum::<u64>();
        // Concurrent writers may miss each other's bytes, which only delays the next check.
        let left = self.unchecked_bytes.load(Ordering::Relaxed).checked_sub(bytes).or_else(|| self.left_after(bytes));
        self.unchecked_bytes.store(left.unwrap_or(0), Ordering::Relaxed);
        left.map(drop).ok_or_else(|| io::ErrorKind::StorageFull.into())
    }

    fn left_after(&self, bytes: u64) -> Option<u64> {
        let Some(space) = DiskSpace::of(self.vfs.as_ref(), &self.dir) else { return Some(RESERVE_STEP_BYTES) };
        let kept = match self.writer {
            Writer::Rows => space.headroom_bytes(),
            Writer::File => space.headroom_bytes() / 2,
            Writer::RowsOfDrop => RESERVE_STEP_BYTES / 2,
        };
        Some(space.free_bytes.checked_sub(kept + bytes)?.min(space.headroom_bytes() / UNCHECKED_PART))
    }
}

/// Each file that it creates is a `Writer::File`.
pub(super) struct LimitedVfs(pub(super) Arc<dyn Vfs>);

struct LimitedFile(Arc<dyn VfsFile>, Allowance);

impl Vfs for LimitedVfs {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let allowance = Allowance::new(&self.0, path.parent().unwrap_or(path), Writer::File);
        Ok(Arc::new(LimitedFile(self.0.create(path)?, allowance)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        self.0.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        self.0.lock(path)
    }

    fn space(&self, dir: &Path) -> io::Result<(u64, u64)> {
        self.0.space(dir)
    }
}

impl VfsFile for LimitedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn append(&self, parts: &[&[u8]]) -> io::Result<()> {
        self.1.admit(parts)?;
        self.0.append(parts)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, buf)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.truncate(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}
