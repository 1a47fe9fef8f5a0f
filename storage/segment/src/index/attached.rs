//! The indexes that a segment has at the moment, and what they can do for one scan.

use super::file::SortedIndex;
use super::lookup::Lookups;
use crate::OpenSegment;
use proto::{ColumnId, ColumnPredicate, KeyPart, MovingBound, PredicateKind, ScanTally};
use std::sync::Arc;

pub(crate) struct Indexes {
    /// Those with a tree come first, because the lookups name only them.
    all: Vec<Arc<SortedIndex>>,
    pub lookups: Option<Lookups>,
}

impl Indexes {
    pub(crate) fn of(segment: &OpenSegment, predicates: &[ColumnPredicate], bound: Option<&MovingBound>) -> Indexes {
        let mut all = segment.indexes.lock().clone();
        all.retain(|index| !index.is_damaged());
        all.sort_by_key(|index| !index.footer.has_tree);
        if let Some(pages) = &segment.pages {
            all.iter().for_each(|index| index.share_cache(pages));
        }
        let keys = all.iter().filter(|index| index.footer.has_tree).map(|index| index.key()).collect::<Vec<_>>();
        let lookups = (!keys.is_empty()).then(|| Lookups::new(&keys, predicates, bound, segment.record.rows as usize));
        Indexes { all, lookups }
    }

    pub(crate) fn get(&self, at: usize) -> Option<Arc<SortedIndex>> {
        self.all.get(at).cloned()
    }

    /// Whether the column is the first part of one of them.
    pub(crate) fn begins_with(&self, column: ColumnId) -> bool {
        self.all.iter().any(|index| index.key().parts[0] == KeyPart::Column(column))
    }

    /// A shorter list than the predicate's, if a Bloom filter rules out some of its keys.
    pub(crate) fn present_keys(&self, predicate: &ColumnPredicate, tally: &ScanTally) -> Option<PredicateKind> {
        let part = KeyPart::Column(predicate.column);
        let index = self.all.iter().find(|index| index.footer.filter.is_some() && index.key().parts[0] == part)?;
        index.present_keys(&predicate.kind.keys()?, tally).map(PredicateKind::OneOf)
    }
}
