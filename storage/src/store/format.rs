//! The file `FORMAT`, which keeps a build away from a directory that it would misread.

use super::state::Job;
use super::{Core, Store};
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::FORMAT_VERSION_MIN;
use proto::version::Window;
use std::path::Path;
use std::sync::atomic::Ordering;
use vfs::{Vfs, read_all};

/// Covers the manifest, the log and the segments. Up to 5 the versions are those of the manifest.
/// 6: segments may be in a tier, chunks have the version of their last move, and deletes files have packs.
/// 7: chunks have dropped columns, which the identities of their rows leave out. The tier has `numeric` as text. The
///    segments of a window may have slices of time.
const FORMAT: Window = Window { previous: 6, current: 7 };
const FILE: &str = "FORMAT";
const NEW_FILE: &str = "FORMAT.new";
const PREFIX: &str = "seriatim storage ";

impl Store {
    /// Raises the directory's format to that of the cluster version. Durable on return.
    ///
    /// # Errors
    /// The disk's.
    pub fn adopt_version(&self, cluster_version: u32) -> Result<()> {
        let format = FORMAT.at(cluster_version);
        if format == FORMAT.oldest() {
            return Ok(());
        }
        self.core.raise_format(format)
    }
}

impl Core {
    /// Whether the cluster has been finalized, so that no earlier release reads this store's files.
    pub(super) fn has_current_format(&self) -> bool {
        self.format.load(Ordering::SeqCst) >= FORMAT.current
    }

    fn raise_format(&self, format: u32) -> Result<()> {
        self.check()?;
        // Every handshake comes here, and must neither wait for an edit of the manifest nor fail on a full disk.
        if self.format.load(Ordering::SeqCst) < format {
            let _only_writer = self.durable.lock();
            self.format
                .store(self.with_reserve(|| raise(self.unlimited_vfs.as_ref(), &self.dir, format))?, Ordering::SeqCst);
            // Chunks are finished only in the current format.
            let mut state = self.state.lock();
            let all = state.chunks.walk().map(|(id, _)| id).collect::<Vec<_>>();
            state.chunks.put_on_agenda(Job::Compaction, all);
        }
        Ok(())
    }
}

pub(super) fn create(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    write(vfs, &dir.join(FILE), FORMAT.oldest())
}

/// Refuses a format that this build cannot read, and raises one that it cannot write. Returns the directory's format.
pub(super) fn open(vfs: &dyn Vfs, dir: &Path) -> Result<u32> {
    raise(vfs, dir, FORMAT.oldest())
}

fn raise(vfs: &dyn Vfs, dir: &Path, format: u32) -> Result<u32> {
    let (path, new) = (dir.join(FILE), dir.join(NEW_FILE));
    let found = read(vfs, &path)?;
    if found >= format {
        return Ok(found);
    }
    write(vfs, &new, format)?;
    vfs.rename(&new, &path).map_err(StorageError::io("rename", &new))?;
    vfs.sync_dir(dir).map_err(StorageError::io(SYNC, dir))?;
    Ok(format)
}

fn read(vfs: &dyn Vfs, path: &Path) -> Result<u32> {
    let file = vfs.open(path).map_err(StorageError::io("open", path))?;
    let bytes = read_all(file.as_ref()).map_err(StorageError::io("read", path))?;
    let text = String::from_utf8_lossy(&bytes);
    (FORMAT_VERSION_MIN..=FORMAT.newest()).find(|format| text == text_of(*format)).ok_or_else(|| {
        let found = text.trim_end().strip_prefix(PREFIX).unwrap_or(&text).to_owned();
        StorageError::Format { path: path.to_owned(), found, expected: FORMAT.newest() }
    })
}

fn write(vfs: &dyn Vfs, path: &Path, format: u32) -> Result<()> {
    if vfs.exists(path).map_err(StorageError::io("look for", path))? {
        vfs.remove(path).map_err(StorageError::io("remove", path))?;
    }
    let file = vfs.create(path).map_err(StorageError::io("create", path))?;
    file.append(&[text_of(format).as_bytes()]).map_err(StorageError::io("write", path))?;
    file.sync().map_err(StorageError::io(SYNC, path))
}

fn text_of(format: u32) -> String {
    format!("{PREFIX}{format}\n")
}
