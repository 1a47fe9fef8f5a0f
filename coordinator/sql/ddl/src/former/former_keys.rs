//! Rebuilds the unique keys and generated columns whose stored values have the `upper`, `lower` or `initcap` of an earlier release.
//! That waits until the upgrade is finalized, because all servers must compute them alike.

use crate::constraint::key_rebuild::{Rebuild, same};
use crate::definition::depends_on_settings;
use crate::{Context, validation};
use binder::Violation;
use catalog::{CatalogState, Gate, temporary};
use cluster::locks::Mode;
use definitions::computed_key::{ComputedKey, use_former_case};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{Error, Result, TableId, boxed};
use std::collections::BTreeSet;
use tree::{Expr, ExprKind, Stored, StoredColumn};

/// The tables that have such keys or columns, themselves or in a partition.
pub fn tables(catalog: &CatalogState) -> BTreeSet<TableId> {
    if !catalog.allows(Gate::SimpleCase) {
        return BTreeSet::new();
    }
    let permanent = catalog.tables().filter(|table| !temporary::is_temporary(&table.schema));
    let found = permanent.filter(|table| {
        table.computed_keys().any(|(_, key)| key.has_former_case())
            || table.columns.iter().any(|column| generation(column).is_some())
    });
    found.map(|table| catalog.root_of(table.id)).collect()
}

/// The rows are written again only if one of them gets another value.
///
/// # Errors
/// `23505` for rows that would be equal; `0A000` for a table that cannot be rewritten.
#[boxed]
pub async fn rebuild(session: &mut dyn Context, id: TableId) -> Result<()> {
    let Some(root) = session.catalog().await.table_by_id(id).cloned() else { return Ok(()) };
    session.exclude_writers(&root, Mode::AccessExclusive).await?;
    let (catalog, mut rebuild) = (session.catalog().await, Rebuild::default());
    let Some(root) = catalog.table_by_id(id) else { return Ok(()) };
    for table in catalog.tree(id) {
        for key in &table.keys {
            let Some(former) = key.computed.as_ref().filter(|key| key.has_former_case()) else { continue };
            rebuild.replace(session, table, key, ComputedKey { has_simple_case: true, ..former.clone() }).await?;
        }
    }
    let mut values = Vec::new();
    for column in &root.columns {
        let Some(value) = generation(column) else { continue };
        if validation::find(session, root, Violation::Check(is_current(column, value)?)).await?.is_some() {
            check_rewritable(&catalog, root, column)?;
            values.push((column.id, value.clone()));
        }
    }
    rebuild.finish(session, root, &values).await
}

/// The expression as earlier releases computed it, if that is otherwise.
pub fn with_former_case(stored: &Stored) -> Option<Stored> {
    let mut value = stored.expr().ok()?.clone();
    use_former_case(&mut value);
    (value != *stored.expr().ok()?).then(|| Stored::new(value, stored.columns()).ok())?
}

/// The expression of a generated column that changes case. Left out are those with a user's function, which must not run as a
/// superuser, and those that the writer's settings had a say in.
fn generation(column: &ColumnDef) -> Option<&Stored> {
    let ColumnSource::Computed(value) = &column.source else { return None };
    (value.dependencies().routines.is_empty() && !depends_on_settings(value) && with_former_case(value).is_some())
        .then_some(value)
}

/// A rewrite looks at no checks and foreign keys.
fn check_rewritable(catalog: &CatalogState, root: &TableDef, column: &ColumnDef) -> Result<()> {
    let constrains = |table: &TableDef| {
        table.checks.iter().any(|check| check.condition.reads(column.id))
            || table.foreign_keys.iter().any(|key| key.columns.contains(&column.id))
            || catalog.keys_referring_to(table.id).any(|(_, key)| key.referenced.contains(&column.id))
    };
    match catalog.tree(root.id).into_iter().any(|table| constrains(table)) {
        true => Err(Error::unsupported(format!("rewriting column \"{}\", which has constraints,", column.name))
            .hint("Set the column to DEFAULT with an UPDATE.")),
        false => Ok(()),
    }
}

/// The condition that a generated column has the value of its expression.
fn is_current(column: &ColumnDef, value: &Stored) -> Result<Stored> {
    let stored = Expr::new(column.ty.clone(), ExprKind::Parameter(value.columns().len()));
    Stored::new(same(stored, value.expr()?.clone()), &[value.columns(), &[StoredColumn::of(column.id)]].concat())
}
