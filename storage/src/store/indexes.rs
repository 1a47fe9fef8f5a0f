//! Keeps the index files in step with the segments and with the leader's list of indexes.
//!
//! A thread of its own does this after each edit of the manifest, so a seal never waits for an index. It does not matter whether a
//! segment was sealed, compacted, copied or restored. The manifest does not list index files: a file gets its name only when it is
//! complete and durable, and whatever a crash loses is built again. After a start nothing happens until the list has arrived.

use super::{Core, Store};
use crate::error::{Result, SYNC, StorageError};
use crossbeam::channel::{Receiver, Sender};
use parking_lot::Mutex;
use proto::{IndexKey, IndexList, IndexSize, ReplicaId};
use segment::{OpenSegment, PageIndex, Segment, build_index, index_file_name};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const INDEXES_DIR: &str = "indexes";
const NEW_FILE: &str = "new";
/// After so many files a round starts again, so that new segments and a new list do not wait for all old segments.
const ROUND_FILES_MAX: usize = 16;
const RETRY_DELAY: Duration = Duration::from_secs(60);

pub(super) struct Indexing {
    list: Mutex<Option<Arc<IndexList>>>,
    /// Held for a round, and taken before all other locks of the store.
    progress: Mutex<Progress>,
    wake: Sender<()>,
    pub(super) woken: Receiver<()>,
}

#[derive(Default)]
struct Progress {
    /// How many files the directory has, once it has been swept.
    files_count: Option<usize>,
    /// When files could not be built.
    failed: HashMap<PathBuf, Duration>,
}

/// An index that a segment lacks, and the path of its file.
type Missing<'a> = (Arc<Segment>, &'a IndexKey, PathBuf);

impl Indexing {
    pub(super) fn new() -> Indexing {
        let (wake, woken) = crossbeam::channel::bounded(1);
        Indexing { list: Mutex::default(), progress: Mutex::default(), wake, woken }
    }

    pub(super) fn wake(&self) {
        self.wake.try_send(()).ok();
    }
}

impl Store {
    /// Says which indexes the chunks are to have, unless a newer list has arrived. Does not wait for their files.
    pub fn set_indexes(&self, list: IndexList) {
        let mut known = self.core.indexing.list.lock();
        if known.as_ref().is_none_or(|known| known.version <= list.version) {
            *known = Some(Arc::new(list));
            self.core.indexing.wake();
        }
    }

    /// Removes the index files that are no longer needed, and builds some that are missing. Returns how many it built.
    pub fn index_due(&self) -> Result<usize, StorageError> {
        self.core.check()?;
        self.core.index_due()
    }

    pub fn index_sizes(&self) -> Vec<IndexSize> {
        let mut sizes = BTreeMap::<(ReplicaId, IndexKey), u64>::new();
        for (id, segments) in self.core.segments_by_chunk() {
            for index in segments.iter().flat_map(|segment| segment.indexes.lock().clone()) {
                *sizes.entry((id, index.key().clone())).or_default() += index.bytes();
            }
        }
        sizes.into_iter().map(|((replica, key), bytes)| IndexSize { replica, key, bytes }).collect()
    }
}

impl Core {
    pub(super) fn index_due(&self) -> Result<usize> {
        let mut progress = self.indexing.progress.lock();
        let list = self.indexing.list.lock().clone();
        let Some(list) = list.filter(|list| !list.tables.is_empty() || progress.files_count != Some(0)) else {
            return Ok(0);
        };
        // An edit of the manifest has reached the chunks when its lock is released.
        drop(self.durable.lock());
        let (used, mut missing) = self.attach_indexes(&list, progress.files_count.is_none());
        if progress.files_count != Some(used.len()) {
            self.sweep_indexes(&used)?;
            progress.files_count = Some(used.len());
        }
        let (now, mut built) = (self.clock.elapsed(), 0);
        progress.failed.retain(|_, since| now < *since + RETRY_DELAY);
        missing.retain(|(_, _, path)| !progress.failed.contains_key(path));
        missing.sort_by_key(|(segment, ..)| Reverse(segment.record.number));
        if missing.len() > ROUND_FILES_MAX {
            self.indexing.wake();
        }
        for (segment, key, path) in missing.into_iter().take(ROUND_FILES_MAX) {
            match self.write_index(&segment, key, &path) {
                Ok(index) => {
                    segment.indexes.lock().push(Arc::new(index));
                    built += 1;
                }
                Err(error) => {
                    self.vfs.remove(&path.with_file_name(NEW_FILE)).ok();
                    // The store may be closing, or a compaction may have replaced the segment.
                    if self.check().is_ok() && self.vfs.exists(segment.path()).unwrap_or(true) {
                        proto::mark!("retry: an index file could not be built");
                        tracing::warn!(file = %path.display(), %error, "an index file could not be built");
                    }
                    progress.failed.insert(path, now);
                }
            }
        }
        progress.files_count = Some(used.len() + built);
        Ok(built)
    }

    fn segments_by_chunk(&self) -> Vec<(ReplicaId, Arc<Vec<Arc<Segment>>>)> {
        let state = self.state.lock();
        let open = state.chunks.iter().filter(|(_, chunk)| chunk.damage.is_none());
        open.map(|(id, chunk)| (*id, Arc::clone(&chunk.segments))).collect()
    }

    /// Leaves each segment with the sound indexes that the list names. Returns these, and those that are missing. The first round
    /// also opens the files that are there.
    fn attach_indexes<'a>(&self, list: &'a IndexList, is_first: bool) -> (Vec<Arc<PageIndex>>, Vec<Missing<'a>>) {
        let wanted = list.tables.iter().flat_map(|(keys, replicas)| replicas.iter().map(move |id| (*id, &keys[..])));
        let (wanted, mut used, mut missing) = (wanted.collect::<HashMap<_, _>>(), Vec::new(), Vec::new());
        for (id, segments) in self.segments_by_chunk() {
            let keys: &'a [IndexKey] = wanted.get(&id).copied().unwrap_or_default();
            for segment in segments.iter() {
                let (had, mut kept) = (segment.indexes.lock().clone(), Vec::new());
                for key in keys {
                    match had.iter().find(|index| index.key() == key) {
                        Some(index) if !index.is_damaged() => {
                            kept.push(Arc::clone(index));
                            continue;
                        }
                        Some(index) => {
                            proto::mark!("recovery: an unreadable index file is built again");
                            tracing::warn!(file = %index.path().display(), "an unreadable index file is built again")
                        }
                        None => {}
                    }
                    let path = self.dir.join(INDEXES_DIR).join(index_file_name(id, &segment.record, key));
                    match is_first.then(|| PageIndex::open(&self.vfs, &path, &segment.record, key)) {
                        Some(Ok(index)) => kept.push(Arc::new(index)),
                        _ => missing.push((Arc::clone(segment), key, path)),
                    }
                }
                used.extend(kept.iter().cloned());
                *segment.indexes.lock() = kept;
            }
        }
        (used, missing)
    }

    fn sweep_indexes(&self, used: &[Arc<PageIndex>]) -> Result<()> {
        let used = used.iter().map(|index| index.path()).collect::<HashSet<_>>();
        let files = index_files(self.vfs.as_ref(), &self.dir)?;
        files.iter().filter(|path| !used.contains(path.as_path())).for_each(|path| self.remove_later(path));
        Ok(())
    }

    fn write_index(&self, segment: &Segment, key: &IndexKey, path: &Path) -> Result<PageIndex> {
        self.check()?;
        let (vfs, dir, new) = (self.vfs.as_ref(), self.dir.join(INDEXES_DIR), path.with_file_name(NEW_FILE));
        // Old segments must not push those that queries use out of `files`.
        let open = Arc::new(OpenSegment::open(vfs, segment.path(), &segment.record)?);
        if !vfs.exists(&dir).unwrap_or(false) {
            vfs.create_dir(&dir).map_err(StorageError::io("create", &dir))?;
        }
        let file = vfs.create(&new).map_err(StorageError::io("create", &new))?;
        build_index(&open, key, &mut |bytes| {
            self.check()?;
            file.append(&[bytes]).map_err(StorageError::io("write", &new))
        })?;
        file.sync().map_err(StorageError::io(SYNC, &new))?;
        vfs.rename(&new, path).map_err(StorageError::io("rename", &new))?;
        PageIndex::open(&self.vfs, path, &segment.record, key)
    }
}

/// The directory is made for the first index.
pub(crate) fn index_files(vfs: &dyn crate::vfs::Vfs, store_dir: &Path) -> Result<Vec<PathBuf>> {
    let dir = store_dir.join(INDEXES_DIR);
    match vfs.list(&dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        names => Ok(names.map_err(StorageError::io("list", &dir))?.iter().map(|name| dir.join(name)).collect()),
    }
}
