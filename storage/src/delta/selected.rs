//! Where the delta meets the index of series: that uses the same dictionaries, and its matches select the rows of blocks.

use super::budget::Budget;
use super::column::{Column, Positions};
use super::dictionary::Dictionary;
use super::filter::Filter;
use super::scan::FILTERED_ROWS_MAX;
use super::view::DeltaView;
use crate::delta::series_index::{Listed, Matches, Selector};
use arrow::array::{ArrayRef, AsArray, DictionaryArray, StringArray, UInt32Array};
use arrow::datatypes::UInt32Type;
use proto::{ColumnId, PredicateKind, in_place};
use std::sync::Arc;

/// A dictionary with a limit of its own.
pub(crate) struct KeyDictionary {
    pub(crate) dictionary: Arc<Dictionary>,
    budget: Arc<Budget>,
}

impl KeyDictionary {
    pub(crate) fn new(bytes_max: usize) -> KeyDictionary {
        let budget = Arc::new(Budget::new(bytes_max));
        KeyDictionary { dictionary: Arc::new(Dictionary::new(&budget)), budget }
    }

    /// `None` if it is full.
    pub(crate) fn encode(&self, keys: &StringArray) -> Option<UInt32Array> {
        self.dictionary.encode(keys, usize::MAX)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.budget.used()
    }
}

impl Dictionary {
    /// The codes from `first` on that may satisfy the predicates, ascending, and how many entries there were.
    pub(crate) fn matching_from(&self, first: usize, kinds: &[&PredicateKind]) -> (Vec<u32>, usize) {
        let entries = self.entries(self.len());
        (entries.matching_from(first as u32, kinds), entries.len())
    }

    /// The codes ascend.
    pub(crate) fn texts_at(&self, codes: &[u32]) -> ArrayRef {
        self.entries(codes.last().map_or(0, |last| *last as usize + 1)).texts(&UInt32Array::from(codes.to_vec()))
    }
}

/// What a selector accepts of each dictionary that some blocks have for their keys.
pub(super) struct SelectedKeys {
    pub(super) column: ColumnId,
    pub(super) matches: Vec<(Arc<Dictionary>, Arc<Matches>)>,
}

impl SelectedKeys {
    pub(super) fn new(selector: &Selector, views: &[DeltaView]) -> SelectedKeys {
        let mut selected = SelectedKeys { column: selector.key.id, matches: Vec::new() };
        for dictionary in views.iter().filter_map(|view| view.block.rows.column(selector.key.id)?.dictionary()) {
            if !selected.matches.iter().any(|(known, _)| Arc::ptr_eq(known, dictionary)) {
                selected.matches.push((Arc::clone(dictionary), selector.matches(dictionary)));
            }
        }
        selected
    }

    /// Leaves one row of each class. Blocks with plain keys stay as they are.
    pub(super) fn list(&self, selector: &Selector, views: &mut Vec<DeltaView>, filter: &Filter, listed: &mut Listed) {
        for (_, matches) in &self.matches {
            let (mut unlisted, mut rows_count) = (matches.unlisted(listed), 0);
            for view in views.iter_mut().rev() {
                let keys = view.block.rows.column(self.column);
                let Some(keys) = keys.filter(|keys| keys.dictionary().is_some_and(|own| matches.is_of(own))) else {
                    continue;
                };
                let mut kept = Vec::new();
                if !unlisted.is_empty() {
                    rows_count += view.len();
                    in_place::blocking_if(rows_count > FILTERED_ROWS_MAX, || ());
                    let witnesses = view
                        .is_whole()
                        .then(|| selector.block_witnesses(&view.block.rows, keys.array.as_primitive(), matches));
                    let shown = witnesses.flatten().and_then(|all| if_all_shown(unlisted.among(&all), view, filter));
                    let shown = shown.unwrap_or_else(|| filter.select(view));
                    let ranks = matches.ranks(keys.at(&shown).array.as_primitive::<UInt32Type>().values());
                    kept.extend((0..ranks.len()).filter(|at| unlisted.take(ranks[*at])).map(|at| shown.get(at)));
                }
                (view.positions, view.is_selected) = (Positions::of(kept), true);
            }
        }
        views.retain(|view| !view.positions.is_empty());
    }

    /// The keys of selected rows, with a dictionary of the matching keys alone.
    pub(super) fn encoded(&self, keys: &Column) -> Option<ArrayRef> {
        let dictionary = keys.dictionary()?;
        let (_, matches) = self.matches.iter().find(|(known, _)| Arc::ptr_eq(known, dictionary))?;
        let entries = matches.keys.clone()?;
        let ranks = matches.ranks(keys.array.as_primitive::<UInt32Type>().values());
        Some(Arc::new(DictionaryArray::new(UInt32Array::from(ranks), entries)))
    }
}

/// `None` if the reader does not see one of these rows, so that another row of its class may be needed.
fn if_all_shown(positions: Vec<u32>, view: &DeltaView, filter: &Filter) -> Option<Positions> {
    let count = positions.len();
    Some(filter.select(&DeltaView { positions: Positions::of(positions), ..view.clone() }))
        .filter(|shown| shown.len() == count)
}
