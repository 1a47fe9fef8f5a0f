//! Keeps the index files in step with the segments and with the leader's list of indexes.
//!
//! A thread of its own does this for the chunks that have changed, so a seal never waits for an index. It does not matter whether a
//! segment was sealed, compacted, copied or restored. The manifest does not list index files: a file gets its name only when it is
//! complete and durable, and whatever a crash loses is built again. After a start nothing happens until the list has arrived.
//!
//! The same thread builds the indexes of unsealed blocks that scans have missed (`delta/indexes.rs`).
//!
//! The files hold users' values. So a purge removes those of former segments, and reports if one stays.
//!
//! The list also has the sort order of each chunk, which is kept here for compaction (`maintenance/reorder.rs`).

use super::state::Job;
use super::{Core, Store};
use crate::agenda::{Point, Ranking, Watch};
use crate::delta::IndexQueue;
use crate::error::{Result, SYNC, StorageError};
use crate::manifest::directory::{INDEXES_DIR, index_files};
use crossbeam::channel::{Receiver, Sender};
use parking_lot::Mutex;
use proto::{ColumnId, IndexKey, IndexList, IndexSize, KeyMakers, ReplicaId, ScanTally};
use segment::{Indexer, Segment, SortedIndex, build_index, index_file_name, needs_index, segment_of_index};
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
    pub(super) queue: Arc<IndexQueue>,
    wake: Sender<()>,
    pub(super) woken: Receiver<()>,
}

#[derive(Default)]
struct Wanted {
    /// That of the last list. `None` until a complete one has arrived.
    version: Option<(u64, u64)>,
    indexers: HashMap<ReplicaId, Arc<[Arc<Indexer>]>>,
    orders: HashMap<ReplicaId, Arc<[ColumnId]>>,
}

#[derive(Default)]
struct Progress {
    /// The files of an earlier process have been opened or removed.
    is_swept: bool,
    /// All files, which outlive their segments until the next round.
    files: HashMap<ReplicaId, Vec<Arc<SortedIndex>>>,
    /// The chunks that lack a file, by the number of the newest such segment.
    lacking: Ranking<u64>,
    /// When to try again the files that could not be built.
    failed: HashMap<ReplicaId, HashMap<PathBuf, Duration>>,
}

/// An index that a segment lacks, and the path of its file.
type Missing = (Arc<Segment>, Arc<Indexer>, PathBuf);

impl Indexing {
    pub(super) fn new() -> Indexing {
        let (wake, woken) = crossbeam::channel::bounded(1);
        let (queue, (wanted, outdated, progress)) = (Arc::new(IndexQueue::new(wake.clone())), Default::default());
        Indexing { wanted, outdated, progress, queue, wake, woken }
    }

    pub(super) fn wake(&self) {
        self.wake.try_send(()).ok();
    }

    /// The indexes that the chunk is to have.
    pub(super) fn indexers_of(&self, id: ReplicaId) -> Option<Arc<[Arc<Indexer>]>> {
        self.wanted.lock().indexers.get(&id).cloned()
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
    pub fn set_indexes(&self, list: IndexList, makers: KeyMakers<'_>) {
        let indexers = |keys: Vec<IndexKey>| {
            let each = BTreeSet::from_iter(keys).into_iter().filter_map(|key| Indexer::new(key, makers));
            each.map(Arc::new).collect::<Vec<_>>()
        };
        let tables = list.tables.into_iter().map(|(keys, replicas)| (indexers(keys), replicas)).collect();
        let indexing = &self.core.indexing;
        let mut wanted = indexing.wanted.lock();
        if wanted.version.map_or(list.is_partial, |known| list.version < known) {
            return;
        }
        wanted.version = Some(list.version);
        let changed = update(&mut wanted.indexers, tables, list.is_partial);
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

    /// The indexes that the chunk is to have, as far as this build can compute them.
    pub fn index_keys(&self, chunk: ReplicaId) -> Vec<IndexKey> {
        let indexers = self.core.indexing.indexers_of(chunk).unwrap_or_default();
        indexers.iter().map(|indexer| indexer.key.clone()).collect()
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
        sizes.into_iter().map(|((replica, key), bytes)| IndexSize { replica, key, bytes, scans: 0 }).collect()
    }
}

impl Core {
    pub(super) fn index_due(&self) -> Result<usize> {
        let mut progress = self.indexing.progress.lock();
        let Some(watch) = self.attach_changed(&mut progress)? else { return Ok(0) };
        let index_blocks = || self.indexing.queue.build(&self.intakes, || self.check().is_ok());
        index_blocks();
        let (mut tried, mut built) = (0, 0);
        while let Some(id) = progress.lacking.last() {
            if tried == ROUND_FILES_MAX {
                self.indexing.wake();
                break;
            }
            for missing in self.attach_indexes(&mut progress, id, &watch).into_iter().take(ROUND_FILES_MAX - tried) {
                tried += 1;
                built += usize::from(self.add_index(&mut progress, id, missing));
                index_blocks();
            }
        }
        Ok(built)
    }

    /// Removes every index file whose segment the store no longer has, and waits until that is durable.
    pub(super) fn purge_indexes(&self) -> Result<()> {
        let mut progress = self.indexing.progress.lock();
        let has_list = self.attach_changed(&mut progress)?.is_some();
        let files = index_files(self.vfs.as_ref(), &self.dir)?;
        let used = progress.files.values().flatten().map(|index| index.path()).collect::<HashSet<_>>();
        // Without a list, no file has been opened. The name tells its segment, and those that remain will be wanted again.
        let is_listed = |path: &Path| {
            let has = |(id, number): (ReplicaId, u64)| self.indexable(id).iter().any(|it| it.record.number == number);
            !has_list && segment_of_index(path).is_some_and(has)
        };
        for path in files.iter().filter(|path| !used.contains(path.as_path()) && !is_listed(path)) {
            self.vfs.remove(path).map_err(StorageError::io("remove", path))?;
        }
        let dir = self.dir.join(INDEXES_DIR);
        match self.vfs.exists(&dir).map_err(StorageError::io("look for", &dir))? {
            true => self.vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir)),
            false => Ok(()),
        }
    }

    /// Follows the chunks and the list that have changed. `None` if no list has arrived yet.
    fn attach_changed(&self, progress: &mut Progress) -> Result<Option<Watch>> {
        if self.indexing.wanted.lock().version.is_none() {
            return Ok(None);
        }
        // An edit of the manifest has reached the chunks when its lock is released.
        drop(self.durable.lock());
        let watch = self.watch(&self.state.lock());
        let mut agenda = self.state.lock().chunks.take_agenda(Job::Indexing, &watch);
        agenda.append(&mut self.indexing.outdated.lock());
        for id in agenda {
            self.attach_indexes(progress, id, &watch);
        }
        if !progress.is_swept {
            let used = progress.files.values().flatten().map(|index| index.path()).collect::<HashSet<_>>();
            let files = index_files(self.vfs.as_ref(), &self.dir)?;
            files.iter().filter(|path| !used.contains(path.as_path())).for_each(|path| self.remove_later(path));
            progress.is_swept = true;
        }
        Ok(Some(watch))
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
        let indexers = match is_dropped {
            true => self.indexing.wanted.lock().indexers.remove(&id),
            false => self.indexing.indexers_of(id),
        };
        let (indexers, mut used, mut missing) = (indexers.unwrap_or_default(), Vec::new(), Vec::<Missing>::new());
        let mut failed = progress.failed.remove(&id).unwrap_or_default();
        failed.retain(|_, retry| !watch.has_reached(Point::Time(*retry)));
        for segment in self.indexable(id).iter() {
            let (had, mut kept) = (segment.indexes.lock().clone(), Vec::new());
            for indexer in indexers.iter().filter(|indexer| needs_index(&segment.record, &indexer.key)) {
                match had.iter().find(|index| *index.key() == indexer.key) {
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
                let path = self.dir.join(INDEXES_DIR).join(index_file_name(id, &segment.record, indexer));
                match (!progress.is_swept).then(|| self.open_index(id, segment, indexer, &path)) {
                    Some(Ok(index)) => kept.push(index),
                    _ if failed.contains_key(&path) => {}
                    _ => missing.push((Arc::clone(segment), Arc::clone(indexer), path)),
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
    fn add_index(&self, progress: &mut Progress, id: ReplicaId, (segment, indexer, path): Missing) -> bool {
        match self.write_index(&segment, &indexer, &path).and_then(|()| self.open_index(id, &segment, &indexer, &path))
        {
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
        let indexers = self.indexing.indexers_of(id);
        let wanted_count = indexers.map(|all| all.iter().filter(|it| needs_index(&segment.record, &it.key)).count());
        let is_complete = wanted_count == Some(segment.indexes.lock().len());
        if is_complete && segment.record.place.is_local() && self.cache.should_preload(&segment.record) {
            // The reader that needs a damaged page reports it.
            segment.open(self.vfs.as_ref(), &self.cache, &ScanTally::default()).and_then(|open| open.preload()).ok();
        }
    }

    fn open_index(&self, id: ReplicaId, segment: &Segment, indexer: &Indexer, path: &Path) -> Result<Arc<SortedIndex>> {
        let outdated = Arc::clone(&self.indexing.outdated);
        let on_damage = Box::new(move || outdated.lock().extend([id]));
        SortedIndex::open(&self.vfs, path, &segment.record, indexer, on_damage).map(Arc::new)
    }

    fn write_index(&self, segment: &Segment, indexer: &Indexer, path: &Path) -> Result<()> {
        self.check()?;
        let (vfs, dir, new) = (self.vfs.as_ref(), self.dir.join(INDEXES_DIR), path.with_file_name(NEW_FILE));
        // Old segments must not push those that queries use out of `files`.
        let open = Arc::new(segment.open_uncached(vfs)?);
        if !vfs.exists(&dir).unwrap_or(false) {
            vfs.create_dir(&dir).map_err(StorageError::io("create", &dir))?;
        }
        build_index(&open, indexer, vfs, &new, &|| self.check())?;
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
