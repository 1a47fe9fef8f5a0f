//! `CatalogState::apply` for what is said about a table's rows: keys, foreign keys, conditions; and for indexes.

use crate::{CatalogChange, CatalogState, errors};
use definitions::{ForeignKeyDef, Hypertable, IndexItem, KeyDef, KeyKind, TableDef};
use proto::{Error, Result, SqlState, TableId};
use std::collections::BTreeSet;

impl CatalogState {
    pub(crate) fn set_further_dimension(&mut self, id: TableId, dimension: definitions::Dimension) -> Result<()> {
        let further = &mut self.edit_hypertable(id)?.further;
        match further.iter_mut().find(|other| other.column == dimension.column) {
            Some(known) => *known = dimension,
            None => further.push(dimension),
        }
        let table = self.existing_table(id)?;
        let hypertable = table.hypertable.as_ref().filter(|_| table.column_by_id(dimension.column).is_some());
        let hypertable = hypertable.ok_or_else(|| errors::changed_meanwhile("the hypertable"))?;
        table.keys.iter().try_for_each(|key| check_partitioned(table, key, hypertable))
    }

    pub(crate) fn apply_to_constraints(&mut self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        match change {
            C::AddKey { table, key } => self.add_key(*table, key),
            C::DropKey { table, key } => {
                let of_table = self.existing_table(*table)?;
                if of_table.key(key).is_none() {
                    return Err(errors::changed_meanwhile(&format!("table \"{}\"", of_table.name)));
                }
                self.edit_table(*table)?.keys.retain(|other| other.name != *key);
                Ok(())
            }
            C::AddForeignKey { table, key } => {
                self.existing_table(*table)?;
                self.existing_table(key.references)?;
                self.edit_table(key.references)?.referenced_by.insert(*table);
                self.edit_table(*table)?.foreign_keys.push(key.clone());
                self.oid_taken(key.oid);
                Ok(())
            }
            C::DropForeignKey { table, key } => {
                self.forget_foreign_keys(*table, |other| other.name == *key);
                Ok(())
            }
            C::AddIndex { table, index } => {
                let of_table = self.existing_table(*table)?;
                self.check_index_name(of_table, &index.name)?;
                let is_gone = |item: &IndexItem| matches!(item, IndexItem::Column { column, .. } if of_table.column_by_id(*column).is_none());
                if index.constraint().is_some() && index.items.iter().any(is_gone) {
                    return Err(errors::changed_meanwhile(&format!("table \"{}\"", of_table.name)));
                }
                self.edit_table(*table)?.indexes.push(index.clone());
                self.oid_taken(index.oid);
                Ok(())
            }
            C::DropIndex { table, index } => {
                self.edit_table(*table)?.indexes.retain(|other| other.name != *index);
                Ok(())
            }
            C::AddCheck { table, check } => {
                let of_table = self.existing_table(*table)?;
                if of_table.checks.iter().any(|other| other.name == check.name) {
                    let text =
                        format!("constraint \"{}\" for relation \"{}\" already exists", check.name, of_table.name);
                    return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
                }
                self.edit_table(*table)?.checks.push(check.clone());
                self.oid_taken(check.oid);
                Ok(())
            }
            C::AddTrigger { table, trigger } => {
                let triggers = self.edit_triggers(*table)?;
                triggers.retain(|other| other.name != trigger.name);
                triggers.push(trigger.clone());
                // They fire in the order of their names.
                triggers.sort_by(|a, b| a.name.cmp(&b.name));
                self.oid_taken(trigger.oid);
                Ok(())
            }
            C::DropTrigger { table, trigger } => {
                self.edit_triggers(*table)?.retain(|other| other.name != *trigger);
                Ok(())
            }
            C::SetDisabledKeys { table, keys } => {
                self.edit_table(*table)?.disabled_keys = keys.iter().copied().collect();
                Ok(())
            }
            C::MarkValid { table, constraint } => self.edit_table(*table).map(|own| own.mark_valid(*constraint)),
            C::DropCheck { table, check } => {
                self.edit_table(*table)?.checks.retain(|other| other.name != *check);
                Ok(())
            }
            _ => unreachable!("apply takes every other change"),
        }
    }

    /// Dropping a chunk reads no rows, so it cannot know whether others refer to them.
    ///
    /// # Errors
    /// `2BP01` if a foreign key refers to the hypertable.
    pub fn check_chunks_droppable(&self, table: TableId) -> Result<()> {
        let Some((other, key)) = self.keys_referring_to(table).next() else { return Ok(()) };
        let what = format!("a chunk of table {}", self.existing_table(table)?.name);
        let detail = format!("constraint {} on table {} depends on {what}", key.name, other.name);
        Err(errors::still_needed(&what, detail).hint("Remove the rows with DELETE, or drop the constraint."))
    }

    fn check_index_name(&self, table: &TableDef, name: &str) -> Result<()> {
        let schema = self.database(&table.database)?.schemas.get(&table.schema);
        let taken = schema.is_some_and(|schema| schema.relations.contains_key(name));
        match taken || self.has_key(&table.database, &table.schema, name) {
            true => Err(errors::relation_exists(name)),
            false => Ok(()),
        }
    }

    /// Whether the table may have this key: its name is free, its columns are there.
    pub(crate) fn check_key(&self, table: &TableDef, key: &KeyDef) -> Result<()> {
        self.check_index_name(table, &key.name)?;
        let is_stored = |id: &_| key.computed.iter().flat_map(|key| &key.stored).any(|(stored, _)| stored == id);
        let mut named = key.compared_columns().chain(key.computed.iter().flat_map(|key| &key.reads).copied());
        if named.any(|column| table.column_by_id(column).is_some() == is_stored(&column)) {
            return Err(errors::changed_meanwhile(&format!("table \"{}\"", table.name)));
        }
        table.hypertable.as_ref().map_or(Ok(()), |hypertable| check_partitioned(table, key, hypertable))
    }

    fn add_key(&mut self, id: TableId, key: &KeyDef) -> Result<()> {
        let table = self.existing_table(id)?;
        self.check_key(table, key)?;
        if key.kind == KeyKind::Primary && table.primary_columns().is_some() {
            return Err(errors::several_primary_keys(&table.name));
        }
        self.edit_table(id)?.add_key(key.clone());
        self.oid_taken(key.oid);
        Ok(())
    }

    pub(crate) fn forget_foreign_keys(&mut self, id: TableId, goes: impl Fn(&ForeignKeyDef) -> bool) {
        let Ok(table) = self.edit_table(id) else { return };
        let (gone, kept) = std::mem::take(&mut table.foreign_keys).into_iter().partition::<Vec<_>, _>(|key| goes(key));
        table.foreign_keys = kept;
        let left = table.foreign_keys.iter().map(|key| key.references).collect::<BTreeSet<_>>();
        for key in gone.iter().filter(|key| !left.contains(&key.references)) {
            if let Ok(referenced) = self.edit_table(key.references) {
                referenced.referenced_by.remove(&id);
            }
        }
    }
}

/// Equal keys must meet in one chunk to be found equal.
pub(crate) fn check_partitioned(table: &TableDef, key: &KeyDef, hypertable: &Hypertable) -> Result<()> {
    if hypertable.declared().any(|dimension| key.has_text_of(table, dimension.column)) {
        return Err(Error::unsupported(
            "a unique key of a hypertable that is partitioned by jsonb, an array or an interval",
        )
        .hint("Partition by a number or a text."));
    }
    let mut dimensions = hypertable.declared().map(|dimension| dimension.column);
    let Some(missing) = dimensions.find(|column| !key.columns.contains(column)) else { return Ok(()) };
    let column = table.column_by_id(missing).map_or("?", |column| &column.name);
    let text = format!("cannot create a unique index without the column \"{column}\" (used in partitioning)");
    Err(Error::new(SqlState::BAD_HYPERTABLE_INDEX, text))
}
