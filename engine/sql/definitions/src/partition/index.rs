//! The partitions of one table by their bounds. Versions share what they have in common, so that adding or removing a partition
//! does not cost more in a table that has many.

use super::{Bound, Literal, Partition, Value, values};
use crate::SharedMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A partition with the two ends of its range.
type Range<'a> = (&'a Partition, &'a [Literal], &'a [Literal]);

/// Bounds do not overlap.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<Arc<Partition>>", into = "Vec<Arc<Partition>>")]
pub struct PartitionIndex {
    by_bound: SharedMap<Arc<Bound>, Arc<Partition>>,
    /// The values of lists.
    pub(super) by_value: SharedMap<Value, Arc<Partition>>,
    pub(super) with_rules_count: usize,
}

impl Eq for PartitionIndex {}

impl PartitionIndex {
    pub fn count(&self) -> usize {
        self.by_bound.len()
    }

    /// In the order of their bounds. The default partition is the last.
    pub fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.by_bound.values().map(|partition| &**partition)
    }

    pub fn descending(&self) -> impl Iterator<Item = &Partition> {
        std::iter::successors(self.last_before(|_| true), |last| self.last_before(|bound| *bound < last.bound))
    }

    pub fn get(&self, bound: &Bound) -> Option<&Partition> {
        self.by_bound.get(bound).map(|partition| &**partition)
    }

    /// Each modulus of hash partitions once.
    pub fn moduli(&self) -> impl Iterator<Item = u32> {
        let below = |end: u32| match self.last_before(|it| *it < Bound::Hash { modulus: end, remainder: 0 })?.bound {
            Bound::Hash { modulus, .. } => Some(modulus),
            _ => None,
        };
        std::iter::successors(below(u32::MAX), move |last| below(*last))
    }

    pub(super) fn last_before(&self, is_before: impl Fn(&Bound) -> bool) -> Option<&Partition> {
        self.by_bound.last_before(|bound| is_before(bound)).map(|(_, partition)| &**partition)
    }

    /// The ranges that end after the key, in order.
    pub(super) fn ranges_from<'a>(&'a self, key: &[Value]) -> impl Iterator<Item = Range<'a>> + use<'a> {
        let rest = self.by_bound.seek(|bound| matches!(&**bound, Bound::Range { to, .. } if values(to).le(key)));
        rest.map_while(|(_, partition)| match &partition.bound {
            Bound::Range { from, to } => Some((&**partition, &from[..], &to[..])),
            _ => None,
        })
    }

    pub(super) fn insert(&mut self, partition: Arc<Partition>) {
        if let Bound::List(list) = &partition.bound {
            self.by_value.extend(values(list).map(|value| (value.clone(), Arc::clone(&partition))));
        }
        self.with_rules_count += usize::from(partition.has_own_rules);
        self.by_bound.insert(Arc::new(partition.bound.clone()), partition);
    }

    pub(super) fn remove(&mut self, bound: &Bound) {
        let Some(former) = self.by_bound.remove(bound) else { return };
        self.with_rules_count -= usize::from(former.has_own_rules);
        if let Bound::List(list) = bound {
            values(list).for_each(|value| drop(self.by_value.remove(value)));
        }
    }
}

impl From<Vec<Arc<Partition>>> for PartitionIndex {
    fn from(partitions: Vec<Arc<Partition>>) -> PartitionIndex {
        let mut index = PartitionIndex::default();
        partitions.into_iter().for_each(|partition| index.insert(partition));
        index
    }
}

impl From<PartitionIndex> for Vec<Arc<Partition>> {
    fn from(index: PartitionIndex) -> Vec<Arc<Partition>> {
        index.by_bound.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Scheme, Strategy, hash};
    use super::*;
    use proto::TableId;
    use types::PgType;

    const KEYS: std::ops::Range<i64> = 0..400;

    fn takes(bound: &Bound, key: i64) -> bool {
        let key = Value::Int(key);
        match bound {
            Bound::Range { from, to } => from[0].value <= key && key < to[0].value,
            Bound::List(list) => values(list).any(|own| *own == key),
            Bound::Hash { modulus, remainder } => {
                hash::of_key(&[key], &[PgType::Int8]) % u64::from(*modulus) == u64::from(*remainder)
            }
            Bound::Default => false,
        }
    }

    #[test]
    fn keys_and_overlaps_are_found_as_in_a_list_of_the_bounds() {
        let literal = |value: u32| Literal { value: Value::Int(value.into()), text: value.to_string() };
        for strategy in [Strategy::Range, Strategy::List, Strategy::Hash] {
            let (mut scheme, mut model) = (Scheme::new(strategy, Vec::new(), false), Vec::<Bound>::new());
            for step in 0..200_u32 {
                let random = hash::of_bytes(&step.to_le_bytes(), 0) as u32;
                let (first, width) = (random % 200, 1 + random / 200 % 4);
                let bound = match strategy {
                    Strategy::Range => Bound::Range { from: vec![literal(first)], to: vec![literal(first + width)] },
                    Strategy::List => Bound::List(vec![literal(first + width), literal(first)]),
                    Strategy::Hash => Bound::Hash { modulus: 2 << width, remainder: first % (2 << width) },
                };
                let keys = KEYS.filter(|key| takes(&bound, *key)).collect::<Vec<_>>();
                let meets = |other: &Bound| keys.iter().any(|key| takes(other, *key));
                if let Some(other) = scheme.overlapping(&bound).map(|other| other.bound.clone()) {
                    assert!(model.contains(&other) && meets(&other));
                    model.retain(|own| *own != other);
                    scheme.set(&other, None);
                } else {
                    assert!(!model.iter().any(meets));
                    let entry = Partition {
                        table: TableId(step),
                        bound: bound.clone(),
                        scheme: None,
                        has_own_rules: width == 1,
                    };
                    scheme.set(&bound, Some(entry));
                    model.push(bound);
                }
                for key in KEYS.skip(step as usize % 9).step_by(9) {
                    let found = scheme.find(&[Value::Int(key)], &[PgType::Int8]).map(|found| &found.bound);
                    assert_eq!(found, model.iter().find(|own| takes(own, key)));
                }
                assert_eq!(scheme.partitions, PartitionIndex::from(Vec::from(scheme.partitions.clone())));
            }
        }
    }
}
