//! Partition pruning: the partitions that may hold rows within the bounds of a scan. Only plain columns of a key are looked at.

use super::{Bound, KeyItem, Scheme, Strategy, Value, values};
use crate::TableDef;
use proto::{ColumnPredicate, PredicateKind, Scalar, TableId};
use std::collections::{BTreeSet, VecDeque};
use types::PgType;

/// The most keys that are looked up one by one.
const KEYS_MAX: usize = 10_000;

/// What the predicates leave of one item of the key.
struct Allowed {
    /// Both are included.
    min: Value,
    max: Value,
    list: Option<Vec<Value>>,
}

impl Scheme {
    /// The tables at the bottom of the tree that may have rows which satisfy all predicates, level by level.
    pub fn surviving(&self, table: &TableDef, predicates: &[ColumnPredicate]) -> Vec<TableId> {
        let (mut found, mut schemes) = (Vec::new(), VecDeque::from([self]));
        while let Some(scheme) = schemes.pop_front() {
            for at in scheme.positions(table, predicates) {
                match &scheme.partitions[at].scheme {
                    Some(below) => schemes.push_back(below),
                    None => found.push(scheme.partitions[at].table),
                }
            }
        }
        found
    }

    fn positions(&self, table: &TableDef, predicates: &[ColumnPredicate]) -> BTreeSet<usize> {
        let types = self.key.iter().map(|item| item.ty(table)).collect::<Vec<_>>();
        let allowed =
            self.key.iter().zip(&types).map(|(item, ty)| Allowed::of(item, ty, predicates)).collect::<Vec<_>>();
        if let Some(keys) = keys(&allowed) {
            return keys.iter().filter_map(|key| self.find(key, &types)).collect();
        }
        let least = allowed.iter().map(|item| item.min.clone()).collect::<Vec<_>>();
        let greatest = allowed.iter().map(|item| item.max.clone()).collect::<Vec<_>>();
        let survives = |at: &usize| match &self.partitions[*at].bound {
            Bound::Range { from, to } => values(from).le(greatest.iter()) && values(to).gt(least.iter()),
            Bound::List(list) => values(list).any(|value| least[0] <= *value && *value <= greatest[0]),
            Bound::Hash { .. } => true,
            Bound::Default => !self.covers(&least, &greatest),
        };
        let near = match self.strategy {
            Strategy::Range => self.begun_count(&least).saturating_sub(1)..self.begun_count(&greatest),
            Strategy::List | Strategy::Hash => 0..self.partitions.len(),
        };
        // The last one may be the default.
        near.chain(self.partitions.len().checked_sub(1)).filter(survives).collect()
    }

    /// Whether ranges without a gap between them take all keys from `least` to `greatest`.
    fn covers(&self, least: &[Value], greatest: &[Value]) -> bool {
        if self.strategy != Strategy::Range {
            return false;
        }
        let (Some(first), Some(last)) = (self.find_range(least), self.find_range(greatest)) else { return false };
        (first..last).all(|at| match (&self.partitions[at].bound, &self.partitions[at + 1].bound) {
            (Bound::Range { to, .. }, Bound::Range { from, .. }) => to == from,
            _ => false,
        })
    }
}

impl Allowed {
    fn of(item: &KeyItem, ty: &PgType, predicates: &[ColumnPredicate]) -> Allowed {
        // NULL is the greatest value.
        let mut allowed = Allowed { min: Value::Min, max: Value::Null, list: None };
        let value = |scalar: &Scalar| match (scalar, ty) {
            (_, PgType::Bpchar(_) | PgType::Numeric(_)) | (Scalar::Float(_), _) => None,
            (Scalar::Int(value), _) => Some(Value::Int(*value)),
            (Scalar::Text(text), _) => Some(Value::Text(text.clone())),
            (Scalar::Bytes(bytes), _) => Some(Value::Bytes(bytes.clone())),
        };
        for predicate in predicates.iter().filter(|predicate| *item == KeyItem::Column(predicate.column)) {
            let (min, max) = match &predicate.kind {
                PredicateKind::Range { min, max } => (min.as_ref().and_then(value), max.as_ref().and_then(value)),
                PredicateKind::Within(ranges) => (
                    ranges.iter().next().map(|first| Value::Int(first.start())),
                    ranges.iter().next_back().map(|last| Value::Int(last.end())),
                ),
                PredicateKind::Test(_) => continue,
                PredicateKind::OneOf(scalars) => {
                    let Some(list) = scalars.iter().map(value).collect::<Option<Vec<_>>>() else { continue };
                    let list = allowed.list.insert(list);
                    (list.iter().min().cloned(), list.iter().max().cloned())
                }
            };
            allowed.min = allowed.min.max(min.unwrap_or(Value::Min));
            allowed.max = allowed.max.min(max.unwrap_or(Value::Max));
        }
        allowed
    }
}

/// All keys that are allowed, if they are few.
fn keys(allowed: &[Allowed]) -> Option<Vec<Vec<Value>>> {
    let mut keys = vec![Vec::<Value>::new()];
    for item in allowed {
        let list = item.list.as_ref().filter(|list| list.len() * keys.len() <= KEYS_MAX)?;
        let mut longer = Vec::new();
        for value in list.iter().filter(|value| item.min <= **value && **value <= item.max) {
            longer.extend(keys.iter().map(|key| [&key[..], std::slice::from_ref(value)].concat()));
        }
        keys = longer;
    }
    Some(keys)
}
