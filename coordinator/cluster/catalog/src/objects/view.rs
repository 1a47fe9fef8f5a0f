//! A view in the catalog.

use definitions::view::{UnboundQuery, ViewQuery};
use definitions::{
    ColumnDef, DateParsingContext, {TableDef, TriggerDef},
};
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::CheckOption;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "AnyView")]
pub struct ViewDef {
    pub id: TableId,
    pub database: String,
    pub schema: String,
    pub name: String,
    pub owner: String,
    pub query: ViewQuery,
    /// Those of the query, numbered from 1.
    pub columns: Vec<ColumnDef>,
    /// `security_barrier`: a reader's conditions see only the rows that it shows.
    pub is_barrier: bool,
    /// `security_invoker`: it reads with the rights of the current role.
    pub is_invoker: bool,
    pub check_option: Option<CheckOption>,
    /// The options that were set, as `name=value`. Only the catalogs read them.
    pub options: Vec<String>,
    pub comment: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<TriggerDef>,
}

impl ViewDef {
    /// Its columns and triggers, for the code that handles the triggers of tables.
    pub fn as_table(&self) -> Arc<TableDef> {
        let mut table = TableDef::new(self.id, &self.database, &self.schema, &self.name, &self.owner);
        (table.columns, table.triggers) = (self.columns.clone(), self.triggers.clone());
        Arc::new(table)
    }
}

/// A view of any release: earlier ones have the fields of an [`UnboundQuery`] in the place of `query`.
#[derive(Deserialize)]
struct AnyView {
    id: TableId,
    database: String,
    schema: String,
    name: String,
    owner: String,
    query: Option<ViewQuery>,
    columns: Vec<ColumnDef>,
    #[serde(default)]
    is_barrier: bool,
    #[serde(default)]
    is_invoker: bool,
    options: Option<Vec<String>>,
    check_option: Option<CheckOption>,
    comment: Option<String>,
    #[serde(default)]
    triggers: Vec<TriggerDef>,
    #[serde(default)]
    sql: String,
    #[serde(default)]
    bound: String,
    #[serde(default)]
    reads: BTreeMap<TableId, ColumnNames>,
    reading: Option<DateParsingContext>,
}

impl From<AnyView> for ViewDef {
    fn from(view: AnyView) -> ViewDef {
        let AnyView { id, database, schema, name, owner, query, columns, is_barrier, check_option, comment, .. } = view;
        let text = UnboundQuery { sql: view.sql, bound: view.bound, reads: view.reads, reading: view.reading };
        let query = query.unwrap_or_else(|| ViewQuery::of_text(text));
        let options = view.options.unwrap_or_else(|| {
            let check = check_option.map(|option| match option {
                CheckOption::Local => "check_option=local",
                CheckOption::Cascaded => "check_option=cascaded",
            });
            is_barrier.then_some("security_barrier=true").into_iter().chain(check).map(str::to_owned).collect()
        });
        let is_invoker = view.is_invoker;
        ViewDef {
            id,
            database,
            schema,
            name,
            owner,
            query,
            columns,
            is_barrier,
            is_invoker,
            check_option,
            options,
            comment,
            triggers: view.triggers,
        }
    }
}

/// The columns of a relation at one time.
pub type ColumnNames = Vec<(ColumnId, String)>;
