//! The keys under which the index of series is kept in the store's cache.

use segment::{SegmentCache, SegmentRecord};
use std::any::Any;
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

pub struct SeriesCache {
    /// No entry should be larger.
    pub(super) bytes_max: usize,
    cache: SegmentCache,
}

impl SeriesCache {
    pub fn new(cache: SegmentCache) -> Arc<SeriesCache> {
        Arc::new(SeriesCache { bytes_max: cache.value_bytes_max(), cache })
    }

    pub(super) fn get<T: Any + Send + Sync>(&self, name: &Arc<str>, subject: Subject) -> Option<Arc<T>> {
        self.cache.get(&(Arc::clone(name), subject))
    }

    /// A value that would push out most others is not kept.
    pub(super) fn put<T: Any + Send + Sync>(&self, name: &Arc<str>, subject: Subject, value: &Arc<T>, bytes: usize) {
        self.cache.put((Arc::clone(name), subject), Arc::clone(value), ENTRY_BYTES + name.len() + bytes);
    }
}
