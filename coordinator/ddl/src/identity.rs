//! `ALTER COLUMN c RESTART`, `SET GENERATED …`, `SET INCREMENT …` and `DROP IDENTITY`: what an identity column's own sequence and rule are told.

use super::sequence;
use super::skip_or;
use super::table::{column_of, owned};
use crate::Context;
use catalog::{CatalogChange, ColumnAlteration};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{Error, Result, SqlState};
use syntax::parse::{IdentityChange, SequenceChange, SequenceCommand};

/// # Errors
/// `55000` for a column that is none.
pub async fn alter(
    session: &mut dyn Context,
    name: &(Option<String>, String),
    if_exists: bool,
    column: &str,
    changes: &[IdentityChange],
) -> Result<&'static str> {
    session.check_writable("ALTER TABLE")?;
    let Some(table) = owned(session, name, if_exists).await? else { return Ok("ALTER TABLE") };
    for change in changes {
        apply(session, &table, column_of(&table, column)?, change).await?;
    }
    Ok("ALTER TABLE")
}

pub(super) async fn apply(
    session: &mut dyn Context,
    table: &TableDef,
    column: &ColumnDef,
    change: &IdentityChange,
) -> Result<()> {
    if !matches!(column.source, ColumnSource::Identity { .. }) {
        let text = format!("column \"{}\" of relation \"{}\" is not an identity column", column.name, table.name);
        let error = Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text);
        return skip_or(session, *change == IdentityChange::Drop { if_exists: true }, error);
    }
    let source = |source| CatalogChange::SetColumnSource { table: table.id, column: column.id, source };
    let catalog = session.catalog().await;
    let sequences = catalog.owned_sequences(table.id, Some(column.id));
    match change {
        IdentityChange::Sequence(settings) => {
            for sequence in sequences {
                let change = SequenceChange::Set(settings.clone(), None);
                let command = SequenceCommand::Alter { if_exists: false, change };
                sequence::run(session, &(Some(sequence.schema.clone()), sequence.name.clone()), &command).await?;
            }
        }
        IdentityChange::Always(always) => session.change(source(ColumnSource::Identity { always: *always })).await?,
        IdentityChange::Drop { .. } => {
            session.change(source(ColumnSource::Given)).await?;
            let alteration = ColumnAlteration { default: Some(None), ..ColumnAlteration::default() };
            session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await?;
            for sequence in sequences {
                session.change(CatalogChange::DropSequence(sequence.id)).await?;
            }
        }
    }
    Ok(())
}
