//! What CASCADE, SET NULL and SET DEFAULT do to the rows that refer to keys which are gone. `foreign_keys` decides when.

use super::assign::{RowCoercion, quoted};
use super::computed::{RowRules, begin};
use super::foreign_keys::{columns_of, equal, incoming_keys, internal, referred_columns, rows_of, take_away};
use super::target::{Target, Writing};
use super::triggers::Event;
use crate::sql::session::Session;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::{take, take_record_batch};
use cluster::ingest::Addresses;
use engine::plan::target::INCOMING;
use engine::{ColumnDef, ForeignKeyDef, TableDef};
use proto::{ColumnId, Result};
use std::sync::Arc;

/// Removes the rows that refer to these keys, or gives them other values there. The table's defaults, checks and BEFORE
/// triggers run as its owner. Its AFTER triggers fire later, as the caller.
pub(super) async fn change_referring(
    session: &mut Session,
    table: &Arc<TableDef>,
    key: &ForeignKeyDef,
    gone: &RecordBatch,
    value: Option<&str>,
) -> Result<()> {
    let invoker = session.enter_owner(&table.owner).await?;
    let changed = Box::pin(change_rows(session, table, key, gone, value)).await;
    session.leave_owner(invoker);
    changed
}

async fn change_rows(
    session: &mut Session,
    table: &Arc<TableDef>,
    key: &ForeignKeyDef,
    gone: &RecordBatch,
    value: Option<&str>,
) -> Result<()> {
    let target = Target::of_system(Arc::clone(table), "r");
    let address = engine::plan::target::ADDRESS.iter().map(|(name, _)| target.column(name));
    let item = |column: &ColumnDef| match value {
        Some(value) if key.columns.contains(&column.id) => {
            let value = if value == "DEFAULT" { column.default.as_deref().unwrap_or("NULL") } else { value };
            format!("CAST(({value}) AS {})", super::assign::stored_type(&column.ty))
        }
        _ => target.column(&column.name),
    };
    let event = match value {
        None => Event::DELETE,
        Some(_) => Event { writing: Writing::Update, set: key.columns.clone() },
    };
    let is_told = table.triggers.iter().any(|trigger| event.fires(trigger));
    let old = table.columns.iter().filter(|_| value.is_some() && is_told).map(|column| target.column(&column.name));
    let items = address.chain(table.columns.iter().map(item)).chain(old).enumerate();
    let items = items.map(|(n, item)| format!("{item} AS c{n}"));
    let items = items.collect::<Vec<_>>().join(", ");
    let sql = format!(
        "SELECT {items} FROM {} AS n JOIN {} ON {}",
        quoted(INCOMING),
        target.in_from(),
        equal(table, &key.columns)
    );
    let catalog = session.catalog().await;
    let gone = incoming_keys(table, &key.columns, gone)?;
    let own = vec![((None, INCOMING.to_owned()), gone), target.relation(&catalog, Vec::new())];
    let referred = referred_columns(&catalog, table);
    let rules = RowRules::of(session, table, Some(&event)).await?;
    begin(session, rules.as_ref()).await?;
    let shape_context = session.times()?;
    for batch in rows_of(session, &sql, &own).await? {
        if batch.num_rows() == 0 {
            continue;
        }
        let mut addresses = Addresses::of(&batch)?;
        let (coercion, width) = (RowCoercion::new(table, shape_context), table.columns.len());
        let part = |from: usize| {
            let columns = batch.project(&(from..from + width).collect::<Vec<_>>()).map_err(internal)?;
            coercion.fit(&columns)
        };
        let mut rows = part(addresses_width())?;
        let taken = columns_of(table, &rows, &referred)?;
        let mut taken = referred.iter().copied().zip(taken).collect::<Vec<_>>();
        if let Some(rules) = &rules {
            let mut old = match value {
                None => Some(rows.clone()),
                Some(_) if is_told => Some(part(addresses_width() + width)?),
                Some(_) => None,
            };
            let left = rules.left(session, old.as_ref(), value.map(|_| rows)).await?;
            rows = left.rows;
            if let Some(places) = left.places {
                addresses = addresses.chosen(&places)?;
                let kept = |rows: &RecordBatch| take_record_batch(rows, &places).map_err(internal);
                old = old.as_ref().map(kept).transpose()?;
                let kept = |(id, keys): (ColumnId, ArrayRef)| Ok((id, take(&keys, &places, None).map_err(internal)?));
                taken = taken.into_iter().map(kept).collect::<Result<_>>()?;
            }
            rules.written(old.as_ref(), value.map(|_| &rows), false)?;
        }
        let transaction = session.transaction();
        match value {
            None => transaction.lock().await.remove(table, &addresses).await?,
            Some(_) => transaction.lock().await.replace(table, &addresses, vec![rows.clone()]).await?,
        };
        take_away(session, table, &taken, value.map(|_| &rows)).await?;
    }
    Ok(())
}

fn addresses_width() -> usize {
    engine::plan::target::ADDRESS.len()
}
