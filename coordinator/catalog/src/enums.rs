//! Types that are lists of labels. Columns have a copy of their type, which changes with it.

use super::errors;
use super::state::CatalogState;
use proto::{Result, SqlState};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::{Enumeration, PgType};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EnumDef {
    pub ty: Enumeration,
    pub database: String,
    pub schema: String,
    pub owner: String,
}

impl CatalogState {
    pub fn enums<'a>(&'a self, database: &'a str) -> impl Iterator<Item = &'a Arc<EnumDef>> {
        self.enums.values().filter(move |own| own.database == database)
    }

    pub fn find_enum(&self, database: &str, schema: &str, name: &str) -> Option<&Arc<EnumDef>> {
        self.enums.values().find(|own| own.database == database && own.schema == schema && own.ty.name == name)
    }

    /// Tables with columns of the type, or of arrays of it.
    pub fn tables_with_enum(&self, oid: u32) -> Vec<(String, String)> {
        let columns = self.tables.values().flat_map(|table| table.columns.iter().map(move |column| (table, column)));
        let columns = columns.filter(|(_, column)| enum_of(&column.ty) == Some(oid));
        columns.map(|(table, column)| (table.name.clone(), column.name.clone())).collect()
    }

    pub(super) fn create_enum(&mut self, def: &EnumDef) -> Result<()> {
        self.role(&def.owner)?;
        let schemas = &self.database(&def.database)?.schemas;
        if !schemas.contains_key(&def.schema) {
            return Err(errors::missing(SqlState::INVALID_SCHEMA_NAME, "schema", &def.schema));
        }
        let is_domain = self.find_domain(&def.database, &def.schema, &def.ty.name).is_some();
        if is_domain || self.find_enum(&def.database, &def.schema, &def.ty.name).is_some() {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", &def.ty.name));
        }
        Arc::make_mut(&mut self.enums).insert(def.ty.oid, Arc::new(def.clone()));
        self.oid_taken(def.ty.oid.max(def.ty.array_oid));
        Ok(())
    }

    pub(super) fn alter_enum(&mut self, def: &EnumDef) -> Result<()> {
        let before = self.enums.get(&def.ty.oid).ok_or_else(|| errors::changed_meanwhile("the type"))?;
        let is_renamed = before.ty.name != def.ty.name;
        if is_renamed && self.find_enum(&def.database, &def.schema, &def.ty.name).is_some() {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", &def.ty.name));
        }
        Arc::make_mut(&mut self.enums).insert(def.ty.oid, Arc::new(def.clone()));
        let has_it =
            |table: &engine::TableDef| table.columns.iter().any(|column| enum_of(&column.ty) == Some(def.ty.oid));
        let tables = self.tables.values().filter(|table| has_it(table)).map(|table| table.id).collect::<Vec<_>>();
        for table in tables {
            let columns = self.edit_table(table)?.columns.iter_mut();
            for column in columns.filter(|column| enum_of(&column.ty) == Some(def.ty.oid)) {
                let own = PgType::Enum(Box::new(def.ty.clone()));
                column.ty = if matches!(column.ty, PgType::Array(_)) { PgType::Array(Box::new(own)) } else { own };
            }
        }
        Ok(())
    }

    pub(super) fn drop_enum(&mut self, oid: u32) -> Result<()> {
        let Some(def) = self.enums.get(&oid) else { return Err(errors::changed_meanwhile("the type")) };
        let users = self.tables_with_enum(oid);
        if !users.is_empty() {
            let what = format!("type {}", def.ty.name);
            let lines =
                users.iter().map(|(table, column)| format!("column {column} of table {table} depends on {what}"));
            return Err(errors::still_needed(&what, lines.collect::<Vec<_>>().join("\n")));
        }
        Arc::make_mut(&mut self.enums).remove(&oid);
        Ok(())
    }
}

fn enum_of(ty: &PgType) -> Option<u32> {
    match ty {
        PgType::Enum(own) => Some(own.oid),
        PgType::Array(element) => enum_of(element),
        _ => None,
    }
}
