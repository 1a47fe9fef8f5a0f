//! Room that is kept on a disk. When the disk is full it is given up for what must be written all the same: how transactions
//! ended that others know of, and what makes room. Until it can be kept again, nothing else is taken in.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::Vfs;

/// Far more than the ends of all transactions that can be under way, and a new log file.
pub const RESERVE_BYTES: usize = 4 << 20;

pub struct Reserve {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    bytes: usize,
    is_there: bool,
}

impl Reserve {
    /// The file `RESERVE` in the directory; with 0 bytes none. It may be missing: a disk can be full from the start.
    pub fn new(vfs: Arc<dyn Vfs>, dir: &Path, bytes: usize) -> Reserve {
        let mut reserve = Reserve { vfs, path: dir.join("RESERVE"), bytes, is_there: false };
        reserve.restore();
        reserve
    }

    /// Whether it is there, still or again.
    pub fn restore(&mut self) -> bool {
        if !self.is_there && self.bytes > 0 {
            self.is_there = self.make().is_ok();
            if !self.is_there {
                // A part of it would take the room that others need.
                self.vfs.remove(&self.path).ok();
            }
        }
        self.is_there || self.bytes == 0
    }

    /// Whether there is room now that there was not before.
    pub fn give_up(&mut self) -> bool {
        proto::mark!("recovery: a full disk gives up its reserve");
        std::mem::take(&mut self.is_there) && self.vfs.remove(&self.path).is_ok()
    }

    fn make(&self) -> io::Result<()> {
        if self.vfs.exists(&self.path)? {
            if self.vfs.open(&self.path)?.len()? == self.bytes as u64 {
                return Ok(());
            }
            self.vfs.remove(&self.path)?;
        }
        self.vfs.create(&self.path)?.append(&[&vec![0; self.bytes]])
    }
}
