//! Writes and open cursors: WHERE CURRENT OF gets the identity of the cursor's row as further parameters, and cursors learn of
//! statements that change identities.

use crate::state::{Cursors, TransactionState, values_at};
use arrow::array::RecordBatch;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use functions::error::to_error;
use lowering::routine::{held_as, null};
use proto::{Error, Result, SqlState};
use std::borrow::Cow;
use tree::CursorName;
use write::{Action, WritePlan, identity_columns};

/// Those of the identity among the table's columns.
fn positions(table: &TableDef) -> Vec<usize> {
    identity_columns(table).iter().filter_map(|id| table.position(*id)).collect()
}

fn name<'a>(cursor: &'a CursorName, params: &'a [ScalarValue]) -> Result<&'a str> {
    match cursor {
        CursorName::Written(name) => Ok(name),
        CursorName::Parameter(at) => params
            .get(*at)
            .and_then(|value| value.try_as_str().flatten())
            .ok_or_else(|| Error::new(SqlState::UNDEFINED_OBJECT, format!("no value found for parameter {}", at + 1))),
    }
}

/// Those of the plan's query, given those of its statement.
///
/// # Errors
/// `34000` for an unknown cursor, and `24000` for one that does not stand on a row of the table.
pub fn parameters<'a>(
    cursors: &mut Cursors,
    plan: &WritePlan,
    params: &'a [ScalarValue],
) -> Result<Cow<'a, [ScalarValue]>> {
    let Action::Change(plan) = &plan.action else { return Ok(Cow::Borrowed(params)) };
    let Some(cursor) = &plan.cursor else { return Ok(Cow::Borrowed(params)) };
    let table = &plan.target.table;
    let identity = cursors.identity(name(cursor, params)?, table)?;
    let mut all = [params, &[ScalarValue::from(identity.is_some())][..]].concat();
    for (number, at) in positions(table).into_iter().enumerate() {
        let ty = table.columns[at].ty.without_modifiers();
        all.push(match identity.as_ref().and_then(|values| values.get(number)) {
            Some(value) => ScalarValue::try_from_array(&held_as(&value.to_array().map_err(to_error)?, &ty)?, 0)
                .map_err(to_error)?,
            None => null(&ty),
        });
    }
    if table.primary_key().is_none() {
        let (_, part, row) = cursors.address(name(cursor, params)?, table.id).unwrap_or_default();
        all.extend([part, row].map(ScalarValue::from));
    }
    Ok(Cow::Owned(all))
}

/// The statement has changed rows. With WHERE CURRENT OF, `successor` is the new version of its row. An update by key gives none, and
/// keeps the identity.
///
/// # Errors
/// `53200`.
pub async fn tell_cursors(
    cursors: &mut Cursors,
    txn: &mut TransactionState,
    plan: &WritePlan,
    params: &[ScalarValue],
    successor: Option<RecordBatch>,
) -> Result<()> {
    let catalog = txn.catalog().await;
    let (table, generation) = (&plan.target().table, txn.block.savepoint_generation());
    let (mut set, mut used) = (plan.target().updated_columns(), None);
    if let Action::Change(change) = &plan.action {
        set.extend(&change.event.set);
        used = change.cursor.as_ref().map(|cursor| name(cursor, params)).transpose()?;
    }
    if let Some(name) = used.filter(|_| successor.is_some() || set.is_empty()) {
        let identity = successor.map(|row| values_at(&row, positions(table))).transpose()?;
        let engine = txn.engine();
        cursors.follow(name, table, identity, generation, &engine)?;
    }
    let mut identity = positions(table).into_iter().map(|at| &table.columns[at]);
    if !set.is_empty() && identity.any(|column| table.may_change(column, &set)) {
        cursors.note_update(used, &|other| catalog.share_rows(table.id, other), generation);
    }
    Ok(())
}
