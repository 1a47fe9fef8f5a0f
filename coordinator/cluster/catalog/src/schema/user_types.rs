//! Enums, range types and composite types. Columns and stored expressions have a copy of their type, which changes with it.
//! A multirange type has a definition of its own, for its name, schema and owner. Its copies change with its range type.

use super::dependents::Object;
use super::expressions::{expressions, expressions_mut};
use crate::{CatalogState, Tag, TypeDef, errors};
use definitions::view::ViewQuery;
use proto::{Error, Result, SqlState};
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

    /// The columns whose values are of the type, or have parts that are.
    pub fn columns_with_type(&self, oid: u32) -> Vec<(proto::TableId, proto::ColumnId)> {
        let columns =
            self.tables_with(Tag::Uses(oid)).flat_map(|table| table.columns.iter().map(move |column| (table, column)));
        let columns = columns.filter(|(_, column)| contains(&column.ty, oid));
        columns.map(|(table, column)| (table.id, column.id)).collect()
    }

    fn check_place(&self, def: &TypeDef) -> Result<()> {
        self.role(&def.owner)?;
        let schemas = &self.database(&def.database)?.schemas;
        if !schemas.contains_key(&def.schema) {
            return Err(errors::missing(SqlState::INVALID_SCHEMA_NAME, "schema", &def.schema));
        }
        let is_domain = self.find_domain(&def.database, &def.schema, &def.ty.name).is_some();
        let is_relation = def.ty.fields.is_some() && self.relation(&def.database, &def.schema, &def.ty.name).is_some();
        let is_of_extension = self.find_extension_type(&def.database, &def.schema, &def.ty.name).is_some();
        if is_domain
            || is_relation
            || is_of_extension
            || self.find_user_type(&def.database, &def.schema, &def.ty.name).is_some()
        {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", &def.ty.name));
        }
        Ok(())
    }

    pub(crate) fn create_type(&mut self, def: &TypeDef) -> Result<()> {
        self.check_place(def)?;
        def.ty.check_fields()?;
        self.grant_type_defaults(def.ty.oid, &def.database, &def.schema, &def.owner)?;
        self.enums.insert(def.ty.oid, Arc::new(def.clone()));
        self.oid_taken(def.ty.oid.max(def.ty.array_oid));
        Ok(())
    }

    pub(crate) fn alter_type(&mut self, def: &TypeDef) -> Result<()> {
        let before = self.enums.get(&def.ty.oid).cloned().ok_or_else(|| errors::changed_meanwhile("the type"))?;
        let is_renamed = before.ty.name != def.ty.name;
        if before.schema != def.schema || (is_renamed && def.ty.fields.is_some()) {
            self.check_place(def)?;
        }
        if is_renamed && self.find_user_type(&def.database, &def.schema, &def.ty.name).is_some() {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", &def.ty.name));
        }
        let mut next = self.clone();
        next.enums.insert(def.ty.oid, Arc::new(def.clone()));
        next.follow_type_owner(def.ty.oid, &def.owner);
        next.follow_type(&before, def)?;
        *self = next;
        Ok(())
    }

    /// Updates the copies of a type. Functions get theirs in [`CatalogState::current_function`].
    pub(super) fn follow_type(&mut self, before: &TypeDef, def: &TypeDef) -> Result<()> {
        if def.ty.fields.is_some() {
            self.follow_fields(&before.ty, &def.ty)?;
        }
        let oid = def.ty.oid;
        // Another role's type may pass its limit of fields this way. Otherwise that role could keep agents from adding columns.
        let added = def.ty.attributes().get(before.ty.attributes().len()..).unwrap_or_default();
        let gains_plain_column =
            def.ty.is_of_relation() && matches!(added, [(_, ty)] if !matches!(ty, PgType::Row(_) | PgType::Array(_)));
        let check = |outer: &types::UserType, owner: &str| {
            if gains_plain_column && owner != def.owner { Ok(()) } else { outer.check_fields() }
        };
        let replace = |ty: &mut PgType, owner: &str| {
            replace_type(ty, &def.ty);
            ty.innermost().0.as_user_type().map_or(Ok(()), |outer| check(outer, owner))
        };
        // No label is ever dropped, so one that is gone was renamed.
        let mut pairs = before.ty.labels.iter().zip(&def.ty.labels);
        let renamed = pairs.find(|(old, new)| old != new).filter(|(old, _)| !def.ty.labels.contains(old));
        let renamed = renamed.map(|(from, to)| RenamedLabel { oid, from, to });
        let uses_it = |stored: &Stored| stored.dependencies().types.contains(&oid);
        let has_it = |table: &definitions::TableDef| {
            table.columns.iter().any(|column| contains(&column.ty, oid))
                || expressions(table).iter().any(|(_, stored)| uses_it(stored))
        };
        let follow = |stored: &mut Stored| match uses_it(stored) {
            true => stored.with_type(&def.ty, renamed).map(|new| *stored = new),
            false => Ok(()),
        };
        let users = Tag::Uses(oid);
        self.tables.try_edit_with(users, |table| {
            if has_it(table) {
                table.columns.iter_mut().try_for_each(|column| replace(&mut column.ty, &table.owner))?;
            }
            if let Some(renamed) = renamed {
                let columns = table.columns.iter_mut().filter(|column| column.ty.oid() == oid);
                let labels = columns.filter_map(|column| column.missing.as_mut());
                labels.filter(|label| label.as_str() == renamed.from).for_each(|label| *label = renamed.to.to_owned());
            }
            expressions_mut(table).into_iter().try_for_each(|(_, stored)| follow(stored))
        })?;
        self.domains.try_edit_with(users, |domain| {
            replace(&mut domain.ty, &domain.owner)?;
            domain.expressions_mut().try_for_each(follow)
        })?;
        self.enums.try_edit_with(users, |outer| {
            if let Some(multirange) = def.ty.counterpart().filter(|other| other.oid == outer.ty.oid) {
                outer.ty = multirange;
            }
            outer.ty.fields.iter_mut().flatten().try_for_each(|(_, ty)| replace(ty, &outer.owner))?;
            check(&outer.ty, &outer.owner)
        })?;
        let Some(renamed) = renamed else { return Ok(()) };
        for (table, column) in self.columns_with_type(oid) {
            self.count_conversion(table, column);
        }
        self.functions.try_edit_with(users, |function| {
            if let Some(body) = &mut function.stored {
                *body = body.changed(|own| {
                    Ok(tree::StoredStatement { query: own.query.with_label(renamed)?, ..own.clone() })
                })?;
            }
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
        let def = self.enums.get(&oid).cloned().ok_or_else(|| errors::changed_meanwhile("the type"))?;
        if let Some(range) = def.ty.partner.as_ref().filter(|_| def.ty.is_multirange) {
            let text = format!("cannot drop type {} because type {} requires it", def.ty.name, range.name);
            let hint = format!("You can drop type {} instead.", range.name);
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text).hint(hint));
        }
        self.check_unused(Object::Type(oid), &format!("type {}", def.ty.name), Vec::new())?;
        for oid in def.ty.partner.iter().map(|multirange| multirange.oid).chain([oid]) {
            self.enums.remove(&oid);
            self.type_grants.remove(&oid);
        }
        Ok(())
    }
}

fn contains(ty: &PgType, oid: u32) -> bool {
    tree::Dependencies::of_types([(ty, None)]).types.contains(&oid)
}
