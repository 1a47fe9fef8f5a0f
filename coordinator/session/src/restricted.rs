//! Relations of which a role sees only some rows or some columns: those that a statement reads, and the one that it changes.

use super::Session;
use super::relations::{LocalRelations, StatementRelations};
use super::write::Target;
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
    pub(super) fn restricted(
        &self,
        found: Found<'_>,
        reader: Reader,
        role: &str,
        sees_all_rows: bool,
    ) -> Option<Relation> {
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
    pub(super) fn visible(&self, table: &TableDef, role: &str, commands: &[PolicyCommand]) -> Vec<Vec<Stored>> {
        self.policy_conditions(table, role, commands).unwrap_or_else(|error| {
            self.failure.lock().get_or_insert(error);
            vec![Vec::new()]
        })
    }

    pub(super) fn policy_conditions(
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

impl Target {
    /// What `RelationName::Target` means to a query over the rows that the statement may change.
    ///
    /// # Errors
    /// As [`Policies::of`].
    pub async fn own(&self, session: &mut Session) -> Result<LocalRelations> {
        let catalog = session.catalog().await;
        let (name, all) = self.relation(&catalog, Vec::new());
        let Some(policies) = self.policies(session, &catalog)? else { return Ok(vec![(name, all)]) };
        let own = if self.needs(Privilege::Delete) { PolicyCommand::Delete } else { PolicyCommand::Update };
        let source = RelationName::WholeTarget(self.table.id);
        let part = Restricted {
            source: source.clone(),
            table: Some(Arc::clone(&self.table)),
            conditions: policies.visible(&[own, PolicyCommand::Select][..=usize::from(self.is_read())]),
            reader: self.reader(),
            hides_rows: true,
            hidden_columns: Vec::new(),
            shown_as: String::new(),
        };
        Ok(vec![(source, all), (name, Relation::Restricted(Arc::new(part)))])
    }

    /// `None`: whoever writes to it is under no policies.
    ///
    /// # Errors
    /// As [`Policies::of`].
    pub(super) fn policies(&self, session: &Session, catalog: &catalog::CatalogState) -> Result<Option<Policies<'_>>> {
        match self.table.security.is_enabled.then(|| self.role(session, catalog)).flatten() {
            Some(role) => Policies::of(catalog, &self.table, &role, session.variables.is_on("row_security")),
            None => Ok(None),
        }
    }
}
