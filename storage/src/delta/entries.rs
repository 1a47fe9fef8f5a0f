//! The frozen entries of a dictionary, in immutable pieces that are read without a lock.

use crate::delta::threshold;
use arrow::array::{Array, ArrayRef, AsArray, BooleanBufferBuilder, StringArray, StringBuilder, UInt32Array};
use arrow::compute::{concat, take};
use proto::{PredicateKind, Scalar, in_place};
use segment::{PAGE_ROWS, matches};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// Larger pieces are copied only for those who read a good part of them.
pub(super) const PIECE_BYTES: usize = threshold(4 << 20, 256);
/// A piece is sorted once it has been searched so many times.
const SEARCHES_MIN: usize = 2;
/// The comparisons of a binary search cost as much as a look at so many entries.
const SEARCH_ENTRIES: usize = threshold(16, 1);

#[derive(Clone, Default)]
pub(super) struct Entries {
    /// Each with its first code.
    pieces: Vec<(u32, Arc<Piece>)>,
    len: usize,
}

struct Piece {
    texts: Arc<StringArray>,
    searches_count: AtomicUsize,
    /// Positions in the order of the texts' bytes.
    order: OnceLock<Vec<u32>>,
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn text(&self, code: u32) -> &str {
        let (start, piece) = &self.pieces[self.pieces.partition_point(|(start, _)| *start <= code) - 1];
        piece.texts.value((code - start) as usize)
    }

    pub(super) fn texts(&self, codes: &UInt32Array) -> ArrayRef {
        if let Some(whole) = self.as_one() {
            return take(&whole, codes, None).expect("the texts of one batch fit into an array");
        }
        let texts = codes.iter().map(|code| code.map(|code| self.text(code))).collect::<Vec<_>>();
        let mut built = StringBuilder::with_capacity(texts.len(), texts.iter().flatten().map(|text| text.len()).sum());
        built.extend(texts);
        Arc::new(built.finish())
    }

    pub(super) fn as_one(&self) -> Option<ArrayRef> {
        let [(_, only)] = &self.pieces[..] else { return None };
        Some(Arc::clone(&only.texts) as ArrayRef)
    }

    /// Small pieces of similar size are united, so that there are few.
    pub(super) fn push(&mut self, texts: StringArray) {
        let start = self.len as u32;
        self.len += texts.len();
        self.pieces.push((start, Piece::new(texts)));
        while let [.., (_, older), (_, newer)] = &self.pieces[..]
            && older.texts.len() <= 2 * newer.texts.len()
            && older.texts.value_data().len() < PIECE_BYTES
        {
            self.unite_from(self.pieces.len() - 2);
        }
    }

    pub(super) fn unite(&mut self) -> ArrayRef {
        if self.pieces.len() > 1 {
            self.unite_from(0);
        }
        // The key of a NULL is 0, and some kernels look it up.
        self.as_one().unwrap_or_else(|| Arc::new(StringArray::from(vec![""])))
    }

    fn unite_from(&mut self, first: usize) {
        let pieces = self.pieces.split_off(first);
        let arrays = pieces.iter().map(|(_, piece)| &*piece.texts as &dyn Array).collect::<Vec<_>>();
        let united = concat(&arrays).expect("a dictionary fits into an array");
        self.pieces.push((pieces[0].0, Piece::new(united.as_string::<i32>().clone())));
    }

    /// The codes of the entries that may satisfy all predicates, ascending.
    pub(super) fn matching(&self, kinds: &[&PredicateKind]) -> Vec<u32> {
        self.matching_from(0, kinds)
    }

    /// As `matching`, from the code `first` on.
    pub(super) fn matching_from(&self, first: u32, kinds: &[&PredicateKind]) -> Vec<u32> {
        let pieces = self.pieces.iter().filter(|(start, piece)| start + piece.texts.len() as u32 > first);
        let mut codes = Vec::new();
        for (start, piece) in pieces {
            let found = piece.matching(kinds);
            codes.extend(found[found.partition_point(|at| start + at < first)..].iter().map(|at| start + at));
        }
        codes
    }
}

impl Piece {
    fn new(texts: StringArray) -> Arc<Piece> {
        Arc::new(Piece { texts: Arc::new(texts), searches_count: AtomicUsize::new(0), order: OnceLock::new() })
    }

    fn matching(&self, kinds: &[&PredicateKind]) -> Vec<u32> {
        let mut open = kinds.to_vec();
        let reads_many = self.order.get().is_none() && self.texts.len() > PAGE_ROWS;
        let mut left = in_place::blocking_if(reads_many, || self.search(&mut open));
        for kind in open {
            let texts = match &left {
                Some(left) if left.is_empty() => break,
                Some(left) => take(&*self.texts, &UInt32Array::from(left.clone()), None).expect("they are its own"),
                None => Arc::clone(&self.texts) as ArrayRef,
            };
            let Some(found) = matches(kind, &texts).filter(|found| found.true_count() < found.len()) else { continue };
            let found = found.values().set_indices().map(|at| left.as_ref().map_or(at as u32, |left| left[at]));
            left = Some(found.collect());
        }
        left.unwrap_or_else(|| (0..self.texts.len() as u32).collect())
    }

    /// Applies ranges and one list by binary search, and takes them out of `open`. `None`: nothing was applied.
    fn search(&self, open: &mut Vec<&PredicateKind>) -> Option<Vec<u32>> {
        let is_text = |value: &Scalar| matches!(value, Scalar::Text(_));
        let is_searchable = |kind: &PredicateKind| match kind {
            PredicateKind::Range { min, max } => min.iter().chain(max).all(is_text),
            PredicateKind::OneOf(values) => {
                values.len() * SEARCH_ENTRIES <= self.texts.len() && values.as_texts().is_some()
            }
            _ => false,
        };
        if !open.iter().any(|kind| is_searchable(kind) || segment::can_skip(kind))
            || self.searches_count.fetch_add(1, Ordering::Relaxed) < SEARCHES_MIN
        {
            return None;
        }
        let text = |at: &u32| self.texts.value(*at as usize);
        let mut order: &[u32] = self.order.get_or_init(|| {
            let mut order = (0..self.texts.len() as u32).collect::<Vec<_>>();
            order.sort_unstable_by_key(text);
            order
        });
        let mut list = None;
        for kind in std::mem::take(open) {
            match kind {
                PredicateKind::Range { min, max } if is_searchable(kind) => {
                    if let Some(Scalar::Text(min)) = min {
                        order = &order[order.partition_point(|at| text(at) < min.as_str())..];
                    }
                    if let Some(Scalar::Text(max)) = max {
                        order = &order[..order.partition_point(|at| text(at) <= max.as_str())];
                    }
                }
                PredicateKind::OneOf(values) if list.is_none() && is_searchable(kind) => list = values.as_texts(),
                _ => open.push(kind),
            }
        }
        let find = |value: &str| Some(order[order.binary_search_by(|at| text(at).cmp(value)).ok()?]);
        let test = open.iter().find_map(|kind| if let PredicateKind::Test(test) = kind { Some(&**test) } else { None });
        let in_range = || -> Vec<u32> {
            let Some(test) = test else { return order.to_vec() };
            let left = segment::skip_scan(test, 0..order.len() as u32, |at| text(&order[at as usize]));
            left.into_iter().flatten().map(|at| order[at as usize]).collect()
        };
        Some(ascending(
            list.map_or_else(in_range, |values| values.iter().flatten().filter_map(find).collect()),
            self.texts.len(),
        ))
    }
}

/// Each of the positions once, in order. They are below `end`.
fn ascending(mut positions: Vec<u32>, end: usize) -> Vec<u32> {
    if positions.len() < end / u64::BITS as usize {
        positions.sort_unstable();
        positions.dedup();
        return positions;
    }
    let mut bits = BooleanBufferBuilder::new(end);
    bits.append_n(end, false);
    positions.drain(..).for_each(|at| bits.set_bit(at as usize, true));
    positions.extend(bits.finish().set_indices_u32());
    positions
}
