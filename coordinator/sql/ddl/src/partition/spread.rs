//! Repeats in all partitions what a statement has done to the constraints, indexes, triggers and defaults of their parent, and
//! refuses what it may not do to a single table of a tree. The catalog itself keeps the columns alike.

use super::change;
use super::piece::Piece;
use crate::Context;
use crate::alter::alter_table::changes_nothing;
use crate::caller::Name;
use crate::errors::{invalid_definition, invalid_table, no_relation, wrong_object, wrong_state};
use crate::lookup::{current, locked, table_with};
use catalog::{CatalogChange, CatalogState, ColumnAlteration, PartitionChange, Relation, inherited_column};
use definitions::{ColumnDef, KeyDef, KeyKind, TableDef};
use proto::{Error, Result, SqlState, TableId};
use std::sync::Arc;
use syntax::ast::{DdlStmt, DropStmt, ObjectType, ObjectWithArgs};

/// The tables in trees of partitions that a statement is about to change.
#[derive(Default)]
pub struct Altered {
    /// Each with the catalog from before the statement.
    tables: Vec<(TableId, Arc<CatalogState>)>,
    is_only: bool,
}

impl Altered {
    pub async fn by(session: &mut dyn Context, statement: &DdlStmt) -> Result<Altered> {
        let (name, is_only) = match statement {
            DdlStmt::AlterTable(alter) if !changes_nothing(alter) => (&alter.name, alter.only),
            DdlStmt::Index(create) => (&create.table, create.only),
            DdlStmt::CreateTrig(create) => (&create.table, false),
            DdlStmt::RenameTrigger { table, .. } => (table, false),
            DdlStmt::Drop(DropStmt { kind: ObjectType::Trigger, table: Some(name), .. }) => (name, false),
            DdlStmt::Drop(DropStmt { kind: ObjectType::Index, objects, .. }) => {
                let (catalog, mut altered) = (session.catalog().await, Altered::default());
                for ObjectWithArgs { name, .. } in objects {
                    if let Some(table) = table_with(session, &catalog, &name.schema_and_name()) {
                        altered.add(session, table).await?;
                    }
                }
                return Ok(altered);
            }
            _ => return Ok(Altered::default()),
        };
        let (catalog, mut altered) = (session.catalog().await, Altered { is_only, ..Altered::default() });
        if let Some(Relation::Table(table)) = session.find(&catalog, &name.schema_and_name()) {
            altered.add(session, table).await?;
        }
        Ok(altered)
    }

    async fn add(&mut self, session: &mut dyn Context, table: &TableDef) -> Result<()> {
        if !table.partition.is_empty() {
            session.check_owner(table).await?;
            locked(session, table).await?;
            self.tables.push((table.id, session.catalog().await));
        }
        Ok(())
    }

    /// After the statement. An error fails the statement, and so undoes it.
    pub async fn spread(self, session: &mut dyn Context) -> Result<()> {
        for (id, catalog) in self.tables {
            let Some(before) = catalog.table_by_id(id) else { continue };
            let now = current(session, id).await?;
            check_inherited(before, &now)?;
            if !self.is_only || now.partition.children().is_empty() {
                spread(session, before).await?;
                continue;
            }
            check_only(&catalog, before, &now)?;
            // DISABLE TRIGGER ALL switches foreign keys where the rows are stored, and ONLY spares those tables.
            for partition in catalog.tree(id).into_iter().skip(1) {
                if current(session, partition.id).await?.disabled_keys != partition.disabled_keys {
                    let keys = partition.disabled_keys.iter().copied().collect();
                    session.change(CatalogChange::SetDisabledKeys { table: partition.id, keys }).await?;
                }
            }
            let known = Piece::all_of(before).iter().map(Piece::oid).collect::<Vec<_>>();
            for piece in Piece::all_of(&now) {
                if !known.contains(&piece.oid()) {
                    change(session, id, PartitionChange::SetValid { index: piece.oid(), is_valid: false }).await?;
                }
            }
        }
        Ok(())
    }
}

/// A partition keeps what it has inherited.
fn check_inherited(before: &TableDef, now: &TableDef) -> Result<()> {
    let (left, table) = (Piece::all_of(now), &now.name);
    for piece in Piece::all_of(before).iter().filter(|piece| before.partition.inherited.contains_key(&piece.oid())) {
        let (name, is_needed) = (piece.name(), SqlState::DEPENDENT_OBJECTS_STILL_EXIST);
        return Err(match (piece, left.iter().find(|other| other.oid() == piece.oid())) {
            (Piece::Check(_) | Piece::ForeignKey(_), Some(own)) if !piece.matches(own) => {
                invalid_table(format!("cannot change inherited constraint \"{name}\""))
            }
            (_, Some(_)) => continue,
            (Piece::Index(_) | Piece::Key(KeyDef { kind: KeyKind::Index, .. }), None) => Error::new(
                is_needed,
                format!("cannot drop index {name} because an index of the parent table requires it"),
            ),
            (Piece::Trigger(_), None) => Error::new(
                is_needed,
                format!("cannot drop trigger {name} on table {table} because the parent table requires it"),
            ),
            (_, None) => invalid_table(format!("cannot drop inherited constraint \"{name}\" of relation \"{table}\"")),
        });
    }
    Ok(())
}

/// With ONLY, a table that has partitions can get other defaults, and keys and indexes that are not valid yet.
fn check_only(catalog: &CatalogState, before: &TableDef, now: &TableDef) -> Result<()> {
    let shape = |column: &ColumnDef| (column.id, column.name.clone(), column.ty.clone());
    if before.columns.iter().map(shape).ne(now.columns.iter().map(shape)) {
        return Err(invalid_table("cannot change the columns of only the partitioned table when partitions exist"));
    }
    let not_added = || Err(invalid_table("constraint must be added to child tables too"));
    let not_removed =
        || Err(invalid_table("cannot remove constraint from only the partitioned table when partitions exist"));
    for (_, column) in before.columns.iter().zip(&now.columns).filter(|(old, new)| old.nullable != new.nullable) {
        if column.nullable {
            return not_removed();
        }
        if catalog.tree(now.id)[1..].iter().any(|below| below.column_by_id(column.id).is_some_and(|it| it.nullable)) {
            return not_added();
        }
    }
    let (old, new) = (Piece::all_of(before), Piece::all_of(now));
    if old.iter().any(|piece| new.iter().all(|other| other.oid() != piece.oid())) {
        return not_removed();
    }
    let is_known = |piece: &Piece| match piece {
        Piece::ForeignKey(key) => old.iter().any(|own| own.oid() == key.oid && own.name() == key.name),
        _ => old.contains(piece),
    };
    match new.iter().find(|piece| matches!(piece, Piece::Check(_) | Piece::ForeignKey(_)) && !is_known(piece)) {
        Some(Piece::ForeignKey(_)) => {
            Err(wrong_object(format!("cannot use ONLY for foreign key on partitioned table \"{}\"", now.name)))
        }
        Some(_) => not_added(),
        None => Ok(()),
    }
}

/// Does to the partitions of a table what was done to it since it was as `before`.
pub async fn spread(session: &mut dyn Context, before: &TableDef) -> Result<()> {
    let now = current(session, before.id).await?;
    let (mut gone, all) = (Piece::all_of(before), Piece::all_of(&now));
    let changed = all.iter().filter(|piece| !gone.contains(piece)).cloned().collect::<Vec<_>>();
    gone.retain(|piece| all.iter().all(|other| other.oid() != piece.oid()));
    let mut defaults = now.columns.iter().map(inherited_column).collect::<Vec<_>>();
    defaults.retain(|new| before.column_by_id(new.id).is_none_or(|old| inherited_column(old).default != new.default));
    if gone.is_empty() && changed.is_empty() && defaults.is_empty() {
        return Ok(());
    }
    for table in now.partition.children() {
        let partition = current(session, table).await?;
        for piece in &gone {
            if let Some(copy) = piece.copy_in(&partition) {
                session.change(copy.removal(table)).await?;
                change(session, table, PartitionChange::Inherit { own: copy.oid(), original: None }).await?;
            }
        }
        for piece in &changed {
            inherit(session, table, piece).await?;
        }
        for column in &defaults {
            if partition
                .column_by_id(column.id)
                .is_some_and(|own| own.source == column.source && own.default != column.default)
            {
                let alteration =
                    ColumnAlteration { default: Some(column.default.clone()), ..ColumnAlteration::default() };
                session.change(CatalogChange::AlterColumn { table, column: column.id, alteration }).await?;
            }
        }
        if partition.is_partitioned() {
            Box::pin(spread(session, &partition)).await?;
        }
    }
    Ok(())
}

/// Makes sure that a partition has a copy of its parent's piece, and returns the copy.
pub(super) async fn inherit(session: &mut dyn Context, table: TableId, original: &Piece) -> Result<Piece> {
    let table = current(session, table).await?;
    let is_free = |oid: u32| !table.partition.inherited.contains_key(&oid) && !table.partition.invalid.contains(&oid);
    let alike = || Piece::all_of(&table).into_iter().find(|own| is_free(own.oid()) && original.matches(own));
    let own = original.copy_in(&table).or_else(alike);
    let copy = match &own {
        Some(own) => original.in_place_of(own),
        None => {
            let catalog = session.catalog().await;
            original.new_copy(session.new_oid(), &catalog, &table)?
        }
    };
    change(session, table.id, PartitionChange::Inherit { own: copy.oid(), original: Some(original.oid()) }).await?;
    if own.as_ref() != Some(&copy) {
        if let Some(own) = own {
            session.change(own.removal(table.id)).await?;
        }
        copy.clone().add_to(session, &table).await?;
    }
    Ok(copy)
}

/// `ALTER INDEX parent ATTACH PARTITION name`.
pub(super) async fn attach_index(session: &mut dyn Context, parent: &Name, name: &Name) -> Result<()> {
    let (above, original) = owned_index(session, parent).await?;
    if !above.is_partitioned() {
        return Err(wrong_object(format!("\"{}\" is not a partitioned index", parent.1)));
    }
    let (table, own) = owned_index(session, name).await?;
    let text = format!("cannot attach index \"{}\" as a partition of index \"{}\"", name.1, parent.1);
    let attached = original.copy_in(&table);
    if attached.as_ref() == Some(&own) {
        return Ok(());
    }
    if table.partition.parent() != Some(above.id)
        || attached.is_some()
        || table.partition.inherited.contains_key(&own.oid())
    {
        return Err(wrong_state(text));
    }
    if !original.matches(&own) {
        return Err(invalid_definition(text).detail("The index definitions do not match."));
    }
    change(session, table.id, PartitionChange::Inherit { own: own.oid(), original: Some(original.oid()) }).await?;
    inherit(session, table.id, &original).await?;
    spread(session, &table).await?;
    validate(session, above.id, original.oid()).await
}

async fn owned_index(session: &mut dyn Context, name: &Name) -> Result<(Arc<TableDef>, Piece)> {
    let catalog = session.catalog().await;
    let table = table_with(session, &catalog, name).ok_or_else(|| session.caller().no_relation(&catalog, name))?;
    session.check_owner_of("index", &name.1, &table.owner).await?;
    let table = locked(session, table).await?;
    let found = Piece::all_of(&table).into_iter().find(|piece| piece.is_index() && piece.name() == name.1);
    Ok((table, found.ok_or_else(|| no_relation(name))?))
}

/// An index becomes valid when all partitions have a valid copy. That may complete the index above it.
async fn validate(session: &mut dyn Context, mut table: TableId, mut index: u32) -> Result<()> {
    loop {
        let (def, catalog) = (current(session, table).await?, session.catalog().await);
        let has_it = |below: &Arc<TableDef>| {
            below
                .partition
                .inherited
                .iter()
                .any(|(own, original)| *original == index && !below.partition.invalid.contains(own))
        };
        if !def.partition.children().into_iter().all(|child| catalog.table_by_id(child).is_some_and(has_it)) {
            return Ok(());
        }
        change(session, table, PartitionChange::SetValid { index, is_valid: true }).await?;
        let Some(above) = def.partition.parent().zip(def.partition.inherited.get(&index).copied()) else {
            return Ok(());
        };
        (table, index) = above;
    }
}
