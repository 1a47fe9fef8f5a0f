//! Asks an index about pages, each for the keys that its statistics have left.
//!
//! A hash needs one line of a stripe. Once single lines have cost about as much as the stripe, it is read whole and offered to the page
//! cache. So a long key list reads a stripe once, and repeated lookups read nothing.

use super::bloom::{BLOCK_BYTES, block_of, contains};
use super::file::{CRC_BYTES, PageIndex, Stripe, line_crc};
use super::terms::Lookup;
use crate::PAGE_ROWS;
use crate::page_cache::{CachedPage, SegmentPages};
use arrow::array::{AsArray, UInt8Array};
use arrow::buffer::ScalarBuffer;
use arrow::datatypes::UInt8Type;
use foldhash::HashMap;
use proto::ScanTally;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use vfs::VfsFile;

/// With more keys for one page, a false positive is likely, so it is cheaper to read the page at once.
const PAGE_KEYS_MAX: usize = PAGE_ROWS / 4;
/// A single line costs as much as so many lines of a whole stripe.
const LINE_COST: usize = 4;

/// A page that statistics have not excluded.
pub(crate) struct Candidate {
    pub rows: Range<u32>,
    /// The positions in a key list of the keys that it may have. `None`: any.
    pub keys: Option<Range<usize>>,
}

impl PageIndex {
    /// Whoever needs a stripe that cannot be read reports that.
    pub(crate) fn preload(&self, cache: &SegmentPages, tally: &ScanTally) {
        let cache = self.cached.get_or_init(|| cache.for_another_file());
        for stripe in self.footer.stripes.iter().take_while(|_| cache.has_spare_room()) {
            let mut reader = StripeReader::new(self, stripe, Some(cache), tally);
            if reader.whole.is_none() && reader.read_whole().is_none() {
                break;
            }
        }
    }

    /// The rows of the candidates that may match. `None` if the file cannot be read.
    pub(crate) fn select(
        &self,
        candidates: &[Candidate],
        lookup: &Lookup,
        cache: Option<&SegmentPages>,
        tally: &ScanTally,
    ) -> Option<Vec<Range<u32>>> {
        let cache = cache.map(|cache| self.cached.get_or_init(|| cache.for_another_file()));
        let (mut left, mut reader) = (Vec::<Range<u32>>::new(), None::<StripeReader<'_>>);
        for Candidate { rows, keys } in candidates {
            let mut start = rows.start;
            while start < rows.end {
                let (mut end, mut may_match) = (rows.end, true);
                if let Some(stripe) = self.footer.stripes.iter().find(|stripe| stripe.rows.contains(&start)) {
                    reader.take_if(|reader| reader.stripe.rows != stripe.rows);
                    let reader = reader.get_or_insert_with(|| StripeReader::new(self, stripe, cache, tally));
                    let page = (start - stripe.rows.start) as usize / PAGE_ROWS;
                    let Some(found) = reader.may_match(page, lookup, keys.clone()) else {
                        self.note_damage();
                        return None;
                    };
                    (end, may_match) = (end.min(stripe.rows.start + ((page + 1) * PAGE_ROWS) as u32), found);
                }
                match left.last_mut() {
                    _ if !may_match => {}
                    Some(last) if last.end == start => last.end = end,
                    _ => left.push(start..end),
                }
                start = end;
            }
        }
        Some(left)
    }
}

/// Its methods give `None` if the file cannot be read.
struct StripeReader<'a> {
    index: &'a PageIndex,
    stripe: &'a Stripe,
    cache: Option<&'a SegmentPages>,
    tally: &'a ScanTally,
    line_bytes: usize,
    file: Option<Arc<dyn VfsFile>>,
    whole: Option<ScalarBuffer<u8>>,
    lines: HashMap<usize, Vec<u8>>,
}

impl<'a> StripeReader<'a> {
    fn new(index: &'a PageIndex, stripe: &'a Stripe, cache: Option<&'a SegmentPages>, tally: &'a ScanTally) -> Self {
        let whole = match cache.and_then(|cache| cache.get(stripe.offset as i64)) {
            Some(CachedPage::Decoded(bytes)) => Some(bytes.as_primitive::<UInt8Type>().values().clone()),
            _ => None,
        };
        let line_bytes = stripe.rows.len().div_ceil(PAGE_ROWS) * BLOCK_BYTES + CRC_BYTES;
        StripeReader { index, stripe, cache, tally, line_bytes, file: None, whole, lines: HashMap::default() }
    }

    fn may_match(&mut self, page: usize, lookup: &Lookup, keys: Option<Range<usize>>) -> Option<bool> {
        match lookup {
            Lookup::Any(hashes) => {
                let hashes = &hashes.0[keys.unwrap_or(0..hashes.0.len())];
                Some(hashes.len() > PAGE_KEYS_MAX || self.has(page, hashes, true)?)
            }
            Lookup::All(lists) => {
                lists.iter().try_fold(false, |found, hashes| Some(found || self.has(page, hashes, false)?))
            }
        }
    }

    /// Whether the page's filter has any of the hashes, if finding one is `decisive`, or else all of them.
    fn has(&mut self, page: usize, hashes: &[u64], decisive: bool) -> Option<bool> {
        for hash in hashes {
            let line = self.line(block_of(*hash, self.stripe.lines_count))?;
            if contains(&line.as_chunks().0[page], *hash) == decisive {
                return Some(decisive);
            }
        }
        Some(!decisive)
    }

    fn line(&mut self, number: usize) -> Option<&[u8]> {
        let stripe = self.stripe;
        if self.whole.is_none() && !self.lines.contains_key(&number) {
            if stripe.lines_read.fetch_add(1, Ordering::Relaxed) * LINE_COST < stripe.lines_count {
                let line = self.read(number..number + 1)?;
                self.lines.insert(number, line);
            } else {
                self.read_whole()?;
            }
        }
        Some(match &self.whole {
            Some(whole) => &whole[number * self.line_bytes..][..self.line_bytes],
            None => &self.lines[&number],
        })
    }

    fn read_whole(&mut self) -> Option<()> {
        self.stripe.lines_read.store(0, Ordering::Relaxed);
        let whole = UInt8Array::from(self.read(0..self.stripe.lines_count)?);
        self.whole = Some(whole.values().clone());
        if let Some(cache) = self.cache {
            cache.offer(self.stripe.offset as i64, CachedPage::Decoded(Arc::new(whole)));
        }
        Some(())
    }

    fn read(&mut self, lines: Range<usize>) -> Option<Vec<u8>> {
        if self.file.is_none() {
            self.file = self.index.vfs.open(self.index.path()).ok();
        }
        let offset_of = |line: usize| self.stripe.offset + (line * self.line_bytes) as u64;
        let mut bytes = vec![0; lines.len() * self.line_bytes];
        self.file.as_ref()?.read_at(offset_of(lines.start), &mut bytes).ok()?;
        self.tally.bytes_read.add(bytes.len());
        let is_sound = bytes.chunks(self.line_bytes).zip(lines).all(|(line, number)| {
            let (blocks, crc) = line.split_at(line.len() - CRC_BYTES);
            *crc == line_crc(offset_of(number), blocks)
        });
        is_sound.then_some(bytes)
    }
}
