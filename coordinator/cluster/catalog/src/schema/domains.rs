//! Domains: types with constraints. Values have the base type, and whatever is declared with a domain refers to it by its oid.

use super::dependents::Object;
use crate::{CatalogState, DomainDef, Tag, errors};
use proto::{Result, SqlState};
use std::sync::Arc;

impl CatalogState {
    /// The domain, and then those that it is based on, as far as they are not those of an array's elements.
    pub fn domain_chain(&self, oid: u32) -> impl Iterator<Item = &Arc<DomainDef>> {
        std::iter::successors(self.domain(oid), move |def| {
            self.domain(def.base.filter(|base| base.dimensions == 0)?.oid)
        })
    }

    pub fn domains<'a>(&'a self, database: &'a str) -> impl Iterator<Item = &'a Arc<DomainDef>> {
        self.domains_with(Tag::Database(database))
    }

    pub fn domain(&self, oid: u32) -> Option<&Arc<DomainDef>> {
        self.domains.get(&oid)
    }

    pub fn find_domain(&self, database: &str, schema: &str, name: &str) -> Option<&Arc<DomainDef>> {
        self.domains_with(Tag::Place(database, schema, name)).next()
    }

    /// Makes it, or makes it anew under its oid.
    pub(crate) fn put_domain(&mut self, def: &DomainDef) -> Result<()> {
        self.role(&def.owner)?;
        if !self.database(&def.database)?.schemas.contains_key(&def.schema) {
            return Err(errors::missing(SqlState::INVALID_SCHEMA_NAME, "schema", &def.schema));
        }
        let namesake = self.find_domain(&def.database, &def.schema, &def.name);
        let is_taken = namesake.is_some_and(|other| other.oid != def.oid)
            || self.find_extension_type(&def.database, &def.schema, &def.name).is_some();
        if is_taken || self.find_user_type(&def.database, &def.schema, &def.name).is_some() {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", &def.name));
        }
        if !self.domains.contains_key(&def.oid) {
            self.grant_type_defaults(def.oid, &def.database, &def.schema, &def.owner)?;
        }
        self.follow_type_owner(def.oid, &def.owner);
        self.domains.insert(def.oid, Arc::new(def.clone()));
        def.checks.iter().map(|check| check.oid).chain([def.oid]).for_each(|oid| self.oid_taken(oid));
        Ok(())
    }

    pub(crate) fn drop_domain(&mut self, oid: u32) -> Result<()> {
        if let Some(domain) = self.domains.get(&oid) {
            let functions = self.declared_with(oid).into_iter().map(|function| function.described).collect();
            self.check_unused(Object::Type(oid), &format!("type {}", domain.name), functions)?;
        }
        self.type_grants.remove(&oid);
        let found = self.domains.remove(&oid);
        found.map(drop).ok_or_else(|| errors::changed_meanwhile("the domain"))
    }
}
