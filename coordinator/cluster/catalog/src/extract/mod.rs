//! One table or one database of a backup's catalog, as changes to the catalog of a running cluster.
//!
//! `needs` decides what is restored and which existing objects are used instead · `copies` gives the restored objects their new
//! oids, names and nodes · `access` keeps them from being more open than they were · `restored` is the change that adds the
//! relations · `values` says what becomes of oids in rows.
//!
//! Invariants
//! - No existing table, type, function or privilege is changed.
//! - Every restored object gets a new oid, and these are in the order of the former ones.
//! - Objects of the two catalogs are matched by name. An equal oid means nothing, for the backup may be another cluster's.

mod access;
mod copies;
mod needs;
mod restored;
mod values;

use crate::temporary::is_temporary;
use crate::{CatalogChange, CatalogState, FIRST_USER_OID, Relation, errors};
use definitions::TableDef;
use proto::{Error, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tree::Renumbering;

const NAME_BYTES_MAX: usize = 63;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Selection {
    /// In the backup.
    pub database: String,
    /// In the cluster. For a table it must exist, and otherwise it must not.
    pub new_database: String,
    /// `None` selects the whole database.
    pub table: Option<SelectedTable>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SelectedTable {
    pub schema: String,
    pub name: String,
    pub new_schema: String,
    pub new_name: String,
}

/// Gives out numbers that the cluster has never used.
pub trait Numbers {
    fn oid(&self) -> u32;
    fn hypertable(&self) -> u32;
    fn job(&self) -> u32;
}

impl Selection {
    /// The tables whose rows are restored. A selected table comes before its partitions.
    ///
    /// # Errors
    /// When the backup has no such database or table.
    pub fn tables<'a>(&self, backup: &'a CatalogState) -> Result<Vec<&'a Arc<TableDef>>> {
        let database = &self.database;
        if backup.database(database).is_err() {
            let text = format!("the backup has no database \"{database}\"");
            return Err(Error::new(SqlState::INVALID_CATALOG_NAME, text));
        }
        let Some(SelectedTable { schema, name, .. }) = &self.table else {
            return Ok(backup.tables().filter(|it| it.database == *database && !is_temporary(&it.schema)).collect());
        };
        match backup.relation(database, schema, name).filter(|_| !is_temporary(schema)) {
            Some(Relation::Table(table)) if table.query.is_none() => Ok(backup.tree(table.id)),
            Some(other) => {
                let text = format!("{schema}.{name} is a {}, and is restored only with its database", other.kind());
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text))
            }
            None => {
                let text = format!("the backup has no table {schema}.{name} in database \"{database}\"");
                Err(Error::new(SqlState::UNDEFINED_TABLE, text))
            }
        }
    }

    /// The changes that add the selection to `target`, without chunks. The backup's definitions must be bound.
    ///
    /// # Errors
    /// When the new name is taken, or an object that the table needs has a namesake which cannot stand for it.
    pub fn changes(
        &self,
        backup: &CatalogState,
        target: &CatalogState,
        numbers: &dyn Numbers,
    ) -> Result<Vec<CatalogChange>> {
        self.check_new_name(target)?;
        let former = FIRST_USER_OID..backup.next_oid;
        let mut extraction = Extraction {
            selection: self,
            backup,
            target,
            numbers,
            new: Renumbering { former, oids: BTreeMap::new(), types: BTreeMap::new() },
            tables: self.tables(backup)?.into_iter().map(|table| TableDef::clone(table)).collect(),
            taken: BTreeSet::new(),
            roles: BTreeSet::new(),
            schemas: BTreeSet::new(),
            names: BTreeSet::new(),
            notes: Vec::new(),
        };
        match self.table {
            Some(_) => extraction.take_table()?,
            None => extraction.take_database()?,
        }
        extraction.changes()
    }

    fn check_new_name(&self, target: &CatalogState) -> Result<()> {
        let name = self.table.as_ref().map_or(&self.new_database, |table| &table.new_name);
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains('\0') {
            let text = format!("the new name must have 1 to {NAME_BYTES_MAX} bytes");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
        }
        let taken = match &self.table {
            None if target.database(name).is_ok() => errors::exists(SqlState::DUPLICATE_DATABASE, "database", name),
            Some(table) if is_temporary(&table.new_schema) => {
                return Err(
                    Error::unsupported("restoring into a temporary schema").hint("Name another schema with --as.")
                );
            }
            Some(table) if target.has_name(&self.new_database, &table.new_schema, name) => {
                errors::relation_exists(name)
            }
            _ => return Ok(()),
        };
        Err(taken.hint("Pass --as to restore it under another name."))
    }
}

/// The state of `Selection::changes`. Oids are those of the backup.
struct Extraction<'a> {
    selection: &'a Selection,
    backup: &'a CatalogState,
    target: &'a CatalogState,
    numbers: &'a dyn Numbers,
    /// At first it has only the existing objects that are used.
    new: Renumbering,
    /// Without the parts that are left out.
    tables: Vec<TableDef>,
    /// The objects that are restored.
    taken: BTreeSet<u32>,
    /// The roles that these name.
    roles: BTreeSet<String>,
    /// The schemas that they go to.
    schemas: BTreeSet<String>,
    /// The schemas and names that relations and indexes have been given.
    names: BTreeSet<(String, String)>,
    notes: Vec<String>,
}

impl Extraction<'_> {
    fn takes(&self, relation: TableId) -> bool {
        self.taken.contains(&relation.0)
    }
}
