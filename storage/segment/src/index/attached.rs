//! The indexes that a segment has at the moment, and what they can do for one scan.

use super::file::SortedIndex;
use super::lookup::Lookups;
use crate::OpenSegment;
use proto::{ColumnId, ColumnPredicate, KeyPart, MovingBound, PredicateKind, ScanTally};
use std::borrow::Cow;
use std::sync::Arc;

pub(crate) struct Indexes {
    /// Those with a tree come first, because the lookups name only them.
    all: Vec<Arc<SortedIndex>>,
    /// Shorter key lists for the predicates at these positions, without the keys that a Bloom filter rules out.
    pub present: Vec<(usize, PredicateKind)>,
    pub lookups: Option<Lookups>,
}

impl Indexes {
    pub(crate) fn of(
        segment: &OpenSegment,
        predicates: &[ColumnPredicate],
        bound: Option<&MovingBound>,
        tally: &ScanTally,
    ) -> Indexes {
        let mut all = segment.indexes.lock().clone();
        all.retain(|index| !index.is_damaged());
        all.sort_by_key(|index| !index.footer.has_tree);
        if let Some(pages) = &segment.pages {
            all.iter().for_each(|index| index.share_cache(pages));
        }
        let (mut narrowed, mut present) = (Cow::Borrowed(predicates), Vec::new());
        for (at, predicate) in predicates.iter().enumerate() {
            if let Some(kind) = present_keys(&all, predicate, tally) {
                narrowed.to_mut()[at].kind = kind.clone();
                present.push((at, kind));
            }
        }
        let keys = all.iter().filter(|index| index.footer.has_tree).map(|index| index.key()).collect::<Vec<_>>();
        let lookups = (!keys.is_empty()).then(|| Lookups::new(&keys, &narrowed, bound, segment.record.rows as usize));
        Indexes { all, present, lookups }
    }

    pub(crate) fn get(&self, at: usize) -> Option<Arc<SortedIndex>> {
        self.all.get(at).cloned()
    }

    /// Whether the column is the first part of one of them.
    pub(crate) fn begins_with(&self, column: ColumnId) -> bool {
        self.all.iter().any(|index| index.key().parts[0] == KeyPart::Column(column))
    }
}

fn present_keys(all: &[Arc<SortedIndex>], predicate: &ColumnPredicate, tally: &ScanTally) -> Option<PredicateKind> {
    let part = KeyPart::Column(predicate.column);
    let index = all.iter().find(|index| index.footer.filter.is_some() && index.key().parts[0] == part)?;
    index.present_keys(&predicate.kind.keys()?, tally).map(PredicateKind::OneOf)
}
