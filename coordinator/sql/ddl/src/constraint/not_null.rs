//! `NOT NULL` as a constraint with a name, as PostgreSQL 18 has it.

use crate::column::column_domain;
use crate::context::Context;
use crate::errors::constraint_exists;
use crate::validation;
use catalog::{CatalogChange, ColumnAlteration};
use definitions::{ColumnDef, TableDef};
use proto::Result;
use syntax::ast::Ident;

/// Only a session whose `pg_constraint` lists them can name one. For any other, `DROP CONSTRAINT IF EXISTS t_a_not_null` means a check.
pub fn named<'a>(session: &dyn Context, table: &'a TableDef, name: &Ident) -> Option<&'a ColumnDef> {
    session.caller().variables.lists_not_null_constraints().then_some(())?;
    let (at, _) = table.not_null_constraints().into_iter().find(|(_, own)| *own == name.folded())?;
    Some(&table.columns[at])
}

/// # Errors
/// `23502` for a row with a NULL, and `42710` for a name that is taken.
pub async fn set(session: &mut dyn Context, table: &TableDef, column: &ColumnDef, name: Option<&Ident>) -> Result<()> {
    if let Some(name) = name
        && (table.constraint(&name.folded()).is_some()
            || named(session, table, name).is_some_and(|other| other.id != column.id))
    {
        return Err(constraint_exists(&name.folded(), &table.name));
    }
    let mut name = name.map(Ident::folded);
    if column.nullable {
        validation::not_null(session, table, column).await?;
        // Migrations often give a check the usual name and then drop it. The constraint must not inherit that name.
        let free = table.free_not_null_name(column, |_| false);
        name = name.or(Some(free).filter(|free| !free.ends_with("not_null")));
    }
    let catalog = session.catalog().await;
    let alteration =
        ColumnAlteration { not_null_name: name, ..column_domain::requiring(&catalog, table, column, true) };
    session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await
}
