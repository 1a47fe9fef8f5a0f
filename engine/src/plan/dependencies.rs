//! The relations that a prepared statement depends on, and whether they are what they were.

use crate::TableDef;
use crate::fragment::scan::RelationName;
use crate::plan::context::{Relation, Scope};
use arrow::datatypes::SchemaRef;
use std::sync::Arc;

/// What of a relation a plan depends on.
#[derive(Clone)]
pub(super) enum Used {
    Table(Arc<TableDef>),
    Target(Arc<TableDef>),
    Changed(SchemaRef),
    View(String, Option<crate::semantics::Reading>),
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
