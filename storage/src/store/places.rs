//! The places of segments: the data directory, the tier directory and the bucket.
//!
//! ```text
//! <tier dir>/LOCK  NODE-<incarnation>  segments/<chunk>-<number>.parquet
//! ```
//! The file `NODE-…` ties a tier directory to one data directory, and has its path. So a disk that is not mounted is not taken for one
//! that has lost its files, and no store removes the files of another.

use super::StoreOptions;
use crate::error::{Result, StorageError};
use crate::manifest::directory::{SEGMENTS_DIR, TIER_PATH_FILE, last_tier_dir};
use crate::manifest::{ChunkRecord, Manifest};
use proto::ReplicaId;
use proto::bucket::Objects;
use segment::{Place, Segment, SegmentRecord};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;
use vfs::{DirLock, Vfs, read_all};

const LOCK_FILE: &str = "LOCK";
const IDENTITY_PREFIX: &str = "NODE-";

pub(super) struct Places {
    pub(super) local: PathBuf,
    /// The folder of segments in the tier directory.
    pub(super) tier: Option<PathBuf>,
    bucket: Option<Arc<dyn Objects>>,
    _tier_lock: Option<Box<dyn DirLock>>,
}

impl Places {
    /// Makes no request to the bucket.
    pub(super) fn open(vfs: &dyn Vfs, dir: &Path, options: &StoreOptions, manifest: &Manifest) -> Result<Places> {
        let mut segments = manifest.chunks.values().flat_map(|chunk| &chunk.segments);
        let is_needed = segments.clone().any(|segment| segment.place == Place::Directory);
        let tier_dir = options.tier_dir.as_deref();
        if is_needed && tier_dir.is_none() {
            return Err(StorageError::Identity(
                "the data node has tiered chunks, so it needs its --tier-dir".to_owned(),
            ));
        }
        // With chunks in both tiers, no flag could reach them all.
        if tier_dir.is_some() && options.bucket.is_none() && segments.any(|segment| segment.place.key().is_some()) {
            return Err(StorageError::Identity(
                "the data node has chunks in a bucket, so it needs its --tier-to instead of --tier-dir".to_owned(),
            ));
        }
        let lock =
            tier_dir.map(|tier_dir| open_tier(vfs, tier_dir, dir, manifest.incarnation, is_needed)).transpose()?;
        let tier = tier_dir.map(|dir| dir.join(SEGMENTS_DIR));
        if let Some(tier) = &tier {
            vfs.create_dir(tier).map_err(StorageError::io("create", tier))?;
        }
        note_path(vfs, dir, TIER_PATH_FILE, tier_dir).map_err(StorageError::io("write", &dir.join(TIER_PATH_FILE)))?;
        Ok(Places { local: dir.join(SEGMENTS_DIR), tier, bucket: options.bucket.clone(), _tier_lock: lock })
    }

    pub(super) fn segment(&self, id: ReplicaId, record: SegmentRecord) -> Arc<Segment> {
        match record.place.clone() {
            Place::Local => Segment::new(record, &self.local, id),
            Place::Directory => Segment::new(record, self.tier.as_ref().expect("only a store with one lists it"), id),
            Place::Object(key) => Segment::in_bucket(record, key, self.bucket.clone()),
        }
    }

    /// The chunk's files in both directories.
    pub(super) fn files_of(&self, id: ReplicaId, record: &ChunkRecord) -> BTreeSet<PathBuf> {
        let within = |(place, dir): (Place, &PathBuf)| {
            record.file_names(id, place).map(|name| dir.join(name)).collect::<Vec<_>>()
        };
        self.folders().flat_map(within).collect()
    }

    /// All files in both folders of segments.
    pub(super) fn list(&self, vfs: &dyn Vfs) -> Result<BTreeSet<PathBuf>> {
        let mut paths = BTreeSet::new();
        for (_, dir) in self.folders() {
            paths.extend(vfs.list(dir).map_err(StorageError::io("list", dir))?.iter().map(|name| dir.join(name)));
        }
        Ok(paths)
    }

    fn folders(&self) -> impl Iterator<Item = (Place, &PathBuf)> {
        self.tier.iter().map(|dir| (Place::Directory, dir)).chain([(Place::Local, &self.local)])
    }
}

/// Creates the directory if it is missing.
pub(super) fn lock(vfs: &dyn Vfs, dir: &Path) -> Result<Box<dyn DirLock>> {
    vfs.create_dir(dir).map_err(StorageError::io("create", dir))?;
    let path = dir.join(LOCK_FILE);
    vfs.lock(&path).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => StorageError::Locked { path: dir.to_owned() },
        _ => StorageError::io("lock", &path)(error),
    })
}

fn open_tier(
    vfs: &dyn Vfs,
    dir: &Path,
    store_dir: &Path,
    incarnation: u64,
    is_needed: bool,
) -> Result<Box<dyn DirLock>> {
    let refused = |reason: &str| Err(StorageError::Identity(format!("--tier-dir \"{}\" {reason}", dir.display())));
    if dir == store_dir {
        return refused("is the data directory; it needs a folder of its own");
    }
    let lock = lock(vfs, dir)?;
    let (names, own) =
        (vfs.list(dir).map_err(StorageError::io("list", dir))?, format!("{IDENTITY_PREFIX}{incarnation:016x}"));
    if !names.contains(&own) {
        let has_segments = vfs.list(&dir.join(SEGMENTS_DIR)).is_ok_and(|names| !names.is_empty());
        if has_segments || names.iter().any(|name| name.starts_with(IDENTITY_PREFIX) || name == crate::manifest::FILE) {
            return refused(
                "belongs to another data directory; each data node needs one of its own, which is empty at first",
            );
        }
        if is_needed {
            return refused("lacks the tiered chunks of this data node; its disk may not be mounted");
        }
    }
    if let Some(owner) = other_owner(vfs, dir, &own) {
        return refused(&format!(
            "belongs to \"{}\". A copy of a data directory needs a copy of its --tier-dir; if it replaces the original, rename that",
            owner.display()
        ));
    }
    note_path(vfs, dir, &own, Some(store_dir)).map_err(StorageError::io("write a file in", dir))?;
    Ok(lock)
}

/// The data directory that last used this tier directory, if it still does and is not the caller's. A copy of it has the same
/// incarnation, and would remove the files that it does not list.
fn other_owner(vfs: &dyn Vfs, dir: &Path, identity_name: &str) -> Option<PathBuf> {
    let bytes = read_all(vfs.open(&dir.join(identity_name)).ok()?.as_ref()).ok()?;
    let owner = PathBuf::from(str::from_utf8(&bytes).ok()?);
    // The caller has locked both of its directories, which identifies them whatever path leads there.
    let is_held = |dir: &Path| vfs.lock(&dir.join(LOCK_FILE)).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    (is_held(&last_tier_dir(vfs, &owner).ok()?) && !is_held(&owner)).then_some(owner)
}

/// Writes nothing if the path is the same as before, so that a store opens on a full disk.
fn note_path(vfs: &dyn Vfs, dir: &Path, name: &str, noted: Option<&Path>) -> io::Result<()> {
    let path = dir.join(name);
    let Some(noted) = noted else { return if vfs.exists(&path)? { vfs.remove(&path) } else { Ok(()) } };
    let text = absolute(noted)?.display().to_string();
    let file = if vfs.exists(&path)? { vfs.open(&path)? } else { vfs.create(&path)? };
    if read_all(file.as_ref())? != text.as_bytes() {
        file.truncate(0)?;
        file.append(&[text.as_bytes()])?;
    }
    file.sync()?;
    vfs.sync_dir(dir)
}
