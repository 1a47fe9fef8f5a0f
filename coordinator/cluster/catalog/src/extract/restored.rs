//! The change that adds restored relations. They come together because they refer to each other, and no default privileges
//! apply to them.

use super::needs::column_of;
use crate::{CatalogState, Relation, Restored, errors, expressions};
use definitions::TableDef;
use proto::Result;
use std::sync::Arc;
use tree::Dependencies;

impl CatalogState {
    /// Whether a relation or an index has this name.
    pub(super) fn has_name(&self, database: &str, schema: &str, name: &str) -> bool {
        self.relation(database, schema, name).is_some() || self.has_key(database, schema, name)
    }

    pub(crate) fn add_restored(&mut self, restored: &Restored) -> Result<()> {
        restored.roles.iter().try_for_each(|role| self.role(role).map(drop))?;
        let mut next = self.clone();
        for table in restored.tables.iter().filter(|table| restored.aggregates.iter().all(|it| it.partials != table.id))
        {
            let mut names = table.keys.iter().map(|key| &key.name).chain(table.indexes.iter().map(|it| &it.name));
            if let Some(name) = names.find(|name| self.has_name(&table.database, &table.schema, name)) {
                return Err(errors::relation_exists(name));
            }
            next.add_relation(&table.database, &table.schema, &table.name, table.id)?;
        }
        for view in &restored.views {
            next.add_relation(&view.database, &view.schema, &view.name, view.id)?;
            next.views.insert(view.id, Arc::new(view.clone()));
        }
        for sequence in &restored.sequences {
            next.add_relation(&sequence.database, &sequence.schema, &sequence.name, sequence.id)?;
            next.sequences.insert(sequence.id, Arc::new(sequence.clone()));
        }
        for table in &restored.tables {
            next.tables.insert(table.id, Arc::new(table.clone()));
            if let Some(hypertable) = &table.hypertable {
                hypertable.data_nodes.iter().try_for_each(|node| self.node(node).map(drop))?;
                next.next_hypertable = next.next_hypertable.max(hypertable.id + 1);
            }
        }
        restored.aggregates.iter().for_each(|it| next.aggregates.insert(it.view, Arc::new(it.clone())));
        let views = restored.aggregates.iter().map(|it| it.view).collect();
        next.renew_refresh_points(views, &proto::TimeRanges::default());
        restored.grants.iter().for_each(|(id, it)| next.grants.insert(*id, Arc::new(it.clone())));
        for (oid, grants) in &restored.type_grants {
            next.set_type_grants(*oid, grants.clone());
        }
        let has_types = restored.types.iter().all(|ty| next.any_type(ty.oid).is_some_and(|def| def.ty == *ty));
        if !has_types || !restored.tables.iter().all(|table| next.has_objects_of(table)) {
            return Err(errors::changed_meanwhile("an object that the restored table uses"));
        }
        next.next_oid = next.next_oid.max(restored.next_oid);
        next.rewritten = next.seq;
        *self = next;
        Ok(())
    }

    /// The oid 0 stands for a temporary object, which was not restored.
    fn has_objects_of(&self, table: &TableDef) -> bool {
        let has_function = |oid: &u32| *oid == 0 || self.functions.contains_key(oid);
        let has_all = |named: &Dependencies| {
            named.routines.iter().all(has_function)
                && named.relations.iter().all(|(id, columns)| match self.relation_by_id(*id) {
                    None => id.0 == 0,
                    Some(Relation::Sequence(_)) => true,
                    Some(found) => columns.iter().all(|column| column_of(found, *column).is_some()),
                })
        };
        table.triggers.iter().all(|trigger| has_function(&trigger.function))
            && expressions(table).iter().all(|(_, stored)| has_all(stored.dependencies()))
    }
}
