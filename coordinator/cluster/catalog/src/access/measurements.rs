//! Finds the measurements of line protocol for PromQL, without a walk over other tables.

use crate::{CatalogState, Privilege, Relation, Securable, Tag};
use definitions::TableDef;
use proto::Result;

impl CatalogState {
    pub fn measurements_starting_with(&self, database: &str, prefix: &str) -> Vec<&TableDef> {
        let ids = self.tables.keys_by_prefix(Tag::Measurement(database, prefix));
        ids.into_iter().filter_map(|id| self.table_by_id(id)).map(|table| &**table).collect()
    }

    /// # Errors
    /// `42501` unless the role trusts the relation, and may read at least one of its columns.
    pub fn check_readable_source(&self, role: &str, relation: Relation<'_>) -> Result<()> {
        let (database, schema, _) = relation.place();
        self.check_trusted_source(role, relation)?;
        self.check_usage(role, database, schema)?;
        match self.may_with_columns(role, relation.id(), Privilege::Select, &[]) {
            true => Ok(()),
            false => Err(self.denied(Securable::Relation(relation.id()))),
        }
    }

    /// Whether the role reads any measurement under a policy that may call a function of its session.
    pub fn measurements_call_session(&self, role: &str, database: &str) -> bool {
        self.tables_with(Tag::CallingMeasurements(database)).any(|table| {
            self.is_under_policies(role, table) && self.check_readable_source(role, Relation::Table(table)).is_ok()
        })
    }
}
