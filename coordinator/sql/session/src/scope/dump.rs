//! The table by which `pg_dump` reads what a continuous aggregate has stored (`pgcatalog::dump`), and its counterpart in a load.

use super::relations::StatementRelations;
use cluster::leader::wait;
use pgcatalog::{SystemCatalog, dump};
use planner::Relation;
use proto::{Error, Result, SqlState, TableId};
use tree::RelationName;

impl StatementRelations {
    /// `None` if the name means no such table, or one that the role may not read. `pg_dump` locks it first, which gives the reason.
    pub fn dump_relation(&self, name: &RelationName) -> Option<Relation> {
        let RelationName::Written { schema: Some(schema), name } = name else { return None };
        let (catalog, system) = (&*self.catalog, &*self.host.system);
        let aggregate =
            dump::aggregate_of(catalog, &self.database, schema, name).filter(|_| dump::is_dumping(system))?;
        dump::check_readable(catalog, &system.current_user(), aggregate).ok()?;
        let table = dump::table_of(catalog, aggregate)?;
        let dirty = self.changes.dirty(catalog, aggregate);
        let state = wait(continuous::dump::state(system.cluster()?, catalog, &self.replicas, aggregate, dirty));
        let state = state.map_err(|error| system.fail(error)).unwrap_or_default();
        Some(Relation::View {
            id: table.id,
            query: continuous::dump::query(&table, catalog.partials_of(aggregate), &state),
        })
    }

    /// Until a dump has handed over its history, an aggregate would show too little. The load itself plans queries of it.
    ///
    /// # Errors
    /// `55000`.
    pub(super) fn check_loaded(&self, relation: TableId) -> Result<()> {
        let is_loader = || {
            self.search_path.is_empty() && self.host.system.setting("check_function_bodies").as_deref() == Some("off")
        };
        let table = dump::loading_table(&self.catalog, relation).filter(|_| !is_loader());
        let Some((table, view)) = table.zip(self.catalog.relation_by_id(relation)) else { return Ok(()) };
        let text = format!("continuous aggregate \"{}\" is still being loaded from a dump", view.name());
        let hint =
            format!("If the load has stopped, repeat it, or drop table \"{}\" to do without its history.", table.name);
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).hint(hint))
    }
}
