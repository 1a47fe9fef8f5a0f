//! DROP TABLE, DROP VIEW and DROP MATERIALIZED VIEW, and the views that go with what is dropped.

use super::dependents;
use crate::caller::Name;
use crate::constraint::foreign_keys;
use crate::errors::{not_allowed, wrong_object};
use crate::lookup::locked;
use crate::{Context, Upkeep};
use catalog::{CatalogChange, CatalogState, Object, Relation};
use cluster::locks::Mode;
use continuous::Commits;
use definitions::TableDef;
use proto::{Error, Result, SqlState, TableId};
use service::Notice;
use syntax::ast::ObjectWithArgs;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Table,
    View,
    MaterializedView,
}

impl Kind {
    /// `None` for a sequence.
    pub fn of(catalog: &CatalogState, relation: Relation<'_>) -> Option<Kind> {
        match relation {
            Relation::Table(table) if table.query.is_some() => Some(Kind::MaterializedView),
            Relation::Table(_) => Some(Kind::Table),
            Relation::View(view) if catalog.aggregates().contains_key(&view.id) => Some(Kind::MaterializedView),
            Relation::View(_) => Some(Kind::View),
            Relation::Sequence(_) => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Kind::Table => "table",
            Kind::View => "view",
            Kind::MaterializedView => "materialized view",
        }
    }
}

/// # Errors
/// `2BP01` when a view reads it and `cascade` is not given; `42809` when it is of the other kind.
pub async fn relation(
    session: &mut dyn Context,
    kind: Kind,
    name: &Name,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    session.check_writable(&format!("DROP {}", kind.name().to_uppercase()))?;
    let catalog = session.catalog().await;
    let chunk = session.caller().find_chunk(&catalog, name).filter(|_| kind == Kind::Table);
    if let Some((table, chunk)) = chunk {
        session.check_owner(table).await?;
        return session.keep_up(Upkeep::DropChunks(table.id, vec![chunk.clone()]), Commits::Never).await;
    }
    let Some(relation) = session.find(&catalog, name) else {
        let message = format!("{} \"{}\" does not exist", kind.name(), name.1);
        let if_exists = if_exists || pgcatalog::dump::is_only_in_dumps(&name.1);
        return session.skip_missing(&catalog, name, if_exists, Error::new(SqlState::UNDEFINED_TABLE, message));
    };
    let (id, found) = (relation.id(), Kind::of(&catalog, relation));
    let is_aggregate = catalog.aggregates().contains_key(&id);
    // `pg_dump --clean` knows an aggregate only as a view.
    let is_dumped = kind == Kind::View && is_aggregate && session.caller().variables.is_loading_dump();
    let kind = if is_dumped { Kind::MaterializedView } else { kind };
    if kind == Kind::View && is_aggregate {
        return Err(not_allowed("cannot drop continuous aggregate using DROP VIEW")
            .hint("Use DROP MATERIALIZED VIEW to drop a continuous aggregate."));
    }
    if found != Some(kind) {
        let (kind, found) = (kind.name(), found.map_or("sequence", Kind::name));
        return Err(wrong_object(format!("\"{}\" is not a {kind}", name.1))
            .hint(format!("Use DROP {} to remove a {found}.", found.to_uppercase())));
    }
    session.check_owner_of(kind.name(), &name.1, relation.owner()).await?;
    if let Some(table) = catalog.table_by_id(id).filter(|table| !table.partition.is_empty()) {
        return Box::pin(drop_tree(session, table, cascade)).await;
    }
    drop_dependants(session, id, cascade).await?;
    foreign_keys::drop_referring(session, id, &[], cascade).await?;
    session.change(removal(relation)).await
}

/// Drops a partition or a partitioned table, with all partitions below it.
async fn drop_tree(session: &mut dyn Context, table: &TableDef, cascade: bool) -> Result<()> {
    locked(session, table).await?;
    let catalog = session.catalog().await;
    let referring = foreign_keys::referring_to_rows(&catalog, table.id);
    if cascade {
        let root = catalog.root_of(table.id);
        foreign_keys::drop_referring(session, root, &[], true).await?;
        for (table, _, key) in referring {
            if table == root {
                session.change(CatalogChange::DropForeignKey { table, key }).await?;
            }
        }
    } else if !referring.is_empty() {
        let constraints =
            referring.iter().map(|(_, other, key)| format!("constraint {key} on table {other}")).collect();
        catalog.check_unused(Object::Relation(table.id), &format!("table {}", table.name), constraints)?;
    }
    for id in catalog.entangled_partitions(table.id).into_iter().chain([table.id]) {
        drop_dependants(session, id, cascade).await?;
        session.change(CatalogChange::DropTable(id)).await?;
    }
    Ok(())
}

/// Tables that refer to each other go together.
pub async fn references_among(session: &mut dyn Context, names: &[ObjectWithArgs]) -> Result<()> {
    let catalog = session.catalog().await;
    let tables = names.iter().filter_map(|table| match session.find(&catalog, &table.name.schema_and_name()) {
        Some(Relation::Table(table)) => Some(table.id),
        _ => None,
    });
    let tables = tables.flat_map(|table| catalog.tree(table)).map(|table| table.id).collect::<Vec<_>>();
    if names.len() > 1 {
        for table in &tables {
            foreign_keys::drop_referring(session, *table, &tables, false).await?;
        }
    }
    Ok(())
}

/// With CASCADE, the views that read `relation`, those that read them first. Without it the catalog refuses the drop.
pub async fn drop_dependants(session: &mut dyn Context, relation: TableId, cascade: bool) -> Result<()> {
    if !cascade {
        return Ok(());
    }
    let catalog = session.catalog().await;
    let mut order = vec![relation];
    let mut next = 0;
    while let Some(id) = order.get(next).copied() {
        next += 1;
        for reader in catalog.dependent_views(Object::Relation(id)).iter().map(Relation::id) {
            if !order.contains(&reader) {
                order.push(reader);
            }
        }
    }
    // In one order, because another transaction may be dropping the same views with another table that they read.
    let mut locks = order[1..].iter().map(|view| (*view, Mode::AccessExclusive)).collect::<Vec<_>>();
    locks.sort_unstable();
    session.lock(&locks).await?;
    for id in &order {
        dependents::drop_parts(session, Object::Relation(*id)).await?;
    }
    order.remove(0);
    // A view may have gone with a function.
    let left = session.catalog().await;
    order.retain(|id| left.relation_by_id(*id).is_some());
    while !order.is_empty() {
        let is_needed = |id: TableId| order.iter().any(|other| *other != id && depends_on(&catalog, *other, id));
        let id = order.remove(order.iter().rposition(|id| !is_needed(*id)).unwrap_or(0));
        drop_cascading(session, &catalog, id).await?;
    }
    Ok(())
}

/// Drops a view or a materialized view because something that it depends on goes, and its readers before it.
pub async fn drop_view(session: &mut dyn Context, view: TableId) -> Result<()> {
    drop_dependants(session, view, true).await?;
    let catalog = session.catalog().await;
    drop_cascading(session, &catalog, view).await
}

fn depends_on(catalog: &CatalogState, view: TableId, relation: TableId) -> bool {
    let query = match catalog.relation_by_id(view) {
        Some(Relation::View(view)) => Some(&view.query),
        Some(Relation::Table(table)) => table.query.as_ref().map(|materialized| &materialized.query),
        Some(Relation::Sequence(_)) | None => None,
    };
    query.is_some_and(|query| query.dependencies().has_relation(relation))
}

async fn drop_cascading(session: &mut dyn Context, catalog: &CatalogState, id: TableId) -> Result<()> {
    let Some(found) = catalog.relation_by_id(id) else { return Ok(()) };
    session.notice(Notice::notice(format!("drop cascades to {} {}", found.kind(), found.name())));
    session.change(removal(found)).await
}

fn removal(relation: Relation<'_>) -> CatalogChange {
    match relation {
        Relation::Table(table) => CatalogChange::DropTable(table.id),
        view => CatalogChange::DropView(view.id()),
    }
}
