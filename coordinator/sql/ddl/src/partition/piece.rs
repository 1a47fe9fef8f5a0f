//! What partitions inherit besides columns: keys, indexes, checks, foreign keys and row triggers, all in one form.

use crate::Context;
use crate::constraint::{computed_key, keys};
use crate::errors::duplicate_object;
use crate::names::{default_name, free_name, is_taken};
use catalog::{CatalogChange, CatalogState, Gate};
use definitions::{CheckDef, ForeignKeyDef, IndexDef, KeyDef, KeyKind, TableDef, TriggerDef};
use proto::{ColumnId, Result, TableId};

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Piece {
    Key(KeyDef),
    Index(IndexDef),
    Check(CheckDef),
    ForeignKey(ForeignKeyDef),
    Trigger(TriggerDef),
}

/// Binds the oid and the name of any piece.
macro_rules! identity {
    ($($fields:tt)*) => {
        Piece::Key(KeyDef { $($fields)*, .. })
            | Piece::Index(IndexDef { $($fields)*, .. })
            | Piece::Check(CheckDef { $($fields)*, .. })
            | Piece::ForeignKey(ForeignKeyDef { $($fields)*, .. })
            | Piece::Trigger(TriggerDef { $($fields)*, .. })
    };
}

/// Records that all rows satisfy the table's constraint with this oid.
pub async fn mark_validated(session: &mut dyn Context, table: &TableDef, oid: u32) -> Result<()> {
    let found = Piece::all_of(table).into_iter().find(|piece| piece.oid() == oid && piece.validated() != *piece);
    let Some(piece) = found else { return Ok(()) };
    if session.catalog().await.allows(Gate::ValidationMarks) {
        return session.change(CatalogChange::MarkValid { table: table.id, constraint: oid }).await;
    }
    session.change(piece.removal(table.id)).await?;
    Box::pin(piece.validated().add_to(session, table)).await
}

impl Piece {
    pub fn all_of(table: &TableDef) -> Vec<Piece> {
        let mut all = table.keys.iter().cloned().map(Piece::Key).collect::<Vec<_>>();
        all.extend(table.indexes.iter().cloned().map(Piece::Index));
        all.extend(table.checks.iter().cloned().map(Piece::Check));
        all.extend(table.foreign_keys.iter().cloned().map(Piece::ForeignKey));
        all.extend(table.triggers.iter().filter(|trigger| !trigger.each_statement).cloned().map(Piece::Trigger));
        all
    }

    pub fn oid(&self) -> u32 {
        let identity!(oid) = self;
        *oid
    }

    pub fn name(&self) -> &str {
        let identity!(name) = self;
        name
    }

    pub fn is_index(&self) -> bool {
        matches!(self, Piece::Key(_) | Piece::Index(_))
    }

    fn known_as(&self, new_oid: u32, new_name: &str) -> Piece {
        let mut copy = self.clone();
        let identity!(oid, name) = &mut copy;
        (*oid, *name) = (new_oid, new_name.to_owned());
        copy
    }

    /// The same without `NOT VALID`.
    pub fn validated(&self) -> Piece {
        let mut copy = self.clone();
        if let Piece::Check(CheckDef { is_unvalidated, .. }) | Piece::ForeignKey(ForeignKeyDef { is_unvalidated, .. }) =
            &mut copy
        {
            *is_unvalidated = false;
        }
        copy
    }

    /// The copy of it that a partition has.
    pub fn copy_in(&self, partition: &TableDef) -> Option<Piece> {
        Piece::all_of(partition)
            .into_iter()
            .find(|own| partition.partition.inherited.get(&own.oid()) == Some(&self.oid()))
    }

    /// What a partition's `own` piece must be to count as a copy of this one.
    pub fn in_place_of(&self, own: &Piece) -> Piece {
        let copy = match (self, own) {
            (Piece::Key(key), Piece::Key(own)) => {
                Piece::Key(KeyDef { columns: key.columns.clone(), computed: key.computed.clone(), ..own.clone() })
            }
            (Piece::Check(_) | Piece::Trigger(_), _) => self.known_as(own.oid(), self.name()),
            _ => self.known_as(own.oid(), own.name()),
        };
        if own.validated() == *own { copy.validated() } else { copy }
    }

    /// Whether a partition's `own` piece says the same, and can become its copy.
    pub fn matches(&self, own: &Piece) -> bool {
        match (self, own) {
            (Piece::Key(key), Piece::Key(own)) if key.has_equal_nulls != own.has_equal_nulls => false,
            (Piece::Key(key), Piece::Key(own)) => match (key.index(), own.index()) {
                (Some(key), Some(own)) => key.items == own.items && key.condition == own.condition,
                _ => key.columns == own.columns && (key.kind == KeyKind::Index || key.kind == own.kind),
            },
            (Piece::Trigger(_), _) => false,
            _ => self.in_place_of(own).validated() == own.validated(),
        }
    }

    /// A copy for a partition, under the name that PostgreSQL gives it.
    ///
    /// # Errors
    /// `42710` if the partition has a trigger of this name.
    pub fn new_copy(&self, oid: u32, catalog: &CatalogState, table: &TableDef) -> Result<Piece> {
        let is_own = |name: &str| Piece::all_of(table).iter().any(|own| own.name() == name);
        let free = |columns: &[ColumnId], label: &str| {
            let names = columns.iter().filter_map(|id| table.column_by_id(*id)).map(|column| column.name.clone());
            free_name(&table.name, &names.collect::<Vec<_>>(), label, |name| {
                is_own(name) || is_taken(catalog, table, name)
            })
        };
        let name = match self {
            Piece::Key(key) if let Some(index) = key.index() => default_name(catalog, table, &index.items),
            Piece::Key(key) if key.kind == KeyKind::Primary => free(&[], "pkey"),
            Piece::Key(key) => free(&key.columns, if key.kind == KeyKind::Unique { "key" } else { "idx" }),
            Piece::Index(own) => default_name(catalog, table, &own.items),
            Piece::ForeignKey(key) if is_own(&key.name) => free(&key.columns, "fkey"),
            Piece::Trigger(TriggerDef { name, .. }) if table.triggers.iter().any(|own| own.name == *name) => {
                let text = format!("trigger \"{name}\" for relation \"{}\" already exists", table.name);
                return Err(duplicate_object(text));
            }
            _ => self.name().to_owned(),
        };
        Ok(self.known_as(oid, &name))
    }

    /// A key is checked against the table's rows. Other constraints are checked once, for the whole tree.
    pub async fn add_to(self, session: &mut dyn Context, def: &TableDef) -> Result<()> {
        let table = def.id;
        let change = match self {
            Piece::Key(key) if key.computed.is_some() => return computed_key::store(session, def, key).await,
            Piece::Key(key) => {
                keys::check_rows(session, def, &key).await?;
                CatalogChange::AddKey { table, key }
            }
            Piece::Index(index) => CatalogChange::AddIndex { table, index },
            Piece::Check(check) => CatalogChange::AddCheck { table, check },
            Piece::ForeignKey(key) => CatalogChange::AddForeignKey { table, key },
            Piece::Trigger(trigger) => CatalogChange::AddTrigger { table, trigger },
        };
        session.change(change).await
    }

    pub fn removal(&self, table: TableId) -> CatalogChange {
        let name = self.name().to_owned();
        match self {
            Piece::Key(_) => CatalogChange::DropKey { table, key: name },
            Piece::Index(_) => CatalogChange::DropIndex { table, index: name },
            Piece::Check(_) => CatalogChange::DropCheck { table, check: name },
            Piece::ForeignKey(_) => CatalogChange::DropForeignKey { table, key: name },
            Piece::Trigger(_) => CatalogChange::DropTrigger { table, trigger: name },
        }
    }
}
