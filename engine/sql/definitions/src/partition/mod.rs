//! PostgreSQL's declarative partitioning. `value` has the values of keys, `hash` their hash, `index` the partitions of a table,
//! and `prune` finds those that a scan may leave out.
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
mod index;
mod prune;
mod value;

pub use index::PartitionIndex;
pub use value::{Literal, Value};

use crate::{KeyDef, TableDef};
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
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
    partitions: PartitionIndex,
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
        self.scheme.iter().flat_map(|scheme| scheme.partitions.iter()).map(|partition| partition.table).collect()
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

    /// The column whose value it is, also under a COLLATE clause.
    pub fn column(&self) -> Option<ColumnId> {
        match self {
            KeyItem::Column(id) => Some(*id),
            KeyItem::Expression(stored) => match stored.expr().ok()?.as_collation_call(tree::COLLATE)?.0.kind {
                tree::ExprKind::Parameter(at) => Some(stored.columns()[at].id),
                _ => None,
            },
        }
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
        Scheme { strategy, key, has_simple_case, partitions: PartitionIndex::default() }
    }

    pub fn partitions(&self) -> &PartitionIndex {
        &self.partitions
    }

    /// `entry` takes the place of the partition with this bound, if there is one.
    pub fn set(&mut self, bound: &Bound, entry: Option<Partition>) {
        self.partitions.remove(bound);
        entry.into_iter().for_each(|entry| self.partitions.insert(Arc::new(entry)));
    }

    /// A copy with other tables for the same bounds.
    pub fn with_tables(&self, other: &dyn Fn(&Partition) -> Partition) -> Scheme {
        let partitions = self.partitions.iter().map(|partition| Arc::new(other(partition))).collect::<Vec<_>>();
        Scheme { partitions: partitions.into(), ..self.clone() }
    }

    pub fn default_partition(&self) -> Option<&Partition> {
        self.partitions.get(&Bound::Default)
    }

    /// The tables at the bottom of the tree, from the highest bound down.
    pub fn last_leaves(&self) -> Box<dyn Iterator<Item = TableId> + '_> {
        Box::new(self.partitions.descending().flat_map(|partition| match &partition.scheme {
            Some(below) => below.last_leaves(),
            None => Box::new(std::iter::once(partition.table)),
        }))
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
        self.partitions.with_rules_count > 0
    }

    /// The partition that takes a key. `types` are those of its items.
    pub fn find(&self, key: &[Value], types: &[PgType]) -> Option<&Partition> {
        let found = match self.strategy {
            Strategy::Range => self.find_range(key),
            Strategy::List => self.find_listed(&key[0]),
            Strategy::Hash => self.find_hash(hash::of_key(key, types)),
        };
        found.or_else(|| self.default_partition())
    }

    fn find_range(&self, key: &[Value]) -> Option<&Partition> {
        let begun =
            self.partitions.last_before(|it| matches!(it, Bound::Range { from, .. } if values(from).le(key)))?;
        let has_ended = matches!(&begun.bound, Bound::Range { to, .. } if values(to).le(key));
        (!has_ended && !key.contains(&Value::Null)).then_some(begun)
    }

    fn find_listed(&self, value: &Value) -> Option<&Partition> {
        self.partitions.by_value.get(value).map(|partition| &**partition)
    }

    fn find_hash(&self, hash: u64) -> Option<&Partition> {
        let bound = |modulus: u32| Bound::Hash { modulus, remainder: (hash % u64::from(modulus)) as u32 };
        self.partitions.moduli().find_map(|modulus| self.partitions.get(&bound(modulus)))
    }

    /// A partition that takes some of the keys within `bound`. Of any two moduli, one is a factor of the other.
    pub fn overlapping(&self, bound: &Bound) -> Option<&Partition> {
        match bound {
            Bound::Range { from, to } => {
                let (next, start, _) =
                    self.partitions.ranges_from(&values(from).cloned().collect::<Vec<_>>()).next()?;
                (start < &to[..]).then_some(next)
            }
            Bound::List(list) => values(list).find_map(|value| self.find_listed(value)),
            Bound::Hash { modulus, remainder } => self.find_hash((*remainder).into()).or_else(|| {
                let finer = self.partitions.descending().map_while(|other| match other.bound {
                    Bound::Hash { modulus: theirs, remainder: rest } if theirs > *modulus => Some((other, rest)),
                    _ => None,
                });
                finer.filter(|(_, rest)| rest % modulus == *remainder).last().map(|(other, _)| other)
            }),
            Bound::Default => self.default_partition(),
        }
    }
}

fn values(literals: &[Literal]) -> impl Iterator<Item = &Value> {
    literals.iter().map(|literal| &literal.value)
}
