//! Reads one object, through the cache or past it.

use crate::cache::Piece;
use crate::objects::Requests;
use crate::s3::Failure;
use bytes::Bytes;
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{Shared, WeakShared, join_all};
use proto::bucket::{Fetch, ObjectReader, missing, wrong_size};
use proto::metrics::METRICS;
use proto::{Result, ScanTally, in_place};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

pub(crate) const PIECE_BYTES: u64 = 1 << 20;
/// One request reads at most so many neighbouring pieces.
const JOINED_PIECES_MAX: u64 = 8;
const SPAN_BYTES: u64 = JOINED_PIECES_MAX * PIECE_BYTES;
/// Of all readers that bypass the cache. One of them needs several where the columns of a row group are far apart.
const SPANS_MAX: usize = 8;

type Arrival = Shared<oneshot::Receiver<Result<()>>>;

#[derive(Clone)]
pub(crate) struct Object {
    requests: Arc<Requests>,
    key: Arc<str>,
    hash: u128,
    bytes: u64,
}

impl Object {
    pub fn new(requests: Arc<Requests>, key: &str, bytes: u64) -> Object {
        Object { requests, key: key.into(), hash: crate::cache::object_hash(key), bytes }
    }

    fn piece(&self, number: u64) -> Piece {
        Piece { object: self.hash, number }
    }

    /// The numbers of the pieces that have these bytes.
    fn numbers(&self, range: &Range<u64>) -> Range<u64> {
        let [start, end] = [range.end, range.start].map(|offset| self.bytes.saturating_sub(offset));
        if range.is_empty() { 0..0 } else { start / PIECE_BYTES..end.div_ceil(PIECE_BYTES) }
    }

    fn range_of(&self, number: u64) -> Range<u64> {
        let end = self.bytes - number * PIECE_BYTES;
        end.saturating_sub(PIECE_BYTES)..end
    }

    async fn get(&self, range: Range<u64>) -> Result<Bytes> {
        match self.requests.read(&self.key, Some(range)).await {
            Ok((bytes, size)) if size == self.bytes => Ok(bytes),
            Ok(_) | Err(Failure::TooShort) => Err(wrong_size(&self.key, self.bytes)),
            Err(Failure::Missing) => Err(missing(&self.key)),
            Err(failure) => Err(failure.into()),
        }
    }

    fn get_blocking(&self, range: Range<u64>) -> Result<Bytes> {
        self.requests.check_present()?;
        let object = self.clone();
        self.requests.block_on(async move { object.get(range).await })
    }

    fn read_exactly(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        buf.copy_from_slice(&self.get_blocking(offset..offset + buf.len() as u64)?);
        Ok(())
    }

    /// Requests the pieces that are neither cached nor on their way. Returns an arrival for each one that is not cached.
    fn request(&self, numbers: BTreeSet<u64>, is_metadata: bool, tally: &ScanTally) -> Vec<Arrival> {
        let (mut coming, mut arrivals, mut absent) = (self.requests.coming.lock(), Vec::new(), Vec::new());
        for number in numbers {
            match coming.get(&self.piece(number)).and_then(WeakShared::upgrade) {
                Some(arrival) => arrivals.push(arrival),
                None if self.requests.cache.touch(self.piece(number)) => tally.tier_cache_hits.add(1),
                None => absent.push(number),
            }
        }
        while let Some(first) = absent.first().copied() {
            let rest = absent.split_off(absent.partition_point(|number| *number < first + JOINED_PIECES_MAX));
            let (joined, (sender, arrival)) = (std::mem::replace(&mut absent, rest), oneshot::channel());
            let arrival: Arrival = arrival.shared();
            for number in &joined {
                coming.insert(self.piece(*number), arrival.downgrade().expect("it has not been polled"));
                arrivals.push(arrival.clone());
            }
            let range = self.range_of(joined[joined.len() - 1]).start..self.range_of(first).end;
            tally.tier_requests.add(1);
            tally.tier_bytes.add((range.end - range.start) as usize);
            self.requests.runtime.spawn(self.clone().load(joined, range, is_metadata, sender));
        }
        arrivals
    }

    /// A request that has begun goes on without its readers. Short statement timeouts would otherwise keep the cache empty.
    async fn load(
        self,
        numbers: Vec<u64>,
        range: Range<u64>,
        is_metadata: bool,
        mut sender: oneshot::Sender<Result<()>>,
    ) {
        let admitted = tokio::select! {
            () = sender.cancellation() => None,
            admitted = self.requests.admit(range.end - range.start) => Some(admitted),
        };
        let insert = |bytes: Bytes| {
            for number in &numbers {
                let Range { start, end } = self.range_of(*number);
                let bytes = &bytes[(start - range.start) as usize..(end - range.start) as usize];
                self.requests.cache.insert(self.piece(*number), bytes, is_metadata);
            }
        };
        let outcome = match &admitted {
            Some(_) => self.get(range.clone()).await.map(|bytes| tokio::task::block_in_place(|| insert(bytes))),
            None => Ok(()),
        };
        for number in &numbers {
            self.requests.coming.lock().remove(&self.piece(*number));
        }
        sender.send(outcome).ok();
    }
}

pub(crate) struct CachedReader(pub Object);

impl CachedReader {
    /// Whether the cache had all the bytes.
    fn read_cached(&self, wanted: &Range<u64>, buf: &mut [u8]) -> bool {
        self.0.numbers(wanted).all(|number| {
            let piece = self.0.range_of(number);
            let (start, end) = (piece.start.max(wanted.start), piece.end.min(wanted.end));
            let part = &mut buf[(start - wanted.start) as usize..(end - wanted.start) as usize];
            self.0.requests.cache.read(self.0.piece(number), start - piece.start, part)
        })
    }
}

impl ObjectReader for CachedReader {
    fn read(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        let wanted = offset..offset + buf.len() as u64;
        if in_place::blocking(|| self.read_cached(&wanted, buf)) {
            return Ok(());
        }
        self.0.requests.check_present()?;
        METRICS.tier_blocking_reads.add(1);
        let (object, numbers) = (self.0.clone(), self.0.numbers(&wanted).collect());
        self.0.requests.block_on(async move {
            let arrivals = object.request(numbers, false, &ScanTally::default());
            join_all(arrivals).await.into_iter().flatten().collect::<Result<()>>()
        })?;
        // The cache may have had no room.
        if self.read_cached(&wanted, buf) { Ok(()) } else { self.0.read_exactly(offset, buf) }
    }

    fn reread(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        for number in self.0.numbers(&(offset..offset + buf.len() as u64)) {
            self.0.requests.cache.discard(self.0.piece(number));
        }
        self.0.read_exactly(offset, buf)
    }

    fn fetch(&self, ranges: &[Range<u64>], is_metadata: bool, tally: &ScanTally) -> Option<Fetch> {
        self.0.requests.check_present().ok()?;
        let arrivals =
            self.0.request(ranges.iter().flat_map(|range| self.0.numbers(range)).collect(), is_metadata, tally);
        let bytes = self.0.bytes.min(arrivals.len() as u64 * PIECE_BYTES);
        (bytes > 0).then(|| Fetch::new(bytes, join_all(arrivals)))
    }

    fn is_cached(&self, range: Range<u64>) -> bool {
        self.0.numbers(&range).all(|number| self.0.requests.cache.contains(self.0.piece(number)))
    }
}

/// For whoever reads most of an object once. It asks for long spans, and keeps them in memory.
pub(crate) struct DirectReader(pub Object);

pub(crate) struct Span {
    object: u128,
    start: u64,
    bytes: Bytes,
}

impl DirectReader {
    /// The bytes from `offset` to the end of its span.
    fn rest_of_span(&self, offset: u64) -> Result<Bytes> {
        let (spans, start) = (&self.0.requests.spans, offset / SPAN_BYTES * SPAN_BYTES);
        let is_wanted = |span: &Span| span.object == self.0.hash && span.start == start;
        let known = spans.lock().iter().find(|span| is_wanted(span)).map(|span| span.bytes.clone());
        let bytes = known.map_or_else(|| self.0.get_blocking(start..self.0.bytes.min(start + SPAN_BYTES)), Ok)?;
        let mut spans = spans.lock();
        spans.retain(|span| !is_wanted(span));
        if spans.len() == SPANS_MAX {
            spans.pop_front();
        }
        spans.push_back(Span { object: self.0.hash, start, bytes: bytes.clone() });
        Ok(bytes.slice((offset - start) as usize..))
    }

    fn discard_spans(&self) {
        self.0.requests.spans.lock().retain(|span| span.object != self.0.hash);
    }
}

impl ObjectReader for DirectReader {
    fn read(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        let (end, mut filled) = (offset + buf.len() as u64, 0);
        assert!(end <= self.0.bytes, "a read ends within its object");
        // The tails of all segments of a chunk are read long before their rows.
        if end == self.0.bytes {
            return self.0.read_exactly(offset, buf);
        }
        while filled < buf.len() {
            let bytes = self.rest_of_span(offset + filled as u64)?;
            let length = bytes.len().min(buf.len() - filled);
            buf[filled..][..length].copy_from_slice(&bytes[..length]);
            filled += length;
        }
        Ok(())
    }

    fn reread(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        self.discard_spans();
        self.0.read_exactly(offset, buf)
    }
}

impl Drop for DirectReader {
    fn drop(&mut self) {
        self.discard_spans();
    }
}
