//! What queries have read of segments lately: pages that are verified and decompressed, and the open segments themselves with their
//! footers, directories and dictionaries. Segments never change, so an entry is never out of date. It also keeps the values that readers
//! derive from rows, such as indexes of series, under keys of their own.
//!
//! Eviction is by CLOCK. A full cache admits only a few of the pages that it is offered, so a scan of more than fits leaves most
//! of it in place (bimodal insertion: Qureshi and others, "Adaptive insertion policies for high performance caching").
//!
//! A full cache first tries to borrow idle memory from the process, which takes it back through `Borrower`.
//!
//! To evict a segment is to close it, which frees its pages. That takes the cache's lock, so it waits until the lock is released.

use crate::Segment;
use crate::encodings::page::Kind;
use crate::pages::CompactPage;
use arrow::array::ArrayRef;
use arrow::buffer::NullBuffer;
use parking_lot::{Mutex, MutexGuard};
use proto::budget::Borrower;
use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

/// A full cache admits one in so many pages. A prime does not favour one column of a scan.
const OFFERS_PER_ADMISSION: u64 = 7;
/// The memory of an entry beside its page, roughly.
const ENTRY_BYTES: usize = 256;
/// No page may take more than one part in so many of the cache.
const PAGES_MIN: usize = 4;
/// So much is borrowed at once.
const LOAN_BYTES: usize = 4 << 20;
/// Asking for a loan measures the process, so after a refusal the cache waits for so many offers.
const OFFERS_PER_REFUSAL: u64 = 256;
/// How often the hand passes an open segment or a derived value that nobody uses. They cost more to make than a page.
const COSTLY_CHANCES: u8 = 3;
/// In place of the offset of a page: the open segment itself.
const SEGMENT: i64 = -1;
/// In place of the number of a segment: a derived value. The offset is then a hash of its key.
const DERIVED: u64 = u64::MAX;

#[derive(Clone)]
pub(crate) enum CachedPage {
    /// Only decompressed. Its next reader replaces it by one of the other forms.
    ReadOnce(Kind, Arc<Vec<u8>>),
    /// Bit-packed values, which are quickly decoded and take a fraction of the memory.
    Encoded(Kind, Arc<Vec<u8>>),
    Compact(Arc<CompactPage>),
    Decoded(ArrayRef),
    /// Mostly NULLs: the values without gaps, and the rows that have one.
    Sparse(ArrayRef, NullBuffer),
}

/// The number of an open segment, and the offset of a page in its file.
type Key = (u64, i64);

pub(crate) struct PageCache {
    files_max: usize,
    /// Its own size, and the most that loans can make of it.
    sizes: RangeInclusive<usize>,
    /// As `proto::budget::borrow`.
    borrow: fn(usize) -> bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    entries: BTreeMap<Key, Entry>,
    bytes: usize,
    /// With what is borrowed.
    bytes_max: usize,
    hand: Key,
    offers_count: u64,
    /// It asks for no loan until there have been so many offers.
    next_loan_offers_count: u64,
    segments_count: u64,
    /// The numbers of the segments that have an entry. The first was opened first.
    open: BTreeSet<u64>,
    /// Evicted segments and derived values, which `close_evicted` takes.
    evicted: Vec<Content>,
}

struct Entry {
    content: Content,
    bytes: usize,
    /// How often the hand may still pass it.
    chances: u8,
}

enum Content {
    Page(CachedPage),
    Segment(Weak<Segment>),
    /// A pair of the key and the value.
    Derived(Box<dyn Any + Send>),
}

/// The part of the cache that belongs to one open segment. Dropping it frees the pages.
pub(crate) struct SegmentPages {
    cache: Arc<PageCache>,
    segment: u64,
}

impl PageCache {
    pub(crate) fn new(files_max: usize, sizes: RangeInclusive<usize>, borrow: fn(usize) -> bool) -> Arc<PageCache> {
        let state = Mutex::new(State { bytes_max: *sizes.start(), ..State::default() });
        Arc::new(PageCache { files_max, sizes, borrow, state })
    }

    /// Whether it could keep so many bytes, and has room for pages that nobody has asked for yet.
    pub(crate) fn may_preload(&self, bytes: u64) -> bool {
        let state = self.state.lock();
        bytes <= state.bytes_max as u64 && state.bytes < state.bytes_max - state.bytes_max / PAGES_MIN
    }

    pub(crate) fn for_segment(self: &Arc<Self>) -> SegmentPages {
        let mut state = self.state.lock();
        state.segments_count += 1;
        SegmentPages { cache: Arc::clone(self), segment: state.segments_count }
    }

    pub(crate) fn derived_bytes_max(&self) -> usize {
        self.sizes.start() / PAGES_MIN
    }

    pub(crate) fn get_derived<K: Hash + Eq + 'static, V: Clone + 'static>(&self, key: &K) -> Option<V> {
        let place = derived_key::<K, V>(key);
        let mut state = self.state.lock();
        let entry = state.entries.get_mut(&place)?;
        let Content::Derived(pair) = &entry.content else { return None };
        let (_, value) = pair.downcast_ref::<(K, V)>().filter(|(other, _)| other == key)?;
        entry.chances = COSTLY_CHANCES;
        Some(value.clone())
    }

    pub(crate) fn put_derived<K: Hash + Send + 'static, V: Send + 'static>(&self, key: K, value: V, bytes: usize) {
        let (place, bytes) = (derived_key::<K, V>(&key), ENTRY_BYTES + bytes);
        let is_admitted = bytes <= 2 * self.derived_bytes_max();
        let mut state = self.lock_for_offer(if is_admitted { bytes } else { 0 });
        state.remove(place);
        if is_admitted {
            let content = Content::Derived(Box::new((key, value)));
            state.insert(place, Entry { content, bytes, chances: COSTLY_CHANCES });
        }
        close_evicted(state);
    }

    /// Locks the cache for an offer of so many bytes, and borrows room for them if it has none.
    fn lock_for_offer(&self, bytes: usize) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.offers_count += 1;
        if state.bytes + bytes > state.bytes_max && state.offers_count >= state.next_loan_offers_count {
            state.next_loan_offers_count = state.offers_count + OFFERS_PER_REFUSAL;
            let loan_bytes = LOAN_BYTES.max(bytes).min(self.sizes.end().saturating_sub(state.bytes_max));
            // It asks even if it can take no more, because the process may want some back.
            if MutexGuard::unlocked(&mut state, || (self.borrow)(loan_bytes)) && loan_bytes > 0 {
                state.bytes_max = (state.bytes_max + loan_bytes).min(*self.sizes.end());
                state.next_loan_offers_count = 0;
            }
        }
        state
    }
}

impl Borrower for PageCache {
    fn give_back(&self, bytes: usize) -> usize {
        if bytes == 0 {
            return 0;
        }
        let mut state = self.state.lock();
        let before = state.bytes;
        state.bytes_max = state.bytes_max.min(before).saturating_sub(bytes).max(*self.sizes.start());
        state.make_room(0);
        let freed = before - state.bytes;
        close_evicted(state);
        freed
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

    /// Keeps the segment open until it is evicted. It is always admitted, however large its metadata is.
    pub(crate) fn keep_open(&self, segment: &Arc<Segment>, bytes: usize) {
        let mut state = self.cache.lock_for_offer(bytes);
        let content = Content::Segment(Arc::downgrade(segment));
        state.insert((self.segment, SEGMENT), Entry { content, bytes, chances: COSTLY_CHANCES });
        state.open.insert(self.segment);
        while state.open.len() > self.cache.files_max
            && let Some(oldest) = state.open.pop_first()
        {
            state.remove((oldest, SEGMENT));
        }
        close_evicted(state);
    }

    /// Notes that the open segment is used again, and that it holds so many bytes more.
    pub(crate) fn note_use(&self, more_bytes: usize) {
        let mut state = self.cache.state.lock();
        let Some(entry) = state.entries.get_mut(&(self.segment, SEGMENT)) else { return };
        entry.chances = COSTLY_CHANCES;
        entry.bytes += more_bytes;
        state.bytes += more_bytes;
    }

    pub(crate) fn get(&self, offset: i64) -> Option<CachedPage> {
        let mut state = self.cache.state.lock();
        let entry = state.entries.get_mut(&(self.segment, offset))?;
        let Content::Page(page) = &entry.content else { return None };
        entry.chances = 1;
        Some(page.clone())
    }

    pub(crate) fn offer(&self, offset: i64, page: CachedPage) {
        let bytes = ENTRY_BYTES
            + match &page {
                CachedPage::ReadOnce(_, bytes) | CachedPage::Encoded(_, bytes) => bytes.capacity(),
                CachedPage::Compact(page) => page.bytes(),
                CachedPage::Decoded(values) => values.get_buffer_memory_size(),
                CachedPage::Sparse(values, nulls) => values.get_buffer_memory_size() + nulls.buffer().capacity(),
            };
        let (key, mut state) = ((self.segment, offset), self.cache.lock_for_offer(bytes));
        let has_room = state.bytes + bytes <= state.bytes_max;
        let (is_admitted, chances) = match state.entries.get(&key) {
            Some(known) => (matches!(known.content, Content::Page(CachedPage::ReadOnce(..))), 1),
            None => (has_room || state.offers_count.is_multiple_of(OFFERS_PER_ADMISSION), 0),
        };
        if is_admitted && bytes <= state.bytes_max / PAGES_MIN {
            state.insert(key, Entry { content: Content::Page(page), bytes, chances });
            close_evicted(state);
        }
    }
}

/// Keys with equal hashes displace each other.
fn derived_key<K: Hash + 'static, V: 'static>(key: &K) -> Key {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((TypeId::of::<(K, V)>(), key));
    (DERIVED, hash as i64)
}

/// Releases the lock first. An evicted segment is open, so nobody holds its own lock for long.
fn close_evicted(mut state: MutexGuard<'_, State>) {
    let evicted = std::mem::take(&mut state.evicted);
    drop(state);
    for content in evicted {
        if let Content::Segment(segment) = content
            && let Some(segment) = segment.upgrade()
        {
            let open = segment.opened.lock().take();
            drop(open);
        }
    }
}

impl State {
    fn insert(&mut self, key: Key, entry: Entry) {
        self.remove(key);
        self.make_room(entry.bytes);
        self.bytes += entry.bytes;
        self.entries.insert(key, entry);
    }

    fn remove(&mut self, key: Key) {
        let Some(entry) = self.entries.remove(&key) else { return };
        self.bytes -= entry.bytes;
        if key.1 == SEGMENT {
            self.open.remove(&key.0);
        }
        if !matches!(entry.content, Content::Page(_)) {
            self.evicted.push(entry.content);
        }
    }

    fn make_room(&mut self, bytes: usize) {
        while self.bytes + bytes > self.bytes_max && !self.entries.is_empty() {
            self.advance_hand();
        }
    }

    /// Evicts the next entry, unless it has a chance left.
    fn advance_hand(&mut self) {
        let Some((key, entry)) = self.entries.range_mut((Excluded(self.hand), Unbounded)).next() else {
            self.hand = Key::default();
            return;
        };
        self.hand = *key;
        if entry.chances > 0 {
            entry.chances -= 1;
        } else {
            self.remove(self.hand);
        }
    }
}

impl Drop for SegmentPages {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        let own = state.entries.extract_if((self.segment, i64::MIN)..=(self.segment, i64::MAX), |_, _| true);
        let bytes = own.map(|(_, entry)| entry.bytes).sum::<usize>();
        state.bytes -= bytes;
        state.open.remove(&self.segment);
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
        let cache = PageCache::new(0, 100_000..=200_000, |_| false);
        let (large, small) = (cache.for_segment(), cache.for_segment());
        assert_eq!(hits(&large, 200), 0);
        assert!((70..=100).contains(&hits(&large, 200)));
        assert_eq!(hits(&small, 30), 0, "segments share no pages");
        assert!((0..100).any(|_| hits(&small, 30) == 30));
        assert_eq!(cache.state.lock().bytes, 100_000);
        drop(large);
        assert_eq!(cache.state.lock().bytes, 30_000);
    }

    #[test]
    fn derived_values_share_the_memory_of_pages_and_stay_while_they_are_used() {
        let cache = PageCache::new(0, 100_000..=100_000, |_| false);
        let (pages, get) = (cache.for_segment(), |key: u8| cache.get_derived::<u8, char>(&key));
        hits(&pages, 100);
        for (key, value) in [(1_u8, 'a'), (2, 'b')] {
            cache.put_derived(key, value, 20_000 - ENTRY_BYTES);
        }
        assert_eq!((get(1), get(2), cache.get_derived::<u8, bool>(&1)), (Some('a'), Some('b'), None));
        assert_eq!(cache.state.lock().entries.len(), 2 + 60);
        for _ in 0..50 {
            hits(&pages, 200);
            assert_eq!(get(1), Some('a'));
        }
        assert_eq!(get(2), None);
        cache.put_derived(1_u8, 'c', 50_000);
        assert_eq!(get(1), None, "one that is too large must not leave the former one behind");
    }

    #[test]
    fn the_cache_borrows_up_to_its_bound_and_gives_back_all_but_its_own() {
        let cache = PageCache::new(0, 100_000..=300_000, |_| true);
        let pages = cache.for_segment();
        assert_eq!([hits(&pages, 250), hits(&pages, 250)], [0, 250]);
        hits(&pages, 1000);
        assert_eq!(cache.state.lock().bytes, 300_000);
        assert_eq!([50_000, usize::MAX, 1].map(|bytes| cache.give_back(bytes)), [50_000, 150_000, 0]);
        assert_eq!(cache.state.lock().bytes, 100_000);
    }
}
