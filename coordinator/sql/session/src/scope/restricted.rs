//! Relations of which a role sees only some rows or some columns.

use super::relations::StatementRelations;
use catalog::row_security::{Policies, check_not_circular};
use catalog::{Privilege, Relation as Found, Securable};
use definitions::TableDef;
use definitions::policy::PolicyCommand;
use pgcatalog::SystemCatalog;
use planner::target::SYSTEM_COLUMNS;
use planner::{Relation, Restricted};
use proto::Result;
use std::sync::Arc;
use tree::{Reader, RelationName, Stored};

impl StatementRelations {
    /// `None`: `role`, who is the `reader`, may see all of it. With `sees_all_rows`, no policy applies.
    pub fn restricted(&self, found: Found<'_>, reader: Reader, role: &str, sees_all_rows: bool) -> Option<Relation> {
        let table = if let Found::Table(table) = found { Some(table) } else { None };
        let guarded = table.filter(|table| !sees_all_rows && self.catalog.is_under_policies(role, table));
        let object = Securable::Relation(found.id());
        let mut hidden = Vec::new();
        if !self.catalog.may(role, found.id(), Privilege::Select) {
            hidden = found.column_names();
            let system =
                SYSTEM_COLUMNS.into_iter().filter(|(name, ..)| table.is_some_and(|it| it.column(name).is_none()));
            hidden.extend(system.map(|(name, _, id)| (id, name.to_owned())));
        }
        hidden.retain(|(id, _)| !self.catalog.may_on(role, object, Privilege::Select, Some(*id)));
        let hides_rows = guarded.is_some() || matches!(found, Found::View(view) if view.is_barrier);
        if !hides_rows && hidden.is_empty() {
            return None;
        }
        let conditions = guarded.map_or_else(Vec::new, |table| self.visible(table, role, &[PolicyCommand::Select]));
        Some(Relation::Restricted(Arc::new(Restricted {
            source: RelationName::unchecked(found.id()),
            table: table.cloned(),
            conditions,
            reader,
            hides_rows,
            hidden_columns: hidden.into_iter().map(|(_, name)| name).collect(),
            shown_as: self.catalog.described(object),
        })))
    }

    /// What a row must pass so that all these commands see it. If that is not known, no row passes, and the statement fails when
    /// its rights are checked.
    pub fn visible(&self, table: &TableDef, role: &str, commands: &[PolicyCommand]) -> Vec<Vec<Stored>> {
        self.policy_conditions(table, role, commands).unwrap_or_else(|error| {
            self.failure.lock().get_or_insert(error);
            vec![Vec::new()]
        })
    }

    pub fn policy_conditions(
        &self,
        table: &TableDef,
        role: &str,
        commands: &[PolicyCommand],
    ) -> Result<Vec<Vec<Stored>>> {
        check_not_circular(&self.catalog, table.id, role, &self.host.system.current_user())?;
        let row_security = self.host.system.setting("row_security").as_deref() != Some("off");
        let policies = Policies::of(&self.catalog, table, role, row_security)?;
        Ok(policies.map_or_else(Vec::new, |policies| policies.visible(commands)))
    }
}
