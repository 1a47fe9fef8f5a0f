//! Pieces of objects on the node's disk, each in a file that is never synced. They outlive the process.
//!
//! The least recently used piece is evicted first. Pieces with metadata are spared while they take less than half of the cache.

use lru::LruCache;
use parking_lot::Mutex;
use proto::metrics::METRICS;
use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::Vfs;

/// A file takes whole blocks of the disk.
const BLOCK_BYTES: u64 = 4 << 10;
/// The cache shrinks instead of growing when less than this, and less than a twentieth of the disk, is free.
const FREE_BYTES_MIN: u64 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Piece {
    /// The hash of the object's key.
    pub object: u128,
    /// Counted from the object's end, so that piece 0 has a segment's tail and usually its directory of series.
    pub number: u64,
}

pub(crate) struct Cache {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    bytes_max: u64,
    /// The pieces of rows, and those of metadata. Nobody holds this lock while waiting for the disk.
    queues: Mutex<[Queue; 2]>,
    /// Held while files are created or removed.
    writing: Mutex<()>,
}

struct Queue {
    sizes: LruCache<Piece, u64>,
    bytes: u64,
}

impl Cache {
    /// `bytes_max` defaults to a tenth of the disk, shared among so many caches.
    pub fn open(vfs: Arc<dyn Vfs>, dir: &Path, bytes_max: Option<u64>, caches_count: u64) -> io::Result<Cache> {
        vfs.create_dir(dir)?;
        let bytes_max = bytes_max.map_or_else(|| vfs.space(dir).map(|(total, _)| total / 10), Ok)? / caches_count;
        let queues = Mutex::new([(); 2].map(|()| Queue { sizes: LruCache::unbounded(), bytes: 0 }));
        let cache = Cache { vfs, dir: dir.to_owned(), bytes_max, queues, writing: Mutex::default() };
        for piece in cache.vfs.list(dir)?.iter().filter_map(|name| piece_named(name)) {
            if let Ok(bytes) = cache.vfs.open(&cache.path(piece)).and_then(|file| file.len()) {
                cache.list(piece, bytes, false);
            }
        }
        cache.shrink_to(bytes_max);
        Ok(cache)
    }

    pub fn bytes(&self) -> u64 {
        self.queues.lock().iter().map(|queue| queue.bytes).sum()
    }

    pub fn contains(&self, piece: Piece) -> bool {
        self.queues.lock().iter().any(|queue| queue.sizes.contains(&piece))
    }

    /// As `contains`, but it counts as a use.
    pub fn touch(&self, piece: Piece) -> bool {
        self.queues.lock().iter_mut().any(|queue| queue.sizes.get(&piece).is_some())
    }

    /// Whether it has filled `buf`.
    pub fn read(&self, piece: Piece, offset: u64, buf: &mut [u8]) -> bool {
        if !self.touch(piece) {
            return false;
        }
        let read = self.vfs.open(&self.path(piece)).and_then(|file| file.read_at(offset, buf));
        read.inspect_err(|_| self.discard(piece)).is_ok()
    }

    /// Does nothing if there is no room, or the disk fails.
    pub fn insert(&self, piece: Piece, bytes: &[u8], is_metadata: bool) {
        let (_writing, length) = (self.writing.lock(), bytes.len() as u64);
        self.remove(piece);
        let affordable =
            |(total, free): (u64, u64)| (self.bytes() + free).saturating_sub(FREE_BYTES_MIN.min(total / 20));
        let bytes_max = self.vfs.space(&self.dir).map_or(u64::MAX, affordable).min(self.bytes_max);
        let others_max = bytes_max.checked_sub(length.next_multiple_of(BLOCK_BYTES));
        self.shrink_to(others_max.unwrap_or(bytes_max));
        if others_max.is_some() {
            match self.vfs.create(&self.path(piece)).and_then(|file| file.append(&[bytes])) {
                Ok(()) => self.list(piece, length, is_metadata),
                Err(error) => {
                    tracing::debug!(%error, "cannot write to the cache of tiered chunks");
                    self.remove(piece);
                    // Somebody may have removed the folder to free its space.
                    self.vfs.create_dir(&self.dir).ok();
                }
            }
        }
    }

    pub fn discard(&self, piece: Piece) {
        let _writing = self.writing.lock();
        self.remove(piece);
    }

    /// Discards the pieces of all other objects.
    pub fn retain(&self, objects: &HashSet<u128>) {
        let mut others = Vec::new();
        for queue in self.queues.lock().iter() {
            others.extend(queue.sizes.iter().map(|(piece, _)| *piece).filter(|piece| !objects.contains(&piece.object)));
        }
        others.into_iter().for_each(|piece| self.discard(piece));
    }

    fn list(&self, piece: Piece, length: u64, is_metadata: bool) {
        let (mut queues, bytes) = (self.queues.lock(), length.next_multiple_of(BLOCK_BYTES));
        let queue = &mut queues[usize::from(is_metadata || piece.number == 0)];
        queue.sizes.put(piece, bytes);
        queue.bytes += bytes;
        METRICS.tier_cache_bytes.add(bytes as i64);
    }

    fn remove(&self, piece: Piece) {
        for queue in self.queues.lock().iter_mut() {
            let bytes = queue.sizes.pop(&piece).unwrap_or(0);
            queue.bytes -= bytes;
            METRICS.tier_cache_bytes.add(-(bytes as i64));
        }
        self.vfs.remove(&self.path(piece)).ok();
    }

    fn shrink_to(&self, bytes_max: u64) {
        while self.bytes() > bytes_max {
            let queues = self.queues.lock();
            let longer = &queues[usize::from(queues[1].bytes > queues[0].bytes)];
            let oldest = *longer.sizes.peek_lru().expect("a queue with bytes has a piece").0;
            drop(queues);
            self.remove(oldest);
        }
    }

    fn path(&self, piece: Piece) -> PathBuf {
        self.dir.join(format!("{:032x}-{}", piece.object, piece.number))
    }
}

pub(crate) fn object_hash(key: &str) -> u128 {
    xxhash_rust::xxh3::xxh3_128(key.as_bytes())
}

fn piece_named(name: &str) -> Option<Piece> {
    let (object, number) = name.split_once('-')?;
    Some(Piece { object: u128::from_str_radix(object, 16).ok()?, number: number.parse().ok()? })
}
