//! Gives unique keys other expressions for their stored values, as REINDEX does after a function was replaced.

use super::{computed_key, keys};
use crate::{Context, validation};
use binder::Violation;
use catalog::{CatalogChange, Gate};
use cluster::locks::Mode;
use definitions::computed_key::ComputedKey;
use definitions::{KeyDef, TableDef};
use lowering::KeyPlan;
use proto::{ColumnId, Result, TableId, boxed};
use tree::{Comparison, Expr, ExprKind, Stored, StoredColumn};

/// The keys to replace in one table and its partitions, whose writers are kept out.
#[derive(Default)]
pub struct Rebuild {
    changes: Vec<CatalogChange>,
    /// Some row gets another value.
    differs: bool,
}

impl Rebuild {
    /// `key` is a computed key of `table`, and `new` stores the same columns.
    pub async fn replace(
        &mut self,
        session: &mut dyn Context,
        table: &TableDef,
        key: &KeyDef,
        new: ComputedKey,
    ) -> Result<()> {
        let former = key.computed.as_ref().expect("only a computed key is rebuilt");
        let violation = Violation::Check(are_alike(table, former, &new)?);
        self.differs = self.differs || validation::find(session, table, violation).await?.is_some();
        self.changes.push(CatalogChange::DropKey { table: table.id, key: key.name.clone() });
        self.changes
            .push(CatalogChange::AddKey { table: table.id, key: KeyDef { computed: Some(new), ..key.clone() } });
        Ok(())
    }

    /// Writes the rows again only if a key differs for one of them, or if there are `values` to compute columns anew.
    ///
    /// # Errors
    /// `23505` for rows that would be equal; `0A000` for a table that cannot be rewritten.
    pub async fn finish(self, session: &mut dyn Context, root: &TableDef, values: &[(ColumnId, Stored)]) -> Result<()> {
        if self.differs || !values.is_empty() {
            keys::check_uncompressed(root)?;
            return session.rewrite_table(root, values, self.changes).await;
        }
        for change in self.changes {
            session.change(change).await?;
        }
        Ok(())
    }
}

/// Gives the keys of these tables, and of their trees of partitions, the bodies that their functions have now.
///
/// # Errors
/// `23505` for rows that would be equal; `0A000` for a table that cannot be rewritten, or a body that no key can have.
#[boxed]
pub async fn reindex(session: &mut dyn Context, tables: &[TableId]) -> Result<()> {
    for id in tables {
        let catalog = session.catalog().await;
        let Some(table) = catalog.table_by_id(*id) else { continue };
        let mut is_outdated = false;
        for own in catalog.tree(table.id) {
            for key in &own.keys {
                is_outdated |= renewed(session, own, key).await?.is_some();
            }
        }
        if is_outdated && let Some(root) = catalog.table_by_id(catalog.root_of(table.id)) {
            session.check_writable("REINDEX")?;
            session.exclude_writers(root, Mode::AccessExclusive).await?;
            renew_tree(session, root.id).await?;
        }
    }
    Ok(())
}

async fn renew_tree(session: &mut dyn Context, id: TableId) -> Result<()> {
    let (catalog, mut rebuild) = (session.catalog().await, Rebuild::default());
    let Some(root) = catalog.table_by_id(id) else { return Ok(()) };
    for table in catalog.tree(id) {
        for key in &table.keys {
            if let Some(new) = renewed(session, table, key).await? {
                rebuild.replace(session, table, key, new).await?;
            }
        }
    }
    rebuild.finish(session, root, &[]).await
}

/// `None` unless the key calls a function that has another body now.
async fn renewed(session: &mut dyn Context, table: &TableDef, key: &KeyDef) -> Result<Option<ComputedKey>> {
    let Some(former) = key.computed.as_ref().filter(|key| !key.inlined.is_empty()) else { return Ok(None) };
    let inlined = computed_key::bodies(session, table, former).await?;
    if inlined == former.inlined {
        return Ok(None);
    }
    let mut new = ComputedKey { inlined, has_simple_case: false, ..former.clone() };
    new.has_simple_case = new.has_former_case() && session.catalog().await.allows(Gate::SimpleCase);
    KeyPlan::new(table, &new)?;
    Ok(Some(new))
}

pub fn same(left: Expr, right: Expr) -> Expr {
    Expr::condition(ExprKind::Compare { left: Box::new(left), op: Comparison::NotDistinct, right: Box::new(right) })
}

/// The condition that both keys store the same values for a row.
fn are_alike(table: &TableDef, former: &ComputedKey, new: &ComputedKey) -> Result<Stored> {
    let columns = table.columns.iter().map(|column| StoredColumn::of(column.id)).collect::<Vec<_>>();
    let read = |column: StoredColumn| {
        let at = columns.iter().position(|own| *own == column).expect("a key reads the columns of its table");
        Expr::new(table.columns[at].ty.clone(), ExprKind::Parameter(at))
    };
    let pairs = former.values(&read)?.into_iter().zip(new.values(&read)?).map(|(left, right)| same(left, right));
    Stored::new(Expr::all(pairs.collect()), &columns)
}
