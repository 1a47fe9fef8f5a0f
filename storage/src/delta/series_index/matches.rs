//! The entries of a dictionary that a selector accepts. The rank of an entry is its position among them.

use super::cache::Subject;
use super::{Listed, Selector};
use crate::delta::{DeltaRows, Dictionary, threshold};
use arrow::array::{Array, ArrayRef, AsArray, BooleanBufferBuilder, UInt32Array};
use arrow::buffer::{BooleanBuffer, ScalarBuffer};
use proto::{PredicateKind, in_place};
use segment::PAGE_ROWS;
use std::sync::{Arc, Weak};

/// A block gets witnesses if it has so many rows, and the classes have so many keys on average.
const WITNESSED_ROWS_MIN: usize = threshold(512, 4);
const WITNESSED_KEYS_MIN: usize = threshold(8, 1);

pub(crate) struct Matches {
    dictionary: Weak<Dictionary>,
    /// A bit for each entry that has been tested.
    pub(crate) entries: BooleanBuffer,
    /// Ascending.
    pub(crate) codes: ScalarBuffer<i64>,
    /// By rank, if the selector has one metric. The reader gets them as the dictionary of its keys.
    pub(crate) keys: Option<ArrayRef>,
    classes: Classes,
}

/// Only a listing has any.
#[derive(Clone, Default)]
struct Classes {
    /// By rank, a position in `hashes`.
    numbers: Vec<u32>,
    hashes: Vec<u128>,
}

/// The last row of each class in a block of the delta.
pub(crate) struct BlockWitnesses {
    _block: Weak<DeltaRows>,
    /// Each position with the hash of its class, ascending.
    rows: Vec<(u32, u128)>,
}

impl Selector {
    /// They cover at least the entries that the dictionary has now.
    pub(crate) fn matches(&self, dictionary: &Arc<Dictionary>) -> Arc<Matches> {
        let subject = Subject::Address(Arc::as_ptr(dictionary).addr());
        let known = self.cache.get::<Matches>(&self.name, subject);
        // The caller's next step is in proportion to the matches or their classes, too. A listing reads each new key.
        let is_long = known.as_ref().map_or(self.is_listing, |known| {
            let count = if self.has_one_metric { known.codes.len() } else { known.classes.hashes.len() };
            count > PAGE_ROWS || (self.is_listing && !known.covers(dictionary))
        });
        in_place::blocking_if(is_long, || {
            if let Some(known) = known.as_ref().filter(|known| known.covers(dictionary)) {
                return Arc::clone(known);
            }
            let matches = Arc::new(self.extended(known.as_deref(), dictionary));
            self.cache.put(&self.name, subject, &matches, matches.bytes());
            matches
        })
    }

    /// `None` if it is as quick to look at the matching rows. `codes` are the block's keys.
    pub(crate) fn block_witnesses(
        &self,
        block: &Arc<DeltaRows>,
        codes: &UInt32Array,
        matches: &Matches,
    ) -> Option<Arc<BlockWitnesses>> {
        let Classes { numbers, hashes } = &matches.classes;
        if codes.len() < WITNESSED_ROWS_MIN || numbers.len() < hashes.len() * WITNESSED_KEYS_MIN {
            return None;
        }
        let subject = Subject::Address(Arc::as_ptr(block).addr());
        self.cache.get::<BlockWitnesses>(&self.name, subject).or_else(|| {
            let rows = (0_u32..).zip(codes).filter_map(|(position, code)| Some((position, code?)));
            let (positions, codes): (Vec<u32>, Vec<u32>) =
                rows.filter(|row| matches.entries.value(row.1 as usize)).unzip();
            let mut last = vec![None::<u32>; hashes.len()];
            for (rank, position) in matches.ranks(&codes).into_iter().zip(positions) {
                last[numbers[rank as usize] as usize] = Some(position);
            }
            let mut rows =
                last.into_iter().zip(hashes).filter_map(|(last, hash)| Some((last?, *hash))).collect::<Vec<_>>();
            rows.sort_unstable();
            rows.shrink_to_fit();
            let witnesses = Arc::new(BlockWitnesses { _block: Arc::downgrade(block), rows });
            self.cache.put(&self.name, subject, &witnesses, size_of_val(&witnesses.rows[..]));
            Some(witnesses)
        })
    }

    fn extended(&self, known: Option<&Matches>, dictionary: &Arc<Dictionary>) -> Matches {
        let test = PredicateKind::Test(Arc::clone(&self.test));
        let kinds = self.ranges.iter().map(|range| &range.kind).chain([&test]).collect::<Vec<_>>();
        let (mut new, count) = dictionary.matching_from(known.map_or(0, |known| known.entries.len()), &kinds);
        let mut classes = known.map(|known| known.classes.clone()).unwrap_or_default();
        if self.is_listing {
            new = self.classified(&new, dictionary, &mut classes);
        }
        let old = known.into_iter().flat_map(|known| known.codes.iter().map(|code| *code as u32));
        let (codes, mut entries) = (old.chain(new).collect::<Vec<u32>>(), BooleanBufferBuilder::new(count));
        entries.append_n(count, false);
        codes.iter().for_each(|code| entries.set_bit(*code as usize, true));
        Matches {
            dictionary: Arc::downgrade(dictionary),
            entries: entries.finish(),
            keys: self.has_one_metric.then(|| dictionary.texts_at(&codes)),
            codes: codes.into_iter().map(i64::from).collect::<Vec<_>>().into(),
            classes,
        }
    }

    /// Returns the codes that have a class, and appends their classes.
    fn classified(&self, codes: &[u32], dictionary: &Dictionary, classes: &mut Classes) -> Vec<u32> {
        let mut known = classes.hashes.iter().copied().zip(0..).collect::<foldhash::HashMap<u128, u32>>();
        let mut kept = Vec::new();
        for codes in codes.chunks(PAGE_ROWS) {
            let keys = dictionary.texts_at(codes);
            for (code, key) in codes.iter().zip(keys.as_string::<i32>()) {
                let Some(hash) = key.and_then(|key| self.test.class_of(key)) else { continue };
                let number = *known.entry(hash).or_insert_with(|| {
                    classes.hashes.push(hash);
                    classes.hashes.len() as u32 - 1
                });
                classes.numbers.push(number);
                kept.push(*code);
            }
        }
        kept
    }
}

impl Matches {
    pub(crate) fn is_of(&self, dictionary: &Arc<Dictionary>) -> bool {
        std::ptr::eq(self.dictionary.as_ptr(), Arc::as_ptr(dictionary))
    }

    pub(super) fn covers(&self, dictionary: &Arc<Dictionary>) -> bool {
        self.is_of(dictionary) && self.entries.len() >= dictionary.len()
    }

    /// The ranks of codes that match. They mostly come in the dictionary's order, which saves the search.
    pub(crate) fn ranks(&self, codes: &[u32]) -> Vec<u32> {
        let (all, mut next): (&[i64], usize) = (&self.codes, 0);
        let ranks = codes.iter().map(|code| {
            let code = i64::from(*code);
            let rank = if all.get(next) == Some(&code) { next } else { all.partition_point(|other| *other < code) };
            next = rank + 1;
            rank as u32
        });
        ranks.collect()
    }

    pub(crate) fn unlisted<'a>(&'a self, listed: &'a mut Listed) -> Unlisted<'a> {
        let is_wanted = self.classes.hashes.iter().map(|hash| !listed.contains(hash)).collect::<Vec<_>>();
        Unlisted {
            count: is_wanted.iter().filter(|wanted| **wanted).count(),
            is_wanted,
            classes: &self.classes,
            listed,
        }
    }

    fn bytes(&self) -> usize {
        let keys = self.keys.as_ref().map_or(0, |keys| keys.get_buffer_memory_size());
        let classes = size_of_val(&self.classes.numbers[..]) + size_of_val(&self.classes.hashes[..]);
        self.entries.len() / 8 + size_of_val(&self.codes[..]) + keys + classes
    }
}

/// The classes among some matches of which a listing has no row yet.
pub(crate) struct Unlisted<'a> {
    classes: &'a Classes,
    listed: &'a mut Listed,
    is_wanted: Vec<bool>,
    count: usize,
}

impl Unlisted<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The positions of the witnesses whose classes are wanted.
    pub(crate) fn among(&self, witnesses: &BlockWitnesses) -> Vec<u32> {
        witnesses.rows.iter().filter(|(_, class)| !self.listed.contains(class)).map(|(position, _)| *position).collect()
    }

    pub(super) fn wants(&self, rank: u32) -> bool {
        self.is_wanted[self.classes.numbers[rank as usize] as usize]
    }

    /// Whether the key's class was wanted. If so, the caller must return a row of the key.
    pub(crate) fn take(&mut self, rank: u32) -> bool {
        let number = self.classes.numbers[rank as usize] as usize;
        let was_wanted = std::mem::take(&mut self.is_wanted[number]);
        if was_wanted {
            self.count -= 1;
            self.listed.insert(self.classes.hashes[number]);
        }
        was_wanted
    }
}
