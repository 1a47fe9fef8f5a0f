//! PostgreSQL's declarative partitioning. `value` has the values of keys, `hash` their hash, and `prune` finds the partitions
//! that a scan may leave out.
//!
//! A partition is an ordinary table with one chunk, so dropping, truncating and detaching it only change the catalog. A
//! partitioned table has no chunk: it is read by one scan over the chunks of its partitions, as a hypertable is, and rows are
//! routed just before they are staged. Plans therefore do not grow with the number of partitions, and no statement that writes
//! needs a second form.
//!
//! That has a price. One scan needs the same column ids in all chunks, so a table whose ids differ is rewritten when it is
//! attached. And since a statement does not know in advance which partitions it will write to, locks are taken on the root.
//!
//! Invariants
//! - A column has the same id, name, type and missing value in all tables of a tree. The order of the columns may differ.
//! - An inherited key stores its computed values under the ids that the parent's key has.
//! - No table has a higher `next_column` than its parent.
//! - A [`Scheme`] contains those of all tables below it, so routing and pruning need no catalog.

pub mod hash;
mod prune;
mod value;

pub use value::{Literal, Value};

use crate::{KeyDef, TableDef};
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use tree::Stored;
use types::PgType;

/// A table's place in a tree of partitions. The default is that of a table outside of any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionDef {
    /// `None` unless the table is partitioned.
    pub scheme: Option<Arc<Scheme>>,
    /// The parent and the bound of a partition.
    pub of: Option<(TableId, Bound)>,
    /// The oid of each constraint, index and trigger that is a copy of the parent's, with the oid of the original.
    pub inherited: BTreeMap<u32, u32>,
    /// The oids of keys and indexes that were created with `ONLY`, and that some partition still lacks.
    pub invalid: BTreeSet<u32>,
}

/// How a partitioned table is divided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scheme {
    pub strategy: Strategy,
    pub key: Vec<KeyItem>,
    /// As [`crate::computed_key::ComputedKey::has_simple_case`]. It never changes, because rows would have to move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_simple_case: bool,
    /// Sorted by bound.
    partitions: Vec<Arc<Partition>>,
    #[serde(skip)]
    derived: Derived,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Strategy {
    Range,
    List,
    Hash,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyItem {
    Column(ColumnId),
    /// It is immutable, and uses no object that could be changed or dropped.
    Expression(Stored),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    pub table: TableId,
    pub bound: Bound,
    pub scheme: Option<Arc<Scheme>>,
    /// As [`Scheme::has_own_rules`], for this table and those below it.
    pub has_own_rules: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Bound {
    /// `from` is included, and `to` is not.
    Range {
        from: Vec<Literal>,
        to: Vec<Literal>,
    },
    List(Vec<Literal>),
    Hash {
        modulus: u32,
        remainder: u32,
    },
    Default,
}

/// What is computed from the partitions when it is first needed.
#[derive(Debug, Clone, Default)]
struct Derived {
    positions_by_value: OnceLock<BTreeMap<Value, usize>>,
    has_own_rules: OnceLock<bool>,
}

impl PartialEq for Derived {
    fn eq(&self, _: &Derived) -> bool {
        true
    }
}

impl Eq for Derived {}

impl PartitionDef {
    /// Whether the table is neither partitioned nor a partition.
    pub fn is_empty(&self) -> bool {
        self.scheme.is_none() && self.of.is_none()
    }

    pub fn parent(&self) -> Option<TableId> {
        self.of.as_ref().map(|(parent, _)| *parent)
    }

    /// The partitions directly below the table.
    pub fn children(&self) -> Vec<TableId> {
        self.scheme.iter().flat_map(|scheme| &scheme.partitions).map(|partition| partition.table).collect()
    }

    /// As [`Scheme::has_own_rules`].
    pub fn has_rules_below(&self) -> bool {
        self.scheme.as_ref().is_some_and(|scheme| scheme.has_own_rules())
    }
}

impl TableDef {
    pub fn is_partitioned(&self) -> bool {
        self.partition.scheme.is_some()
    }

    /// Whether a unique key may refuse a row that is written to it.
    pub fn checks_keys(&self) -> bool {
        !self.keys.is_empty() || self.partition.has_rules_below()
    }

    /// The keys that all of its rows are known to keep.
    pub fn valid_keys(&self) -> impl Iterator<Item = &KeyDef> {
        self.keys.iter().filter(|key| !self.partition.invalid.contains(&key.oid))
    }
}

impl Strategy {
    pub fn name(self) -> &'static str {
        match self {
            Strategy::Range => "range",
            Strategy::List => "list",
            Strategy::Hash => "hash",
        }
    }
}

impl KeyItem {
    /// `table` is any table of the tree.
    pub fn ty(&self, table: &TableDef) -> PgType {
        let ty = match self {
            KeyItem::Column(id) => table.column_by_id(*id).map(|column| column.ty.clone()),
            KeyItem::Expression(stored) => stored.expr().ok().map(|expr| expr.ty.clone()),
        };
        ty.unwrap_or(PgType::Unknown)
    }

    /// As a message shows it.
    pub fn label(&self, table: &TableDef) -> String {
        let name = |id| table.column_by_id(id).map(|column| column.name.clone());
        match self {
            KeyItem::Column(id) => name(*id).unwrap_or_default(),
            KeyItem::Expression(stored) => tree::print::over_columns(stored, &name),
        }
    }
}

impl Scheme {
    pub fn new(strategy: Strategy, key: Vec<KeyItem>, has_simple_case: bool) -> Scheme {
        Scheme { strategy, key, has_simple_case, partitions: Vec::new(), derived: Derived::default() }
    }

    /// In the order of their bounds. The default partition is the last.
    pub fn partitions(&self) -> &[Arc<Partition>] {
        &self.partitions
    }

    /// A copy in which `entry` takes the place of the table's partition, if it has one.
    pub fn with(&self, table: TableId, entry: Option<Partition>) -> Scheme {
        let mut partitions = self.partitions.iter().filter(|other| other.table != table).cloned().collect::<Vec<_>>();
        if let Some(entry) = entry {
            let at = partitions.partition_point(|other| other.bound < entry.bound);
            partitions.insert(at, Arc::new(entry));
        }
        Scheme { partitions, ..Scheme::new(self.strategy, self.key.clone(), self.has_simple_case) }
    }

    /// A copy with other tables for the same bounds.
    pub fn with_tables(&self, other: &dyn Fn(&Partition) -> Partition) -> Scheme {
        let partitions = self.partitions.iter().map(|partition| Arc::new(other(partition))).collect();
        Scheme { partitions, ..Scheme::new(self.strategy, self.key.clone(), self.has_simple_case) }
    }

    pub fn default_partition(&self) -> Option<&Partition> {
        self.partitions.last().map(|last| &**last).filter(|last| last.bound == Bound::Default)
    }

    /// Whether the key depends on the column.
    pub fn reads(&self, column: ColumnId) -> bool {
        self.key.iter().any(|item| match item {
            KeyItem::Column(id) => *id == column,
            KeyItem::Expression(stored) => stored.reads(column),
        })
    }

    /// Whether some partition has row triggers, or constraints that it has not inherited. The rules of the partitioned table are
    /// then not enough for its rows.
    pub fn has_own_rules(&self) -> bool {
        *self.derived.has_own_rules.get_or_init(|| self.partitions.iter().any(|partition| partition.has_own_rules))
    }

    /// The position of the partition that takes a key. `types` are those of its items.
    pub fn find(&self, key: &[Value], types: &[PgType]) -> Option<usize> {
        let found = match self.strategy {
            Strategy::Range => self.find_range(key),
            Strategy::List => self.positions_by_value().get(&key[0]).copied(),
            Strategy::Hash => self.find_hash(hash::of_key(key, types)),
        };
        found.or_else(|| self.default_partition().map(|_| self.partitions.len() - 1))
    }

    /// How many ranges begin at the key or before it.
    fn begun_count(&self, key: &[Value]) -> usize {
        self.partitions.partition_point(|it| matches!(&it.bound, Bound::Range { from, .. } if values(from).le(key)))
    }

    fn find_range(&self, key: &[Value]) -> Option<usize> {
        let at = self.begun_count(key).checked_sub(1)?;
        let has_ended = matches!(&self.partitions[at].bound, Bound::Range { to, .. } if values(to).le(key));
        (!has_ended && !key.contains(&Value::Null)).then_some(at)
    }

    fn find_hash(&self, hash: u64) -> Option<usize> {
        let mut start = 0;
        while let Bound::Hash { modulus, .. } = self.partitions.get(start)?.bound {
            let wanted = Bound::Hash { modulus, remainder: (hash % u64::from(modulus)) as u32 };
            if let Ok(at) = self.partitions.binary_search_by(|other| other.bound.cmp(&wanted)) {
                return Some(at);
            }
            let beyond = Bound::Hash { modulus, remainder: modulus };
            start = self.partitions.partition_point(|other| other.bound < beyond);
        }
        None
    }

    fn positions_by_value(&self) -> &BTreeMap<Value, usize> {
        self.derived.positions_by_value.get_or_init(|| {
            let mut positions = BTreeMap::new();
            for (at, partition) in self.partitions.iter().enumerate() {
                if let Bound::List(list) = &partition.bound {
                    positions.extend(values(list).map(|value| (value.clone(), at)));
                }
            }
            positions
        })
    }

    /// A partition that takes some of the keys within `bound`.
    pub fn overlapping(&self, bound: &Bound) -> Option<&Partition> {
        if let Bound::List(list) = bound {
            return values(list)
                .find_map(|value| self.positions_by_value().get(value))
                .map(|at| &*self.partitions[*at]);
        }
        self.partitions.iter().map(|other| &**other).find(|other| match (bound, &other.bound) {
            (Bound::Range { from, to }, Bound::Range { from: start, to: end }) => {
                values(from).lt(values(end)) && values(start).lt(values(to))
            }
            (Bound::Hash { modulus, remainder }, Bound::Hash { modulus: theirs, remainder: rest }) => {
                let common = *modulus.min(theirs);
                remainder % common == rest % common
            }
            (Bound::Default, Bound::Default) => true,
            _ => false,
        })
    }
}

fn values(literals: &[Literal]) -> impl Iterator<Item = &Value> {
    literals.iter().map(|literal| &literal.value)
}
