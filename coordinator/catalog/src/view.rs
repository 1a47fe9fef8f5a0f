//! A view in the catalog.

use super::objects::ColumnNames;
use definitions::view::{UnboundQuery, ViewQuery};
use definitions::{ColumnDef, DateParsingContext};
use proto::TableId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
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
    pub check_option: Option<CheckOption>,
    pub comment: Option<String>,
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
    check_option: Option<CheckOption>,
    comment: Option<String>,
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
        ViewDef { id, database, schema, name, owner, query, columns, is_barrier, check_option, comment }
    }
}
