//! What CASCADE, SET NULL and SET DEFAULT do to the rows that refer to keys which are gone. `foreign_keys` decides when.

use super::assign::RowCoercion;
use super::change_buffer::{ChangeBuffer, Effects};
use super::computed::{RowRules, begin};
use super::expressions::{RowExpressions, internal};
use super::foreign_keys::{columns_of, referred_columns, take_away};
use super::key_lookups::KeyRows;
use super::triggers::Event;
use crate::Session;
use arrow::array::{RecordBatch, new_null_array};
use arrow::compute::take_record_batch;
use cluster::ingest::{Addresses, Met};
use definitions::{ForeignKeyDef, TableDef};
use futures::TryStreamExt;
use planner::target::ADDRESS;
use proto::{ColumnId, Result};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Remove,
    SetNull,
    SetDefault,
    SetNewKey,
}

/// Removes the rows that refer to these keys, or gives them other values there. The table's defaults, checks and BEFORE
/// triggers run as its owner. Its AFTER triggers fire later, as the caller.
pub(super) async fn change_referring(
    session: &mut Session,
    table: &Arc<TableDef>,
    key: &ForeignKeyDef,
    gone: &KeyRows,
    change: Change,
) -> Result<()> {
    let invoker = session.enter_owner(&table.owner).await?;
    let changed = Box::pin(change_rows(session, table, key, gone, change)).await;
    session.leave_owner(invoker);
    changed
}

async fn change_rows(
    session: &mut Session,
    table: &Arc<TableDef>,
    key: &ForeignKeyDef,
    gone: &KeyRows,
    change: Change,
) -> Result<()> {
    let event = match change {
        Change::Remove => Event::DELETE,
        Change::SetNull | Change::SetDefault | Change::SetNewKey => Event::update(table, key.columns.clone()),
    };
    let referred = referred_columns(&*session.catalog().await, table);
    let rules = RowRules::of(session, table, Some(&event)).await?;
    begin(session, rules.as_ref()).await?;
    let coercion = RowCoercion::new(table, session.times()?);
    let places = (ADDRESS.len()..ADDRESS.len() + table.columns.len()).collect::<Vec<_>>();
    let key_places = key.columns.iter().filter_map(|id| table.columns.iter().position(|column| column.id == *id));
    let key_places = key_places.collect::<Vec<_>>();
    let runs_queries = change == Change::SetDefault || rules.as_deref().is_some_and(RowRules::run_queries);
    let mut changes = ChangeBuffer::new(session, table, Effects { keeps_keys: event.keeps_keys(table), runs_queries });
    let mut rows = changes.input(gone.rows_in(session, table, &key.columns).await?).await?;
    let mut met = Met::default();
    while let Some(batch) = rows.try_next().await? {
        let batch = take_record_batch(&batch, &met.first(&Addresses::of(&batch)?)).map_err(internal)?;
        if batch.num_rows() == 0 {
            continue;
        }
        let mut addresses = Addresses::of(&batch)?;
        let mut old = coercion.fit(&batch.project(&places).map_err(internal)?)?;
        let mut new = match change {
            Change::Remove => None,
            Change::SetNewKey => {
                Some(coercion.replaced(&old, &key_places, &batch.columns()[ADDRESS.len() + places.len()..])?)
            }
            _ => Some(without_key(session, table, &key.columns, &old, change).await?),
        };
        if let Some(rules) = &rules {
            let left = rules.left(session, Some(&old), new).await?;
            new = (change != Change::Remove).then_some(left.rows);
            if let Some(places) = left.places {
                addresses = addresses.chosen(&places)?;
                old = take_record_batch(&old, &places).map_err(internal)?;
            }
            rules.written(Some(&old), new.as_ref(), false)?;
        }
        let taken = referred.iter().copied().zip(columns_of(table, &old, &referred)?).collect::<Vec<_>>();
        take_away(session, table, &taken, new.as_ref()).await?;
        changes.push(Some(addresses), new.as_ref()).await?;
    }
    drop(rows);
    changes.finish().await
}

/// The rows with NULL or the default in these columns.
async fn without_key(
    session: &mut Session,
    table: &TableDef,
    key: &[ColumnId],
    rows: &RecordBatch,
    change: Change,
) -> Result<RecordBatch> {
    let (mut places, mut values) = (Vec::new(), Vec::new());
    for (place, column) in table.columns.iter().enumerate().filter(|(_, column)| key.contains(&column.id)) {
        places.push(place);
        match column.default.as_ref().filter(|_| change == Change::SetDefault) {
            Some(default) => {
                values.extend(RowExpressions::of_table(session, table, &[default]).await?.values(session, rows).await?);
            }
            None => values.push(new_null_array(&column.ty.arrow(), rows.num_rows())),
        }
    }
    RowCoercion::new(table, session.times()?).replaced(rows, &places, &values)
}
