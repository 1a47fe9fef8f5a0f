//! `ALTER TYPE … RENAME VALUE`. Rows store the label itself, so the tables that have the type are written again.

use crate::Context;
use crate::lookup::current;
use catalog::{CatalogChange, CatalogState, Object, TypeDef};
use cluster::locks::Mode;
use definitions::partition::KeyItem;
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result};
use std::collections::BTreeSet;
use tree::{Case, Coercion, Expr, ExprKind, Stored, StoredColumn};
use types::PgType;

/// `altered` has the new label already.
pub(super) async fn rename(session: &mut dyn Context, altered: TypeDef, old: &str, new: &str) -> Result<()> {
    let (catalog, oid) = (session.catalog().await, altered.ty.oid);
    check_definitions(&catalog, oid)?;
    let columns = catalog.columns_with_type(oid);
    let mut roots = columns.iter().map(|(table, _)| catalog.root_of(*table)).collect::<BTreeSet<_>>();
    for root in &roots {
        let table = current(session, *root).await?;
        session.exclude_writers(&table, Mode::AccessExclusive).await?;
    }
    let catalog = session.catalog().await;
    for (table, column) in catalog.columns_with_type(oid) {
        let table = current(session, table).await?;
        check_column(&catalog, &table, column)?;
    }
    session.change(CatalogChange::AlterEnum(altered)).await?;
    roots.retain(|root| catalog.has_chunks(*root));
    for root in roots {
        let table = current(session, root).await?;
        let columns = table.columns.iter().filter(|column| column.ty.oid() == oid);
        let values = columns.map(|column| relabeled(column, old, new)).collect::<Result<Vec<_>>>()?;
        session.rewrite_table(&table, &values, Vec::new()).await?;
    }
    Ok(())
}

/// Computed keys and partials store labels too.
fn check_definitions(catalog: &CatalogState, oid: u32) -> Result<()> {
    let object = Object::Type(oid);
    let has_key =
        catalog.dependent_parts(object).iter().any(|part| matches!(part.removal, CatalogChange::DropKey { .. }));
    if has_key || catalog.dependent_views(object).iter().any(|view| catalog.aggregates().contains_key(&view.id())) {
        return Err(Error::unsupported(
            "ALTER TYPE … RENAME VALUE of a type that a unique index or a continuous aggregate uses",
        )
        .hint("Drop the index or the aggregate, and create it again afterwards."));
    }
    Ok(())
}

/// Refuses a column whose labels are within other values, or decide where rows are stored.
fn check_column(catalog: &CatalogState, table: &TableDef, id: ColumnId) -> Result<()> {
    let Some(column) = table.column_by_id(id) else { return Ok(()) };
    let has_values = catalog.has_chunks(table.id) || column.missing.is_some();
    let is_key = table.partition.scheme.as_ref().is_some_and(|scheme| scheme.key.contains(&KeyItem::Column(id)));
    let what = match column.ty {
        PgType::Enum(_) if is_key => "the partition key",
        PgType::Enum(_) => return Ok(()),
        _ if is_key || has_values => "an array or a composite type",
        _ => return Ok(()),
    };
    Err(Error::unsupported(format!("ALTER TYPE … RENAME VALUE of a type in {what} of table \"{}\"", table.name))
        .hint("Add the new value, and update the rows that have the old one."))
}

/// `CASE column::text WHEN old THEN new ELSE column END`
fn relabeled(column: &ColumnDef, old: &str, new: &str) -> Result<(ColumnId, Stored)> {
    let value = Expr::new(column.ty.clone(), ExprKind::Parameter(0));
    let case = Case {
        operand: Some(Expr::new(PgType::Text, ExprKind::Cast(Box::new(value.clone()), Coercion::Assignment))),
        branches: vec![(Expr::constant(PgType::Text, old), Expr::constant(column.ty.clone(), new))],
        otherwise: Some(value),
    };
    let value = Expr::new(column.ty.clone(), ExprKind::Case(Box::new(case)));
    Ok((column.id, Stored::new(value, &[StoredColumn::of(column.id)])?))
}
