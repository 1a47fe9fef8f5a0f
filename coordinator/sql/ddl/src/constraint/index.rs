//! CREATE INDEX and DROP INDEX. A unique index is a key of its table. Only the catalog changes here: the nodes build and remove the
//! files of indexes in the background.

use super::any_kind::renamed_part;
use super::{computed_key, foreign_keys, keys};
use crate::Context;
use crate::caller::Name;
use crate::definition::{bind, of_table};
use crate::errors::{no_relation, undefined_object};
use crate::lookup::{column_of, owned, skip_or, table_with};
use crate::names::{checked_name, default_name, is_taken, name_of};
use binder::Definition;
use catalog::CatalogChange;
use definitions::{IndexDef, IndexItem, KeyKind, Sorting, TableDef};
use proto::{Error, Result, SqlState, boxed};
use service::Notice;
use std::sync::Arc;
use syntax::ast::{Expr, IndexStmt, Location, QualifiedName, SortBy, SortByDir};
use tree::{ExprKind, Stored};
use types::{Collation, PgType};

pub async fn create(session: &mut dyn Context, create: &IndexStmt) -> Result<&'static str> {
    session.check_writable("CREATE INDEX")?;
    let catalog = session.catalog().await;
    let on = session.find(&catalog, &create.table.schema_and_name());
    if let Some(view) = on.filter(|found| catalog.aggregates().contains_key(&found.id()) && !create.unique) {
        session.check_owner_of("continuous aggregate", view.name(), view.owner()).await?;
        session.notice(Notice::notice(format!("continuous aggregate \"{}\" needs no index, skipping", view.name())));
        return Ok("CREATE INDEX");
    }
    let Some(table) = owned(session, &create.table.schema_and_name(), false).await? else {
        return Ok("CREATE INDEX");
    };
    if create.unique {
        check_unique(session, &table, create)?;
    }
    let mut values = Vec::new();
    for element in &create.elements {
        let value = bound(session, &table, create, &element.expr, Definition::IndexExpression).await?;
        values.push((value, element));
    }
    let condition = match &create.predicate {
        Some(condition) => Some(bound(session, &table, create, condition, Definition::IndexPredicate).await?),
        None => None,
    };
    let catalog = session.catalog().await;
    let (items, sorting) = items_of(&table, values)?;
    let name = match &create.name {
        Some(name) => name.folded(),
        None => default_name(&catalog, &table, &items),
    };
    if create.if_not_exists && is_taken(&catalog, &table, &name) {
        session.notice(Notice::notice(format!("relation \"{name}\" already exists, skipping")));
        return Ok("CREATE INDEX");
    }
    let method = create.method.as_ref().map_or_else(|| "btree".to_owned(), |using| using.value.to_lowercase());
    let trigram_items = trigram_items(create, &method, &table, &items)?;
    let index = IndexDef {
        method,
        sorting,
        condition,
        trigram_items,
        vector_class: vector_class(create, &table, &items)?,
        has_equal_nulls: create.unique && !create.nulls_distinct,
        ..IndexDef::new(session.new_oid(), checked_name(name)?, items)
    };
    if !create.unique {
        let notice = (!table.serves(&index)).then(|| format!("queries will not use index \"{}\"", index.name));
        session.change(CatalogChange::AddIndex { table: table.id, index }).await?;
        if let Some(notice) = notice {
            let detail = "Queries use B-tree and hash indexes of columns and of built-in functions, and GIN or GiST indexes of arrays, jsonb, tsvector and trigrams.";
            session.notice(Notice::notice(notice).detail(detail));
        }
    } else if computed_key::is_needed_for(&index) {
        computed_key::add(session, &table, index).await?;
    } else {
        let columns = index.items.iter().filter_map(|item| name_of(&table, item)).collect();
        let orders = index.items.iter().filter_map(order_of).collect::<Vec<_>>();
        let wanted = keys::Wanted {
            name: Some(index.name),
            kind: KeyKind::Index,
            columns,
            orders: if orders.iter().any(|order| *order != (false, false)) { orders } else { Vec::new() },
            sorting: index.sorting,
            has_equal_nulls: index.has_equal_nulls,
            location: Location::default(),
        };
        let key = keys::resolved(session, &catalog, &table, wanted)?;
        match create.concurrently {
            true => keys::add_concurrently(session, &table, key).await?,
            false => keys::add(session, &table, key).await?,
        }
    }
    Ok("CREATE INDEX")
}

fn order_of(item: &IndexItem) -> Option<(bool, bool)> {
    if let IndexItem::Column { descending, nulls_first, .. } = item { Some((*descending, *nulls_first)) } else { None }
}

/// The positions of the items with an operator class of `pg_trgm`.
fn trigram_items(create: &IndexStmt, method: &str, table: &TableDef, items: &[IndexItem]) -> Result<Vec<usize>> {
    let mut found = Vec::new();
    for (at, class) in create.classes.iter().enumerate() {
        let Some(class) = class.as_ref().map(|it| it.last().folded()).filter(|it| it.ends_with("_trgm_ops")) else {
            continue;
        };
        if !matches!((method, class.as_str()), ("gin", "gin_trgm_ops") | ("gist", "gist_trgm_ops")) {
            return Err(undefined_object(format!(
                "operator class \"{class}\" does not exist for access method \"{method}\""
            )));
        }
        if let Some(ty) =
            table.item_type(&items[at]).filter(|ty| !matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Citext))
        {
            let message = format!("operator class \"{class}\" does not accept data type {}", ty.without_modifiers());
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        found.push(at);
    }
    Ok(found)
}

fn vector_class(create: &IndexStmt, table: &TableDef, items: &[IndexItem]) -> Result<Option<String>> {
    const CLASSES: [&str; 5] = ["vector_ops", "vector_l1_ops", "vector_l2_ops", "vector_ip_ops", "vector_cosine_ops"];
    let ([item], [Some(class)]) = (items, &create.classes[..]) else { return Ok(None) };
    match class.last().folded() {
        _ if !matches!(table.item_type(item), Some(PgType::Vector(_))) => Ok(None),
        class if CLASSES.contains(&class.as_str()) => Ok(Some(class)),
        class => Err(undefined_object(format!("operator class \"{class}\" does not exist for type vector"))),
    }
}

fn check_unique(session: &mut dyn Context, table: &TableDef, create: &IndexStmt) -> Result<()> {
    if create.method.as_ref().is_some_and(|using| !using.value.eq_ignore_ascii_case("btree")) {
        return Err(Error::unsupported("a UNIQUE index with a method other than btree").hint("Leave USING out."));
    }
    create.include.iter().try_for_each(|name| column_of(table, &name.folded()).map(|_| ()))?;
    if !create.include.is_empty() {
        session.notice(Notice::notice("INCLUDE has no effect, because an index holds no values"));
    }
    Ok(())
}

/// An index that is not unique may use functions, operators and types that do not exist here. Such an
/// expression is kept as text, to be shown. So is one that cannot be stored before the upgrade is finalized.
async fn bound(
    session: &mut dyn Context,
    table: &TableDef,
    create: &IndexStmt,
    written: &Expr,
    definition: Definition<'_>,
) -> Result<Stored> {
    let catalog = session.catalog().await;
    match bind(session, of_table(table), written, definition).await {
        Ok(stored) if !create.unique && catalog.check_readable(&stored).is_err() => {
            Ok(Stored::text(written.to_string()))
        }
        Err(error) if !create.unique && binder::is_missing(&error) => {
            let warning = Notice::warning(error.code, error.message.clone());
            session.notice(warning.detail("The index is created, but a query that uses this expression will fail."));
            Ok(Stored::text(written.to_string()))
        }
        bound => bound,
    }
}

/// The items of an index and its [`IndexDef::sorting`], given each element with its bound expression.
pub fn items_of(table: &TableDef, values: Vec<(Stored, &SortBy)>) -> Result<(Vec<IndexItem>, Vec<Sorting>)> {
    let (mut items, mut sorting) = (Vec::new(), Vec::new());
    for (value, given) in values {
        let (value, collation) = match value.expr().ok().and_then(|expr| expr.as_collation_call(tree::COLLATE)) {
            Some((bare, name)) => (Stored::new(bare.uncollated().clone(), value.columns())?, Collation::named(name)),
            None => (value.clone(), None),
        };
        let descending = given.direction == Some(SortByDir::Desc);
        let nulls_first = given.nulls_first.unwrap_or(descending);
        let (item, order) = match value.expr().map(|expr| &expr.kind) {
            Ok(ExprKind::Parameter(at)) => {
                (IndexItem::Column { column: value.columns()[*at].id, descending, nulls_first }, Sorting::default())
            }
            _ => (IndexItem::Expression(value), Sorting { collation: None, descending, nulls_first }),
        };
        sorting
            .push(Sorting { collation: collation.filter(|own| table.implied_collation(&item) != Some(*own)), ..order });
        items.push(item);
    }
    if sorting.iter().all(|own| *own == Sorting::default()) {
        sorting.clear();
    }
    Ok((items, sorting))
}

/// Before a statement changes an index of a hypertable, the indexes that it implies become ordinary ones.
pub async fn store_defaults_beside(session: &mut dyn Context, name: &Name) -> Result<()> {
    let catalog = session.catalog().await;
    let Some(table) = table_with(session, &catalog, name) else { return Ok(()) };
    session.check_owner_of("index", &name.1, &table.owner).await?;
    store_defaults(session, table.id).await
}

/// Gives the indexes that a new hypertable implies other names if theirs are taken, as by those of a table that was renamed.
///
/// # Errors
/// Those of changing the catalog.
#[boxed]
pub async fn name_default_indexes(session: &mut dyn Context, table: proto::TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let clashes =
        |table: &Arc<TableDef>| table.default_indexes().iter().any(|(name, _)| is_taken(&catalog, table, name));
    if catalog.table_by_id(table).is_some_and(clashes) { store_defaults(session, table).await } else { Ok(()) }
}

/// The names of implied indexes follow those of the table and its columns, so this also comes before these are renamed.
pub async fn store_defaults(session: &mut dyn Context, table: proto::TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let implies = |table: &&Arc<TableDef>| table.hypertable.as_ref().is_some_and(|own| own.default_indexes);
    let Some(table) = catalog.table_by_id(table).filter(implies) else { return Ok(()) };
    for (name, ids) in table.default_indexes() {
        let items = ids.iter().map(|id| {
            let descending = Some(id) == ids.last();
            IndexItem::Column { column: *id, descending, nulls_first: descending }
        });
        let items = items.collect::<Vec<_>>();
        let name = if is_taken(&catalog, table, &name) { default_name(&catalog, table, &items) } else { name };
        let index = IndexDef::new(session.new_oid(), name, items);
        session.change(CatalogChange::AddIndex { table: table.id, index }).await?;
    }
    session.change(CatalogChange::ForgetDefaultIndexes(table.id)).await
}

/// A table's indexes move with it, so their names must be free in its new schema. The catalog does not check this, because the
/// logs of earlier releases may have such moves.
pub async fn check_move(session: &mut dyn Context, table: proto::TableId, schema: &str) -> Result<()> {
    let catalog = session.catalog().await;
    let Some(table) = catalog.table_by_id(table).filter(|table| table.schema != schema) else { return Ok(()) };
    let implied = table.default_indexes();
    let stored = table.keys.iter().map(|key| &key.name).chain(table.indexes.iter().map(|index| &index.name));
    for name in stored.chain(implied.iter().map(|(name, _)| name)) {
        if catalog.has_key(&table.database, schema, name) || catalog.relation(&table.database, schema, name).is_some() {
            let text = format!("relation \"{name}\" already exists in schema \"{schema}\"");
            return Err(Error::new(SqlState::DUPLICATE_TABLE, text).hint("Rename the index with ALTER INDEX first."));
        }
    }
    Ok(())
}

pub async fn rename(session: &mut dyn Context, name: &Name, if_exists: bool, new: &str) -> Result<()> {
    store_defaults_beside(session, name).await?;
    let catalog = session.catalog().await;
    let Some(table) = table_with(session, &catalog, name) else {
        return session.skip_missing(&catalog, name, if_exists, no_relation(name));
    };
    session.check_owner_of("index", &name.1, &table.owner).await?;
    for change in renamed_part(table, &name.1, new)?.into_iter().flatten() {
        session.change(change).await?;
    }
    Ok(())
}

pub async fn drop(session: &mut dyn Context, name: &Name, if_exists: bool, cascade: bool) -> Result<()> {
    session.check_writable("DROP INDEX")?;
    store_defaults_beside(session, name).await?;
    let catalog = session.catalog().await;
    let Some(table) = table_with(session, &catalog, name) else {
        let missing = undefined_object(format!("index \"{}\" does not exist", name.1));
        return session.skip_missing(&catalog, name, if_exists, missing);
    };
    session.check_owner_of("index", &name.1, &table.owner).await?;
    if table.constraints().any(|constraint| constraint.has_index() && constraint.name() == name.1) {
        let constraint = format!("constraint {} on table {}", name.1, table.name);
        let text = format!("cannot drop index {} because {constraint} requires it", name.1);
        return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text)
            .hint(format!("You can drop {constraint} instead.")));
    }
    let Some(key) = table.key(&name.1) else {
        return session.change(CatalogChange::DropIndex { table: table.id, index: name.1.clone() }).await;
    };
    foreign_keys::dropping_key(session, table, key, &format!("index {}", key.name), cascade).await?;
    session.change(CatalogChange::DropKey { table: table.id, key: key.name.clone() }).await
}

/// MySQL's `DROP INDEX … ON table`, which never drops the index of another table.
pub async fn drop_on(
    session: &mut dyn Context,
    index: String,
    table: &QualifiedName,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let Some(table) = owned(session, &table.schema_and_name(), if_exists).await? else { return Ok(()) };
    let (catalog, name) = (session.catalog().await, (Some(table.schema.clone()), index));
    if table_with(session, &catalog, &name).is_some_and(|found| found.id == table.id) {
        return drop(session, &name, if_exists, cascade).await;
    }
    let text = format!("index \"{}\" for table \"{}\" does not exist", name.1, table.name);
    skip_or(session, if_exists, undefined_object(text))
}
