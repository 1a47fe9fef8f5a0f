//! The folders of a data directory.

use std::path::{Path, PathBuf};
use vfs::{Vfs, read_all};
use wal::error::{Result, StorageError};

pub const LOG_DIR: &str = "log";
pub const SEGMENTS_DIR: &str = "segments";
pub const INDEXES_DIR: &str = "indexes";
/// It has the path of the tier directory, for tools that are given only the data directory.
pub const TIER_PATH_FILE: &str = "TIER";

/// The directory is made for the first index.
pub fn index_files(vfs: &dyn Vfs, store_dir: &Path) -> Result<Vec<PathBuf>> {
    let dir = store_dir.join(INDEXES_DIR);
    match vfs.list(&dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        names => Ok(names.map_err(StorageError::io("list", &dir))?.iter().map(|name| dir.join(name)).collect()),
    }
}

/// The tier directory with which the store was last opened. It fails if there was none.
pub fn last_tier_dir(vfs: &dyn Vfs, store_dir: &Path) -> Result<PathBuf> {
    let path = store_dir.join(TIER_PATH_FILE);
    let bytes = vfs.open(&path).and_then(|file| read_all(file.as_ref())).map_err(StorageError::io("read", &path))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned().into())
}
