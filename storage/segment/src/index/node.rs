//! A node of an index's tree. It is searched as it lies in the page cache.
//!
//! ```text
//! node   entries' count u16 | prefix's length u16 | where each entry starts, and where the last ends: u16… | prefix | entry…
//! entry  suffix's length | suffix | its first ordinal, counted from the node's | payload
//! ```
//! Numbers without a width are varints, the others little-endian. An entry's key is the prefix and its suffix.
//!
//! In a leaf, the payload has ascending runs of rows: twice the distance from the end of the run before, plus one if the run's length
//! follows, which is otherwise 1. A key with many rows has entries in several leaves. In other nodes, the key is the last one below
//! the entry, and the payload is the offset and the length of a frame.

use super::frames::Place;
use arrow::buffer::ScalarBuffer;
use proto::protobuf::push_varint;
use proto::scan::key_list::partition_point;
use proto::test_mode::Threshold;
use std::ops::Range;

/// A node ends with the entry or the run that reaches this size.
const NODE_BYTES: Threshold<usize> = Threshold { usual: 4 << 10, in_tests: 600 };
const HEADER_BYTES: usize = 4;

/// Its bytes have passed their checksum.
#[derive(Clone)]
pub(super) struct Node(pub ScalarBuffer<u8>);

pub(super) struct Entry<'a> {
    pub suffix: &'a [u8],
    pub first: u64,
    payload: &'a [u8],
}

impl Node {
    fn word(&self, at: usize) -> usize {
        usize::from(u16::from_le_bytes([self.0[2 * at], self.0[2 * at + 1]]))
    }

    pub(super) fn entries_count(&self) -> usize {
        self.word(0)
    }

    fn prefix(&self) -> &[u8] {
        let start = HEADER_BYTES + 2 * (self.entries_count() + 1);
        &self.0[start..start + self.word(1)]
    }

    pub(super) fn entry(&self, at: usize) -> Entry<'_> {
        let mut rest = &self.0[self.word(2 + at)..self.word(3 + at)];
        let length = varint(&mut rest) as usize;
        let (suffix, mut payload) = rest.split_at(length);
        let first = varint(&mut payload);
        Entry { suffix, first, payload }
    }

    /// Replaces `key` with that of one of its entries.
    pub(super) fn copy_key(&self, entry: &Entry<'_>, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(self.prefix());
        key.extend_from_slice(entry.suffix);
    }

    /// How many entries have a smaller key.
    pub(super) fn count_before(&self, key: &[u8]) -> usize {
        let (prefix, count) = (self.prefix(), self.entries_count());
        match key.strip_prefix(prefix) {
            Some(rest) => partition_point(0..count as u32, |at| self.entry(at as usize).suffix < rest) as usize,
            None if key < prefix => 0,
            None => count,
        }
    }

    /// The position of the entry that has this ordinal, which is counted from the node's first.
    pub(super) fn entry_with(&self, ordinal: u64) -> usize {
        partition_point(1..self.entries_count() as u32, |at| self.entry(at as usize).first <= ordinal) as usize - 1
    }
}

impl Entry<'_> {
    pub(super) fn child(&self) -> Place {
        let mut rest = self.payload;
        let offset = varint(&mut rest);
        Place { offset, length: varint(&mut rest) as usize }
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = Range<u32>> {
        let (mut rest, mut end) = (self.payload, 0);
        std::iter::from_fn(move || {
            let head = (!rest.is_empty()).then(|| varint(&mut rest))?;
            let start = end + (head >> 1) as u32;
            end = start + if head & 1 == 1 { varint(&mut rest) as u32 } else { 1 };
            Some(start..end)
        })
    }
}

#[inline]
fn varint(bytes: &mut &[u8]) -> u64 {
    let (mut number, mut shift) = (0, 0);
    while let Some((byte, rest)) = bytes.split_first() {
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}

pub(super) struct NodeBuilder {
    bytes_max: usize,
    keys: Vec<u8>,
    /// Each begins with the ordinal.
    payloads: Vec<u8>,
    /// Where each entry starts in both.
    starts: Vec<(usize, usize)>,
    /// Where the last run of the last entry ends.
    end: u32,
    pub ordinals_count: u64,
}

impl NodeBuilder {
    pub(super) fn new() -> NodeBuilder {
        let (keys, payloads, starts) = Default::default();
        NodeBuilder { bytes_max: NODE_BYTES.get(), keys, payloads, starts, end: 0, ordinals_count: 0 }
    }

    pub(super) fn entries_count(&self) -> usize {
        self.starts.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.keys.len() + self.payloads.len() + 3 * self.starts.len() >= self.bytes_max
    }

    pub(super) fn last_key(&self) -> &[u8] {
        &self.keys[self.starts.last().map_or(0, |(key, _)| *key)..]
    }

    pub(super) fn begin_entry(&mut self, key: &[u8]) {
        self.starts.push((self.keys.len(), self.payloads.len()));
        self.keys.extend_from_slice(key);
        push_varint(&mut self.payloads, self.ordinals_count);
        self.end = 0;
    }

    pub(super) fn add_run(&mut self, rows: &Range<u32>) {
        let length = u64::from(rows.end - rows.start);
        push_varint(&mut self.payloads, (u64::from(rows.start - self.end) << 1) | u64::from(length > 1));
        if length > 1 {
            push_varint(&mut self.payloads, length);
        }
        self.end = rows.end;
        self.ordinals_count += length;
    }

    pub(super) fn add_child(&mut self, child: Place, ordinals_count: u64) {
        push_varint(&mut self.payloads, child.offset);
        push_varint(&mut self.payloads, child.length as u64);
        self.ordinals_count += ordinals_count;
    }

    /// The bytes of the node, which has an entry. The builder is empty again.
    pub(super) fn take(&mut self) -> Vec<u8> {
        let count = self.starts.len();
        let word = |number: usize| u16::try_from(number).expect("nodes and keys are short").to_le_bytes();
        let shared = self.keys.iter().zip(self.last_key()).take_while(|(first, last)| first == last).count();
        self.starts.push((self.keys.len(), self.payloads.len()));
        let shared = shared.min(self.starts[1].0);
        let mut bytes = Vec::with_capacity(self.keys.len() + self.payloads.len() + 4 * count + 2 * HEADER_BYTES);
        bytes.extend(word(count).into_iter().chain(word(shared)));
        bytes.resize(HEADER_BYTES + 2 * (count + 1), 0);
        bytes.extend_from_slice(&self.keys[..shared]);
        for (at, (key, payload)) in self.starts.iter().enumerate() {
            let start = word(bytes.len());
            bytes[HEADER_BYTES + 2 * at..][..2].copy_from_slice(&start);
            if let Some((key_end, payload_end)) = self.starts.get(at + 1) {
                push_varint(&mut bytes, (key_end - key - shared) as u64);
                bytes.extend_from_slice(&self.keys[key + shared..*key_end]);
                bytes.extend_from_slice(&self.payloads[*payload..*payload_end]);
            }
        }
        self.keys.clear();
        self.payloads.clear();
        self.starts.clear();
        self.ordinals_count = 0;
        bytes
    }
}
