//! Gives the columns of a table the ids that they have in the table which it is to become a partition of.

use super::dependents::Object;
use super::expressions::{expressions, expressions_mut};
use crate::{CatalogState, Grant, Securable, errors};
use definitions::partition::KeyItem;
use definitions::{IndexItem, TableDef};
use proto::{ColumnId, Error, Result, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

impl CatalogState {
    pub(crate) fn renumber(&mut self, id: TableId, like: TableId) -> Result<()> {
        let (table, like) = (Arc::clone(self.existing_table(id)?), Arc::clone(self.existing_table(like)?));
        let ids = table.columns.iter().map(|column| Some((column.id, like.column(&column.name)?.id)));
        let ids = ids.collect::<Option<BTreeMap<_, _>>>().filter(|_| !self.has_chunks(id));
        let ids = ids.ok_or_else(|| errors::changed_meanwhile(&format!("table \"{}\"", table.name)))?;
        let tree = self.tree_ids(id);
        for (old, _) in ids.iter().filter(|(old, new)| old != new) {
            if tree.iter().any(|table| self.is_queried(Object::Column(*table, *old))) {
                let what =
                    "attaching a table that a view or a policy reads, if its columns are not numbered as the parent's,";
                return Err(Error::unsupported(what).hint("Drop the view or policy, and create it again afterwards."));
            }
        }
        // The values of computed keys move beyond all ids of the other table.
        let new = |old: ColumnId| ids.get(&old).copied().unwrap_or(ColumnId(old.0 + like.next_column.0));
        let mut next = self.clone();
        for id in tree.into_iter().rev() {
            renumber_table(next.edit_table(id)?, &like, &new)?;
            for (_, moved) in ids.iter().filter(|(old, new)| old != new) {
                next.count_conversion(id, *moved);
            }
            if let Some(grants) = next.grants.get(&id).cloned() {
                let moved = grants.0.iter().map(|grant| Grant { column: grant.column.map(new), ..grant.clone() });
                next.edit_grants(Securable::Relation(id))?.0 = moved.collect();
            }
            for sequence in next.owned_sequences(id, None) {
                next.edit_sequence(sequence.id)?.owned_by =
                    sequence.owned_by.map(|(table, column)| (table, new(column)));
            }
            next.update_ancestors(id)?;
        }
        *self = next;
        Ok(())
    }

    /// Whether a stored query names it.
    pub(super) fn is_queried(&self, object: Object) -> bool {
        let mut stored = self.tables_using(object).flat_map(|table| expressions(table));
        !self.dependent_views(object).is_empty()
            || self.routines_using(object).next().is_some()
            || stored.any(|(_, stored)| object.is_among(stored.dependencies()))
    }
}

fn renumber_table(table: &mut TableDef, like: &TableDef, new: &dyn Fn(ColumnId) -> ColumnId) -> Result<()> {
    for (_, stored) in expressions_mut(table).into_iter().filter(|(_, stored)| !stored.columns().is_empty()) {
        *stored = stored.moved(new)?;
    }
    let (mut ids, mut items) = (Vec::<&mut ColumnId>::new(), Vec::<&mut IndexItem>::new());
    for column in &mut table.columns {
        column.missing = like.column(&column.name).and_then(|theirs| theirs.missing.clone());
        ids.push(&mut column.id);
    }
    for key in &mut table.keys {
        ids.extend(&mut key.columns);
        if let Some(computed) = &mut key.computed {
            ids.extend(computed.reads.iter_mut().chain(computed.stored.iter_mut().map(|(id, _)| id)));
            ids.extend(&mut computed.folded);
            items.extend(&mut computed.items);
        }
    }
    items.extend(table.indexes.iter_mut().flat_map(|index| &mut index.items));
    for item in items {
        if let IndexItem::Column { column, .. } = item {
            ids.push(column);
        }
    }
    ids.extend(table.foreign_keys.iter_mut().flat_map(|key| key.columns.iter_mut().chain(&mut key.set_on_delete)));
    ids.extend(table.triggers.iter_mut().flat_map(|trigger| &mut trigger.columns));
    ids.extend(table.publishing.memberships.iter_mut().flat_map(|own| &mut own.columns));
    for item in table.partition.scheme.iter_mut().flat_map(|scheme| &mut Arc::make_mut(scheme).key) {
        match item {
            KeyItem::Column(column) => ids.push(column),
            KeyItem::Expression(stored) => *stored = stored.moved(new)?,
        }
    }
    for id in ids {
        *id = new(*id);
        table.next_column = table.next_column.max(ColumnId(id.0 + 1));
    }
    Ok(())
}
