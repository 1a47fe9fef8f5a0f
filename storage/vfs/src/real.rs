//! [`Vfs`] on the operating system's files.
//!
//! On macOS, `fsync` leaves data in the drive's cache. The standard library's `sync_data` and `sync_all` use `F_FULLFSYNC` there,
//! which does not, so every sync must go through them.

use super::{DirLock, Vfs, VfsFile};
use parking_lot::Mutex;
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, IoSlice, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

/// Linux and macOS take at most 1024 slices in one `writev`.
const SLICES_MAX: usize = 1024;
/// The bits of a file's mode that give rights to others than its owner.
const GROUP_AND_OTHERS: u32 = 0o077;
/// The bit that marks a directory which all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

pub struct RealVfs;

/// The lock keeps two appends from interleaving their parts.
struct RealFile {
    file: File,
    append: Mutex<()>,
}

impl RealFile {
    fn shared(file: File) -> Arc<dyn VfsFile> {
        Arc::new(RealFile { file, append: Mutex::new(()) })
    }
}

impl Vfs for RealVfs {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(RealFile::shared(OpenOptions::new().read(true).append(true).create_new(true).open(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(RealFile::shared(OpenOptions::new().read(true).append(true).open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        std::fs::exists(path)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        std::fs::create_dir_all(dir)?;
        let mode = std::fs::metadata(dir)?.permissions().mode();
        if mode & GROUP_AND_OTHERS != 0 && mode & STICKY == 0 {
            // The root of a volume may belong to another user, and some file systems have no modes. Neither must stop a server.
            let _ = std::fs::set_permissions(dir, Permissions::from_mode(mode & 0o7777 & !GROUP_AND_OTHERS));
        }
        // Also for one that was there: whoever made it may have died before its name was on disk. The chain of parents is
        // short and this runs once per directory: syncing them all is cheaper than finding out which ones are new.
        dir.ancestors().skip(1).try_for_each(|parent| {
            // A relative path ends there.
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            match File::open(parent) {
                Ok(parent) => parent.sync_all().or_else(|error| match error.kind() {
                    // A read-only file system, such as the root of macOS, has no new names and may refuse to sync.
                    io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::InvalidInput => Ok(()),
                    _ => Err(error),
                }),
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn rewrite(&self, path: &Path, offset: u64) -> io::Result<()> {
        // Linux ignores the offset of a write to a file that was opened for appending.
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let mut bytes = vec![0; file.metadata()?.len().saturating_sub(offset) as usize];
        file.read_exact_at(&mut bytes, offset)?;
        file.write_all_at(&bytes, offset)
    }

    fn space(&self, dir: &Path) -> io::Result<(u64, u64)> {
        fs4::statvfs(dir).map(|stats| (stats.total_space(), stats.available_space()))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        let file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
        match fs4::FileExt::try_lock(&file) {
            Ok(()) => Ok(Box::new(RealLock { _file: file })),
            Err(fs4::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs4::TryLockError::Error(error)) => Err(error),
        }
    }
}

impl VfsFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn append(&self, parts: &[&[u8]]) -> io::Result<()> {
        let _one_at_a_time = self.append.lock();
        let mut slices = parts.iter().map(|part| IoSlice::new(part)).collect::<Vec<_>>();
        let mut rest = slices.as_mut_slice();
        IoSlice::advance_slices(&mut rest, 0); // drops leading empty parts
        while !rest.is_empty() {
            let batch = rest.len().min(SLICES_MAX);
            match (&self.file).write_vectored(&rest[..batch]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => IoSlice::advance_slices(&mut rest, written),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let _one_at_a_time = self.append.lock();
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

struct RealLock {
    _file: File,
}

impl DirLock for RealLock {}
