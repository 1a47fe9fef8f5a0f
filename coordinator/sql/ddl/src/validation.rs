//! Checks a new definition against the rows that a table already has. Writers are kept out from then on, except by the
//! functions for visible rows.

use crate::Context;
use crate::definition::binding;
use arrow::array::{AsArray, RecordBatch};
use binder::{BoundQuery, Violation, bind_value, bind_violation};
use catalog::{CatalogChange, ColumnAlteration};
use cluster::locks::Mode;
use definitions::{CheckDef, ColumnDef, TableDef};
use futures::TryStreamExt;
use proto::{ColumnId, Error, Result, SqlState};
use std::sync::Arc;
use tree::{Expr, ExprKind, StoredColumn, Test};
use types::Formatter;

/// The key of one offending row, as texts.
pub async fn find(session: &mut dyn Context, table: &TableDef, violation: Violation) -> Result<Option<Vec<String>>> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    find_visible(session, table, violation).await
}

/// As [`find`], among the rows of the snapshot.
pub async fn find_visible(
    session: &mut dyn Context,
    table: &TableDef,
    violation: Violation,
) -> Result<Option<Vec<String>>> {
    let query = binding(session, |environment| bind_violation(table.id, &violation, environment)).await?;
    let texts =
        |row: RecordBatch| row.columns().iter().map(|text| text.as_string::<i32>().value(0).to_owned()).collect();
    Ok(first_rows(session, query).await?.map(texts))
}

/// # Errors
/// `23514` when rows are there that the constraint would not let in.
pub async fn check(session: &mut dyn Context, table: &TableDef, check: &CheckDef) -> Result<()> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    check_visible(session, table, check).await
}

/// As [`check`], among the rows of the snapshot.
pub async fn check_visible(session: &mut dyn Context, table: &TableDef, check: &CheckDef) -> Result<()> {
    let text = format!("check constraint \"{}\" of relation \"{}\" is violated by some row", check.name, table.name);
    let found = find_visible(session, table, Violation::Check(check.condition.clone())).await?;
    found.map_or(Ok(()), |_| Err(Error::new(SqlState::CHECK_VIOLATION, text)))
}

/// A column that the table does not have yet would be NULL in every row. No row is read if a valid check forbids NULL.
///
/// # Errors
/// `23502` when a row has a NULL there.
pub async fn not_null(session: &mut dyn Context, table: &TableDef, column: &ColumnDef) -> Result<()> {
    let is_proof = |check: &CheckDef| {
        let condition = &check.condition;
        !check.is_unvalidated && condition.expr().is_ok_and(|expr| rejects_null(expr, condition.columns(), column.id))
    };
    if table.checks.iter().any(is_proof) {
        return session.exclude_writers(table, Mode::ShareRowExclusive).await;
    }
    let violation = table.column_by_id(column.id).map_or(Violation::Row, |_| Violation::Null(column.id));
    let text = format!("column \"{}\" of relation \"{}\" contains null values", column.name, table.name);
    find(session, table, violation).await?.map_or(Ok(()), |_| Err(Error::new(SqlState::NOT_NULL_VIOLATION, text)))
}

/// Whether a condition over these `columns` is false if that one is NULL. A comparison is not: it is NULL, which a check lets pass.
fn rejects_null(condition: &Expr, columns: &[StoredColumn], column: ColumnId) -> bool {
    let is_test = |expr: &Expr, wanted: bool| {
        matches!(&expr.kind, ExprKind::Is { value, test: Test::Null | Test::NullFields, negated }
            if *negated == wanted && matches!(value.kind, ExprKind::Parameter(at) if columns[at].id == column))
    };
    match &condition.kind {
        ExprKind::And(parts) => parts.iter().any(|part| rejects_null(part, columns, column)),
        ExprKind::Or(parts) => parts.iter().all(|part| rejects_null(part, columns, column)),
        ExprKind::Not(inner) => is_test(inner, false),
        _ => is_test(condition, true),
    }
}

/// The value of an expression without columns, in a text form that no setting changes; `None` for NULL.
pub async fn value_of(session: &mut dyn Context, value: &Expr) -> Result<Option<String>> {
    let query = binding(session, |environment| bind_value(value.clone(), environment)).await?;
    let row = first_rows(session, query).await?.filter(|row| row.column(0).logical_null_count() == 0);
    let (Some(row), mut text) = (row, Vec::new()) else { return Ok(None) };
    Formatter::UTC.format(row.column(0), 0, &value.ty, &mut text)?;
    Ok(Some(String::from_utf8_lossy(&text).into_owned()))
}

async fn first_rows(session: &mut dyn Context, query: BoundQuery) -> Result<Option<RecordBatch>> {
    let mut rows = session.rows(Arc::new(query)).await?;
    while let Some(batch) = rows.try_next().await? {
        if batch.num_rows() > 0 {
            return Ok(Some(batch));
        }
    }
    Ok(None)
}

impl dyn Context {
    /// # Errors
    /// `23502` when a row has a NULL there.
    pub async fn set_not_null(&mut self, table: &TableDef, column: &ColumnDef) -> Result<()> {
        not_null(self, table, column).await?;
        let alteration = ColumnAlteration { nullable: Some(false), ..ColumnAlteration::default() };
        self.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await
    }
}
