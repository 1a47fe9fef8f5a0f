//! Enums and user-defined range types. Columns and stored expressions have a copy of their type, which changes with it.

use super::dependents::Object;
use super::expressions::{expressions, expressions_mut};
use crate::{CatalogState, Tag, TypeDef, errors};
use definitions::view::ViewQuery;
use proto::{Result, SqlState};
use std::sync::Arc;
use tree::stack::with_large_stack;
use tree::{RenamedLabel, Stored, replace_type};
use types::PgType;

impl CatalogState {
    pub fn user_types<'a>(&'a self, database: &'a str) -> impl Iterator<Item = &'a Arc<TypeDef>> {
        self.types_with(Tag::Database(database))
    }

    pub fn type_by_oid(&self, oid: u32) -> Option<&Arc<TypeDef>> {
        self.enums.get(&oid)
    }

    pub fn find_user_type(&self, database: &str, schema: &str, name: &str) -> Option<&Arc<TypeDef>> {
        self.types_with(Tag::Place(database, schema, name)).next()
    }

    /// Tables with columns of the type, or of arrays of it.
    pub fn tables_with_type(&self, oid: u32) -> Vec<(String, String)> {
        let columns =
            self.tables_with(Tag::Uses(oid)).flat_map(|table| table.columns.iter().map(move |column| (table, column)));
        let columns = columns.filter(|(_, column)| oid_of(&column.ty) == Some(oid));
        columns.map(|(table, column)| (table.name.clone(), column.name.clone())).collect()
    }

    pub(crate) fn create_type(&mut self, def: &TypeDef) -> Result<()> {
        self.role(&def.owner)?;
        let schemas = &self.database(&def.database)?.schemas;
        if !schemas.contains_key(&def.schema) {
            return Err(errors::missing(SqlState::INVALID_SCHEMA_NAME, "schema", &def.schema));
        }
        let is_domain = self.find_domain(&def.database, &def.schema, &def.ty.name).is_some();
        if is_domain || self.find_user_type(&def.database, &def.schema, &def.ty.name).is_some() {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", &def.ty.name));
        }
        self.enums.insert(def.ty.oid, Arc::new(def.clone()));
        self.oid_taken(def.ty.oid.max(def.ty.array_oid));
        Ok(())
    }

    pub(crate) fn alter_type(&mut self, def: &TypeDef) -> Result<()> {
        let before = self.enums.get(&def.ty.oid).cloned().ok_or_else(|| errors::changed_meanwhile("the type"))?;
        let is_renamed = before.ty.name != def.ty.name;
        if is_renamed && self.find_user_type(&def.database, &def.schema, &def.ty.name).is_some() {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", &def.ty.name));
        }
        self.enums.insert(def.ty.oid, Arc::new(def.clone()));
        let oid = def.ty.oid;
        // No label is ever dropped, so one that is gone was renamed.
        let mut pairs = before.ty.labels.iter().zip(&def.ty.labels);
        let renamed = pairs.find(|(old, new)| old != new).filter(|(old, _)| !def.ty.labels.contains(old));
        let renamed = renamed.map(|(from, to)| RenamedLabel { oid, from, to });
        let uses_it = |stored: &Stored| stored.dependencies().types.contains(&oid);
        let has_it = |table: &definitions::TableDef| {
            table.columns.iter().any(|column| oid_of(&column.ty) == Some(oid))
                || expressions(table).iter().any(|(_, stored)| uses_it(stored))
        };
        let follow = |stored: &mut Stored| match uses_it(stored) {
            true => stored.with_type(&def.ty, renamed).map(|new| *stored = new),
            false => Ok(()),
        };
        let users = Tag::Uses(oid);
        self.tables.try_edit_with(users, |table| {
            if has_it(table) {
                table.columns.iter_mut().for_each(|column| replace_type(&mut column.ty, &def.ty));
            }
            expressions_mut(table).into_iter().try_for_each(|(_, stored)| follow(stored))
        })?;
        self.domains.try_edit_with(users, |domain| {
            replace_type(&mut domain.ty, &def.ty);
            domain.expressions_mut().try_for_each(follow)
        })?;
        let Some(renamed) = renamed else { return Ok(()) };
        self.functions.try_edit_with(users, |function| {
            function.arguments.iter_mut().filter_map(|argument| argument.default.as_mut()).try_for_each(follow)
        })?;
        let relabel = |query: &mut ViewQuery| {
            if query.dependencies().types.contains(&oid) {
                *query = with_large_stack(|| query.bound()?.with_label(renamed).map(ViewQuery::new))?;
            }
            Ok(())
        };
        self.views.try_edit_with(users, |view| relabel(&mut view.query))?;
        self.tables.try_edit_with(users, |table| table.query.iter_mut().try_for_each(|own| relabel(&mut own.query)))
    }

    pub(crate) fn drop_type(&mut self, oid: u32) -> Result<()> {
        let Some(def) = self.enums.get(&oid) else { return Err(errors::changed_meanwhile("the type")) };
        let columns = self.tables_with_type(oid).into_iter();
        let columns = columns.map(|(table, column)| format!("column {column} of table {table}"));
        self.check_unused(Object::Type(oid), &format!("type {}", def.ty.name), columns.collect())?;
        self.enums.remove(&oid);
        Ok(())
    }
}

fn oid_of(ty: &PgType) -> Option<u32> {
    match ty {
        PgType::Enum(own) | PgType::UserRange(own) => Some(own.oid),
        PgType::Array(element) => oid_of(element),
        _ => None,
    }
}
