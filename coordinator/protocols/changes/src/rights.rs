//! Who may read a stream. Unlike in PostgreSQL, `REPLICATION` alone shows no rows: the role must be able to select all of them.

use catalog::{CatalogState, Privilege, PublishedRows, PublishedTable, Securable};
use proto::{ColumnId, Error, Result, SqlState};
use std::sync::Arc;

/// The roles of a session, each with its oid, so that a later role of the same name counts for nothing.
pub struct Rights {
    login: (String, u32),
    current: (String, u32),
}

impl Rights {
    /// # Errors
    /// `42501` unless the role that has logged in may replicate.
    pub fn new(catalog: &CatalogState, login: &str, current: &str) -> Result<Rights> {
        Rights::check_login(catalog, login)?;
        let held = |name: &str| catalog.role(name).map(|role| (name.to_owned(), role.oid));
        Ok(Rights { login: held(login)?, current: held(current)? })
    }

    fn check_login(catalog: &CatalogState, login: &str) -> Result<()> {
        catalog.check_replication_role(login, "start walsender")
    }

    /// `tables` are of the catalog `then`, whose rights count only for a table or a column that has been dropped since.
    pub(crate) fn check(
        &self,
        today: &CatalogState,
        then: &CatalogState,
        tables: &[Arc<PublishedTable>],
    ) -> Result<()> {
        Rights::check_login(today, &today.name_of_held(&self.login.0, self.login.1))?;
        let role = |catalog: &CatalogState| catalog.name_of_held(&self.current.0, self.current.1);
        if today.is_superuser(&role(today)) {
            return Ok(());
        }
        for published in tables {
            let id = published.published_as.id;
            let (catalog, table) = today.table_by_id(id).map_or((then, &published.published_as), |now| (today, now));
            let (role, former) = (role(catalog), role(then));
            let (columns, dropped): (Vec<_>, Vec<_>) =
                revealed(published).into_iter().partition(|column| table.column_by_id(*column).is_some());
            if !catalog.may_reach(&role, id) || !catalog.may_with_columns(&role, id, Privilege::Select, &columns) {
                let hint = "Replication needs SELECT on each table that it sends, and USAGE on its schema.";
                return Err(catalog.denied(Securable::Relation(id)).hint(hint));
            }
            if catalog.is_under_policies(&role, table) {
                let text = format!("replication would bypass the row-level security of table \"{}\"", table.name);
                return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text)
                    .hint("Use a role with BYPASSRLS, and choose the rows with the publication's WHERE."));
            }
            // A column may have been dropped so that the table could be shared.
            let could_read = || {
                then.may_reach(&former, id)
                    && then.may_with_columns(&former, id, Privilege::Select, &dropped)
                    && !then.is_under_policies(&former, &published.published_as)
            };
            if !(dropped.is_empty() || catalog.acts_as(&role, &table.owner) || could_read()) {
                return Err(catalog
                    .denied(Securable::Relation(id))
                    .detail("The changes have a column that has been dropped since, and that the role could not read.")
                    .hint("Read them as the table's owner, or drop the slot and copy the tables again."));
            }
        }
        Ok(())
    }
}

/// The columns that are sent, and those that a row filter tells something about.
fn revealed(published: &PublishedTable) -> Vec<ColumnId> {
    let is_filtered = |id: ColumnId| {
        let reads =
            |rows: &PublishedRows| matches!(rows, PublishedRows::Matching(all) if all.iter().any(|it| it.reads(id)));
        [&published.insert, &published.update, &published.delete].into_iter().any(reads)
    };
    let all = published.table.columns.iter().map(|column| column.id);
    all.filter(|id| published.columns.contains(id) || is_filtered(*id)).collect()
}
