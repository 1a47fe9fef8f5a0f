//! What CASCADE, SET NULL and SET DEFAULT do to the rows that refer to keys which are gone. `foreign_keys` decides when.

use crate::assign::{RowCoercion, taken};
use crate::constraints::key_lookups::{KeyRows, Place};
use crate::context::Session;
use crate::event::{Changes, Event};
use crate::expressions::RowExpressions;
use crate::target::Target;
use crate::writer::Writer;
use arrow::array::new_null_array;
use catalog::{Privilege, Securable};
use futures::TryStreamExt;
use gateway::ingest::{Addresses, Met};
use planner::target::ADDRESS;
use proto::{ColumnId, Result};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change<'a> {
    Remove,
    /// These two have the columns that they set.
    SetNull(&'a [ColumnId]),
    SetDefault(&'a [ColumnId]),
    SetNewKey,
}

/// Removes the rows that refer to these keys, or gives them other values there. The table's defaults, checks and BEFORE
/// triggers run as its owner. Its AFTER triggers fire later, as the caller.
pub(super) async fn change_referring(
    session: &mut Session,
    key: Place<'_>,
    gone: &KeyRows,
    how: Change<'_>,
) -> Result<()> {
    let undo = session.act_as(&key.table.owner).await?;
    let changed = Box::pin(change_rows(session, key, gone, how)).await;
    undo(session);
    changed
}

async fn change_rows(session: &mut Session, key: Place<'_>, gone: &KeyRows, how: Change<'_>) -> Result<()> {
    let table = key.table;
    let columns = if let Change::SetNull(set) | Change::SetDefault(set) = how { set } else { key.columns };
    // An owner may have revoked its own privileges, for example to keep a table append-only.
    let catalog = session.catalog().await;
    let is_allowed = match how {
        Change::Remove => catalog.may(&table.owner, table.id, Privilege::Delete),
        _ => catalog.may_with_columns(&table.owner, table.id, Privilege::Update, columns),
    };
    if !is_allowed {
        return Err(catalog.denied(Securable::Relation(table.id)));
    }
    let sets_defaults = matches!(how, Change::SetDefault(_));
    let event = if how == Change::Remove { Event::DELETE } else { Event::update(table, columns.to_vec()) };
    let (writing, mut writer) = (event.writing, Writer::new(session, table));
    writer.runs_queries = sets_defaults;
    writer.begin(session, &Target::of_system(Arc::clone(table), &table.name), &[event]).await?;
    let (coercion, mut met) = (RowCoercion::new(table, session.times()?), Met::default());
    let places = columns.iter().filter_map(|id| table.position(*id)).collect::<Vec<_>>();
    let mut rows = writer.input(gone.rows_in(session, key).await?).await?;
    while let Some(batch) = rows.try_next().await? {
        let batch = taken(&batch, &met.first(&Addresses::of(&batch)?))?;
        let old = coercion.fit_columns(&batch.columns()[ADDRESS.len()..])?;
        let mut values = batch.columns()[ADDRESS.len() + table.columns.len()..].to_vec();
        if matches!(how, Change::SetNull(_) | Change::SetDefault(_)) {
            for place in &places {
                let column = &table.columns[*place];
                match column.default.as_ref().filter(|_| sets_defaults) {
                    Some(default) => {
                        let default = RowExpressions::of_table(session, table, &[default]).await?;
                        values.extend(default.values(Some(session), &old).await?);
                    }
                    None => values.push(new_null_array(&column.ty.arrow(), old.num_rows())),
                }
            }
        }
        let new = (how != Change::Remove).then(|| coercion.replaced(&old, &places, &values)).transpose()?;
        let mut addresses = Addresses::of(&batch)?;
        if let Some((time, _)) = table.time_column() {
            addresses = addresses.at_times(old.column(time))?;
        }
        let addresses = Some(addresses.into_batch());
        writer.write(Some(session), vec![Changes { addresses, old: Some(old), new, ..Changes::of(writing) }]).await?;
    }
    drop(rows);
    writer.finish_deletes(session).await
}
