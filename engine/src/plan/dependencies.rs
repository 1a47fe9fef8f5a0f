//! What a prepared statement depends on, and whether that has changed: its relations, and settings of its session.

use crate::Settings;
use crate::TableDef;
use crate::fragment::scan::RelationName;
use crate::plan::context::{Relation, Scope};
use crate::semantics::Reading;
use arrow::datatypes::SchemaRef;
use std::sync::Arc;

/// The settings that a plan may hold as constants: `current_user` and its like, and times that were read or converted.
#[derive(Clone)]
pub(super) struct FoldedSettings {
    reading: Reading,
    user: String,
    database: String,
    search_path: Vec<String>,
}

impl FoldedSettings {
    pub fn of(settings: &Settings) -> FoldedSettings {
        FoldedSettings {
            reading: Reading::of(settings),
            user: settings.user.clone(),
            database: settings.database.clone(),
            search_path: settings.search_path.clone(),
        }
    }

    pub fn read_as(&self, reading: &Reading) -> bool {
        self.reading == *reading
    }

    pub fn are_of(&self, settings: &Settings) -> bool {
        self.reading.is_of(settings)
            && self.user == settings.user
            && self.database == settings.database
            && self.search_path == settings.search_path
    }
}

/// What of a relation a plan depends on.
#[derive(Clone)]
pub(super) enum Used {
    Table(Arc<TableDef>),
    Target(Arc<TableDef>),
    Changed(SchemaRef),
    View(String, Option<Reading>),
    Restricted(Arc<crate::security::Restricted>),
    Rows(SchemaRef),
}

pub(super) fn used((name, relation): (RelationName, Relation)) -> (RelationName, Used) {
    let used = match relation {
        Relation::Table { def, .. } => Used::Table(def),
        Relation::Target { def, .. } => Used::Target(def),
        Relation::Changed { schema, .. } => Used::Changed(schema),
        Relation::View { sql, reading } => Used::View(sql, reading),
        Relation::Restricted(part) => Used::Restricted(part),
        Relation::Rows(rows) => Used::Rows(rows.schema()),
    };
    (name, used)
}

pub(super) fn is_unchanged((name, before): &(RelationName, Used), scope: &Scope) -> bool {
    let same_table =
        |a: &Arc<TableDef>, b: &Arc<TableDef>| Arc::ptr_eq(a, b) || (a.id == b.id && a.columns == b.columns);
    match (before, scope.relation(name)) {
        (Used::Table(a), Some(Relation::Table { def: b, .. })) => same_table(a, &b),
        (Used::Target(a), Some(Relation::Target { def: b, .. })) => same_table(a, &b),
        (Used::Changed(a), Some(Relation::Changed { schema: b, .. })) => *a == b,
        (Used::View(a, read), Some(Relation::View { sql: b, reading })) => *a == b && *read == reading,
        (Used::Restricted(a), Some(Relation::Restricted(b))) => *a == b,
        (Used::Rows(a), Some(Relation::Rows(b))) => *a == b.schema(),
        _ => false,
    }
}
