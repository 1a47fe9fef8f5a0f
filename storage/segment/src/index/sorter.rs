//! Sorts the keys of rows in bounded memory. When that is full, its keys are written as a stripe of leaves, and at the end the stripes
//! are merged. Rows arrive in their order, so a stable sort keeps those of each key ascending.

use super::frames::{Frames, Place};
use super::node::Node;
use super::writer::LeafWriter;
use crate::error::Result;
use proto::test_mode::Threshold;
use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;

const STRIPE_BYTES: Threshold<usize> = Threshold { usual: 16 << 20, in_tests: 128 << 10 };
const HEAD_BYTES: usize = 16;
const RECENT_BITS: u32 = 8;

/// Gets a key and some of its rows.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&[u8], Range<u32>) -> Result<()>;

/// Most keys are told apart by their heads, without following a pointer.
struct Item {
    /// The key's first bytes, with zeros after its end. No key begins with another but the empty one, and none with a zero.
    head: u128,
    length: u32,
    /// Where its other bytes are.
    tail_start: u32,
    rows: Range<u32>,
}

impl Item {
    fn tail<'a>(&self, tails: &'a [u8]) -> &'a [u8] {
        &tails[self.tail_start as usize..][..(self.length as usize).saturating_sub(HEAD_BYTES)]
    }

    fn compare(&self, other: &Item, tails: &[u8]) -> Ordering {
        match self.head.cmp(&other.head) {
            Ordering::Equal if self.length as usize > HEAD_BYTES => self.tail(tails).cmp(other.tail(tails)),
            order => order,
        }
    }
}

pub(super) struct Sorter<'a> {
    bytes_max: usize,
    items: Vec<Item>,
    tails: Vec<u8>,
    /// By a hash of its head, the last item of a key. A key that neighbouring rows have takes one item.
    recent: [u32; 1 << RECENT_BITS],
    make_scratch: &'a dyn Fn() -> Result<Frames>,
    scratch: Option<Frames>,
    stripes: Vec<Vec<Place>>,
    /// At least the number of distinct keys that have been sorted.
    pub keys_count: usize,
}

impl<'a> Sorter<'a> {
    pub(super) fn new(make_scratch: &'a dyn Fn() -> Result<Frames>) -> Sorter<'a> {
        Sorter {
            bytes_max: STRIPE_BYTES.get(),
            items: Vec::new(),
            tails: Vec::new(),
            recent: [0; 1 << RECENT_BITS],
            make_scratch,
            scratch: None,
            stripes: Vec::new(),
            keys_count: 0,
        }
    }

    /// The rows begin no earlier than those before.
    pub(super) fn push(&mut self, key: &[u8], rows: Range<u32>) -> Result<()> {
        let ((first, tail), mut head) = (key.split_at(key.len().min(HEAD_BYTES)), [0; HEAD_BYTES]);
        head[..first.len()].copy_from_slice(first);
        let head = u128::from_be_bytes(head);
        let hash = (((head >> 64) as u64).rotate_left(32) ^ head as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let recent = &mut self.recent[(hash >> (64 - RECENT_BITS)) as usize];
        if let Some(item) = self.items.get_mut(*recent as usize)
            && item.head == head
            && rows.start <= item.rows.end
            && item.tail(&self.tails) == tail
        {
            item.rows.end = item.rows.end.max(rows.end);
            return Ok(());
        }
        *recent = self.items.len() as u32;
        self.items.push(Item { head, length: key.len() as u32, tail_start: self.tails.len() as u32, rows });
        self.tails.extend_from_slice(tail);
        if size_of_val(&self.items[..]) + self.tails.len() >= self.bytes_max {
            self.spill()?;
        }
        Ok(())
    }

    fn sort(&mut self) {
        let tails = &self.tails;
        self.items.sort_by(|a, b| a.compare(b, tails));
        self.keys_count += self.items.chunk_by(|a, b| a.compare(b, tails).is_eq()).count();
    }

    fn visit_items(&self, visit: Visit<'_>) -> Result<()> {
        let mut key = Vec::new();
        for item in &self.items {
            key.clear();
            key.extend_from_slice(&item.head.to_be_bytes()[..HEAD_BYTES.min(item.length as usize)]);
            key.extend_from_slice(item.tail(&self.tails));
            visit(&key, item.rows.clone())?;
        }
        Ok(())
    }

    fn spill(&mut self) -> Result<()> {
        self.sort();
        let mut scratch = self.scratch.take().map_or_else(self.make_scratch, Ok)?;
        let mut leaves = LeafWriter::new(&mut scratch);
        self.visit_items(&mut |key, rows| leaves.push(key, rows))?;
        self.stripes.push(leaves.finish()?.iter().map(|leaf| leaf.place).collect());
        scratch.flush()?;
        self.scratch = Some(scratch);
        self.items.clear();
        self.tails.clear();
        Ok(())
    }

    /// No more keys follow.
    pub(super) fn finish(&mut self) -> Result<()> {
        if self.stripes.is_empty() {
            self.sort();
            return Ok(());
        }
        self.spill()?;
        (self.items, self.tails) = Default::default();
        Ok(())
    }

    /// Visits all keys in their order, after `finish`.
    pub(super) fn visit(&self, visit: Visit<'_>) -> Result<()> {
        let Some(scratch) = &self.scratch else { return self.visit_items(visit) };
        let (mut stripes, mut next) = (Vec::new(), BinaryHeap::new());
        for places in &self.stripes {
            let Some((first, rest)) = places.split_first() else { continue };
            let (leaf, mut key) = (Node(scratch.read(*first)?), Vec::new());
            leaf.copy_key(&leaf.entry(0), &mut key);
            next.push(Reverse((key, stripes.len())));
            stripes.push(Stripe { leaf, at: 0, unread: rest.iter() });
        }
        while let Some(mut top) = next.peek_mut() {
            let Reverse((key, number)) = &mut *top;
            let stripe = &mut stripes[*number];
            stripe.leaf.entry(stripe.at).runs().try_for_each(|rows| visit(key, rows))?;
            stripe.at += 1;
            if stripe.at == stripe.leaf.entries_count() {
                let Some(place) = stripe.unread.next() else {
                    PeekMut::pop(top);
                    continue;
                };
                (stripe.leaf, stripe.at) = (Node(scratch.read(*place)?), 0);
            }
            stripe.leaf.copy_key(&stripe.leaf.entry(stripe.at), key);
        }
        Ok(())
    }
}

/// One that is being merged.
struct Stripe<'a> {
    leaf: Node,
    /// Its next entry.
    at: usize,
    unread: std::slice::Iter<'a, Place>,
}
