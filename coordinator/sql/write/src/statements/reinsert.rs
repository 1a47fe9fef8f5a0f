//! Stores rows that the table has had before.

use super::conflict::{Conflict, Upsert};
use crate::assign::{RowCoercion, internal};
use crate::context::Session;
use crate::event::{Changes, Event, Progress};
use crate::target::{Target, system_target, system_write};
use crate::writer::Writer;
use arrow::array::{RecordBatch, UInt32Array, new_null_array};
use arrow::compute::take;
use definitions::TableDef;
use futures::{StreamExt, stream};
use proto::{Result, boxed};
use std::sync::Arc;
use tree::{Action, Builder, Insert};

/// The rows have the columns of the `former` definition. They must pass today's constraints, but no trigger, privilege or policy
/// applies. If they `may_conflict`, those whose keys are taken are left out. Returns how many were stored.
///
/// The caller has locked the table, and runs the deferred checks after the last rows.
///
/// # Errors
/// As of an INSERT.
#[boxed]
pub async fn reinsert(session: &mut Session, former: &TableDef, rows: &RecordBatch, may_conflict: bool) -> Result<u64> {
    let catalog = session.catalog().await;
    let table = catalog.table_by_id(former.id).ok_or_else(|| gateway::redefined(&former.name))?;
    let table = Arc::new(TableDef { triggers: Vec::new(), ..TableDef::clone(table) });
    let rows = with_columns_of(&table, former, rows, session.times()?)?;
    let target = Target::of_system(Arc::clone(&table), &table.name);
    let mut writer = Writer::new(session, &table);
    writer.begin(session, &target, &[Event::INSERT]).await?;
    let rows = Changes::inserted(rows, Progress::Proposed);
    if may_conflict && !table.keys.is_empty() {
        let arbiters = table.keys.iter().map(|key| key.oid).collect();
        let clause = tree::Conflict { arbiters, means_all: false, update: None };
        let insert = Insert { rows: Builder::default().select(Vec::new(), None, None), conflict: None };
        let bound = system_write(system_target(&table), Action::Insert(Box::new(insert)));
        let conflict = Box::pin(Conflict::prepare(session, &bound, &clause, &target, &[])).await?;
        let incoming = Box::pin(conflict.propose(session, &table, stream::iter([Ok(rows)]).boxed(), &writer)).await?;
        let upsert = Upsert { conflict: &conflict, target: &target, incoming, params: &[] };
        Box::pin(upsert.insert_free(session, &mut writer)).await?;
    } else {
        writer.write(Some(session), vec![rows]).await?;
    }
    writer.finish().await?;
    Ok(writer.rows_count)
}

/// A column that was added since gets the value that it has in all older rows.
fn with_columns_of(
    table: &TableDef,
    former: &TableDef,
    rows: &RecordBatch,
    times: types::TimeContext,
) -> Result<RecordBatch> {
    let mut columns = Vec::with_capacity(table.columns.len());
    for column in &table.columns {
        columns.push(match (former.position(column.id), column.missing_value()?) {
            (Some(at), _) => Arc::clone(rows.column(at)),
            (None, Some(value)) => {
                take(&value, &UInt32Array::from(vec![0_u32; rows.num_rows()]), None).map_err(internal)?
            }
            (None, None) => new_null_array(&column.ty.arrow(), rows.num_rows()),
        });
    }
    RowCoercion::new(table, times).fit_columns(&columns)
}
