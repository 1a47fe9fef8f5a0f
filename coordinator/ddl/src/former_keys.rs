//! Rebuilds the unique keys whose stored values have the `upper`, `lower` or `initcap` of an earlier release. That waits until the
//! upgrade is finalized, because all servers must compute a key alike.

use super::{keys, validation};
use crate::Context;
use binder::Violation;
use catalog::{CatalogChange, CatalogState, temporary};
use cluster::txn::locks::Mode;
use definitions::computed_key::ComputedKey;
use definitions::{KeyDef, TableDef};
use proto::{Result, TableId};
use std::collections::BTreeSet;
use tree::{Comparison, Expr, ExprKind, Stored, StoredColumn};

/// The first cluster version whose servers know [`ComputedKey::has_simple_case`].
pub(crate) const SIMPLE_CASE_VERSION: u32 = 24;

/// The tables that have such keys, themselves or in a partition.
pub fn tables(catalog: &CatalogState) -> BTreeSet<TableId> {
    if catalog.cluster_version() < SIMPLE_CASE_VERSION {
        return BTreeSet::new();
    }
    let permanent = catalog.tables().filter(|table| !temporary::is_temporary(&table.schema));
    let found = permanent.filter(|table| table.computed_keys().any(|(_, key)| key.has_former_case()));
    found.map(|table| catalog.root_of(table.id)).collect()
}

/// The rows are written again only if one of them gets another value.
///
/// # Errors
/// `23505` for rows that would be equal; `0A000` for a table that cannot be rewritten.
pub async fn rebuild(session: &mut dyn Context, id: TableId) -> Result<()> {
    let Some(root) = session.catalog().await.table_by_id(id).cloned() else { return Ok(()) };
    session.exclude_writers(&root, Mode::AccessExclusive).await?;
    let (catalog, mut changes, mut differs) = (session.catalog().await, Vec::new(), false);
    let Some(root) = catalog.table_by_id(id) else { return Ok(()) };
    for table in catalog.tree(id) {
        for key in &table.keys {
            let Some(former) = key.computed.as_ref().filter(|key| key.has_former_case()) else { continue };
            let new = ComputedKey { has_simple_case: true, ..former.clone() };
            let violation = Violation::Check(are_alike(table, former, &new)?);
            differs = differs || validation::find(session, table, violation).await?.is_some();
            changes.push(CatalogChange::DropKey { table: table.id, key: key.name.clone() });
            changes.push(CatalogChange::AddKey { table: table.id, key: KeyDef { computed: Some(new), ..key.clone() } });
        }
    }
    if differs {
        return keys::rewrite_rows(session, root, changes).await;
    }
    for change in changes {
        session.change(change).await?;
    }
    Ok(())
}

/// The condition that both keys store the same values for a row.
fn are_alike(table: &TableDef, former: &ComputedKey, new: &ComputedKey) -> Result<Stored> {
    let columns = table.columns.iter().map(|column| StoredColumn::of(column.id)).collect::<Vec<_>>();
    let read = |column: StoredColumn| {
        let at = columns.iter().position(|own| *own == column).expect("a key reads the columns of its table");
        Expr::new(table.columns[at].ty.clone(), ExprKind::Parameter(at))
    };
    let pairs = former.values(&read)?.into_iter().zip(new.values(&read)?).map(|(left, right)| {
        Expr::condition(ExprKind::Compare { left: Box::new(left), op: Comparison::NotDistinct, right: Box::new(right) })
    });
    Stored::new(Expr::all(pairs.collect()), &columns)
}
