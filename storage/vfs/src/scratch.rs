//! The operating system's files without fsync, for a directory that nobody opens again after a crash.

use super::{DirLock, RealVfs, Vfs, VfsFile};
use std::io;
use std::path::Path;
use std::sync::Arc;

pub struct ScratchVfs;

struct ScratchFile(Arc<dyn VfsFile>);

impl Vfs for ScratchVfs {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(Arc::new(ScratchFile(RealVfs.create(path)?)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(Arc::new(ScratchFile(RealVfs.open(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealVfs.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealVfs.remove(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealVfs.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealVfs.exists(path)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        std::fs::create_dir_all(dir)
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        RealVfs.lock(path)
    }
}

impl VfsFile for ScratchFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn append(&self, parts: &[&[u8]]) -> io::Result<()> {
        self.0.append(parts)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, buf)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.truncate(len)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
