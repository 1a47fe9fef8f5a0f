//! Keeps the index files in step with the segments and with the leader's list of indexes.
//!
//! A thread of its own does this for the chunks that have changed, so a seal never waits for an index. It does not matter whether a
//! segment was sealed, compacted, copied or restored. The manifest does not list index files: a file gets its name only when it is
//! complete and durable, and whatever a crash loses is built again. After a start nothing happens until the list has arrived.
//!
//! The list also has the sort order of each chunk, which is kept here for compaction (`maintenance/reorder.rs`).

use super::state::Job;
use super::{Core, Store};
use crate::agenda::{Point, Ranking, Watch};
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::directory::{INDEXES_DIR, index_files};
use crossbeam::channel::{Receiver, Sender};
use parking_lot::Mutex;
use proto::{ColumnId, IndexKey, IndexList, IndexSize, ReplicaId, ScanTally};
use segment::{PageIndex, Segment, build_index, index_file_name, needs_index};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const NEW_FILE: &str = "new";
/// After so many files a round starts again, so that new segments and a new list do not wait for all old segments.
const ROUND_FILES_MAX: usize = 16;
const RETRY_DELAY: Duration = Duration::from_secs(60);

pub(super) struct Indexing {
    wanted: Mutex<Wanted>,
    /// Chunks that are to have other indexes, or have one that could not be read.
    outdated: Arc<Mutex<BTreeSet<ReplicaId>>>,
    /// Held for a round, and taken before all other locks of the store.
    progress: Mutex<Progress>,
    wake: Sender<()>,
    pub(super) woken: Receiver<()>,
}

#[derive(Default)]
struct Wanted {
    /// That of the last list. `None` until a complete one has arrived.
    version: Option<(u64, u64)>,
    keys: HashMap<ReplicaId, Arc<[IndexKey]>>,
    orders: HashMap<ReplicaId, Arc<[ColumnId]>>,
}

#[derive(Default)]
struct Progress {
    /// The files of an earlier process have been opened or removed.
    is_swept: bool,
    /// All files, which outlive their segments until the next round.
    files: HashMap<ReplicaId, Vec<Arc<PageIndex>>>,
    /// The chunks that lack a file, by the number of the newest such segment.
    lacking: Ranking<u64>,
    /// When to try again the files that could not be built.
    failed: HashMap<ReplicaId, HashMap<PathBuf, Duration>>,
}

/// An index that a segment lacks, and the path of its file.
type Missing = (Arc<Segment>, IndexKey, PathBuf);

impl Indexing {
    pub(super) fn new() -> Indexing {
        let (wake, woken) = crossbeam::channel::bounded(1);
        Indexing { wanted: Mutex::default(), outdated: Arc::default(), progress: Mutex::default(), wake, woken }
    }

    pub(super) fn wake(&self) {
        self.wake.try_send(()).ok();
    }

    /// The sort columns that the leader has named for the chunk.
    pub(super) fn order_of(&self, id: ReplicaId) -> Option<Arc<[ColumnId]>> {
        self.wanted.lock().orders.get(&id).cloned()
    }

    /// Somebody asks for this order. If the leader has named another, its next list is probably on the way.
    pub(super) fn forget_other_order(&self, id: ReplicaId, sort: &[ColumnId]) {
        let mut wanted = self.wanted.lock();
        if wanted.orders.get(&id).is_some_and(|order| **order != *sort) {
            wanted.orders.remove(&id);
        }
    }
}

impl Store {
    /// Says which indexes and which order the chunks are to have, unless a newer list has arrived. Does not wait for any file.
    pub fn set_indexes(&self, list: IndexList) {
        let indexing = &self.core.indexing;
        let mut wanted = indexing.wanted.lock();
        if wanted.version.map_or(list.is_partial, |known| list.version < known) {
            return;
        }
        wanted.version = Some(list.version);
        let changed = update(&mut wanted.keys, list.tables, list.is_partial);
        indexing.outdated.lock().extend(changed);
        for id in update(&mut wanted.orders, list.orders, list.is_partial) {
            // This also puts the chunk on the agenda of compaction.
            if let Some(chunk) = self.core.state.lock().chunks.get_mut(&id)
                && let Some(order) = wanted.orders.get(&id)
            {
                chunk.layout.sort = order.to_vec();
            }
        }
        indexing.wake();
    }

    /// Removes the index files that are no longer needed, and builds some that are missing. Returns how many it built.
    pub fn index_due(&self) -> Result<usize, StorageError> {
        self.core.check()?;
        self.core.index_due()
    }

    /// An empty list asks for all chunks.
    pub fn index_sizes(&self, chunks: Vec<ReplicaId>) -> Vec<IndexSize> {
        let mut sizes = BTreeMap::<(ReplicaId, IndexKey), u64>::new();
        for id in BTreeSet::from_iter(if chunks.is_empty() { self.chunks() } else { chunks }) {
            let segments = self.core.indexable(id);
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
        if self.indexing.wanted.lock().version.is_none() {
            return Ok(0);
        }
        // An edit of the manifest has reached the chunks when its lock is released.
        drop(self.durable.lock());
        let watch = self.watch(&self.state.lock());
        let mut agenda = self.state.lock().chunks.take_agenda(Job::Indexing, &watch);
        agenda.append(&mut self.indexing.outdated.lock());
        for id in agenda {
            self.attach_indexes(&mut progress, id, &watch);
        }
        if !progress.is_swept {
            let used = progress.files.values().flatten().map(|index| index.path()).collect::<HashSet<_>>();
            let files = index_files(self.vfs.as_ref(), &self.dir)?;
            files.iter().filter(|path| !used.contains(path.as_path())).for_each(|path| self.remove_later(path));
            progress.is_swept = true;
        }
        let (mut tried, mut built) = (0, 0);
        while let Some(id) = progress.lacking.last() {
            if tried == ROUND_FILES_MAX {
                self.indexing.wake();
                break;
            }
            for missing in self.attach_indexes(&mut progress, id, &watch).into_iter().take(ROUND_FILES_MAX - tried) {
                tried += 1;
                built += usize::from(self.add_index(&mut progress, id, missing));
            }
        }
        Ok(built)
    }

    fn indexable(&self, id: ReplicaId) -> Arc<Vec<Arc<Segment>>> {
        let state = self.state.lock();
        let open = state.chunks.get(&id).filter(|chunk| chunk.damage.is_none());
        open.map(|chunk| Arc::clone(&chunk.segments)).unwrap_or_default()
    }

    /// Leaves each segment of the chunk with the sound indexes that the list names, and removes its other files. The first round
    /// also opens the files that are there. Returns those to be built, the newest first.
    fn attach_indexes(&self, progress: &mut Progress, id: ReplicaId, watch: &Watch) -> Vec<Missing> {
        let is_dropped = self.state.lock().dropped.contains(id);
        let keys = match is_dropped {
            true => self.indexing.wanted.lock().keys.remove(&id),
            false => self.indexing.wanted.lock().keys.get(&id).cloned(),
        };
        let (keys, mut used, mut missing) = (keys.unwrap_or_default(), Vec::new(), Vec::<Missing>::new());
        let mut failed = progress.failed.remove(&id).unwrap_or_default();
        failed.retain(|_, retry| !watch.has_reached(Point::Time(*retry)));
        for segment in self.indexable(id).iter() {
            let (had, mut kept) = (segment.indexes.lock().clone(), Vec::new());
            for key in keys.iter().filter(|key| needs_index(&segment.record, key)) {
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
                match (!progress.is_swept).then(|| self.open_index(id, segment, key, &path)) {
                    Some(Ok(index)) => kept.push(index),
                    _ if failed.contains_key(&path) => {}
                    _ => missing.push((Arc::clone(segment), key.clone(), path)),
                }
            }
            used.extend(kept.iter().cloned());
            *segment.indexes.lock() = kept;
        }
        let paths = used.iter().map(|index| index.path().as_os_str()).collect::<HashSet<_>>();
        let former = progress.files.remove(&id).into_iter().flatten();
        former.filter(|it| !paths.contains(it.path().as_os_str())).for_each(|it| self.remove_later(it.path()));
        progress.files.extend((!used.is_empty()).then_some((id, used)));
        progress.failed.extend((!failed.is_empty()).then_some((id, failed)));
        missing.sort_by_key(|(segment, ..)| Reverse(segment.record.number));
        progress.lacking.set(id, missing.first().map(|(segment, ..)| segment.record.number));
        self.state.lock().chunks.defer(Job::Indexing, id, watch);
        missing
    }

    /// Whether the file could be built.
    fn add_index(&self, progress: &mut Progress, id: ReplicaId, (segment, key, path): Missing) -> bool {
        match self.write_index(&segment, &key, &path).and_then(|()| self.open_index(id, &segment, &key, &path)) {
            Ok(index) => {
                segment.indexes.lock().push(Arc::clone(&index));
                progress.files.entry(id).or_default().push(index);
                self.preload(id, &segment);
                true
            }
            Err(error) => {
                self.vfs.remove(&path.with_file_name(NEW_FILE)).or_else(|_| self.vfs.remove(&path)).ok();
                // The store may be closing, or a compaction may have replaced the segment.
                if self.check().is_ok() && self.indexable(id).iter().any(|other| Arc::ptr_eq(other, &segment)) {
                    proto::mark!("retry: an index file could not be built");
                    tracing::warn!(file = %path.display(), %error, "an index file could not be built");
                }
                progress.failed.entry(id).or_default().insert(path, self.clock.elapsed() + RETRY_DELAY);
                false
            }
        }
    }

    /// A segment with indexes is expected to serve lookups. It is loaded once it has them all.
    fn preload(&self, id: ReplicaId, segment: &Arc<Segment>) {
        let keys = self.indexing.wanted.lock().keys.get(&id).cloned();
        let wanted_count = keys.map(|keys| keys.iter().filter(|key| needs_index(&segment.record, key)).count());
        let is_complete = wanted_count == Some(segment.indexes.lock().len());
        if is_complete && segment.record.place.is_local() && self.cache.should_preload(&segment.record) {
            // The reader that needs a damaged page reports it.
            segment.open(self.vfs.as_ref(), &self.cache, &ScanTally::default()).and_then(|open| open.preload()).ok();
        }
    }

    fn open_index(&self, id: ReplicaId, segment: &Segment, key: &IndexKey, path: &Path) -> Result<Arc<PageIndex>> {
        let outdated = Arc::clone(&self.indexing.outdated);
        let on_damage = Box::new(move || outdated.lock().extend([id]));
        PageIndex::open(&self.vfs, path, &segment.record, key, on_damage).map(Arc::new)
    }

    fn write_index(&self, segment: &Segment, key: &IndexKey, path: &Path) -> Result<()> {
        self.check()?;
        let (vfs, dir, new) = (self.vfs.as_ref(), self.dir.join(INDEXES_DIR), path.with_file_name(NEW_FILE));
        // Old segments must not push those that queries use out of `files`.
        let open = Arc::new(segment.open_uncached(vfs)?);
        if !vfs.exists(&dir).unwrap_or(false) {
            vfs.create_dir(&dir).map_err(StorageError::io("create", &dir))?;
        }
        let file = vfs.create(&new).map_err(StorageError::io("create", &new))?;
        build_index(&open, key, &mut |bytes| {
            self.check()?;
            file.append(&[bytes]).map_err(StorageError::io("write", &new))
        })?;
        file.sync().map_err(StorageError::io(SYNC, &new))?;
        vfs.rename(&new, path).map_err(StorageError::io("rename", &new))
    }
}

/// Takes over what a list says of each replica. Returns the replicas for which that is new.
fn update<Key: PartialEq>(
    known: &mut HashMap<ReplicaId, Arc<[Key]>>,
    tables: Vec<(Vec<Key>, Vec<ReplicaId>)>,
    is_partial: bool,
) -> Vec<ReplicaId> {
    let mut unnamed = if is_partial { HashMap::new() } else { std::mem::take(known) };
    let mut changed = Vec::new();
    for (keys, replicas) in tables {
        let keys = Arc::<[Key]>::from(keys);
        for id in replicas {
            let former = if keys.is_empty() { known.remove(&id) } else { known.insert(id, Arc::clone(&keys)) };
            if former.or(unnamed.remove(&id)).unwrap_or_default() != keys {
                changed.push(id);
            }
        }
    }
    changed.extend(unnamed.into_keys());
    changed
}
