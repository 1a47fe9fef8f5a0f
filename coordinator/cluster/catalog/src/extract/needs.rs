//! Decides which objects of the backup are restored. A table uses the types, functions and sequences that the target has under
//! the same names, and brings along those that it lacks.

use super::Extraction;
use crate::temporary::is_temporary;
use crate::{CatalogState, FunctionDef, Object, Relation, Tag, expressions};
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::Dependencies;
use types::{Extension, PgType};

impl<'a> Extraction<'a> {
    pub(super) fn take_database(&mut self) -> Result<()> {
        let (backup, name) = (self.backup, &self.selection.database);
        let database = backup.database(name)?;
        for (_, schema) in database.schemas.iter().filter(|(name, _)| !is_temporary(name)) {
            self.taken.extend(schema.relations.values().map(|id| id.0));
        }
        self.taken.extend(self.tables.iter().map(|table| table.id.0));
        self.taken.extend(database.extensions.values().map(|extension| extension.oid));
        self.taken.extend(backup.functions(name).filter(|it| !is_temporary(&it.schema)).map(|it| it.oid));
        for own in backup.publications_with(Tag::Database(name)) {
            self.taken.extend(own.schemas.values().chain([&own.oid]));
        }
        for def in backup.user_types(name).filter(|it| !is_temporary(&it.schema)) {
            self.taken.extend([def.ty.oid, def.ty.array_oid]);
        }
        for domain in backup.domains(name).filter(|it| !is_temporary(&it.schema)) {
            self.taken.extend(domain.checks.iter().map(|check| check.oid).chain([domain.oid]));
        }
        Ok(())
    }

    pub(super) fn take_table(&mut self) -> Result<()> {
        let mut tables = std::mem::take(&mut self.tables);
        for table in &tables {
            self.taken.insert(table.id.0);
            self.taken.extend(self.backup.owned_sequences(table.id, None).iter().map(|sequence| sequence.id.0));
        }
        for table in &mut tables {
            self.cut_loose(table);
            self.need_for_policies(table);
            self.need_for_table(table)?;
        }
        self.tables = tables;
        Ok(())
    }

    /// Removes its ties to tables that are not restored. Their rows have changed since the backup.
    fn cut_loose(&mut self, table: &mut TableDef) {
        let (backup, name) = (self.backup, table.name.clone());
        if table.partition.of.take_if(|(parent, _)| !self.takes(*parent)).is_some() {
            table.partition.inherited.clear();
            self.notes.push(format!("partition {name} is restored as a table of its own"));
        }
        let referring = table.referenced_by.iter().filter_map(|id| backup.table_by_id(*id));
        for other in referring.filter(|other| !self.taken.contains(&other.id.0)) {
            self.notes.push(format!("the foreign keys of table {} to {name} are not restored", other.name));
        }
        table.referenced_by.retain(|other| self.takes(*other));
        for key in table.foreign_keys.extract_if(.., |key| !self.taken.contains(&key.references.0)) {
            if table.partition.inherited.remove(&key.oid).is_none() {
                self.notes.push(format!("foreign key {} of table {name} is not restored", key.name));
            }
        }
        for own in table.publishing.memberships.drain(..).filter_map(|it| backup.publications.get(&it.publication)) {
            self.notes.push(format!("table {name} is not added to publication {}", own.name));
        }
        for view in backup.dependent_views(Object::Relation(table.id)) {
            self.notes.push(format!("{} {}, which read table {name}, is not restored", view.kind(), view.name()));
        }
    }

    /// If one policy would not mean what it did, all go: row security without policies shows no row.
    fn need_for_policies(&mut self, table: &mut TableDef) {
        let before = (self.taken.clone(), self.notes.len());
        let conditions = table.security.policies.iter().flat_map(|policy| policy.conditions());
        let needed = conditions
            .collect::<Vec<_>>()
            .into_iter()
            .try_for_each(|condition| self.need_unchanged(condition.dependencies(), &mut BTreeSet::new()));
        if let Err(error) = needed {
            self.taken = before.0;
            self.notes.truncate(before.1);
            self.notes.push(format!(
                "table {} is restored without its policies, so row security hides all rows: {}",
                table.name, error.message
            ));
            table.security.policies.clear();
        }
    }

    /// As `need`, and the functions and views must have their former definitions. `seen` has the views that are checked already.
    fn need_unchanged(&mut self, named: &Dependencies, seen: &mut BTreeSet<TableId>) -> Result<()> {
        self.need(named)?;
        named.routines.iter().try_for_each(|oid| self.check_unchanged(*oid))?;
        let (backup, target) = (self.backup, self.target);
        for id in named.relations.keys() {
            let views = backup.views.get(id).zip(target.views.get(&self.new.relation(*id)));
            let Some((then, now)) = views.filter(|_| seen.insert(*id)) else { continue };
            self.need_unchanged(then.query.dependencies(), seen)?;
            if self.query(&then.query)? != now.query || then.is_invoker != now.is_invoker {
                return Err(unfit("view", &then.schema, &then.name, "another definition"));
            }
        }
        Ok(())
    }

    fn check_unchanged(&self, oid: u32) -> Result<()> {
        let mut supports = self.backup.function(oid).into_iter().flat_map(|def| def.derived_from().routines);
        supports.try_for_each(|oid| self.check_unchanged(oid))?;
        let used = self.new.oids.get(&oid).and_then(|new| self.target.function(*new));
        let Some((then, now)) = self.backup.function(oid).zip(used) else { return Ok(()) };
        let mut derived = then.derived.clone();
        if let Some(derived) = &mut derived {
            derived.routines_mut().for_each(|oid| *oid = self.new.oid(*oid));
            derived.states_mut().into_iter().for_each(|ty| self.new.ty(ty));
        }
        let is_same = (&then.body, then.stored.is_some(), &then.settings, then.is_definer, then.strict, &derived)
            == (&now.body, now.stored.is_some(), &now.settings, now.is_definer, now.strict, &now.derived);
        if is_same { Ok(()) } else { Err(unfit("function", &then.schema, &then.signature(), "another definition")) }
    }

    fn need_for_table(&mut self, table: &TableDef) -> Result<()> {
        let mut named = Dependencies::of_types(table.columns.iter().map(|column| (&column.ty, column.domain.get())));
        named.routines.extend(table.triggers.iter().map(|trigger| trigger.function));
        if let Some((schema, name)) = table.hypertable.as_ref().and_then(|own| own.integer_now.as_ref()) {
            let functions = self.backup.functions_named(&table.database, schema, name);
            named.routines.extend(functions.filter(|def| def.takes(0)).map(|def| def.oid));
        }
        self.need(&named)?;
        expressions(table).into_iter().try_for_each(|(_, stored)| self.need(stored.dependencies()))
    }

    fn need(&mut self, named: &Dependencies) -> Result<()> {
        named.extensions.iter().try_for_each(|extension| self.need_extension(*extension))?;
        named.types.iter().try_for_each(|oid| self.need_type(*oid))?;
        named.routines.iter().try_for_each(|oid| self.need_function(*oid))?;
        named.named.iter().try_for_each(|id| self.need_relation(*id, &BTreeSet::new()))?;
        named.relations.iter().try_for_each(|(id, columns)| self.need_relation(*id, columns))
    }

    fn is_decided(&self, oid: u32) -> bool {
        self.taken.contains(&oid) || self.new.oids.contains_key(&oid)
    }

    fn need_extension(&mut self, extension: Extension) -> Result<()> {
        let (name, database) = (extension.name(), &self.selection.new_database);
        let Some(then) = self.backup.database(&self.selection.database)?.extensions.get(name) else { return Ok(()) };
        if self.target.has_extension(database, name) || !self.taken.insert(then.oid) {
            return Ok(());
        }
        if let Some(ty) = self.target.taken_type_name(database, &then.schema, extension) {
            return Err(unfit("type", &then.schema, &ty, "another definition"));
        }
        self.notes.push(format!("extension {name} is restored too"));
        extension.required().map_or(Ok(()), |required| self.need_extension(required))
    }

    fn need_type(&mut self, oid: u32) -> Result<()> {
        let Some(then) = self.backup.any_type(oid) else { return self.need_domain(oid) };
        if self.taken.contains(&oid) || self.new.types.contains_key(&oid) {
            return Ok(());
        }
        self.need(&then.uses())?;
        let (schema, name) = (&then.schema, &then.ty.name);
        let now = match then.ty.is_of_relation() {
            true => {
                self.need_relation(TableId(oid), &BTreeSet::new())?;
                self.target.any_type(self.new.oid(oid))
            }
            false => self.target.find_user_type(&self.selection.new_database, schema, name).cloned(),
        };
        let Some(now) = now else {
            self.taken.extend([oid, then.ty.array_oid]);
            self.taken.extend(then.ty.partner.iter().flat_map(|other| [other.oid, other.array_oid]));
            self.notes.push(format!("type {schema}.{name} is restored too"));
            return Ok(());
        };
        let oldest = |ty: &types::UserType| ty.fields.as_ref().map(|fields| ty.fields_min.unwrap_or(fields.len()));
        let has_same_names = now.ty.attributes().iter().zip(then.ty.attributes()).all(|(now, then)| now.0 == then.0);
        if !has_same_names || oldest(&now.ty) > oldest(&then.ty) || !now.ty.extends(&self.new.user_type(&then.ty)) {
            return Err(unfit("type", schema, name, "other fields"));
        }
        let mut labels = now.ty.labels.iter();
        let kind = |ty: &types::UserType| (ty.range, ty.is_multirange);
        if kind(&now.ty) != kind(&then.ty) || !then.ty.labels.iter().all(|label| labels.any(|own| own == label)) {
            return Err(unfit("type", schema, name, "other values"));
        }
        if now.owner != then.owner {
            return Err(unfit("type", schema, name, "another owner"));
        }
        if then.ty.partner.is_some() && now.ty.partner.is_none() {
            return Err(unfit("type", schema, name, "a multirange type"));
        }
        let multiranges = then.ty.counterpart().zip(now.ty.counterpart());
        for (then, now) in multiranges.into_iter().chain([(then.ty.clone(), now.ty.clone())]) {
            self.new.oids.extend([(then.oid, now.oid), (then.array_oid, now.array_oid)]);
            self.new.types.insert(then.oid, now);
        }
        Ok(())
    }

    fn need_domain(&mut self, oid: u32) -> Result<()> {
        let Some(then) = self.backup.domains.get(&oid).filter(|_| !self.is_decided(oid)) else { return Ok(()) };
        self.need(&then.uses())?;
        let (schema, name) = (&then.schema, &then.name);
        let Some(now) = self.target.find_domain(&self.selection.new_database, schema, name) else {
            self.taken.extend(then.checks.iter().map(|check| check.oid).chain([oid]));
            self.notes.push(format!("domain {schema}.{name} is restored too"));
            return then.expressions().try_for_each(|stored| self.need(stored.dependencies()));
        };
        if now.owner != then.owner {
            return Err(unfit("domain", schema, name, "another owner"));
        }
        if !self.new_type(&then.ty).same_as(&now.ty) {
            return Err(unfit("domain", schema, name, "another base type"));
        }
        // The restored rows are not checked.
        self.new.oids.insert(oid, now.oid);
        then.checks.iter().try_for_each(|check| self.need(check.condition.dependencies()))?;
        let mut held = then.checks.clone();
        held.iter_mut().try_for_each(|check| self.new.stored(&mut check.condition))?;
        let was_held = |check: &definitions::CheckDef| {
            held.iter().any(|own| own.condition == check.condition && (check.is_unvalidated || !own.is_unvalidated))
        };
        let base = then.base.map(|base| self.new.oid(base.oid));
        if (then.nullable && !now.nullable)
            || now.base.is_some_and(|own| Some(own.oid) != base)
            || !now.checks.iter().all(was_held)
        {
            return Err(unfit("domain", schema, name, "other constraints"));
        }
        Ok(())
    }

    fn need_function(&mut self, oid: u32) -> Result<()> {
        let Some(then) = self.backup.function(oid).filter(|_| !self.is_decided(oid)) else { return Ok(()) };
        let (schema, signature) = (&then.schema, then.signature());
        let mut named = then.derived_from();
        then.arguments.iter().for_each(|argument| named.note_type(&argument.ty));
        named.note_type(&then.result());
        self.need(&named)?;
        let Some(now) = self.namesake(then) else {
            self.taken.insert(oid);
            self.notes.push(format!("function {schema}.{signature} is restored too"));
            then.domains().flatten().try_for_each(|domain| self.need_domain(domain.oid))?;
            then.row_types().try_for_each(|id| self.need_relation(id, &BTreeSet::new()))?;
            then.stored.iter().try_for_each(|body| self.need(body.dependencies()))?;
            let mut defaults = then.arguments.iter().filter_map(|argument| argument.default.as_ref());
            return defaults.try_for_each(|default| self.need(default.dependencies()));
        };
        // Its owner would see the table's rows, and act with the rights of the table's users.
        if now.owner != then.owner {
            return Err(unfit("function", schema, &signature, "another owner"));
        }
        let shape = |def: &FunctionDef| (def.is_trigger, def.kind(), def.returns_set);
        if shape(now) != shape(then) || !self.new_type(&then.result()).same_as(&now.result()) {
            return Err(unfit("function", schema, &signature, "another result"));
        }
        self.new.oids.insert(oid, now.oid);
        if self.check_unchanged(oid).is_err() {
            self.notes.push(format!("function {schema}.{signature} has changed, and is used as it is now"));
        }
        Ok(())
    }

    pub(super) fn namesake(&self, then: &'a FunctionDef) -> Option<&'a Arc<FunctionDef>> {
        let types = then.arguments.iter().map(|argument| self.new_type(&argument.ty)).collect::<Vec<_>>();
        let named = self.target.routines_of_class(then.class(), &self.selection.new_database, &then.schema, &then.name);
        let has_domains = |now: &FunctionDef| domain_names(self.target, now) == domain_names(self.backup, then);
        let alike = named.filter(|now| now.has_types(types.iter()));
        alike
            .filter(|now| has_domains(now) || !(now.names_domains && then.names_domains))
            .max_by_key(|now| has_domains(now))
    }

    fn new_type(&self, ty: &PgType) -> PgType {
        let mut ty = ty.clone();
        self.new.ty(&mut ty);
        ty
    }

    fn need_relation(&mut self, id: TableId, columns: &BTreeSet<ColumnId>) -> Result<()> {
        let Some(then) = self.backup.relation_by_id(id).filter(|_| !self.takes(id)) else { return Ok(()) };
        let (kind, (_, schema, name)) = (then.kind(), then.place());
        let now = match (self.target.relation(&self.selection.new_database, schema, name), then) {
            (Some(now), _) => now,
            (None, Relation::Sequence(_)) => {
                self.taken.insert(id.0);
                self.notes.push(format!("sequence {schema}.{name} is restored too"));
                return Ok(());
            }
            (None, _) => {
                let text = format!("the table needs {kind} {schema}.{name}, which does not exist");
                return Err(Error::new(SqlState::UNDEFINED_TABLE, text).hint("Restore or create that first."));
            }
        };
        let is_alike = |id: &ColumnId| {
            let both = column_of(then, *id).zip(column_of(now, *id));
            both.is_some_and(|(then, now)| then.name == now.name && self.new_type(&then.ty).same_as(&now.ty))
        };
        if now.owner() != then.owner() {
            return Err(unfit(kind, schema, name, "another owner"));
        }
        if now.kind() != kind || !(kind == "sequence" || columns.iter().all(is_alike)) {
            return Err(unfit(kind, schema, name, "another definition"));
        }
        if self.new.oids.insert(id.0, now.id().0).is_none()
            && let (Relation::Sequence(then), Relation::Sequence(now)) = (then, now)
            && then.position.last.cmp(&now.position.last) == then.increment.cmp(&0)
        {
            self.notes.push(format!(
                "sequence {schema}.{name} may repeat numbers of the restored rows; advance it to {} with setval",
                then.position.last
            ));
        }
        Ok(())
    }
}

pub(super) fn column_of(relation: Relation<'_>, id: ColumnId) -> Option<&ColumnDef> {
    match relation {
        Relation::Table(table) => table.column_by_id(id),
        Relation::View(view) => view.columns.iter().find(|column| column.id == id),
        Relation::Sequence(_) => None,
    }
}

fn unfit(kind: &str, schema: &str, name: &str, difference: &str) -> Error {
    let text = format!("the table needs {kind} {schema}.{name}, which had {difference} at the time of the backup");
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
        .hint("Rename the existing one, or restore the table into another database.")
}

/// For each argument, the schema and the name of its domain.
fn domain_names<'a>(catalog: &'a CatalogState, def: &FunctionDef) -> Vec<Option<(&'a str, &'a str)>> {
    let domains = def.arguments.iter().map(|argument| argument.domain.and_then(|domain| catalog.domain(domain.oid)));
    domains.map(|domain| domain.map(|own| (own.schema.as_str(), own.name.as_str()))).collect()
}
