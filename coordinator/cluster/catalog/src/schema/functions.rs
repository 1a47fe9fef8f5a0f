//! How functions and procedures are found, created and dropped.

use super::dependents::Object;
use crate::{CatalogState, FunctionDef, Relation, Tag, errors};
use proto::{Result, SqlState};
use std::sync::Arc;
use tree::{Dependencies, replace_type};
use types::PgType;

/// The fields of a row of a table or a view.
pub fn row_fields(relation: Relation) -> Option<Vec<(String, PgType)>> {
    Some(relation.columns()?.iter().map(|column| (column.name.clone(), column.ty.clone())).collect())
}

impl CatalogState {
    pub fn functions<'a>(&'a self, database: &'a str) -> impl Iterator<Item = &'a Arc<FunctionDef>> {
        self.functions_with(Tag::Database(database))
    }

    pub fn function(&self, oid: u32) -> Option<&Arc<FunctionDef>> {
        self.functions.get(&oid)
    }

    /// The function with the labels that its enums have now, and with the present columns of the table whose rows it returns.
    pub fn current_function(&self, def: &Arc<FunctionDef>) -> Arc<FunctionDef> {
        let mut named = Dependencies::default();
        def.arguments
            .iter()
            .map(|own| &own.ty)
            .chain(def.columns.iter().map(|(_, ty)| ty))
            .for_each(|ty| named.note_type(ty));
        if named.types.is_empty() && def.row_types().next().is_none() {
            return Arc::clone(def);
        }
        let mut current = FunctionDef::clone(def);
        if let Some(fields) = def.row_of.and_then(|id| self.relation_by_id(id)).and_then(row_fields) {
            current.columns = fields;
        }
        for argument in &mut current.arguments {
            if let Some(fields) = argument.row_of.and_then(|id| self.relation_by_id(id)).and_then(row_fields) {
                argument.ty = PgType::Composite(fields);
            }
        }
        let with_domains = |id: proto::TableId| Some((id, self.any_type(id.0)?.ty.domains.clone()));
        current.row_domains = def.row_types().filter_map(with_domains).collect();
        let with_collations = |id: proto::TableId| {
            let columns = self.relation_by_id(id)?.columns()?;
            Some((id, columns.iter().map(|column| column.collation).collect::<Vec<_>>()))
        };
        current.row_collations = def.row_types().filter_map(with_collations).collect();
        for own in named.types.into_iter().filter_map(|oid| self.any_type(oid)) {
            current.arguments.iter_mut().for_each(|argument| replace_type(&mut argument.ty, &own.ty));
            current.columns.iter_mut().for_each(|(_, ty)| replace_type(ty, &own.ty));
        }
        Arc::new(current)
    }

    pub fn functions_named<'a>(
        &'a self,
        database: &'a str,
        schema: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<FunctionDef>> {
        self.routines_of_class("pg_proc", database, schema, name)
    }

    /// Those of this name whose [`FunctionDef::class`] is `class`.
    pub fn routines_of_class<'a>(
        &'a self,
        class: &'static str,
        database: &str,
        schema: &str,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<FunctionDef>> + use<'a> {
        self.functions_with(Tag::Place(database, schema, name)).filter(move |def| def.class() == class)
    }

    /// The aggregates, operators and casts that are derived from a function, and the routines whose stored bodies call it.
    pub fn derived_from(&self, oid: u32) -> impl Iterator<Item = &Arc<FunctionDef>> {
        self.routines_using(Object::Routine(oid))
    }

    pub(crate) fn create_function(&mut self, def: &FunctionDef) -> Result<()> {
        self.role(&def.owner)?;
        if !self.database(&def.database)?.schemas.contains_key(&def.schema) && !def.is_cast() {
            return Err(errors::no_schema(&def.schema));
        }
        let types = || def.arguments.iter().map(|argument| &argument.ty);
        let is_alike = |other: &Arc<FunctionDef>| {
            other.oid != def.oid
                && other.has_types(types())
                && (!def.is_cast() || other.result().same_as(&def.result()))
        };
        let namesakes = self.routines_of_class(def.class(), &def.database, &def.schema, &def.name);
        let alike = namesakes.filter(|other| is_alike(other)).collect::<Vec<_>>();
        if alike.iter().any(|other| other.has_domains_of(&def.arguments)) {
            if !def.is_callable() {
                let code = if def.is_cast() { SqlState::DUPLICATE_OBJECT } else { SqlState::DUPLICATE_FUNCTION };
                return Err(proto::Error::new(code, format!("{} already exists", def.described())));
            }
            let text = format!("function \"{}\" already exists with same argument types", def.name);
            return Err(proto::Error::new(SqlState::DUPLICATE_FUNCTION, text));
        }
        self.functions.insert(def.oid, Arc::new(def.clone()));
        self.oid_taken(def.oid);
        Ok(())
    }

    pub(crate) fn alter_function(&mut self, def: &FunctionDef) -> Result<()> {
        let known = self.functions.get(&def.oid).ok_or_else(|| errors::changed_meanwhile("the function"))?;
        self.create_function(&FunctionDef { grants: known.grants.clone(), ..def.clone() })
    }

    pub(crate) fn drop_function(&mut self, oid: u32) -> Result<()> {
        if let Some(def) = self.functions.get(&oid) {
            self.check_unused(Object::Routine(oid), &def.described(), Vec::new())?;
        }
        let gone = self.functions.remove(&oid);
        gone.map(drop).ok_or_else(|| errors::changed_meanwhile("the function"))
    }
}
