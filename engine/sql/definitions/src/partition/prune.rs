//! Partition pruning: the partitions that may hold rows within the bounds of a scan. Only plain columns of a key are looked at.

use super::{KeyItem, Partition, Scheme, Strategy, Value, values};
use crate::TableDef;
use arrow::datatypes::DataType::{Date32, Int16, Int32, Int64, Timestamp};
use proto::{ColumnId, ColumnPredicate, PredicateKind, Scalar, TableId};
use std::cmp::Ordering;
use std::collections::VecDeque;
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
            for partition in scheme.sorted_candidates(table, predicates) {
                match &partition.scheme {
                    Some(below) => schemes.push_back(below),
                    None => found.push(partition.table),
                }
            }
        }
        found
    }

    /// The column in which all rows of a partition come before those of the next, and none has NULL.
    pub fn ordering_column(&self, table: &TableDef) -> Option<ColumnId> {
        let (Strategy::Range, [KeyItem::Column(id)], None) = (&self.strategy, &self.key[..], self.default_partition())
        else {
            return None;
        };
        matches!(table.column_by_id(*id)?.ty.arrow(), Int16 | Int32 | Int64 | Date32 | Timestamp(..)).then_some(*id)
    }

    /// As `surviving`, for each partition directly below the table, in the order of their bounds.
    pub fn surviving_in_order(
        &self,
        table: &TableDef,
        predicates: &[ColumnPredicate],
        is_descending: bool,
    ) -> impl Iterator<Item = Vec<TableId>> {
        let mut partitions = self.sorted_candidates(table, predicates);
        if is_descending {
            partitions.reverse();
        }
        partitions.into_iter().map(move |partition| match &partition.scheme {
            Some(below) => below.surviving(table, predicates),
            None => vec![partition.table],
        })
    }

    fn sorted_candidates(&self, table: &TableDef, predicates: &[ColumnPredicate]) -> Vec<&Partition> {
        let mut partitions = self.candidates(table, predicates);
        partitions.sort_by(|a, b| if a.table == b.table { Ordering::Equal } else { a.bound.cmp(&b.bound) });
        partitions.dedup_by_key(|partition| partition.table);
        partitions
    }

    /// They may repeat.
    fn candidates(&self, table: &TableDef, predicates: &[ColumnPredicate]) -> Vec<&Partition> {
        let types = self.key.iter().map(|item| item.ty(table)).collect::<Vec<_>>();
        let allowed =
            self.key.iter().zip(&types).map(|(item, ty)| Allowed::of(item, ty, predicates)).collect::<Vec<_>>();
        if let Some(keys) = keys(&allowed) {
            return keys.iter().filter_map(|key| self.find(key, &types)).collect();
        }
        let least = allowed.iter().map(|item| item.min.clone()).collect::<Vec<_>>();
        let greatest = allowed.iter().map(|item| item.max.clone()).collect::<Vec<_>>();
        match self.strategy {
            Strategy::Range => {
                let near = self.partitions.ranges_from(&least).take_while(|(_, from, _)| values(from).le(&greatest));
                let near = near.collect::<Vec<_>>();
                let has_gap = self.find_range(&least).and(self.find_range(&greatest)).is_none()
                    || near.windows(2).any(|pair| pair[0].2 != pair[1].1);
                let default = self.default_partition().filter(|_| has_gap);
                near.into_iter().map(|(partition, ..)| partition).chain(default).collect()
            }
            Strategy::List if (&least[0], &greatest[0]) != (&Value::Min, &Value::Null) => {
                let near =
                    self.partitions.by_value.iter_from(&least[0]).take_while(|(value, _)| **value <= greatest[0]);
                near.map(|(_, partition)| &**partition).chain(self.default_partition()).collect()
            }
            Strategy::List | Strategy::Hash => self.partitions.iter().collect(),
        }
    }
}

impl Allowed {
    fn of(item: &KeyItem, ty: &PgType, predicates: &[ColumnPredicate]) -> Allowed {
        // NULL is the greatest value.
        let mut allowed = Allowed { min: Value::Min, max: Value::Null, list: None };
        let value = |scalar: &Scalar| match (scalar, ty) {
            (_, PgType::Bpchar(_) | PgType::Numeric(_)) | (Scalar::Float(_), _) => None,
            (Scalar::Int(value), _) => Some(Value::Int(*value)),
            (Scalar::Text(text), _) => Some(Value::Text(ty.folding().unwrap_or(str::to_owned)(text))),
            (Scalar::Bytes(bytes), _) => Some(Value::Bytes(bytes.clone())),
        };
        for predicate in predicates.iter().filter(|predicate| *item == KeyItem::Column(predicate.column)) {
            let (min, max) = match &predicate.kind {
                // A range of stored texts is no range of their folded forms.
                PredicateKind::Range { .. } if ty.folding().is_some() => continue,
                PredicateKind::Range { min, max } => (min.as_ref().and_then(value), max.as_ref().and_then(value)),
                PredicateKind::Within(ranges) => (
                    ranges.iter().next().map(|first| Value::Int(first.start())),
                    ranges.iter().next_back().map(|last| Value::Int(last.end())),
                ),
                PredicateKind::Test(_) | PredicateKind::AnyOf(_) | PredicateKind::Indexed(_) => continue,
                PredicateKind::OneOf(scalars) => {
                    let Some(list) = scalars.iter().map(|key| value(&key)).collect::<Option<Vec<_>>>() else {
                        continue;
                    };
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
