//! Writes the rows of a table again: into the chunks of a hypertable, or with a column of another type.

use crate::Context;
use binder::BoundQuery;
use catalog::CatalogChange;
use definitions::TableDef;
use proto::{ColumnId, Result};
use std::sync::Arc;
use tree::{Builder, Column, Expr, FromItem, RelationName, Stored, StoredColumn};

/// The value of a definition for a `row` of its table.
///
/// # Errors
/// As [`Stored::over`].
pub fn value_for(stored: &Stored, table: &TableDef, row: &[Column]) -> Result<Expr> {
    stored.over(&|read: StoredColumn| {
        let at = table.columns.iter().position(|column| column.id == read.id);
        row[at.expect("a definition reads the columns of its table")].read()
    })
}

impl dyn Context {
    /// `values` compute some columns anew from the row as it is; `changes` make the table another. Nobody else writes to it
    /// meanwhile; readers see it as it was until the transaction commits.
    ///
    /// # Errors
    /// Of the rows, as of an INSERT: `23502` for one without a time.
    pub async fn rewrite_table(
        &mut self,
        table: &TableDef,
        values: &[(ColumnId, Stored)],
        changes: Vec<CatalogChange>,
    ) -> Result<()> {
        for change in &changes {
            self.claim(change).await?;
        }
        let mut builder = Builder::default();
        let row =
            table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
        let new =
            table.columns.iter().zip(&row).map(|(column, old)| match values.iter().find(|(id, _)| *id == column.id) {
                Some((_, stored)) => value_for(stored, table, &row),
                None => Ok(old.read()),
            });
        let new = new.collect::<Result<_>>()?;
        let query =
            builder.select(new, Some(FromItem::relation(&table.name, RelationName::unchecked(table.id), row)), None);
        self.refill_table(table, Arc::new(BoundQuery::of(query)), changes, None).await.map(drop)
    }
}
