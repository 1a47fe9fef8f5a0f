//! `CatalogState::apply` for tables, views and their rights.

use super::columns::check_columns;
use super::constraints::check_partitioned;
use crate::{CatalogChange, CatalogState, CommentTarget, Grant, Object, Relation, Securable, Tag, ViewDef, errors};
use definitions::{Compression, Hypertable, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl CatalogState {
    pub(crate) fn apply_to_relations(&mut self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        match change {
            C::CreateTable(table) => {
                self.create_table(table)?;
                self.grant_defaults(table.id, false);
                Ok(())
            }
            C::DropTable(id) => {
                let table = Relation::Table(self.existing_table(*id)?);
                self.check_no_dependents(*id, &format!("{} {}", table.kind(), table.name()))?;
                self.forget_table(*id);
                Ok(())
            }
            C::Truncate(id) => {
                self.existing_table(*id)?;
                self.follow_truncation(*id);
                self.discard_chunks(*id);
                self.rewritten = self.seq;
                Ok(())
            }
            C::AddColumn { table, column } => self.add_column(*table, column),
            C::DropColumn { table, column } => self.drop_column(*table, *column),
            C::RenameColumn { table, column, name } => {
                let of_table = self.existing_table(*table)?;
                if of_table.column(name).is_some() {
                    return Err(errors::column_exists(name, &of_table.name));
                }
                self.edit_column(*table, *column)?.name.clone_from(name);
                self.follow_columns(*table)
            }
            C::AlterColumn { table, column, alteration } => self.alter_column(*table, *column, alteration),
            C::SetColumnSource { table, column, source } => {
                self.edit_column(*table, *column)?.source.clone_from(source);
                Ok(())
            }
            C::ReplaceExpression { table, part, former, expression } => {
                self.replace_expression(*table, *part, former, expression)
            }
            C::SetQuery { table, query } => {
                let known = self.edit_table(*table)?.query.as_mut();
                known.ok_or_else(|| errors::changed_meanwhile("the materialized view"))?.query = query.clone();
                Ok(())
            }
            C::MakeHypertable { table, hypertable } => self.make_hypertable(*table, hypertable),
            C::SetSlicing { table, slicing } => {
                self.edit_hypertable(*table)?.slicing = *slicing;
                Ok(())
            }
            C::SetHashSlices { table, hash_slices } => {
                let space = self.edit_hypertable(*table)?.space.as_mut();
                let space = space.ok_or_else(|| errors::changed_meanwhile("the hypertable"))?;
                space.hash_slices = *hash_slices;
                Ok(())
            }
            C::SetFurtherDimension { table, dimension } => self.set_further_dimension(*table, *dimension),
            C::SetDataNodes { table, nodes } => {
                nodes.iter().try_for_each(|node| self.node(node).map(drop))?;
                self.assign_nodes(*table, nodes)
            }
            C::ForgetDefaultIndexes(table) => self.edit_hypertable(*table).map(|own| own.default_indexes = false),
            C::SetCompression { table, compression } => self.set_compression(*table, compression),
            C::MarkPopulated { table, is_populated } => {
                let query = self.edit_table(*table)?.query.as_mut();
                query.ok_or_else(|| errors::changed_meanwhile("the materialized view"))?.is_populated = *is_populated;
                Ok(())
            }
            C::CreateView(view) => {
                self.create_view(view)?;
                self.grant_defaults(view.id, false);
                Ok(())
            }
            C::ReplaceView(view) => self.replace_view(view),
            C::DropView(id) => {
                let view = self.views.get(id).ok_or_else(|| errors::no_relation(*id))?;
                self.check_no_dependents(*id, &format!("view {}", view.name))?;
                self.forget_view(*id);
                Ok(())
            }
            C::RenameRelation { relation, name } => self.move_relation(*relation, None, Some(name)),
            C::SetSchema { relation, schema } => self.move_relation(*relation, Some(schema), None),
            C::SetOwner { relation, owner } => {
                self.role(owner)?;
                match self.relation_by_id(*relation) {
                    Some(Relation::View(_)) => self.edit_view(*relation)?.owner.clone_from(owner),
                    Some(Relation::Sequence(_)) => self.edit_sequence(*relation)?.owner.clone_from(owner),
                    _ => self.edit_table(*relation)?.owner.clone_from(owner),
                }
                self.follow_type_owner(relation.0, owner);
                for owned in self.owned_sequences(*relation, None) {
                    self.edit_sequence(owned.id)?.owner.clone_from(owner);
                }
                Ok(())
            }
            C::Grant { relation, grantee, privilege } => {
                self.add_grant(Securable::Relation(*relation), &Grant::plain(grantee.clone(), *privilege))
            }
            C::Revoke { relation, grantee, privilege } => {
                self.remove_grant(Securable::Relation(*relation), &Grant::plain(grantee.clone(), *privilege), true)
            }
            C::PutPolicy { table, policy } => self.put_policy(*table, policy),
            C::DropPolicy { table, policy } => {
                self.edit_table(*table).map(|table| table.security.policies.retain(|other| other.oid != *policy))
            }
            C::SetRowSecurity { table, is_enabled, is_forced } => {
                let security = &mut self.edit_table(*table)?.security;
                security.is_enabled = is_enabled.unwrap_or(security.is_enabled);
                security.is_forced = is_forced.unwrap_or(security.is_forced);
                Ok(())
            }
            C::SetComment { target, text } => self.set_comment(target, text),
            C::AddChunk(chunk) => self.add_chunk(chunk),
            C::DropChunk { table, chunk } => self.drop_chunk(*table, *chunk).map(|dropped| self.open_gap(&dropped)),
            C::CloseGap { table, chunk, time, slots } => {
                self.close_gap(*table, *chunk, *time, *slots);
                Ok(())
            }
            C::RetireChunk { table, chunk } => {
                let retired = self.drop_chunk(*table, *chunk)?;
                self.close_gap(*table, *chunk, retired.time, retired.slots);
                self.rewritten = self.seq;
                Ok(())
            }
            C::MarkChunk { table, chunk, compressed } => self.mark_chunk(*table, *chunk, *compressed),
            C::Tier(change) => self.change_tier(change),
            C::Assume(assumptions) => self.check_assumptions(assumptions),
            _ => self.apply_to_constraints(change),
        }
    }

    pub(crate) fn existing_table(&self, id: TableId) -> Result<&Arc<TableDef>> {
        self.tables.get(&id).ok_or_else(|| errors::no_relation(id))
    }

    pub(crate) fn edit_table(&mut self, id: TableId) -> Result<&mut TableDef> {
        let table = self.tables.get_mut(&id);
        table.map(Arc::make_mut).ok_or_else(|| errors::no_relation(id))
    }

    /// Those of a table or a view.
    pub(super) fn edit_triggers(&mut self, id: TableId) -> Result<&mut Vec<definitions::TriggerDef>> {
        match self.views.contains_key(&id) {
            true => Ok(&mut self.edit_view(id)?.triggers),
            false => Ok(&mut self.edit_table(id)?.triggers),
        }
    }

    fn edit_view(&mut self, id: TableId) -> Result<&mut ViewDef> {
        let view = self.views.get_mut(&id);
        view.map(Arc::make_mut).ok_or_else(|| errors::no_relation(id))
    }

    pub(crate) fn edit_hypertable(&mut self, id: TableId) -> Result<&mut Hypertable> {
        let table = self.edit_table(id)?;
        let text = format!("table \"{}\" is not a hypertable", table.name);
        table.hypertable.as_mut().ok_or_else(|| Error::new(SqlState::HYPERTABLE_NOT_EXIST, text))
    }

    pub(crate) fn add_relation(&mut self, database: &str, schema: &str, name: &str, id: TableId) -> Result<()> {
        let of_database = self.database(database)?;
        let of_schema = of_database.schemas.get(schema).ok_or_else(|| errors::no_schema(schema))?;
        let is_type = self.find_user_type(database, schema, name).is_some_and(|def| def.ty.fields.is_some());
        if of_schema.relations.contains_key(name) || is_type || self.has_key(database, schema, name) {
            return Err(errors::relation_exists(name));
        }
        let schemas = &mut self.edit_database(database)?.schemas;
        schemas.get_mut(schema).expect("found above").relations.insert(name.to_owned(), id);
        Ok(())
    }

    /// Indexes share the name space of relations.
    pub fn has_key(&self, database: &str, schema: &str, name: &str) -> bool {
        let mut tables = self.tables_with(Tag::Part(database, schema, name));
        tables.any(|table| table.key(name).is_some() || table.indexes.iter().any(|index| index.name == name))
    }

    pub(crate) fn remove_relation(&mut self, database: &str, schema: &str, name: &str) {
        let Ok(database) = self.edit_database(database) else { return };
        if let Some(schema) = database.schemas.get_mut(schema) {
            schema.relations.remove(name);
        }
    }

    fn create_table(&mut self, table: &TableDef) -> Result<()> {
        check_columns(&table.columns)?;
        assert!(self.relation_by_id(table.id).is_none(), "oid {} was given twice", table.id);
        self.role(&table.owner)?;
        self.check_there(table.query.iter().flat_map(|query| query.query.reads()))?;
        let mut names = BTreeSet::from([&table.name]);
        for key in &table.keys {
            self.check_key(table, key)?;
            if !names.insert(&key.name) {
                return Err(errors::relation_exists(&key.name));
            }
        }
        self.add_relation(&table.database, &table.schema, &table.name, table.id)?;
        self.tables.insert(table.id, Arc::new(table.clone()));
        let oids = table.keys.iter().map(|key| key.oid).chain(table.checks.iter().map(|check| check.oid));
        self.oid_taken(oids.chain(table.indexes.iter().map(|index| index.oid)).fold(table.id.0, u32::max));
        if let Some(hypertable) = &table.hypertable {
            self.next_hypertable = self.next_hypertable.max(hypertable.id + 1);
        }
        Ok(())
    }

    fn check_no_dependents(&self, id: TableId, what: &str) -> Result<()> {
        let mut constraints = Vec::new();
        let others =
            self.tables.get(&id).into_iter().flat_map(|table| &table.referenced_by).filter(|other| **other != id);
        for other in others.filter_map(|other| self.tables.get(other)) {
            let keys = other.foreign_keys.iter().filter(|key| key.references == id);
            constraints.extend(keys.map(|key| format!("constraint {} on table {}", key.name, other.name)));
        }
        self.check_unused(Object::Relation(id), what, constraints)
    }

    pub(crate) fn forget_table(&mut self, id: TableId) {
        self.forget_partitions(id);
        self.discard_chunks(id);
        self.conversions.remove(&id);
        self.forget_foreign_keys(id, |_| true);
        self.grants.remove(&id);
        self.type_grants.remove(&id.0);
        self.forget_jobs(Tag::Uses(id.0));
        self.owned_sequences(id, None).iter().for_each(|sequence| self.forget_sequence(sequence.id));
        if let Some(table) = self.tables.remove(&id) {
            self.remove_relation(&table.database, &table.schema, &table.name);
        }
    }

    pub(crate) fn forget_view(&mut self, id: TableId) {
        self.forget_aggregate(id);
        self.grants.remove(&id);
        self.type_grants.remove(&id.0);
        if let Some(view) = self.views.remove(&id) {
            self.remove_relation(&view.database, &view.schema, &view.name);
        }
    }

    fn discard_chunks(&mut self, id: TableId) {
        // The history of an aggregate still stands for the rows of the gaps.
        if self.aggregates_over(id).all(|aggregate| aggregate.coverage.dropped.is_empty()) {
            self.gaps.remove(&id);
        }
        let Some(chunks) = self.chunks.remove(&id) else { return };
        chunks.iter().for_each(|chunk| self.add_garbage_of(chunk));
    }

    fn make_hypertable(&mut self, id: TableId, hypertable: &Hypertable) -> Result<()> {
        let table = self.existing_table(id)?;
        let gains_dimension =
            |before: &Hypertable| before.id == hypertable.id && before.space.is_none() && hypertable.space.is_some();
        if table.hypertable.as_ref().is_some_and(|before| !gains_dimension(before)) {
            let text = format!("table \"{}\" is already a hypertable", table.name);
            return Err(Error::new(SqlState::HYPERTABLE_EXISTS, text));
        }
        let keeps_chunks = table.hypertable.is_some() && self.chunks_fit_any_space(id);
        if !keeps_chunks && !self.chunks(id).is_empty() {
            return Err(errors::changed_meanwhile(&format!("table \"{}\"", table.name)));
        }
        if hypertable.declared().any(|dimension| table.column_by_id(dimension.column).is_none()) {
            return Err(errors::changed_meanwhile(&format!("table \"{}\"", table.name)));
        }
        table.keys.iter().try_for_each(|key| check_partitioned(table, key, hypertable))?;
        if hypertable.data_nodes.iter().any(|node| self.node(node).is_err()) {
            return Err(errors::changed_meanwhile("the list of data nodes"));
        }
        self.edit_table(id)?.hypertable = Some(hypertable.clone());
        self.edit_column(id, hypertable.time_column)?.nullable = false;
        self.next_hypertable = self.next_hypertable.max(hypertable.id + 1);
        Ok(())
    }

    fn create_view(&mut self, view: &ViewDef) -> Result<()> {
        assert!(self.relation_by_id(view.id).is_none(), "oid {} was given twice", view.id);
        self.role(&view.owner)?;
        self.check_there(view.query.reads())?;
        self.add_relation(&view.database, &view.schema, &view.name, view.id)?;
        self.views.insert(view.id, Arc::new(view.clone()));
        self.oid_taken(view.id.0);
        Ok(())
    }

    fn replace_view(&mut self, view: &ViewDef) -> Result<()> {
        let earlier = self.views.get(&view.id).ok_or_else(|| errors::no_relation(view.id))?;
        let key = |view: &ViewDef| (view.database.clone(), view.schema.clone(), view.name.clone());
        if key(earlier) != key(view) {
            return Err(errors::changed_meanwhile(&format!("view \"{}\"", view.name)));
        }
        self.check_there(view.query.reads())?;
        let triggers = earlier.triggers.clone();
        *self.edit_view(view.id)? = ViewDef { triggers, ..view.clone() };
        Ok(())
    }

    fn check_there(&self, relations: impl IntoIterator<Item = TableId>) -> Result<()> {
        let gone = relations.into_iter().find(|id| self.relation_by_id(*id).is_none());
        gone.map_or(Ok(()), |id| Err(errors::no_relation(id)))
    }

    /// In the relation alone: its schema lists it already.
    pub(crate) fn set_schema_name(&mut self, id: TableId, schema: &str) -> Result<()> {
        let own = match self.relation_by_id(id) {
            Some(Relation::View(_)) => &mut self.edit_view(id)?.schema,
            Some(Relation::Sequence(_)) => &mut self.edit_sequence(id)?.schema,
            _ => &mut self.edit_table(id)?.schema,
        };
        schema.clone_into(own);
        Ok(())
    }

    fn move_relation(&mut self, id: TableId, schema: Option<&String>, name: Option<&String>) -> Result<()> {
        let found = self.relation_by_id(id).ok_or_else(|| errors::no_relation(id))?;
        let (database, old_schema, old_name) = found.place();
        let (database, old_schema, old_name) = (database.to_owned(), old_schema.to_owned(), old_name.to_owned());
        let (schema, name) = (schema.unwrap_or(&old_schema), name.unwrap_or(&old_name));
        self.add_relation(&database, schema, name, id)?;
        self.remove_relation(&database, &old_schema, &old_name);
        match self.relation_by_id(id) {
            Some(Relation::View(_)) => {
                let view = self.edit_view(id)?;
                (view.schema, view.name) = (schema.clone(), name.clone());
            }
            Some(Relation::Sequence(_)) => {
                let sequence = self.edit_sequence(id)?;
                (sequence.schema, sequence.name) = (schema.clone(), name.clone());
            }
            _ => {
                let table = self.edit_table(id)?;
                (table.schema, table.name) = (schema.clone(), name.clone());
            }
        }
        // They stay beside their table.
        if *schema != old_schema {
            for owned in self.owned_sequences(id, None) {
                self.move_relation(owned.id, Some(schema), None)?;
            }
        }
        Ok(())
    }

    fn set_comment(&mut self, target: &CommentTarget, text: &Option<String>) -> Result<()> {
        let comment = match target {
            CommentTarget::Object { class, oid, part } => {
                let (comments, key) = (&mut self.comments, format!("{class} {oid} {part}"));
                match text {
                    Some(text) => comments.insert(key, text.clone()),
                    None => comments.remove(&key),
                };
                return Ok(());
            }
            CommentTarget::Database(name) => &mut self.edit_database(name)?.comment,
            CommentTarget::Schema { database, name } => {
                let schema = self.edit_database(database)?.schemas.get_mut(name);
                &mut schema.ok_or_else(|| errors::no_schema(name))?.comment
            }
            CommentTarget::Role(name) => &mut self.edit_role(name)?.comment,
            CommentTarget::Relation(id) if self.views.contains_key(id) => &mut self.edit_view(*id)?.comment,
            CommentTarget::Relation(id) if self.sequences.contains_key(id) => &mut self.edit_sequence(*id)?.comment,
            CommentTarget::Relation(id) => &mut self.edit_table(*id)?.comment,
            CommentTarget::Column { table, column } => &mut self.edit_column(*table, *column)?.comment,
        };
        comment.clone_from(text);
        Ok(())
    }

    fn set_compression(&mut self, id: TableId, compression: &Option<Compression>) -> Result<()> {
        let table = self.existing_table(id)?;
        let gone = |column: &ColumnId| table.column_by_id(*column).is_none();
        if compression.iter().flat_map(Compression::columns).any(|column| gone(&column)) {
            return Err(errors::changed_meanwhile(&format!("table \"{}\"", table.name)));
        }
        if compression.is_none() && self.chunks(id).iter().any(|chunk| chunk.compressed) {
            let text = "cannot disable compression on hypertable with compressed chunks";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
                .hint("Call decompress_chunk for each compressed chunk first."));
        }
        self.edit_hypertable(id)?.compression.clone_from(compression);
        Ok(())
    }
}
