//! Gives each row of a table its value in a column that was just added.

use super::change;
use crate::context::Session;
use crate::target::{Target, system_target, system_write};
use crate::writer::Writer;
use cluster::locks::Mode;
use ddl::value_for;
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result, boxed};
use std::sync::Arc;
use tree::{Action, Change};

/// The value is the column's default, or what is computed for it. No privilege or policy applies, and nothing else of the
/// table's definition runs. The caller validates the column's own constraints.
///
/// # Errors
/// As of an UPDATE.
#[boxed]
pub async fn fill_column(session: &mut Session, table: &TableDef, column: ColumnId) -> Result<()> {
    session.lock_for_rows(table, Mode::RowExclusive).await?;
    let table =
        session.catalog().await.table_by_id(table.id).cloned().ok_or_else(|| gateway::redefined(&table.name))?;
    let stored = table.column_by_id(column).and_then(ColumnDef::expression);
    let stored = stored.ok_or_else(|| Error::internal("a column without an expression is not filled"))?;
    let target = system_target(&table);
    // The fields of a composite value may have domains.
    let set = Some(vec![(column, value_for(stored, &table, &target.columns)?.checked(None))]);
    let update = Change { from: target.source(), filter: None, is_joined: false, set, cursor: None };
    let bound = system_write(target, Action::Change(Box::new(update.clone())));

    let target = Target::of_system(Arc::clone(&table), &table.name);
    target.check_rights(session).await?;
    let plan = change::prepare(session, &bound, &update, target, &[]).await?;
    let mut writer = Writer::new(session, &table);
    writer.fills_column = true;
    change::run(session, &plan, &[], &mut writer).await?;
    writer.finish().await?;
    crate::constraints::run_deferred_checks(session, false).await
}
