//! Unique indexes that are partial or over expressions: what they may say, and their values for the rows that are there.

use super::checks::{calls_mutable, check_of_one_row, mentions};
use super::columns::unserved;
use super::keys::{self, COLUMNS_MAX};
use crate::sql::session::Session;
use crate::sql::session::write::{RowExpressions, parsed_expr};
use catalog::CatalogChange;
use cluster::txn::locks::Mode;
use engine::computed_key::{ComputedKey, KeyPlan};
use engine::semantics::Reading;
use engine::{IndexDef, IndexItem, KeyDef, KeyKind, PgType, TableDef};
use proto::{ColumnId, Error, Result, SqlState};
use sqlparser::ast::{BinaryOperator, Expr, Visitor, VisitorMut};
use std::ops::ControlFlow;
use syntax::walk::{visit, visit_mut};

/// Whether the nodes cannot check it by the table's columns alone.
pub fn is_needed_for(index: &IndexDef) -> bool {
    index.condition.is_some() || index.items.iter().any(|item| matches!(item, IndexItem::Expression(_)))
}

/// Adds the key, and writes the table's rows again with its values.
///
/// # Errors
/// As `key_of`; `23505` with a key that rows share.
pub async fn add(session: &mut Session, table: &TableDef, index: IndexDef, reading: Reading) -> Result<()> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    let catalog = session.catalog().await;
    let table = catalog.table_by_id(table.id).ok_or_else(|| Error::internal("the table was there"))?;
    let key = key_of(session, table, index, reading).await?;
    let (name, change) = (key.name.clone(), CatalogChange::AddKey { table: table.id, key });
    if catalog.chunks(table.id).is_empty() {
        return session.change(change).await;
    }
    keys::rewrite_rows(session, table, vec![change]).await.map_err(|error| match &error.detail {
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
pub async fn key_of(session: &mut Session, table: &TableDef, index: IndexDef, reading: Reading) -> Result<KeyDef> {
    let IndexDef { oid, name, items, condition, .. } = index;
    if items.len() > COLUMNS_MAX {
        return Err(keys::too_many_columns());
    }
    let mut key = ComputedKey { items, condition, reading, reads: Vec::new(), stored: Vec::new() };
    let mut parts = Vec::new();
    for text in key.expressions() {
        parts.push(checked(session, table, text, "index expression").await?.0);
    }
    if let Some(text) = &key.condition {
        let (condition, ty) = checked(session, table, text, "index predicate").await?;
        if ty != PgType::Bool {
            let text = format!("argument of WHERE must be type boolean, not type {ty}");
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
        }
        parts.push(condition);
    }
    let read = table.columns.iter().filter(|column| parts.iter().any(|part| mentions(part, &column.name)));
    key.reads = read.map(|column| column.id).collect();
    let plan = KeyPlan::prepare(&session.server.engine, table, &key)?;
    key.stored = (table.next_column.0..).map(ColumnId).zip(plan.types().cloned()).collect();
    for (_, ty) in &key.stored {
        keys::check_type(ty)?;
        // Its values would be stored otherwise once it has further labels.
        if matches!(ty, PgType::Enum(_)) {
            return Err(unserved("a unique key over an expression of an enum"));
        }
    }
    let (mut stored, mut columns) = (key.stored.iter().map(|(id, _)| *id), Vec::new());
    for item in &key.items {
        match item {
            IndexItem::Column { column, .. } if columns.contains(column) => {}
            IndexItem::Column { column, .. } => {
                table.column_by_id(*column).map_or(Ok(()), |column| keys::check_type(&column.ty))?;
                columns.push(*column);
            }
            IndexItem::Expression(_) => columns.extend(stored.next()),
        }
    }
    columns.extend(stored);
    Ok(KeyDef { oid, name, kind: KeyKind::Index, columns, computed: Some(key) })
}

/// `LIKE … INCLUDING INDEXES`.
///
/// # Errors
/// As `key_of`.
pub async fn copy(session: &mut Session, source: &TableDef, table: &mut TableDef) -> Result<()> {
    for key in &source.keys {
        let Some((mut index, computed)) = key.index().zip(key.computed.as_ref()) else { continue };
        for item in &mut index.items {
            let IndexItem::Column { column, .. } = item else { continue };
            let copy = source.column_by_id(*column).and_then(|column| table.column(&column.name));
            *column = copy.ok_or_else(|| Error::internal("a column was not copied"))?.id;
        }
        let name = super::index::default_name(&*session.catalog().await, table, &index.items);
        let index = IndexDef { oid: session.new_oid(), name, ..index };
        let key = key_of(session, table, index, computed.reading.clone()).await?;
        table.add_key(key);
    }
    Ok(())
}

/// A stored text does not name its table, which may get another name.
pub fn unqualified(table: &TableDef, expr: &Expr) -> Expr {
    struct Unqualifier<'a>(&'a str);
    impl VisitorMut for Unqualifier<'_> {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::CompoundIdentifier(path) = expr
                && let [.., table, column] = &path[..]
                && crate::sql::session::parse::fold(table) == self.0
            {
                *expr = Expr::Identifier(column.clone());
            }
            ControlFlow::Continue(())
        }
    }
    let mut expr = expr.clone();
    let _ = visit_mut(&mut expr, &mut Unqualifier(&table.name));
    expr
}

async fn checked(session: &mut Session, table: &TableDef, text: &str, place: &str) -> Result<(Expr, PgType)> {
    let expr = parsed_expr(text)?;
    check_of_one_row(&expr, place)?;
    if table.column(&table.name).is_none() && mentions(&expr, &table.name) {
        return Err(unserved("a unique key over a whole row"));
    }
    if calls_mutable(&expr) || depends_on_settings(session, table, &expr).await {
        let text = format!("functions in {place} must be marked IMMUTABLE");
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text));
    }
    let ty = RowExpressions::prepare(session, table, vec![expr.clone()]).await?.type_of(0).clone();
    Ok((expr, ty))
}

/// Whether it does something with times that `TimeZone` or `DateStyle` have a say in.
async fn depends_on_settings(session: &mut Session, table: &TableDef, expr: &Expr) -> bool {
    let is_local = |ty: &PgType| matches!(ty, PgType::Date | PgType::Timestamp);
    let mut type_of = async |expr: &Expr| {
        let is_variable = table.columns.iter().any(|column| mentions(expr, &column.name));
        let prepared = RowExpressions::prepare(session, table, vec![expr.clone()]).await;
        prepared.ok().filter(|_| is_variable).map(|prepared| prepared.type_of(0).unlimited().clone())
    };
    for (operation, operands) in operations(expr) {
        let (Some(result), mut types) = (type_of(&operation).await, Vec::new()) else { continue };
        for operand in &operands {
            types.extend(type_of(operand).await);
        }
        let (zoned, local) = (types.contains(&PgType::Timestamptz), types.iter().any(is_local));
        let function = match &operation {
            Expr::Function(call) => super::object_name(&call.name).1,
            _ => String::new(),
        };
        let names_zone = matches!(operation, Expr::AtTimeZone { .. })
            || matches!((function.as_str(), operands.len()), ("timezone", 2) | ("date_trunc", 3));
        let needs_no_zone = match &operation {
            Expr::Nested(_) | Expr::Case { .. } => true,
            Expr::Cast { .. } => result == PgType::Timestamptz,
            Expr::BinaryOp { op: BinaryOperator::Minus, .. } => result == PgType::Interval,
            _ => {
                result == PgType::Bool
                    || ["coalesce", "nullif", "greatest", "least", "time_bucket"].contains(&&*function)
            }
        };
        let is_converted = matches!(result, PgType::Text | PgType::Varchar(_) | PgType::Timestamptz);
        let is_text = |ty: &PgType| matches!(ty, PgType::Text | PgType::Varchar(_));
        let is_parsed = matches!(operation, Expr::Cast { .. })
            && types.iter().any(is_text)
            && (is_local(&result) || result == PgType::Timestamptz);
        let is_relative = |operand: &Expr| {
            ["'now", "'today", "'tomorrow", "'yesterday"]
                .iter()
                .any(|day| operand.to_string().to_lowercase().contains(day))
        };
        if (zoned || local) && operands.iter().any(is_relative) {
            return true;
        }
        if !names_zone && ((zoned && (local || !needs_no_zone)) || (local && is_converted) || is_parsed) {
            return true;
        }
    }
    false
}

/// Each part of an expression that has operands, with those.
fn operations(expr: &Expr) -> Vec<(Expr, Vec<Expr>)> {
    #[derive(Default)]
    struct Operations {
        open: Vec<Vec<Expr>>,
        found: Vec<(Expr, Vec<Expr>)>,
    }
    impl Visitor for Operations {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            self.open.last_mut().into_iter().for_each(|operands| operands.push(expr.clone()));
            self.open.push(Vec::new());
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            self.found.extend(self.open.pop().filter(|all| !all.is_empty()).map(|operands| (expr.clone(), operands)));
            ControlFlow::Continue(())
        }
    }
    let mut operations = Operations::default();
    let _ = visit(expr, &mut operations);
    operations.found
}
