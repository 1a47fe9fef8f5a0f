//! The predicates of a scan, applied to blocks: first to their statistics, then to the index of series, then to the rows that
//! are left. Predicates on dictionary-encoded texts are evaluated once for each entry, and hold for all blocks.

use super::block::DeltaBlock;
use super::column::{Bounds, Column, Form, Positions};
use super::dictionary::Dictionary;
use super::id_filter::folded_keys;
use super::selected::SelectedKeys;
use super::verdict::{Verdict, verdict};
use super::view::DeltaView;
use crate::delta::threshold;
use arrow::array::{AsArray, BooleanBufferBuilder};
use arrow::buffer::{BooleanBuffer, ScalarBuffer};
use proto::{ColumnId, ColumnPredicate, PredicateKind};
use segment::{by_code, matches_rows, uuids};
use std::sync::Arc;

/// A lookup in the index costs as much as a look at so many rows.
const LOOKUP_ROWS: usize = threshold(64, 2);
/// A dictionary with more entries for each row to be read is not evaluated; the rows are. Entries that a binary search can
/// find are much cheaper.
const ENTRIES_PER_ROW_MAX: usize = 2;
const SEARCHED_ENTRIES_PER_ROW_MAX: usize = 256;

pub(super) struct Filter {
    predicates: Vec<ColumnPredicate>,
    sets: Vec<WantedSet>,
    /// For each `PredicateKind::AnyOf`, the filters of its alternatives.
    unions: Vec<Vec<Filter>>,
    /// About how many rows will pass.
    pub(super) rows_count: usize,
}

/// The integers or codes that are wanted of a column, in the blocks that have it in this form.
struct WantedSet {
    column: ColumnId,
    form: Form,
    /// Ascending.
    values: ScalarBuffer<i64>,
    /// A bit for each entry of a dictionary. It stands for all predicates on the column.
    entries: Option<BooleanBuffer>,
}

impl Filter {
    /// It serves these views only.
    pub(super) fn new(predicates: &[ColumnPredicate], views: &[DeltaView], keys: Option<&SelectedKeys>) -> Filter {
        let rows_count = views.iter().map(DeltaView::len).sum();
        let mut filter = Filter { predicates: predicates.to_vec(), sets: Vec::new(), unions: Vec::new(), rows_count };
        if let Some(keys) = keys {
            filter.sets.extend(keys.matches.iter().map(|(dictionary, matches)| WantedSet {
                column: keys.column,
                form: Form::Encoded(Arc::clone(dictionary)),
                values: matches.codes.clone(),
                entries: Some(matches.entries.clone()),
            }));
        }
        for (at, predicate) in predicates.iter().enumerate().filter(|_| rows_count > LOOKUP_ROWS) {
            let column = predicate.column;
            if let PredicateKind::AnyOf(alternatives) = &predicate.kind {
                filter.unions.push(alternatives.chunks(1).map(|one| Filter::new(one, views, None)).collect());
            } else if let Some(values) = predicate.kind.keys().and_then(|keys| keys.as_ints().cloned()) {
                filter.sets.push(WantedSet { column, form: Form::Plain, values, entries: None });
            } else if keys.is_none_or(|keys| keys.column != column)
                && predicates[..at].iter().all(|earlier| earlier.column != column)
            {
                filter.evaluate_dictionaries(column, views);
            }
        }
        filter
    }

    fn evaluate_dictionaries(&mut self, column: ColumnId, views: &[DeltaView]) {
        let kinds = self.predicates.iter().filter(|predicate| predicate.column == column);
        let kinds = kinds.map(|predicate| &predicate.kind).collect::<Vec<_>>();
        let is_searched = kinds.iter().any(|kind| !matches!(kind, PredicateKind::Test(_)));
        let entries_max =
            self.rows_count * if is_searched { SEARCHED_ENTRIES_PER_ROW_MAX } else { ENTRIES_PER_ROW_MAX };
        let mut dictionaries = Vec::<&Arc<Dictionary>>::new();
        for dictionary in views.iter().filter_map(|view| view.block.rows.column(column)?.dictionary()) {
            if !dictionaries.iter().any(|known| Arc::ptr_eq(known, dictionary)) && dictionary.len() <= entries_max {
                dictionaries.push(dictionary);
            }
        }
        let (mut wanted_count, mut entries_count) = (1, 1);
        for dictionary in dictionaries {
            let entries = dictionary.entries(dictionary.len());
            let (codes, mut bits) = (entries.matching(&kinds), BooleanBufferBuilder::new(entries.len()));
            bits.append_n(entries.len(), false);
            codes.iter().for_each(|code| bits.set_bit(*code as usize, true));
            (wanted_count, entries_count) = (wanted_count + codes.len(), entries_count + entries.len());
            let (form, values) = (Form::Encoded(Arc::clone(dictionary)), codes.into_iter().map(i64::from).collect());
            self.sets.push(WantedSet { column, form, values, entries: Some(bits.finish()) });
        }
        self.rows_count = self.rows_count * wanted_count / entries_count;
    }

    fn sets_of<'a>(&'a self, view: &'a DeltaView) -> impl Iterator<Item = (&'a WantedSet, &'a Column)> {
        let all = self.sets.iter().filter_map(|set| Some((set, view.block.rows.column(set.column)?)));
        all.filter(|(set, column)| set.form == column.form)
    }

    /// The integers or codes that are wanted of a column and lie within the block's bounds. `None`: any may be wanted.
    pub(super) fn listed<'a>(&'a self, view: &'a DeltaView, id: ColumnId) -> Option<&'a [i64]> {
        self.sets_of(view).find(|(set, _)| set.column == id).and_then(|(set, column)| set.within(column))
    }

    /// Whether the block's bounds leave a value of each set.
    pub(super) fn may_match(&self, view: &DeltaView) -> bool {
        self.sets_of(view).all(|(set, column)| set.within(column).is_none_or(|values| !values.is_empty()))
    }

    /// The rows of the view that are visible and may match.
    pub(super) fn select(&self, view: &DeltaView) -> Positions {
        let (rows, mut left) = (&view.block.rows, view.positions.clone());
        let lacks = |wanted: &ColumnPredicate| {
            rows.column(wanted.column).is_some_and(|column| !column.may_have_id(&wanted.kind))
        };
        if view.is_whole() && self.predicates.iter().any(lacks) {
            return Positions::Range(0..0);
        }
        let indexed = rows.indexed_column().filter(|_| left.len() == rows.len());
        if let Some((set, column)) = self.sets_of(view).find(|(set, _)| Some(set.column) == indexed)
            && let Some(values) = set.within(column).filter(|values| values.len() * LOOKUP_ROWS <= rows.len())
            && let Some(found) = column.look_up(values)
        {
            left = Positions::of(found);
        }
        for (set, column) in self.sets_of(view) {
            let excludes_rows = |all: &BooleanBuffer| set.values.len() < all.len() || column.nulls_count() > 0;
            if let Some(entries) = set.entries.as_ref().filter(|all| !left.is_empty() && excludes_rows(all)) {
                let found = by_code(column.at(&left).array.as_primitive(), entries);
                left = narrowed(left, found.values());
            }
        }
        for predicate in &self.predicates {
            if !left.is_empty()
                && !self.sets_of(view).any(|(set, _)| set.column == predicate.column && set.entries.is_some())
                && let Some(column) = rows.column(predicate.column)
                && verdict(&predicate.kind, column) != Verdict::All
                && let Some(found) = matching(&predicate.kind, &column.at(&left))
            {
                left = narrowed(left, &found);
            }
        }
        for alternatives in &self.unions {
            left = select_any(alternatives, &DeltaView { positions: left, hidden: Arc::default(), ..view.clone() });
        }
        match view.hidden.is_empty() {
            true => left,
            false => Positions::of(left.iter().filter(|position| !view.hidden.contains(*position)).collect()),
        }
    }
}

impl DeltaBlock {
    /// At least the rows that satisfy the predicates, removed ones included.
    pub fn matching(&self, predicates: &[ColumnPredicate]) -> Vec<u32> {
        let positions = Positions::Range(0..if self.rows.may_match(predicates) { self.len() } else { 0 });
        let view = DeltaView { block: self.clone(), hidden: Arc::default(), positions, is_selected: false };
        Filter::new(predicates, &[], None).select(&view).iter().collect()
    }
}

impl WantedSet {
    fn within(&self, column: &Column) -> Option<&[i64]> {
        let Bounds::Int(low, high) = column.stored_bounds() else { return None };
        let rest = &self.values[self.values.partition_point(|value| *value < low)..];
        Some(&rest[..rest.partition_point(|value| *value <= high)])
    }
}

fn select_any(alternatives: &[Filter], view: &DeltaView) -> Positions {
    let (rows, mut found) = (&view.block.rows, BooleanBufferBuilder::new(view.block.rows.len()));
    found.append_n(rows.len(), false);
    for filter in alternatives.iter().filter(|filter| rows.may_match(&filter.predicates) && filter.may_match(view)) {
        filter.select(view).iter().for_each(|row| found.set_bit(row as usize, true));
    }
    Positions::of(found.finish().set_indices_u32().collect())
}

pub(super) fn matching(kind: &PredicateKind, column: &Column) -> Option<BooleanBuffer> {
    if let (Form::Uuid, PredicateKind::Range { min, max }) = (&column.form, kind)
        && let Some(found) = uuids::between(column.array.as_primitive(), min.as_ref(), max.as_ref())
    {
        return Some(found);
    }
    let found = match kind.keys().filter(|_| column.form == Form::Uuid) {
        Some(keys) => matches_rows(&folded_keys(&keys)?, &column.folded_uuids()),
        None => matches_rows(kind, &column.plain()),
    };
    Some(found?.values().clone())
}

pub(super) fn narrowed(positions: Positions, kept: &BooleanBuffer) -> Positions {
    let count = kept.count_set_bits();
    if count == positions.len() {
        return positions;
    }
    let mut list = Vec::with_capacity(count);
    match &positions {
        Positions::Range(range) => list.extend(kept.set_indices_u32().map(|at| range.start + at)),
        Positions::List(all) => list.extend(kept.set_indices().map(|at| all.value(at))),
    }
    Positions::of(list)
}
