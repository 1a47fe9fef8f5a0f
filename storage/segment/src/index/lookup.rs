//! Turns the predicates of a scan into ranges of keys. As in any B-tree, equalities on the first parts of a key make prefixes, and
//! the next part may have a range or give the order.

use super::indexer::{has_terms, parts_of};
use super::key::{AFTER_PARTS, AFTER_VALUES, BEFORE_VALUES, Class, EncodedList, NULL, encoded};
use super::labels;
use proto::{ColumnPredicate, IndexCondition, IndexKey, KeyPart, MovingBound, PredicateKind, Scalar, ScalarRef};
use std::sync::Arc;

/// Lists of several parts are multiplied up to so many prefixes.
const PREFIXES_MAX: usize = 1024;
/// An order is merged from the keys of at most so many prefixes.
const ORDERED_PREFIXES_MAX: usize = 64;
/// A reader that wants more rows is served sooner by whole pages than by single rows.
const ORDERED_ROWS_MAX: usize = 4096;
/// A key of a list costs as much as a look at so many rows, unless the list is shorter than the second number.
pub(super) const KEY_ROWS: usize = 32;
pub(super) const FEW_KEYS: usize = 64;

/// What some indexes can do for a scan. It names them by their positions.
pub struct Lookups {
    pub(super) selection: Option<Lookup>,
    pub(super) order: Option<Order>,
}

pub(super) enum Lookup {
    Keys(KeyRanges),
    All(Vec<Lookup>),
    Any(Vec<Lookup>),
}

/// The keys that begin with one of the prefixes, and go on with a part from `low` to `high`. Both ends are included.
pub(super) struct KeyRanges {
    pub index: usize,
    pub prefixes: Arc<EncodedList>,
    /// Both are empty if nothing is known of the next part.
    low: Vec<u8>,
    high: Vec<u8>,
    /// How many parts a prefix has.
    parts_count: usize,
    /// Those of the values that the parts at these positions are compared with.
    pub classes: Vec<(usize, Class)>,
}

/// The part after the prefixes is that of the bound.
pub(super) struct Order {
    pub values: KeyRanges,
    pub has_nulls: bool,
}

/// A condition on one part. `None` stands for `IS NULL`.
type Term<'a> = (&'a KeyPart, Option<&'a PredicateKind>);

/// Conditions that all hold.
#[derive(Default)]
struct Conjunction<'a> {
    terms: Vec<Term<'a>>,
    unions: Vec<&'a [IndexCondition]>,
}

struct Planner<'a> {
    keys: &'a [&'a IndexKey],
    /// Indexes with this part select nothing, because it gives the order.
    ordered: Option<&'a KeyPart>,
    list_keys_max: usize,
}

impl Lookups {
    /// For a scan of about so many rows. With a bound, the caller should ask for the rows in order.
    pub fn new(
        keys: &[&IndexKey],
        predicates: &[ColumnPredicate],
        bound: Option<&MovingBound>,
        rows_count: usize,
    ) -> Lookups {
        let (mut own, mut all) = (Vec::new(), Conjunction::default());
        for ColumnPredicate { column, kind } in predicates {
            let is_indexed = |part: &KeyPart| keys.iter().any(|key| key.parts.contains(part));
            match kind {
                PredicateKind::Indexed(condition) => all.add(condition),
                PredicateKind::Test(test) if is_indexed(&KeyPart::Labels(*column)) => {
                    let kinds = test.labels().iter().map(labels::of_condition);
                    own.extend(kinds.map(|kind| IndexCondition::Is(KeyPart::Labels(*column), kind)));
                }
                _ if is_indexed(&KeyPart::Column(*column)) => {
                    own.push(IndexCondition::Is(KeyPart::Column(*column), kind.clone()));
                }
                _ => {}
            }
        }
        own.iter().for_each(|condition| all.add(condition));
        let mut planner = Planner { keys, ordered: None, list_keys_max: FEW_KEYS.max(rows_count / KEY_ROWS) };
        let bound = bound.filter(|bound| bound.rows_count <= ORDERED_ROWS_MAX && !has_terms(&bound.part));
        let order = bound.and_then(|bound| planner.order(&all.terms, &bound.part));
        planner.ordered = bound.filter(|_| order.is_some()).map(|bound| &bound.part);
        Lookups { selection: planner.selection(&all), order }
    }

    /// Whether no index is of use.
    pub fn is_empty(&self) -> bool {
        self.selection.is_none() && self.order.is_none()
    }
}

impl<'a> Conjunction<'a> {
    fn add(&mut self, condition: &'a IndexCondition) {
        match condition {
            IndexCondition::Is(part, kind @ (PredicateKind::Range { .. } | PredicateKind::OneOf(_))) => {
                self.terms.push((part, Some(kind)));
            }
            IndexCondition::IsNull(part) if !has_terms(part) => self.terms.push((part, None)),
            IndexCondition::Is(..) | IndexCondition::IsNull(_) => {}
            IndexCondition::All(all) => all.iter().for_each(|one| self.add(one)),
            IndexCondition::Any(alternatives) => self.unions.push(alternatives),
        }
    }
}

impl Planner<'_> {
    fn selection(&self, conjunction: &Conjunction<'_>) -> Option<Lookup> {
        let mut all = Vec::new();
        for (index, key) in self.keys.iter().enumerate() {
            if self.ordered.is_some_and(|part| key.parts.contains(part)) {
                continue;
            }
            // Conditions on terms may be met by different ones.
            let together = if key.parts.iter().any(has_terms) { 1 } else { conjunction.terms.len().max(1) };
            for terms in conjunction.terms.chunks(together) {
                let ranges = self.ranges(index, terms, usize::MAX);
                all.extend((ranges.parts_count > 0 || !ranges.low.is_empty()).then_some(Lookup::Keys(ranges)));
            }
        }
        for alternatives in &conjunction.unions {
            let each = alternatives.iter().map(|alternative| {
                let mut conjunction = Conjunction::default();
                conjunction.add(alternative);
                self.selection(&conjunction)
            });
            all.extend(each.collect::<Option<Vec<_>>>().map(Lookup::Any));
        }
        if all.len() > 1 { Some(Lookup::All(all)) } else { all.pop() }
    }

    /// By the index that has the most equalities before the part.
    fn order(&self, terms: &[Term<'_>], part: &KeyPart) -> Option<Order> {
        // The rows of a few values are better selected.
        terms.iter().all(|(own, kind)| *own != part || points(*kind).is_none()).then_some(())?;
        let each = self.keys.iter().enumerate().filter_map(|(index, key)| {
            let position = parts_of(key).iter().position(|own| own == part)?;
            let ranges = self.ranges(index, terms, position);
            (ranges.parts_count == position && ranges.prefixes.0.len() <= ORDERED_PREFIXES_MAX).then_some(ranges)
        });
        let mut values = each.max_by_key(|ranges| ranges.parts_count)?;
        let has_nulls = values.low.is_empty();
        if has_nulls {
            (values.low, values.high) = (vec![BEFORE_VALUES], vec![AFTER_VALUES]);
        }
        Some(Order { values, has_nulls })
    }

    /// The prefixes have at most `parts_max` parts.
    fn ranges(&self, index: usize, terms: &[Term<'_>], parts_max: usize) -> KeyRanges {
        let (prefixes, (low, high, classes)) = (Arc::new(EncodedList(vec![Vec::new()])), Default::default());
        let mut ranges = KeyRanges { index, prefixes, low, high, parts_count: 0, classes };
        for (position, part) in parts_of(self.keys[index]).iter().enumerate() {
            let own = terms.iter().filter(|(own, _)| *own == part).map(|(_, kind)| *kind).collect::<Vec<_>>();
            let known = ranges.prefixes.0.len();
            let fits = |count: usize| {
                position < parts_max
                    && (count <= 1 || known * count <= if known == 1 { self.list_keys_max } else { PREFIXES_MAX })
            };
            let lists = own.iter().filter_map(|kind| Some((points(*kind)?, *kind)));
            match lists.min_by_key(|(count, _)| *count).filter(|(count, _)| fits(*count)) {
                Some((_, kind)) => ranges.extend_prefixes(kind),
                None => {
                    own.into_iter().flatten().for_each(|kind| ranges.narrow(kind));
                    break;
                }
            }
        }
        ranges
    }
}

/// How many values a condition names, if it names them one by one.
fn points(kind: Option<&PredicateKind>) -> Option<usize> {
    match kind {
        None => Some(1),
        Some(PredicateKind::OneOf(keys)) => Some(keys.len()),
        Some(PredicateKind::Range { min, max }) if min.is_some() && min == max => Some(1),
        Some(_) => None,
    }
}

impl KeyRanges {
    fn bound(&mut self, value: ScalarRef<'_>) -> Vec<u8> {
        self.classes.push((self.parts_count, Class::of(value)));
        encoded(value)
    }

    /// By the values of a condition that has `points`.
    fn extend_prefixes(&mut self, kind: Option<&PredicateKind>) {
        let values = match kind {
            Some(PredicateKind::OneOf(keys)) => {
                self.classes.extend((!keys.is_empty()).then(|| (self.parts_count, Class::of(keys.get(0)))));
                EncodedList::of(keys)
            }
            Some(PredicateKind::Range { min: Some(value), .. }) => {
                Arc::new(EncodedList(vec![self.bound(value.borrowed())]))
            }
            _ => Arc::new(EncodedList(vec![vec![NULL]])),
        };
        if self.parts_count == 0 {
            self.prefixes = values;
        } else {
            let mut all = Vec::new();
            for prefix in &self.prefixes.0 {
                all.extend(values.0.iter().map(|value| [prefix.as_slice(), value.as_slice()].concat()));
            }
            self.prefixes = Arc::new(EncodedList(all));
        }
        self.parts_count += 1;
    }

    /// By a condition on the part after the prefixes. A list is too long for those, so only its ends count.
    fn narrow(&mut self, kind: &PredicateKind) {
        // NaN may stand at either end of a list.
        if matches!(kind, PredicateKind::OneOf(keys) if keys.is_empty() || Class::of(keys.get(0)) == Class::Float) {
            return;
        }
        let PredicateKind::Range { min, max } = kind.without_list() else { return };
        // Scans take such bounds for open ends, beyond which NaN lies.
        let is_bound = |end: &Scalar| !matches!(end, Scalar::Float(value) if !value.is_finite());
        let (min, max) = (min.filter(is_bound), max.filter(is_bound));
        let low = min.map_or_else(|| vec![BEFORE_VALUES], |min| self.bound(min.borrowed()));
        let high = max.map_or_else(|| vec![AFTER_VALUES], |max| self.bound(max.borrowed()));
        if self.high.is_empty() || high < self.high {
            self.high = high;
        }
        if low > self.low {
            self.low = low;
        }
    }

    /// How many parts the keys must have.
    pub(super) fn parts_used(&self) -> usize {
        self.parts_count + usize::from(!self.low.is_empty())
    }

    /// The first key of a prefix's range, and a key just after its last.
    pub(super) fn ends(&self, prefix: &[u8]) -> (Vec<u8>, Vec<u8>) {
        ([prefix, self.low.as_slice()].concat(), [prefix, self.high.as_slice(), [AFTER_PARTS].as_slice()].concat())
    }
}
