//! Reads an index through the page cache. Whatever gives `None` here could not read the file, and has marked it as damaged.

use super::bloom::{BLOCK_BYTES, PAGE_BLOCKS, block_of, contains};
use super::file::{Filter, Medium, SortedIndex};
use super::frames::{CRC_BYTES, HEADER_BYTES, Place, read_frame};
use super::key::{Class, EncodedList};
use super::node::{Entry, Node};
use crate::page_cache::{CachedPage, SegmentPages};
use arrow::array::{AsArray, UInt8Array};
use arrow::buffer::ScalarBuffer;
use arrow::datatypes::UInt8Type;
use proto::{KeyList, Scalar, ScalarRef, ScanTally};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use vfs::VfsFile;
use xxhash_rust::xxh3::xxh3_64;

/// With fewer rows for each key of a list, it is cheaper to read the rows than to ask the filter.
const ROWS_PER_KEY_MIN: usize = 4;
const FILTERED_KEYS_MIN: usize = 16;

pub(super) struct Reader<'a> {
    index: &'a SortedIndex,
    tally: &'a ScanTally,
    file: Option<Arc<dyn VfsFile>>,
    /// The last node of each level, with its offset. Keys that ascend mostly need the same ones.
    path: Vec<Option<(u64, Node)>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(index: &'a SortedIndex, tally: &'a ScanTally) -> Reader<'a> {
        Reader { index, tally, file: None, path: vec![None; index.footer.height + 1] }
    }

    /// The ordinals of the keys from `start` up to just before `end`.
    pub(super) fn ordinals(&mut self, start: &[u8], end: &[u8]) -> Option<Range<u64>> {
        let first = self.count_before(start)?;
        Some(first..self.count_before(end)?.max(first))
    }

    fn count_before(&mut self, key: &[u8]) -> Option<u64> {
        let index = self.index;
        let (Some(mut place), mut before) = (index.footer.root, 0) else { return Some(0) };
        for level in (0..=index.footer.height).rev() {
            let node = self.node(level, place)?;
            let at = node.count_before(key);
            // Only the root can end before the key.
            if at == node.entries_count() {
                return Some(index.footer.ordinals_count);
            }
            let entry = node.entry(at);
            before += entry.first;
            if level > 0 {
                place = entry.child();
            }
        }
        Some(before)
    }

    /// Visits the rows with these ordinals in runs, each with its leaf and its entry there, as long as `visit` returns `true`.
    pub(super) fn visit(
        &mut self,
        ordinals: Range<u64>,
        mut visit: impl FnMut(&Node, &Entry<'_>, Range<u32>) -> bool,
    ) -> Option<()> {
        let mut next = ordinals.start;
        while next < ordinals.end {
            let (leaf, first) = self.leaf_with(next)?;
            for at in leaf.entry_with(next - first)..leaf.entries_count() {
                let entry = leaf.entry(at);
                let mut end = first + entry.first;
                for run in entry.runs() {
                    end += u64::from(run.end - run.start);
                    if end > next {
                        let (start, count) = (run.end - (end - next) as u32, end.min(ordinals.end) - next);
                        next += count;
                        if !visit(&leaf, &entry, start..start + count as u32) || next == ordinals.end {
                            return Some(());
                        }
                    }
                }
            }
        }
        Some(())
    }

    /// Also returns the leaf's first ordinal.
    fn leaf_with(&mut self, ordinal: u64) -> Option<(Node, u64)> {
        let index = self.index;
        assert!(ordinal < index.footer.ordinals_count, "ordinals come from the same index");
        let (mut place, mut first) = (index.footer.root?, 0);
        for level in (1..=index.footer.height).rev() {
            let node = self.node(level, place)?;
            let entry = node.entry(node.entry_with(ordinal - first));
            (place, first) = (entry.child(), first + entry.first);
        }
        Some((self.node(0, place)?.clone(), first))
    }

    fn node(&mut self, level: usize, place: Place) -> Option<&Node> {
        if self.path[level].as_ref().is_none_or(|(offset, _)| *offset != place.offset) {
            self.path[level] = Some((place.offset, Node(self.frame(place)?)));
        }
        self.path[level].as_ref().map(|(_, node)| node)
    }

    fn frame(&mut self, place: Place) -> Option<ScalarBuffer<u8>> {
        let index = self.index;
        let own = match &index.medium {
            Medium::File(own) => own,
            Medium::Memory(all) => {
                return Some(all.slice(place.offset as usize + HEADER_BYTES, place.length - HEADER_BYTES - CRC_BYTES));
            }
        };
        let cache = own.cached.get();
        if let Some(CachedPage::Decoded(bytes)) = cache.and_then(|cache| cache.get(place.offset as i64)) {
            return Some(bytes.as_primitive::<UInt8Type>().values().clone());
        }
        if self.file.is_none() {
            self.file = own.vfs.open(&own.path).ok();
        }
        let read = |file: &Arc<dyn VfsFile>| read_frame(file.as_ref(), &own.path, index.footer.seed, place).ok();
        let Some(bytes) = self.file.as_ref().and_then(read) else {
            own.is_damaged.store(true, Ordering::Relaxed);
            (own.on_damage)();
            return None;
        };
        self.tally.bytes_read.add(place.length);
        if let Some(cache) = cache {
            cache.offer(place.offset as i64, CachedPage::Decoded(Arc::new(UInt8Array::new(bytes.clone(), None))));
        }
        Some(bytes)
    }
}

impl Filter {
    fn pages_count(&self) -> usize {
        self.blocks_count.div_ceil(PAGE_BLOCKS)
    }

    fn page(&self, number: usize) -> Place {
        let length_of = |blocks_count: usize| HEADER_BYTES + blocks_count * BLOCK_BYTES + CRC_BYTES;
        let length = length_of(PAGE_BLOCKS.min(self.blocks_count - number * PAGE_BLOCKS));
        Place { offset: self.offset + (number * length_of(PAGE_BLOCKS)) as u64, length }
    }
}

impl SortedIndex {
    /// The keys that the filter does not rule out. `None` if that is all of them, or if it was not asked.
    pub(super) fn present_keys(&self, keys: &KeyList, tally: &ScanTally) -> Option<KeyList> {
        let filter = self.footer.filter.as_ref().filter(|_| !keys.is_empty())?;
        let class = Class::of(keys.get(0));
        (class != Class::Float && self.footer.compares_with(&[(0, class)])).then_some(())?;
        let all = EncodedList::of(keys);
        let start = all.0.partition_point(|key| *key < filter.first_key);
        let inside = start..all.0.partition_point(|key| *key <= filter.last_key);
        (inside.len() <= FILTERED_KEYS_MIN.max(self.footer.rows_count as usize / ROWS_PER_KEY_MIN)).then_some(())?;
        let (mut reader, mut pages) = (Reader::new(self, tally), vec![None; filter.pages_count()]);
        let mut present = Vec::new();
        for at in inside {
            let hash = xxh3_64(&all.0[at]);
            let block = block_of(hash, filter.blocks_count);
            let page: &mut Option<ScalarBuffer<u8>> = &mut pages[block / PAGE_BLOCKS];
            if page.is_none() {
                *page = reader.frame(filter.page(block / PAGE_BLOCKS));
            }
            if contains(&page.as_deref()?.as_chunks::<BLOCK_BYTES>().0[block % PAGE_BLOCKS], hash) {
                present.push(at);
            }
        }
        (present.len() < keys.len()).then_some(())?;
        let scalar = |at: usize| match (keys.as_texts(), keys.get(at)) {
            (Some(texts), _) => Scalar::Text(texts.value(at).to_owned()),
            (None, ScalarRef::Int(value)) => Scalar::Int(value),
            (None, ScalarRef::Float(value)) => Scalar::Float(value),
            (None, ScalarRef::Bytes(bytes)) => Scalar::Bytes(bytes.to_vec()),
        };
        Some(present.into_iter().map(scalar).collect())
    }

    /// Caches the filter and then the tree from its root down, while there is room to spare.
    pub(crate) fn preload(&self, cache: &SegmentPages, tally: &ScanTally) {
        self.share_cache(cache);
        let mut reader = Reader::new(self, tally);
        for page in
            self.footer.filter.iter().flat_map(|filter| (0..filter.pages_count()).map(move |at| filter.page(at)))
        {
            if !cache.has_spare_room() || reader.frame(page).is_none() {
                return;
            }
        }
        let mut places = Vec::from_iter(self.footer.root);
        for level in (0..=self.footer.height).rev() {
            for place in std::mem::take(&mut places) {
                let Some(node) = cache.has_spare_room().then(|| reader.frame(place)).flatten().map(Node) else {
                    return;
                };
                if level > 0 {
                    places.extend((0..node.entries_count()).map(|at| node.entry(at).child()));
                }
            }
        }
    }
}
