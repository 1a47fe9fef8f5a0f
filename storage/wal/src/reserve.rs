//! Room that is kept on a disk for what must be written when it is full: the ends of transactions, elections, and what makes room.
//!
//! The *headroom* is free space that rows never take. The *reserve* is a file, for a disk that something else has filled. It is given up
//! in steps, because whatever has filled the disk may take each of them too.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::Vfs;

/// Far more than the ends of all transactions that can be under way, and a new log file.
pub const RESERVE_BYTES: usize = 4 << 20;
/// The reserve is given up in steps of this size.
pub const RESERVE_STEP_BYTES: u64 = 512 << 10;

#[derive(Debug, Clone, Copy)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

impl DiskSpace {
    /// `None` if the file system does not tell.
    pub fn of(vfs: &dyn Vfs, dir: &Path) -> Option<DiskSpace> {
        let (total_bytes, free_bytes) = vfs.space(dir).ok()?;
        (total_bytes > 0).then_some(DiskSpace { total_bytes, free_bytes })
    }

    /// It grows with the disk, as do the chunks whose aggregates a drop has to store.
    pub fn headroom_bytes(self) -> u64 {
        (self.total_bytes / 1024).clamp(4 << 20, 256 << 20)
    }

    /// Whether less than a megabyte is left for rows.
    pub fn is_full(self) -> bool {
        self.free_bytes < self.headroom_bytes() + (1 << 20)
    }
}

pub struct Reserve {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    path: PathBuf,
    wanted_bytes: u64,
    held_bytes: u64,
}

impl Reserve {
    /// Takes over the file `RESERVE` in the directory, which `restore` makes unless `bytes` is 0. On a disk without room it gives up
    /// a step, for the small files that the process writes as it starts.
    pub fn new(vfs: Arc<dyn Vfs>, dir: &Path, bytes: usize) -> Reserve {
        let path = dir.join("RESERVE");
        let held_bytes = vfs.open(&path).and_then(|file| file.len()).unwrap_or(0);
        let mut reserve = Reserve { vfs, dir: dir.to_owned(), path, wanted_bytes: bytes as u64, held_bytes };
        if reserve.space().is_some_and(|space| space.free_bytes < RESERVE_STEP_BYTES / 2) {
            reserve.give_up();
        }
        reserve
    }

    /// Grows it as far as the headroom allows. Returns whether it is whole.
    pub fn restore(&mut self) -> bool {
        let missing = self.wanted_bytes.saturating_sub(self.held_bytes);
        if missing == 0 {
            return true;
        }
        let spare = self.space().map_or(missing, |space| space.free_bytes.saturating_sub(space.headroom_bytes()));
        if spare > 0 && self.grow(missing.min(spare)).is_err() {
            // The part that was written has taken the last room.
            self.shrink_to(self.held_bytes).ok();
        }
        self.held_bytes == self.wanted_bytes
    }

    /// Gives up one step. Returns whether there was one.
    pub fn give_up(&mut self) -> bool {
        proto::mark!("recovery: a full disk gives up its reserve");
        self.held_bytes > 0 && self.shrink_to(self.held_bytes.saturating_sub(RESERVE_STEP_BYTES)).is_ok()
    }

    fn space(&self) -> Option<DiskSpace> {
        DiskSpace::of(self.vfs.as_ref(), &self.dir)
    }

    fn grow(&mut self, bytes: u64) -> io::Result<()> {
        let file =
            if self.vfs.exists(&self.path)? { self.vfs.open(&self.path)? } else { self.vfs.create(&self.path)? };
        file.append(&[&vec![0; bytes as usize]])?;
        self.held_bytes = file.len()?;
        Ok(())
    }

    fn shrink_to(&mut self, bytes: u64) -> io::Result<()> {
        self.held_bytes = bytes;
        if bytes == 0 { self.vfs.remove(&self.path) } else { self.vfs.open(&self.path)?.truncate(bytes) }
    }
}
