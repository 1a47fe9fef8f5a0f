//! Gives each row of a table its value in a column that was just added.

use super::change;
use super::returning::Returned;
use super::target::{Target, system_target, system_write};
use crate::Session;
use cluster::txn::locks::Mode;
use ddl::value_for;
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result};
use std::sync::Arc;
use tree::{Action, Change};

impl Session {
    /// The value is the column's default, or what is computed for it. No privilege or policy applies.
    ///
    /// # Errors
    /// As of an UPDATE.
    pub(crate) async fn fill_column(&mut self, table: &TableDef, column: ColumnId) -> Result<()> {
        self.lock_for_rows(table, Mode::RowExclusive).await?;
        let table =
            self.catalog().await.table_by_id(table.id).cloned().ok_or_else(|| cluster::txn::redefined(&table.name))?;
        let stored = table.column_by_id(column).and_then(ColumnDef::expression);
        let stored = stored.ok_or_else(|| Error::internal("a column without an expression is not filled"))?;
        let target = system_target(&table);
        let set = Some(vec![(column, value_for(stored, &table, &target.columns)?)]);
        let update = Change { from: target.source(), filter: None, is_joined: false, set, cursor: None };
        let bound = system_write(target, Action::Change(Box::new(update.clone())));

        let target = Target::of_system(Arc::clone(&table), &table.name);
        target.check_rights(self).await?;
        let plan = change::prepare(self, &bound, &update, target).await?;
        change::run(self, &plan, &[], &mut Returned::default(), &mut None).await?;
        super::run_deferred_checks(self, false).await
    }
}
