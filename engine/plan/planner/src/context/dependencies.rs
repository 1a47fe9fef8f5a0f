//! What a prepared statement depends on, and whether that has changed: its relations and other objects.

use super::relations::{QueryContext, Relation, session_catalog};
use super::restricted::Restricted;
use super::scope::{Answer, Scope};
use arrow::datatypes::SchemaRef;
use definitions::TableDef;
use definitions::continuous::StoredRows;
use definitions::view::ViewQuery;
use proto::TableId;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tree::RelationName;

/// What was looked up while something was bound or planned.
#[derive(Clone)]
pub struct Dependencies {
    relations: Vec<(RelationName, Used)>,
    answers: Vec<Answer>,
    /// The tables and views that inlined volatile functions read.
    pub volatile_reads: Vec<TableId>,
    /// Whether it calls PromQL, which finds the tables of line protocol only while it runs. `tables` lacks those.
    pub reads_measurements: bool,
    pub(crate) reads_ctids: bool,
    /// As `Scope::reads_as_owner`.
    reads_as_owner: bool,
}

impl Dependencies {
    pub(crate) fn of(scope: &Scope) -> Dependencies {
        // Written names are compared first, so that a table is not looked up for a policy that has stopped reading it.
        let mut relations = scope.used();
        relations.sort_by_key(|(name, _)| !matches!(name, RelationName::Written { .. }));
        Dependencies {
            relations: relations.into_iter().map(|relation| used(relation, scope)).collect(),
            answers: scope.answers(),
            volatile_reads: scope.volatile_reads.lock().clone(),
            reads_measurements: scope.reads_measurements.load(Ordering::Relaxed),
            reads_ctids: scope.reads_ctids.load(Ordering::Relaxed),
            reads_as_owner: scope.reads_as_owner.load(Ordering::Relaxed),
        }
    }

    /// Whether all names mean to this statement what they meant then. Relations that a write brings along are not looked for.
    pub fn hold(&self, context: &QueryContext) -> bool {
        let scope = Scope::new(context);
        let is_stored = |name: &RelationName| {
            use RelationName::{Id, Locked, Written};
            matches!(name, Written { .. } | Id { .. } | Locked(_)) || name.is_of_past()
        };
        let mut stored = self.relations.iter().filter(|(name, _)| is_stored(name));
        self.has_same_answers(context) && stored.all(|used| is_unchanged(used, &scope))
    }

    pub(crate) fn hold_in(&self, scope: &Scope) -> bool {
        let may_be_used = !(self.reads_as_owner && scope.is_for_explain());
        may_be_used
            && self.has_same_answers(&scope.context)
            && self.relations.iter().all(|used| is_unchanged(used, scope))
    }

    /// It is asked first, because a statement needs privileges on each relation that it looks up, even for an outdated plan.
    fn has_same_answers(&self, context: &QueryContext) -> bool {
        let catalog = session_catalog(&*context.relations);
        self.answers.iter().all(|is_same| is_same(catalog))
    }

    /// The tables that are read, also by a view, a policy or an inlined function.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        self.relations.iter().filter_map(|(_, used)| if let Used::Table(def) = used { Some(def.id) } else { None })
    }

    /// Whether no relation is read as of another time.
    pub fn are_of_present(&self) -> bool {
        !self.relations.iter().any(|(name, _)| name.is_of_past())
    }

    /// Whether the plan itself locks rows.
    pub fn locks_rows(&self) -> bool {
        self.relations.iter().any(|(name, _)| matches!(name, RelationName::Locked(_)))
    }

    pub(crate) fn has_changed_rows(&self) -> bool {
        self.relations.iter().any(|(_, used)| matches!(used, Used::Changed(_)))
    }
}

/// What of a relation a plan depends on.
#[derive(Clone)]
enum Used {
    Table(Arc<TableDef>),
    Target(Arc<TableDef>),
    Changed(SchemaRef),
    View(TableId, ViewQuery, Option<StoredRows>),
    Restricted(Arc<Restricted>),
    Rows(SchemaRef),
    Catalog(SchemaRef),
    Query(&'static str),
}

fn used((name, relation): (RelationName, Relation), scope: &Scope) -> (RelationName, Used) {
    let used = match relation {
        Relation::Table { def, .. } | Relation::Past { def, .. } | Relation::Window { def, .. } => Used::Table(def),
        Relation::Target { def, .. } => Used::Target(def),
        Relation::Changed { schema, .. } => Used::Changed(schema),
        Relation::View { id, query } => Used::View(id, query, scope.stored_rows(id)),
        Relation::Restricted(part) => Used::Restricted(part),
        Relation::Catalog(table) => Used::Catalog(table.schema()),
        Relation::Query(text) => Used::Query(text),
        Relation::Spooled { schema, .. } => Used::Rows(schema),
        Relation::Rows(rows) => Used::Rows(rows.schema()),
    };
    (name, used)
}

fn is_unchanged((name, before): &(RelationName, Used), scope: &Scope) -> bool {
    // The space column decides which groups and joins a node can finish by itself.
    let same_table = |a: &Arc<TableDef>, b: &Arc<TableDef>| {
        Arc::ptr_eq(a, b)
            || (a.id == b.id
                && a.columns == b.columns
                && a.keys == b.keys
                && a.partition == b.partition
                && a.space_column() == b.space_column()
                && a.series_key() == b.series_key())
    };
    match (before, scope.relation(name)) {
        (Used::Table(a), Some(Relation::Table { def: b, .. } | Relation::Past { def: b, .. })) => same_table(a, &b),
        (Used::Table(a), Some(Relation::Window { def: b, .. }))
        | (Used::Target(a), Some(Relation::Target { def: b, .. })) => same_table(a, &b),
        (Used::Changed(a), Some(Relation::Changed { schema: b, .. })) => *a == b,
        (Used::View(view, a, rows), Some(Relation::View { id, query: b })) => {
            *view == id && *a == b && *rows == scope.stored_rows(id)
        }
        (Used::Restricted(a), Some(Relation::Restricted(b))) => *a == b,
        (Used::Catalog(a), Some(Relation::Catalog(b))) => Arc::ptr_eq(a, &b.schema()),
        (Used::Query(a), Some(Relation::Query(b))) => *a == b,
        (Used::Rows(a), Some(Relation::Spooled { schema: b, .. })) => *a == b,
        (Used::Rows(a), Some(Relation::Rows(b))) => *a == b.schema(),
        _ => false,
    }
}
