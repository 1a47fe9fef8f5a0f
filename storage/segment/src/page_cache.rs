//! Pages that queries have read lately, verified and decompressed. Segments never change, so an entry is never out of date.
//!
//! Eviction is by CLOCK. A full cache admits only a few of the pages that it is offered, so a scan of more than fits leaves most
//! of it in place (bimodal insertion: Qureshi and others, "Adaptive insertion policies for high performance caching").

use crate::encodings::page::Kind;
use crate::pages::CompactPage;
use arrow::array::ArrayRef;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// A full cache admits one in so many pages. A prime does not favour one column of a scan.
const OFFERS_PER_ADMISSION: u64 = 7;
/// The memory of an entry beside its page, roughly.
const ENTRY_BYTES: usize = 256;
/// No page may take more than one part in so many of the cache.
const PAGES_MIN: usize = 4;

#[derive(Clone)]
pub(crate) enum CachedPage {
    /// Only decompressed. Its next reader replaces it by one of the other forms.
    ReadOnce(Kind, Arc<Vec<u8>>),
    /// Bit-packed values, which are quickly decoded and take a fraction of the memory.
    Encoded(Kind, Arc<Vec<u8>>),
    Compact(Arc<CompactPage>),
    Decoded(ArrayRef),
}

/// The number of an open segment, and the offset of a page in its file.
type Key = (u64, i64);

pub(crate) struct PageCache {
    bytes_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    entries: BTreeMap<Key, Entry>,
    bytes: usize,
    hand: Key,
    offers_count: u64,
    segments_count: u64,
}

struct Entry {
    page: CachedPage,
    bytes: usize,
    is_used: bool,
}

/// The part of the cache that belongs to one open segment. Dropping it frees the pages.
pub(crate) struct SegmentPages {
    cache: Arc<PageCache>,
    segment: u64,
}

impl PageCache {
    pub(crate) fn new(bytes_max: usize) -> Arc<PageCache> {
        Arc::new(PageCache { bytes_max, state: Mutex::default() })
    }

    /// Whether it could keep so many bytes, and has room for pages that nobody has asked for yet.
    pub(crate) fn may_preload(&self, bytes: u64) -> bool {
        bytes <= self.bytes_max as u64 && self.state.lock().bytes < self.bytes_max - self.bytes_max / PAGES_MIN
    }

    pub(crate) fn for_segment(self: &Arc<Self>) -> SegmentPages {
        let mut state = self.state.lock();
        state.segments_count += 1;
        SegmentPages { cache: Arc::clone(self), segment: state.segments_count }
    }
}

impl SegmentPages {
    /// A part of the same cache, for an index of the segment.
    pub(crate) fn for_another_file(&self) -> SegmentPages {
        self.cache.for_segment()
    }

    pub(crate) fn has_spare_room(&self) -> bool {
        self.cache.may_preload(0)
    }

    pub(crate) fn get(&self, offset: i64) -> Option<CachedPage> {
        let mut state = self.cache.state.lock();
        let entry = state.entries.get_mut(&(self.segment, offset))?;
        entry.is_used = true;
        Some(entry.page.clone())
    }

    pub(crate) fn offer(&self, offset: i64, page: CachedPage) {
        let bytes = ENTRY_BYTES
            + match &page {
                CachedPage::ReadOnce(_, bytes) | CachedPage::Encoded(_, bytes) => bytes.capacity(),
                CachedPage::Compact(page) => page.bytes(),
                CachedPage::Decoded(values) => values.get_buffer_memory_size(),
            };
        let (key, bytes_max, mut state) = ((self.segment, offset), self.cache.bytes_max, self.cache.state.lock());
        state.offers_count += 1;
        let is_admitted = match state.entries.get(&key) {
            Some(known) => matches!(known.page, CachedPage::ReadOnce(..)),
            None => state.bytes + bytes <= bytes_max || state.offers_count.is_multiple_of(OFFERS_PER_ADMISSION),
        };
        if !is_admitted || bytes > bytes_max / PAGES_MIN {
            return;
        }
        let replaced = state.entries.remove(&key);
        state.bytes -= replaced.as_ref().map_or(0, |entry| entry.bytes);
        while state.bytes + bytes > bytes_max {
            state.advance_hand();
        }
        state.bytes += bytes;
        state.entries.insert(key, Entry { page, bytes, is_used: replaced.is_some() });
    }
}

impl State {
    /// Evicts the next page, unless it was used since the hand last passed it.
    fn advance_hand(&mut self) {
        let Some((key, entry)) = self.entries.range_mut((Excluded(self.hand), Unbounded)).next() else {
            self.hand = Key::default();
            return;
        };
        self.hand = *key;
        if !std::mem::take(&mut entry.is_used) {
            self.bytes -= entry.bytes;
            self.entries.remove(&self.hand);
        }
    }
}

impl Drop for SegmentPages {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        let own = state.entries.extract_if((self.segment, i64::MIN)..=(self.segment, i64::MAX), |_, _| true);
        let bytes = own.map(|(_, entry)| entry.bytes).sum::<usize>();
        state.bytes -= bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads so many pages of 1,000 bytes, and counts those that were cached.
    fn hits(pages: &SegmentPages, count: i64) -> usize {
        let page = CachedPage::Encoded(Kind::Dictionary { values: 0 }, Arc::new(vec![0; 1000 - ENTRY_BYTES]));
        let misses = (0..count).filter(|offset| pages.get(*offset).is_none());
        count as usize - misses.inspect(|offset| pages.offer(*offset, page.clone())).count()
    }

    #[test]
    fn the_cache_is_bounded_outlasts_a_large_scan_and_follows_the_queries() {
        let cache = PageCache::new(100_000);
        let (large, small) = (cache.for_segment(), cache.for_segment());
        assert_eq!(hits(&large, 200), 0);
        assert!((70..=100).contains(&hits(&large, 200)));
        assert_eq!(hits(&small, 30), 0, "segments share no pages");
        assert!((0..100).any(|_| hits(&small, 30) == 30));
        assert_eq!(cache.state.lock().bytes, 100_000);
        drop(large);
        assert_eq!(cache.state.lock().bytes, 30_000);
    }
}
