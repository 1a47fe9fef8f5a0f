//! `ALTER COLUMN c RESTART`, `SET GENERATED …`, `SET INCREMENT …` and `DROP IDENTITY`: what an identity column's own sequence and rule are told.

use crate::errors::wrong_state;
use crate::lookup::skip_or;
use crate::{Context, sequence};
use catalog::{CatalogChange, ColumnAlteration};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::Result;
use syntax::ast::{SeqOptElem, SeqOptions};

/// # Errors
/// `55000` for a column that is none.
pub async fn alter(
    session: &mut dyn Context,
    table: &TableDef,
    column: &ColumnDef,
    always: Option<bool>,
    settings: &[SeqOptElem],
) -> Result<()> {
    check_is_identity(table, column)?;
    if let Some(always) = always {
        let source = ColumnSource::Identity { always };
        session.change(CatalogChange::SetColumnSource { table: table.id, column: column.id, source }).await?;
    }
    if !settings.is_empty() {
        let options = SeqOptions { settings: settings.to_vec(), owned_by: None };
        for sequence in session.catalog().await.owned_sequences(table.id, Some(column.id)) {
            sequence::alter(session, &(Some(sequence.schema.clone()), sequence.name.clone()), false, &options).await?;
        }
    }
    Ok(())
}

pub async fn drop(session: &mut dyn Context, table: &TableDef, column: &ColumnDef, if_exists: bool) -> Result<()> {
    if let Err(error) = check_is_identity(table, column) {
        return skip_or(session, if_exists, error);
    }
    let (table, column) = (table.id, column.id);
    let sequences = session.catalog().await.owned_sequences(table, Some(column));
    session.change(CatalogChange::SetColumnSource { table, column, source: ColumnSource::Given }).await?;
    let alteration = ColumnAlteration { default: Some(None), ..ColumnAlteration::default() };
    session.change(CatalogChange::AlterColumn { table, column, alteration }).await?;
    for sequence in sequences {
        session.change(CatalogChange::DropSequence(sequence.id)).await?;
    }
    Ok(())
}

fn check_is_identity(table: &TableDef, column: &ColumnDef) -> Result<()> {
    if matches!(column.source, ColumnSource::Identity { .. }) {
        return Ok(());
    }
    Err(wrong_state(format!("column \"{}\" of relation \"{}\" is not an identity column", column.name, table.name)))
}
