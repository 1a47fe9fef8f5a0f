//! The kinds of constraints, and the stored forms of checks and indexes. `table` has those of unique and foreign keys.
//!
//! A further kind is stored as an [`IndexDef`] with a field of its own, as `EXCLUDE` is. The catalog then adds, drops, renames,
//! renumbers and restores it without knowing its kind.

use crate::{Demand, ForeignKeyDef, KeyDef, KeyKind, TableDef};
use proto::ColumnId;
use serde::{Deserialize, Serialize};
use tree::Stored;
use types::Collation;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Constraint<'a> {
    Key(&'a KeyDef),
    Check(&'a CheckDef),
    ForeignKey(&'a ForeignKeyDef),
    Exclusion(&'a IndexDef),
}

impl<'a> Constraint<'a> {
    /// That of its index, if it has one.
    pub fn oid(self) -> u32 {
        self.identity().0
    }

    pub fn name(self) -> &'a str {
        self.identity().1
    }

    fn identity(self) -> (u32, &'a str) {
        let (Constraint::Key(KeyDef { oid, name, .. })
        | Constraint::Check(CheckDef { oid, name, .. })
        | Constraint::ForeignKey(ForeignKeyDef { oid, name, .. })
        | Constraint::Exclusion(IndexDef { oid, name, .. })) = self;
        (*oid, name)
    }

    /// Of a key, deferrable or not.
    pub fn key_kind(self) -> Option<KeyKind> {
        match self {
            Constraint::Key(key) => Some(key.kind),
            Constraint::Exclusion(index) => index.deferral?.key,
            Constraint::Check(_) | Constraint::ForeignKey(_) => None,
        }
    }

    /// The same for its columns.
    pub fn key_columns(self) -> Option<Vec<ColumnId>> {
        let column = |item: &IndexItem| if let IndexItem::Column { column, .. } = item { Some(*column) } else { None };
        match self {
            Constraint::Key(key) => Some(key.columns.clone()),
            Constraint::Exclusion(index) if self.key_kind().is_some() => index.items.iter().map(column).collect(),
            _ => None,
        }
    }

    /// Whether it is `INITIALLY DEFERRED`. `None` unless it is deferrable.
    pub fn is_deferred(self) -> Option<bool> {
        match self {
            Constraint::ForeignKey(key) => key.is_deferrable().then_some(key.deferred),
            Constraint::Exclusion(index) => index.deferral.map(|own| own.is_deferred),
            Constraint::Key(_) | Constraint::Check(_) => None,
        }
    }

    /// The end of the name that it gets by default.
    pub fn suffix(self) -> &'static str {
        match self {
            _ if self.key_kind() == Some(KeyKind::Primary) => "pkey",
            Constraint::Key(_) => "key",
            Constraint::Check(_) => "check",
            Constraint::ForeignKey(_) => "fkey",
            Constraint::Exclusion(_) => self.key_kind().map_or("excl", |_| "key"),
        }
    }

    /// Whether it depends on this column of its own table.
    pub fn reads(self, column: ColumnId) -> bool {
        match self {
            Constraint::Key(key) => key.reads(column),
            Constraint::Check(check) => check.condition.reads(column),
            Constraint::ForeignKey(key) => key.columns.contains(&column),
            Constraint::Exclusion(index) => index.reads(column),
        }
    }

    /// Whether all rows are known to satisfy it.
    pub fn is_validated(self) -> bool {
        !matches!(
            self,
            Constraint::Check(CheckDef { is_unvalidated: true, .. })
                | Constraint::ForeignKey(ForeignKeyDef { is_unvalidated: true, .. })
        )
    }

    pub fn has_index(self) -> bool {
        !matches!(self, Constraint::Check(_) | Constraint::ForeignKey(_))
    }

    /// Whether a transaction keeps the rows that it stages, and cannot commit until they have passed this constraint.
    pub fn is_checked_after_staging(self) -> bool {
        !matches!(self, Constraint::Key(_) | Constraint::Check(_) | Constraint::ForeignKey(_))
    }
}

impl TableDef {
    /// Those that SQL calls constraints. A unique index is none.
    pub fn constraints(&self) -> impl Iterator<Item = Constraint<'_>> {
        self.demands().filter_map(|demand| match demand {
            Demand::Constraint(Constraint::Key(key)) if key.kind == KeyKind::Index => None,
            Demand::Constraint(constraint) => Some(constraint),
            _ => None,
        })
    }

    pub fn constraint(&self, name: &str) -> Option<Constraint<'_>> {
        self.constraints().find(|constraint| constraint.name() == name)
    }

    /// Takes `NOT VALID` from the check or the foreign key with this oid.
    pub fn mark_valid(&mut self, oid: u32) {
        for check in &mut self.checks {
            check.is_unvalidated &= check.oid != oid;
        }
        for key in &mut self.foreign_keys {
            key.is_unvalidated &= key.oid != oid;
        }
    }

    /// Unlike [`TableDef::primary_key`], it also finds a deferrable one, which does not always identify a row.
    pub fn primary_columns(&self) -> Option<Vec<ColumnId>> {
        self.constraints().find(|own| own.key_kind() == Some(KeyKind::Primary))?.key_columns()
    }

    pub fn exclusions(&self) -> impl Iterator<Item = &IndexDef> {
        self.indexes.iter().filter(|index| index.is_exclusion())
    }
}

/// An index that is not unique. [`TableDef::index_keys`] says what the nodes build for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexDef {
    pub oid: u32,
    pub name: String,
    /// `btree`, `gin`, ….
    pub method: String,
    pub items: Vec<IndexItem>,
    /// For each item: its collation, and the order of an expression. It is empty if all have the defaults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sorting: Vec<Sorting>,
    /// Of a partial index.
    pub condition: Option<Stored>,
    /// An `EXCLUDE` constraint has an operator for each item. There are no two rows for which all of them hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclusion: Vec<ExclusionOperator>,
    /// The positions of the items that have an operator class of `pg_trgm`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trigram_items: Vec<usize>,
    /// The operator class of an index over a `vector`. Only dumps need it, because pgvector's `hnsw` has no default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vector_class: Option<String>,
    /// Of an exclusion constraint that is `DEFERRABLE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferral: Option<Deferral>,
    /// As in [`KeyDef`], if it describes a unique index.
    #[serde(skip)]
    pub has_equal_nulls: bool,
}

/// The order and the collation of an index's item. An index is read in both directions, so only the system catalogs read the order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sorting {
    /// That of the item's COLLATE clause, unless the item had it anyway.
    pub collation: Option<Collation>,
    pub descending: bool,
    pub nulls_first: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deferral {
    /// `INITIALLY DEFERRED`.
    pub is_deferred: bool,
    /// It was declared as such a key. Nodes could not enforce that, because rows may share it for a while.
    pub key: Option<KeyKind>,
}

impl IndexDef {
    /// A B-tree over all rows, which enforces nothing.
    pub fn new(oid: u32, name: String, items: Vec<IndexItem>) -> IndexDef {
        IndexDef {
            oid,
            name,
            method: "btree".to_owned(),
            items,
            sorting: Vec::new(),
            condition: None,
            exclusion: Vec::new(),
            trigram_items: Vec::new(),
            vector_class: None,
            deferral: None,
            has_equal_nulls: false,
        }
    }

    /// The constraint that it stands for. The pattern has no `..`, so that a new field cannot be overlooked.
    pub fn constraint(&self) -> Option<Constraint<'_>> {
        let IndexDef {
            exclusion,
            oid: _,
            name: _,
            method: _,
            items: _,
            sorting: _,
            condition: _,
            trigram_items: _,
            vector_class: _,
            deferral: _,
            has_equal_nulls: _,
        } = self;
        (!exclusion.is_empty()).then_some(Constraint::Exclusion(self))
    }

    pub fn is_exclusion(&self) -> bool {
        !self.exclusion.is_empty()
    }

    /// Unlike [`IndexDef::sorting`], it also has the order of a column.
    pub fn sorting_of(&self, at: usize) -> Sorting {
        let stored = self.sorting.get(at).copied().unwrap_or_default();
        match self.items.get(at) {
            Some(&IndexItem::Column { descending, nulls_first, .. }) => Sorting { descending, nulls_first, ..stored },
            _ => stored,
        }
    }

    /// Whether an item or the condition depends on the column.
    pub fn reads(&self, id: ColumnId) -> bool {
        self.items.iter().any(|item| matches!(item, IndexItem::Column { column, .. } if *column == id))
            || self.items.iter().filter_map(IndexItem::expression).chain(&self.condition).any(|stored| stored.reads(id))
    }

    /// The same index on another table. `copy_of` gives that table's column for each of this one's.
    ///
    /// # Errors
    /// For an expression that is not bound.
    pub fn moved(&self, copy_of: &dyn Fn(ColumnId) -> ColumnId) -> proto::Result<IndexDef> {
        let condition = self.condition.as_ref().map(|stored| stored.moved(copy_of)).transpose()?;
        let mut index = IndexDef { condition, ..self.clone() };
        for item in &mut index.items {
            match item {
                IndexItem::Column { column, .. } => *column = copy_of(*column),
                IndexItem::Expression(stored) => *stored = stored.moved(copy_of)?,
            }
        }
        Ok(index)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexItem {
    Column { column: ColumnId, descending: bool, nulls_first: bool },
    Expression(Stored),
}

impl IndexItem {
    pub fn expression(&self) -> Option<&Stored> {
        if let IndexItem::Expression(expression) = self { Some(expression) } else { None }
    }

    pub fn expression_mut(&mut self) -> Option<&mut Stored> {
        if let IndexItem::Expression(expression) = self { Some(expression) } else { None }
    }
}

/// `CHECK`: no row may be stored for which this is false.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckDef {
    pub oid: u32,
    pub name: String,
    pub condition: Stored,
    /// `NOT VALID`: rows that are older than the constraint may violate it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unvalidated: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExclusionOperator {
    Equals,
    /// Of ranges. A constraint has it at most once.
    Overlaps,
}

impl ExclusionOperator {
    pub fn symbol(self) -> &'static str {
        match self {
            ExclusionOperator::Equals => "=",
            ExclusionOperator::Overlaps => "&&",
        }
    }
}
