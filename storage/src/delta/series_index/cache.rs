//! The memory of the index of series. The least recently used entry is evicted first.

use lru::LruCache;
use parking_lot::Mutex;
use segment::SegmentRecord;
use std::any::{Any, TypeId};
use std::sync::Arc;

/// The memory of an entry beside its name and its value's buffers, roughly.
const ENTRY_BYTES: usize = 1024;

/// What an entry describes.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Subject {
    Chunk,
    /// With its checksum, because a chunk that is copied here again may reuse numbers.
    Segment(u64, u32),
    /// A dictionary or a block by its address, which the entry must keep from being reused.
    Address(usize),
}

impl Subject {
    pub(super) fn segment(record: &SegmentRecord) -> Subject {
        Subject::Segment(record.number, record.tail_crc)
    }
}

type Key = (TypeId, Arc<str>, Subject);
type Value = Arc<dyn Any + Send + Sync>;

pub struct SeriesCache {
    pub(super) bytes_max: usize,
    state: Mutex<State>,
}

struct State {
    /// Each with its bytes.
    entries: LruCache<Key, (Value, usize)>,
    bytes: usize,
}

impl SeriesCache {
    pub fn new(bytes_max: usize) -> Arc<SeriesCache> {
        Arc::new(SeriesCache { bytes_max, state: Mutex::new(State { entries: LruCache::unbounded(), bytes: 0 }) })
    }

    pub(super) fn get<T: Any + Send + Sync>(&self, name: &Arc<str>, subject: Subject) -> Option<Arc<T>> {
        let key = (TypeId::of::<T>(), Arc::clone(name), subject);
        let value = Arc::clone(&self.state.lock().entries.get(&key)?.0);
        value.downcast().ok()
    }

    /// A value that would push out most others is not kept.
    pub(super) fn put<T: Any + Send + Sync>(&self, name: &Arc<str>, subject: Subject, value: &Arc<T>, bytes: usize) {
        let (key, bytes) = ((TypeId::of::<T>(), Arc::clone(name), subject), ENTRY_BYTES + name.len() + bytes);
        let mut state = self.state.lock();
        if let Some((_, freed)) = state.entries.pop(&key) {
            state.bytes -= freed;
        }
        if bytes <= self.bytes_max / 2 {
            state.entries.put(key, (Arc::clone(value) as Value, bytes));
            state.bytes += bytes;
        }
        while state.bytes > self.bytes_max {
            let (_, (_, freed)) = state.entries.pop_lru().expect("only entries take memory");
            state.bytes -= freed;
        }
    }
}
