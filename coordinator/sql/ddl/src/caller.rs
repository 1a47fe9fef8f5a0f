//! Who issues a statement, and what names mean to them.

use catalog::search_path::{find, find_chunk, in_schemas};
use catalog::temporary::with_own;
use catalog::{CatalogState, DomainDef, Relation, TypeDef};
use definitions::{ChunkDef, TableDef};
use proto::{Error, Result, SqlState};
use settings::Variables;
use std::sync::Arc;

/// An object as a statement names it, perhaps with its schema.
pub type Name = (Option<String>, String);

/// The part of a session that is only data.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub pid: i32,
    pub login_user: &'a str,
    pub database: &'a str,
    pub variables: &'a Variables,
    /// The schema of its temporary objects, once it has had one.
    pub temporary_schema: Option<&'a str>,
    /// The transaction's `now()`.
    pub now_us: i64,
    /// Whether it is between BEGIN and COMMIT.
    pub is_in_block: bool,
}

impl Caller<'_> {
    /// Where objects are looked for that are named without a schema.
    pub fn search_path(&self) -> Vec<String> {
        with_own(self.variables.settings().search_path.clone(), self.temporary_schema)
    }

    /// The same without the schemas that the current role may not use.
    pub fn usable_path(&self, catalog: &CatalogState) -> Vec<String> {
        catalog.usable_path(self.variables.current_user(), self.database, self.search_path())
    }

    /// The table, view or sequence that a name means.
    pub fn find<'c>(&self, catalog: &'c CatalogState, (schema, name): &Name) -> Option<Relation<'c>> {
        find(catalog, self.database, &self.usable_path(catalog), schema.as_deref(), name)
    }

    /// The chunk that a name means, with its hypertable.
    pub fn find_chunk<'c>(
        &self,
        catalog: &'c CatalogState,
        (schema, name): &Name,
    ) -> Option<(&'c Arc<TableDef>, &'c Arc<ChunkDef>)> {
        find_chunk(catalog, self.database, &self.usable_path(catalog), schema.as_deref(), name)
    }

    pub(crate) fn find_user_type<'c>(
        &self,
        catalog: &'c CatalogState,
        (schema, name): &Name,
    ) -> Option<&'c Arc<TypeDef>> {
        in_schemas(&self.usable_path(catalog), schema.as_deref(), |schema| {
            catalog.find_user_type(self.database, schema, name)
        })
    }

    pub(crate) fn find_domain<'c>(
        &self,
        catalog: &'c CatalogState,
        (schema, name): &Name,
    ) -> Option<&'c Arc<DomainDef>> {
        in_schemas(&self.usable_path(catalog), schema.as_deref(), |schema| {
            catalog.find_domain(self.database, schema, name)
        })
    }

    /// # Errors
    /// `25001` between BEGIN and COMMIT.
    pub fn check_no_block(&self, what: &str) -> Result<()> {
        match self.is_in_block {
            true => Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            )),
            false => Ok(()),
        }
    }
}
