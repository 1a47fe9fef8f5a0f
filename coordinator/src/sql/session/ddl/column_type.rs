//! `ALTER COLUMN … TYPE`. The rows are written again, unless their values stay as they are.

use super::alter::refuse_violating;
use super::checks::{self, first_row, mentions};
use super::columns::column_type;
use super::{computed_key, foreign_keys, keys};
use crate::sql::session::Session;
use crate::sql::session::expression::has_query;
use crate::sql::session::parse::fold;
use crate::sql::session::write::{assigns, parsed_expr, parsed_query, quoted, stored_type};
use catalog::{CatalogChange, ColumnAlteration, ColumnNames};
use cluster::txn::locks::Mode;
use engine::{ColumnDef, ColumnSource, KeyKind, PgType, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use sqlparser::ast::{DataType, Expr, Select, SelectItem, Visitor};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use syntax::print;
use syntax::walk::visit;

/// `ALTER COLUMN column TYPE ty USING using`.
pub struct TypeChange<'a> {
    column: &'a ColumnDef,
    ty: PgType,
    /// The new value, unless it is the old one.
    using: Option<&'a Expr>,
}

impl<'a> TypeChange<'a> {
    /// # Errors
    /// For a type that does not exist.
    pub fn new(column: &'a ColumnDef, wanted: &DataType, using: Option<&'a Expr>) -> Result<TypeChange<'a>> {
        let using = using.filter(|using| !is_column(using, column));
        Ok(TypeChange { column, ty: column_type(wanted)?, using })
    }

    fn new_value(&self) -> String {
        let value = self.using.map_or_else(|| quoted(&self.column.name), print);
        format!("CAST(({value}) AS {})", stored_type(&self.ty))
    }
}

/// Changes the types of different columns at once: every USING reads the row as it was.
pub async fn change_types(session: &mut Session, table: &TableDef, mut changes: Vec<TypeChange<'_>>) -> Result<()> {
    changes.retain(|change| change.ty != change.column.ty || change.using.is_some());
    if changes.is_empty() {
        return Ok(());
    }
    for (at, TypeChange { column, ty, using }) in changes.iter().enumerate() {
        if changes[..at].iter().any(|earlier| earlier.column.id == column.id) {
            let text = format!("cannot alter type of column \"{}\" twice", column.name);
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text));
        }
        check_cast(column, ty, *using)?;
        check_column(table, column, ty)?;
        check_views(session, table, column).await?;
        super::policy::check_retyping(&*session.catalog().await, table, &column.name)?;
    }
    session.exclude_writers(table, Mode::AccessExclusive).await?;
    // Their expressions may get other types and values.
    let computed = table.keys.iter().filter(|key| key.computed.is_some());
    let computed = computed.filter(|key| changes.iter().any(|change| key.reads(change.column.id))).collect::<Vec<_>>();
    for key in &computed {
        session.change(CatalogChange::DropKey { table: table.id, key: key.name.clone() }).await?;
    }
    change_rows(session, table, &changes).await?;
    for (index, key) in computed.iter().filter_map(|key| key.index().zip(key.computed.as_ref())) {
        computed_key::add(session, table, index, key.reading.clone()).await?;
    }
    for change in &changes {
        check_constraints(session, table, change.column).await?;
    }
    Ok(())
}

/// Stores the new types, and rewrites the rows if their values change.
async fn change_rows(session: &mut Session, table: &TableDef, changes: &[TypeChange<'_>]) -> Result<()> {
    let mut alterations = Vec::new();
    let (has_rows, mut rewrites) = (!session.catalog().await.chunks(table.id).is_empty(), false);
    for TypeChange { column, ty, using } in changes {
        rewrites = rewrites || has_rows && (using.is_some() || !stays(session, table, column, ty).await?);
        let alteration = ColumnAlteration { ty: Some(ty.clone()), ..ColumnAlteration::default() };
        alterations.push(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration });
    }
    if !rewrites {
        for alteration in alterations {
            session.change(alteration).await?;
        }
        return Ok(());
    }
    if table.hypertable.as_ref().is_some_and(|hypertable| hypertable.compression.is_some()) {
        let text = "operation not supported on hypertables that have compression enabled";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text));
    }
    let item = |column: &ColumnDef| {
        let change = changes.iter().find(|change| change.column.id == column.id);
        change.map_or_else(|| quoted(&column.name), TypeChange::new_value)
    };
    let items = table.columns.iter().map(item).collect::<Vec<_>>().join(", ");
    session.rewrite_table(table, &items, alterations).await
}

/// Whether an expression is the column's value as it is.
fn is_column(expr: &Expr, column: &ColumnDef) -> bool {
    match expr {
        Expr::Identifier(name) => fold(name) == column.name,
        Expr::Nested(inner) => is_column(inner, column),
        Expr::Cast { expr, data_type, .. } => {
            is_column(expr, column) && column_type(data_type).is_ok_and(|ty| ty == column.ty)
        }
        _ => false,
    }
}

/// # Errors
/// `42804` when PostgreSQL would ask for a USING, too.
fn check_cast(column: &ColumnDef, ty: &PgType, using: Option<&Expr>) -> Result<()> {
    if using.is_some_and(has_query) {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in transform expression"));
    }
    if assigns(ty, &column.ty) {
        return Ok(());
    }
    let name = &column.name;
    if using.is_none() {
        let text = format!("column \"{name}\" cannot be cast automatically to type {ty}");
        let hint = format!("You might need to specify \"USING {name}::{ty}\".");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, text).hint(hint));
    }
    if column.default.is_some() {
        let text = format!("default for column \"{name}\" cannot be cast automatically to type {ty}");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
    }
    Ok(())
}

/// What the table itself does with the column.
fn check_column(table: &TableDef, column: &ColumnDef, ty: &PgType) -> Result<()> {
    let is_whole = |ty: &PgType| matches!(ty, PgType::Int2 | PgType::Int4 | PgType::Int8);
    let is_time = |ty: &PgType| matches!(ty.unlimited(), PgType::Timestamp | PgType::Timestamptz);
    if matches!(column.source, ColumnSource::Identity { .. }) && !is_whole(ty) {
        let text = "identity column type must be smallint, integer, or bigint";
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
    }
    for other in table.columns.iter().filter(|other| other.id != column.id) {
        if let ColumnSource::Computed(expression) = &other.source
            && mentions(&parsed_expr(expression)?, &column.name)
        {
            let text = "cannot alter type of a column used by a generated column";
            let detail = format!("Column \"{}\" is used by generated column \"{}\".", column.name, other.name);
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).detail(detail));
        }
    }
    let Some(hypertable) = &table.hypertable else { return Ok(()) };
    let partitioning = hypertable.partitioning_of(column.id);
    if matches!(partitioning, Some(engine::Partitioning::Hash(_))) {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot change the type of a hash-partitioned column"));
    }
    let same_axis = (is_whole(ty) && is_whole(&column.ty)) || (is_time(ty) && is_time(&column.ty));
    if partitioning.is_some() && !same_axis {
        let text = format!("cannot change the type of the column that partitions the hypertable to {ty}");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text));
    }
    Ok(())
}

/// # Errors
/// `0A000` when a view reads the column.
async fn check_views(session: &mut Session, table: &TableDef, column: &ColumnDef) -> Result<()> {
    let catalog = session.catalog().await;
    for view in catalog.views().filter(|view| view.reads.contains_key(&table.id)) {
        if reads(&view.bound, &view.reads, table.id, column.id)? {
            let text = "cannot alter type of a column used by a view or rule";
            let detail = format!("rule _RETURN on view {} depends on column \"{}\"", view.name, column.name);
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).detail(detail));
        }
    }
    for (view, query) in catalog.stored_readers(table.id) {
        if reads(&query.bound, &query.reads, table.id, column.id)? {
            let text = "cannot alter type of a column used by a view or rule";
            let name = &view.name;
            let detail = format!("rule _RETURN on materialized view {name} depends on column \"{}\"", column.name);
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).detail(detail));
        }
    }
    Ok(())
}

/// Whether the query of a view names the column, or takes all there are.
pub fn reads(query: &str, known: &BTreeMap<TableId, ColumnNames>, table: TableId, column: ColumnId) -> Result<bool> {
    // It has the name that the query knows it by.
    let Some((_, column)) = known.get(&table).into_iter().flatten().find(|(id, _)| *id == column) else {
        return Ok(false);
    };
    struct Search<'a>(&'a str);
    impl Visitor for Search<'_> {
        type Break = ();

        fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
            let is_star =
                |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
            if select.projection.iter().any(is_star) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            if mentions(expr, self.0) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
    }
    Ok(visit(&parsed_query(query)?, &mut Search(column)).is_break())
}

/// Whether the stored values are those of the new type, too: texts that are not too long for it.
async fn stays(session: &mut Session, table: &TableDef, column: &ColumnDef, ty: &PgType) -> Result<bool> {
    if !matches!(column.ty, PgType::Text | PgType::Varchar(_)) {
        return Ok(false);
    }
    match (ty, &column.ty) {
        (PgType::Text | PgType::Varchar(None), _) => Ok(true),
        (PgType::Varchar(Some(longest)), PgType::Varchar(Some(before))) if longest >= before => Ok(true),
        (PgType::Varchar(Some(longest)), _) => {
            let longer = format!("WHERE char_length({}) > {longest}", quoted(&column.name));
            Ok(first_row(session, table, "1::text", &longer).await?.is_none())
        }
        _ => Ok(false),
    }
}

/// Holds all that is said about the column against its new values.
async fn check_constraints(session: &mut Session, before: &TableDef, column: &ColumnDef) -> Result<()> {
    let catalog = session.catalog().await;
    let table = catalog.table_by_id(before.id).ok_or_else(|| Error::internal("the table was there"))?;
    for check in &table.checks {
        if mentions(&parsed_expr(&check.condition)?, &column.name) {
            refuse_violating(session, table, check).await?;
        }
    }
    for key in table.keys.iter().filter(|key| key.kind != KeyKind::Index && key.columns.contains(&column.id)) {
        keys::check_rows(session, table, key).await?;
    }
    checks::check_computed(session, table).await?;
    foreign_keys::check_column(session, table, column.id).await
}
