//! The role and the search path with which the body of a routine is bound when it is inlined. They are those that
//! `Nesting::enter_function` gives it when it is called.

use super::relations::{Inside, StatementRelations};
use catalog::temporary::with_own;
use catalog::{Privilege, Relation};
use pgcatalog::SystemCatalog;
use proto::TableId;
use tree::{BodyRole, RelationName};

impl StatementRelations {
    /// The role for which names are looked up.
    pub(super) fn role(&self) -> String {
        self.inside.as_ref().map_or_else(|| self.host.system.current_user(), |inside| inside.role.clone())
    }

    /// What the body of a routine sees. `None` if it sets something that would matter while it runs.
    pub(super) fn entered(&self, routine: u32) -> Option<(StatementRelations, BodyRole)> {
        let (def, system) = (self.catalog.function(routine)?, &self.host.system);
        let mut own_path = None;
        for (name, value) in &def.settings {
            match name.as_str() {
                "search_path" => own_path = Some(value.clone()),
                // No policy applies to an open table.
                "row_security" => {}
                _ => return None,
            }
        }
        if def.may_be_unbound_definer() {
            return None;
        }
        let caller = self.role();
        let role = if def.is_definer { def.owner.clone() } else { caller.clone() };
        let body_role = if role == caller {
            BodyRole::Same
        } else if self.catalog.is_superuser(&caller) {
            BodyRole::Lesser
        } else {
            BodyRole::Foreign
        };
        let search_path = own_path
            .or_else(|| self.inside.as_ref().map(|outer| outer.search_path.clone()))
            .or_else(|| system.setting("search_path"))?;
        let schemas = with_own(settings::schemas_of(&search_path, &role), system.temporary_schema().as_deref());
        let schemas = self.catalog.usable_path(&role, &self.database, schemas);
        Some((self.for_body(Inside { routine, role, search_path }, schemas), body_role))
    }

    /// As [`binder::Catalog::open_table`]. For such a table, [`StatementRelations::check_readable`] would find nothing to refuse.
    pub(super) fn find_open(&self, name: &RelationName) -> Option<TableId> {
        let Relation::Table(table) = self.find(name)? else { return None };
        let (catalog, role) = (&self.catalog, self.role());
        let is_reached = matches!(name, RelationName::Id { .. }) || catalog.may_reach(&role, table.id);
        let is_plain = table.query.is_none() && catalog.aggregate_in(table.id).is_none();
        let is_complete = catalog.check_not_restoring().is_ok() && !self.is_unstored(table.id);
        let is_readable = catalog.may(&role, table.id, Privilege::Select) && !catalog.is_under_policies(&role, table);
        (is_reached && is_plain && is_complete && is_readable).then_some(table.id)
    }
}
