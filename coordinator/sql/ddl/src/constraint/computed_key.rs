//! Unique indexes that are partial or over expressions: what they may say, and their values for the rows that are there.

use super::keys::{self, COLUMNS_MAX};
use crate::Context;
use crate::definition::{binding, depends_on_settings, is_mutable};
use crate::errors::invalid_definition;
use crate::names::default_name;
use binder::Environment;
use catalog::{CatalogChange, CatalogState, Gate};
use cluster::locks::Mode;
use definitions::computed_key::ComputedKey;
use definitions::{IndexDef, IndexItem, KeyDef, KeyKind, TableDef};
use lowering::KeyPlan;
use proto::{ColumnId, Error, Result, SqlState};
use tree::{ColumnRef, Expr, ExprKind, Stored};
use types::PgType;

/// Whether the nodes cannot check it by the table's columns alone.
pub fn is_needed_for(index: &IndexDef) -> bool {
    index.condition.is_some() || index.items.iter().any(|item| matches!(item, IndexItem::Expression(_)))
}

/// Adds the key, and writes the table's rows again with its values.
///
/// # Errors
/// As `key_of`; `23505` with a key that rows share.
pub async fn add(session: &mut dyn Context, table: &TableDef, index: IndexDef) -> Result<()> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    let catalog = session.catalog().await;
    let table = catalog.table_by_id(table.id).ok_or_else(|| Error::internal("the table was there"))?;
    let key = key_of(session, table, index).await?;
    store(session, table, key).await
}

/// The rest of [`add`], once writers are kept out.
pub async fn store(session: &mut dyn Context, table: &TableDef, key: KeyDef) -> Result<()> {
    let catalog = session.catalog().await;
    let (name, change) = (key.name.clone(), CatalogChange::AddKey { table: table.id, key });
    if catalog.chunks(table.id).is_empty() {
        return session.change(change).await;
    }
    session.rewrite_table(table, &[], vec![change]).await.map_err(|error| match &error.detail {
        Some(detail) if error.code == SqlState::UNIQUE_VIOLATION => {
            let key = detail.trim_end_matches(" already exists.");
            Error::new(error.code, format!("could not create unique index \"{name}\""))
                .detail(format!("{key} is duplicated."))
        }
        _ => error,
    })
}

/// Its stored columns take the table's next ids.
///
/// # Errors
/// Of names and types; `42P17` for what may have another value for the same row.
async fn key_of(session: &mut dyn Context, table: &TableDef, index: IndexDef) -> Result<KeyDef> {
    let IndexDef { oid, name, items, sorting, condition, has_equal_nulls, .. } = index;
    if items.len() > COLUMNS_MAX {
        return Err(keys::too_many_columns());
    }
    let mut key = ComputedKey { items, condition, has_equal_nulls, ..ComputedKey::default() };
    let expressions = key.expressions().map(|stored| (stored, "index expression"));
    let parts = expressions.chain(key.condition.iter().map(|stored| (stored, "index predicate"))).collect::<Vec<_>>();
    let types = parts.iter().map(|(stored, place)| checked_type(stored, place)).collect::<Result<Vec<_>>>()?;
    let inlined = bodies(session, table, &key).await?;
    let ids = table.columns.iter().map(|column| column.id);
    key.reads = ids.filter(|id| parts.iter().any(|(stored, _)| stored.reads(*id))).collect();
    types.iter().try_for_each(keys::check_key_type)?;
    let texts_count = if has_equal_nulls { key.expressions().count() } else { 0 };
    let types = types.into_iter().enumerate().map(|(at, ty)| match ty {
        ty if at < texts_count && !matches!(ty, PgType::Enum(_)) => PgType::Text,
        ty => ty.key_column().unwrap_or(ty),
    });
    key.stored = (table.next_column.0..).map(ColumnId).zip(types).collect();
    key.inlined = inlined;
    key.has_simple_case = key.has_former_case() && session.catalog().await.allows(Gate::SimpleCase);
    KeyPlan::new(table, &key)?;
    for (_, ty) in &key.stored {
        // Its values would be stored otherwise once it has further labels.
        if matches!(ty, PgType::Enum(_)) {
            return Err(Error::unsupported("a unique key over an expression of an enum")
                .hint("Name the enum column itself in the key."));
        }
    }
    let (mut stored, mut columns) = (key.stored.iter().map(|(id, _)| *id), Vec::new());
    for item in &key.items {
        match item {
            IndexItem::Column { column, .. } if columns.contains(column) => {}
            IndexItem::Column { column, .. } => {
                table.column_by_id(*column).map_or(Ok(()), |column| keys::check_key_type(&column.ty))?;
                columns.push(*column);
            }
            IndexItem::Expression(_) => columns.extend(stored.next()),
        }
    }
    columns.extend(stored);
    let key = KeyDef {
        oid,
        name,
        kind: KeyKind::Index,
        columns,
        computed: Some(key),
        orders: Vec::new(),
        sorting,
        has_equal_nulls,
    };
    Ok(key.with_folding(table))
}

/// `LIKE … INCLUDING INDEXES`. `copy_of` gives the new table's column for one of the source.
///
/// # Errors
/// As `key_of`.
pub async fn copy(
    session: &mut dyn Context,
    catalog: &CatalogState,
    source: &TableDef,
    table: &mut TableDef,
    copy_of: &(dyn Fn(ColumnId) -> ColumnId + Sync),
) -> Result<()> {
    for index in source.keys.iter().filter_map(KeyDef::index) {
        let index = index.moved(copy_of)?;
        let name = default_name(catalog, table, &index.items);
        let index = IndexDef { oid: session.new_oid(), name, ..index };
        let key = key_of(session, table, index).await?;
        table.add_key(key);
    }
    Ok(())
}

pub fn checked_type(stored: &Stored, place: &str) -> Result<PgType> {
    if stored.reads_whole_row() {
        return Err(Error::unsupported("a unique key over a whole row").hint("List the columns in the key."));
    }
    if is_mutable(stored) || depends_on_settings(stored) {
        return Err(invalid_definition(format!("functions in {place} must be marked IMMUTABLE")));
    }
    Ok(stored.expr()?.ty.external())
}

/// What [`ComputedKey::inlined`] is with the bodies that the functions have now.
pub async fn bodies(session: &mut dyn Context, table: &TableDef, key: &ComputedKey) -> Result<Vec<Stored>> {
    let parts = key.expressions().chain(&key.condition).collect::<Vec<_>>();
    if !parts.iter().any(|stored| stored.expr().is_ok_and(Expr::needs_inlining)) {
        return Ok(Vec::new());
    }
    let inline = |environment: &Environment| parts.iter().map(|stored| inlined(table, stored, environment)).collect();
    binding(session, inline).await
}

/// With the bodies of users' functions in the place of their calls. Keys are computed where no session is at hand.
fn inlined(table: &TableDef, stored: &Stored, environment: &Environment) -> Result<Stored> {
    let columns = stored.columns();
    let mut expr = stored.over(&|read| {
        let ty = table.column_by_id(read.id).expect("the expression was bound over the table").ty.clone();
        Expr::new(ty, ExprKind::Column(ColumnRef(read.id.0)))
    })?;
    binder::inline_expression(&mut expr, environment)?;
    expr.rewrite::<Error>(&mut |part| {
        if let Some(at) = columns.iter().position(|read| part.as_column() == Some(ColumnRef(read.id.0))) {
            part.kind = ExprKind::Parameter(at);
        }
        Ok(true)
    })?;
    let inlined = Stored::new(expr, columns)?;
    match inlined.dependencies().routines.is_empty() && !is_mutable(&inlined) {
        true => Ok(inlined),
        false => Err(Error::unsupported("a unique key over a function that is more than an immutable SQL expression")
            .hint("Store the function's result in a generated column, and create the key on that column.")),
    }
}
