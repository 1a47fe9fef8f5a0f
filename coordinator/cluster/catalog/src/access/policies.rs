//! Row-level policies in the catalog, and whom they apply to.

use crate::{CatalogState, Grantee, Tag};
use definitions::TableDef;
use definitions::policy::PolicyDef;
use proto::{Error, Result, SqlState, TableId};

impl CatalogState {
    /// Those that name the role, in all databases, with their tables.
    pub fn policies_for<'a>(&'a self, role: &'a str) -> impl Iterator<Item = (&'a TableDef, &'a PolicyDef)> {
        let tables = self.tables_with(Tag::Role(role));
        let all = tables.flat_map(|table| table.security.policies.iter().map(move |policy| (&**table, policy)));
        all.filter(move |(_, policy)| policy.roles.iter().any(|name| name == role))
    }

    /// Whether the role sees and writes only the rows that the table's policies allow. The owner is the one in this catalog, because
    /// a plan keeps its `table` across a change of owner.
    pub fn is_under_policies(&self, role: &str, table: &TableDef) -> bool {
        table.security.is_enabled
            && !self.role(role).is_ok_and(|role| role.superuser || role.bypass_rls)
            && (table.security.is_forced
                || !self.acts_as(role, self.tables.get(&table.id).map_or(&table.owner, |now| &now.owner)))
    }

    pub(crate) fn put_policy(&mut self, table: TableId, policy: &PolicyDef) -> Result<()> {
        policy.roles.iter().try_for_each(|role| self.check_grantee(&Grantee::Role(role.clone())))?;
        let table = self.edit_table(table)?;
        let policies = &mut table.security.policies;
        if policies.iter().any(|other| other.name == policy.name && other.oid != policy.oid) {
            let text = format!("policy \"{}\" for table \"{}\" already exists", policy.name, table.name);
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
        }
        policies.retain(|other| other.oid != policy.oid);
        policies.insert(policies.partition_point(|other| other.name < policy.name), policy.clone());
        self.oid_taken(policy.oid);
        Ok(())
    }
}
