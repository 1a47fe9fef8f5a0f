//! Changes of databases and their schemas.

use crate::{CatalogState, Database, DefaultGrant, Tag, errors};
use proto::{Error, Result, SqlState, TableId};
use std::sync::Arc;

impl CatalogState {
    pub(crate) fn edit_database(&mut self, name: &str) -> Result<&mut Database> {
        let database = self.databases.get_mut(name);
        database.map(Arc::make_mut).ok_or_else(|| errors::no_database(name))
    }

    /// For a cluster that is being founded: only their owner may create in the schemas `public` of the first databases.
    pub fn close_databases(&mut self) {
        let closed = self.databases.values().map(|database| Database::clone(database).with_open(false));
        self.databases = closed.map(|database| (database.name.clone(), Arc::new(database))).collect();
    }

    pub(super) fn create_database(&mut self, database: &Database) -> Result<()> {
        if self.databases.contains_key(&database.name) {
            return Err(errors::exists(SqlState::DUPLICATE_DATABASE, "database", &database.name));
        }
        self.role(&database.owner)?;
        self.databases.insert(database.name.clone(), Arc::new(database.clone()));
        self.oid_taken(database.oid);
        Ok(())
    }

    pub(super) fn drop_database(&mut self, name: &str) -> Result<()> {
        if self.database(name)?.is_template {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
        }
        if let Some(job) =
            self.jobs_with(Tag::Backup).find(|job| job.backup().is_some_and(|policy| policy.database == name))
        {
            let detail = format!("Job {} of this database backs up the whole cluster.", job.id);
            return Err(errors::still_needed(&format!("database {name}"), detail).hint("Remove it with delete_job()."));
        }
        let within = Tag::Database(name);
        self.tables.keys_with(within).into_iter().for_each(|id| self.forget_table(id));
        self.views.keys_with(within).into_iter().for_each(|id| self.forget_view(id));
        self.sequences.keys_with(within).into_iter().for_each(|id| self.forget_sequence(id));
        for oid in self.enums.keys_with(within).into_iter().chain(self.domains.keys_with(within)) {
            self.type_grants.remove(&oid);
        }
        self.enums.remove_with(within);
        self.domains.remove_with(within);
        self.functions.remove_with(within);
        self.publications.remove_with(within);
        self.forget_jobs(within);
        self.databases.remove(name);
        self.roles.edit().edit_with(within, |role| {
            role.database_settings.remove(name);
            role.saved_queries.remove(name);
        });
        Ok(())
    }

    pub(super) fn rename_schema(&mut self, database: &str, name: &str, to: &str) -> Result<()> {
        let schemas = &mut self.edit_database(database)?.schemas;
        if schemas.contains_key(to) {
            return Err(errors::exists(SqlState::DUPLICATE_SCHEMA, "schema", to));
        }
        let schema = schemas.remove(name).ok_or_else(|| errors::no_schema(name))?;
        let relations = schema.relations.values().copied().collect::<Vec<_>>();
        schemas.insert(to.to_owned(), schema);
        for (own, extension) in &mut self.edit_database(database)?.extensions {
            if extension.schema == name && types::Extension::named(own).is_some() {
                to.clone_into(&mut extension.schema);
            }
        }
        let defaults = &mut self.edit_database(database)?.default_grants;
        for grant in defaults.0.keys_with(Tag::Name(name)) {
            defaults.0.remove(&grant);
            defaults.set(DefaultGrant { schema: Some(to.to_owned()), ..DefaultGrant::clone(&grant) }, true);
        }
        for relation in relations {
            self.set_schema_name(relation, to)?;
        }
        let callers = self.tables.keys_by_prefix(Tag::Calls(database, name, ""));
        for id in self.tables.keys_with(Tag::ChunkSchema(database, name)).into_iter().chain(callers) {
            let own = self.edit_hypertable(id)?;
            let schemas = own.integer_now.iter_mut().map(|(schema, _)| schema).chain([&mut own.chunk_schema]);
            schemas.filter(|schema| schema.as_str() == name).for_each(|schema| to.clone_into(schema));
        }
        let within = Tag::Schema(database, name);
        self.enums.edit_with(within, |own| to.clone_into(&mut own.schema));
        self.domains.edit_with(within, |own| to.clone_into(&mut own.schema));
        self.functions.edit_with(within, |own| to.clone_into(&mut own.schema));
        Ok(())
    }

    pub(super) fn drop_schema(&mut self, database: &str, name: &str) -> Result<()> {
        let schema = self.database(database)?.schemas.get(name).ok_or_else(|| errors::no_schema(name))?;
        let depends = |id: &TableId| match self.relation_by_id(*id) {
            Some(found) => format!("{} {name}.{} depends on schema {name}", found.kind(), found.name()),
            None => format!("relation {id} depends on schema {name}"),
        };
        let types = self.types_with(Tag::Schema(database, name));
        let domains = self.domains_with(Tag::Schema(database, name)).map(|own| &own.name);
        let types = types.map(|own| &own.ty.name).chain(domains);
        let types = types.map(|own| format!("type {name}.{own} depends on schema {name}"));
        let functions = self.functions_with(Tag::Schema(database, name));
        let functions = functions.map(|own| format!("function {name}.{} depends on schema {name}", own.signature()));
        let detail =
            schema.relations.values().map(depends).chain(types).chain(functions).collect::<Vec<_>>().join("\n");
        if !detail.is_empty() {
            let error = errors::still_needed(&format!("schema {name}"), detail);
            return Err(error.hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        let oid = schema.oid;
        self.publications.edit_with(Tag::Database(database), |own| _ = own.schemas.remove(&oid));
        let database = self.edit_database(database)?;
        database.schemas.remove(name);
        // They are not for another schema of this name.
        database.default_grants.0.remove_with(Tag::Name(name));
        Ok(())
    }
}
