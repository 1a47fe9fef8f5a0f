//! Functions and procedures that users have made.

use super::errors;
use super::grants::Grants;
use super::state::CatalogState;
use proto::{Result, SqlState};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::PgType;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FunctionDef {
    pub oid: u32,
    pub database: String,
    pub schema: String,
    pub name: String,
    pub owner: String,
    pub arguments: Vec<ArgumentDef>,
    /// What it returns: nothing, one value, or with `returns_set` rows of these columns. A column that is a row is there as its
    /// fields, `column.field`.
    pub columns: Vec<(String, PgType)>,
    pub returns_set: bool,
    /// `RETURNS TABLE`.
    pub names_columns: bool,
    /// The columns are `OUT` arguments.
    #[serde(default)]
    pub has_out: bool,
    /// `i`, `s` or `v`.
    pub volatility: char,
    pub strict: bool,
    /// `sql` or `plpgsql`.
    pub language: String,
    pub is_procedure: bool,
    /// It is called by triggers only.
    #[serde(default)]
    pub is_trigger: bool,
    /// In `sql`, it is more than one query that only reads.
    #[serde(default)]
    pub has_statements: bool,
    /// `SECURITY DEFINER`.
    #[serde(default)]
    pub is_definer: bool,
    /// `SET`: names and values.
    #[serde(default)]
    pub settings: Vec<(String, String)>,
    /// A query, or statements.
    pub body: String,
    #[serde(default = "Grants::of_new_function")]
    pub grants: Grants,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ArgumentDef {
    /// Empty when it has none.
    pub name: String,
    pub ty: PgType,
    pub default: Option<String>,
}

impl FunctionDef {
    /// Whether its query can take the place of a call.
    pub fn is_query(&self) -> bool {
        self.language == "sql" && !self.is_procedure && !self.has_statements && !self.has_environment()
    }

    /// Whether it runs as another role than its caller, or with other settings.
    pub fn has_environment(&self) -> bool {
        self.is_definer || !self.settings.is_empty()
    }

    pub fn kind(&self) -> &'static str {
        if self.is_procedure { "procedure" } else { "function" }
    }

    /// How many arguments a call may have.
    pub fn takes(&self, count: usize) -> bool {
        let needed = self.arguments.iter().filter(|argument| argument.default.is_none()).count();
        (needed..=self.arguments.len()).contains(&count)
    }

    /// `name(integer, text)`.
    pub fn signature(&self) -> String {
        let types = self.arguments.iter().map(|argument| argument.ty.to_string()).collect::<Vec<_>>();
        format!("{}({})", self.name, types.join(", "))
    }
}

impl CatalogState {
    pub fn functions<'a>(&'a self, database: &'a str) -> impl Iterator<Item = &'a Arc<FunctionDef>> {
        self.functions.values().filter(move |own| own.database == database)
    }

    pub fn function(&self, oid: u32) -> Option<&Arc<FunctionDef>> {
        self.functions.get(&oid)
    }

    pub fn functions_named<'a>(
        &'a self,
        database: &'a str,
        schema: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<FunctionDef>> {
        self.functions(database).filter(move |own| own.schema == schema && own.name == name)
    }

    pub(super) fn create_function(&mut self, def: &FunctionDef) -> Result<()> {
        self.role(&def.owner)?;
        if !self.database(&def.database)?.schemas.contains_key(&def.schema) {
            return Err(errors::no_schema(&def.schema));
        }
        let types = |def: &FunctionDef| def.arguments.iter().map(|argument| argument.ty.clone()).collect::<Vec<_>>();
        let is_same = |other: &Arc<FunctionDef>| other.oid != def.oid && types(other) == types(def);
        if self.functions_named(&def.database, &def.schema, &def.name).any(is_same) {
            let text = format!("function \"{}\" already exists with same argument types", def.name);
            return Err(proto::Error::new(SqlState::new("42723"), text));
        }
        Arc::make_mut(&mut self.functions).insert(def.oid, Arc::new(def.clone()));
        self.oid_taken(def.oid);
        Ok(())
    }

    pub(super) fn alter_function(&mut self, def: &FunctionDef) -> Result<()> {
        let known = self.functions.get(&def.oid).ok_or_else(|| errors::changed_meanwhile("the function"))?;
        self.create_function(&FunctionDef { grants: known.grants.clone(), ..def.clone() })
    }

    pub(super) fn drop_function(&mut self, oid: u32) -> Result<()> {
        let triggers =
            self.tables.values().flat_map(|table| table.triggers.iter().map(move |trigger| (table, trigger)));
        let using = triggers.filter(|(_, trigger)| trigger.function == oid);
        let using = using.map(|(table, trigger)| format!("trigger {} on table {}", trigger.name, table.name));
        let using = using.collect::<Vec<_>>();
        if let (Some(def), false) = (self.functions.get(&oid), using.is_empty()) {
            let what = format!("function {}", def.signature());
            let lines = using.iter().map(|trigger| format!("{trigger} depends on {what}")).collect::<Vec<_>>();
            return Err(errors::still_needed(&what, lines.join("\n")));
        }
        let gone = Arc::make_mut(&mut self.functions).remove(&oid);
        gone.map(drop).ok_or_else(|| errors::changed_meanwhile("the function"))
    }
}
