//! `SELECT … INTO` as expressions: a sub-query for each column of the first row, and one for whether there is such a row.

use binder::{Catalog, TableKey, Writable};
use tree::{Body, Column, Comparison, Distinct, Expr, ExprKind, FromItem, Query, Rows, Select, Subquery, SubqueryKind};
use types::PgType;

/// The first row as a record, and whether there is one. `None` if the sub-queries of two columns might find different rows.
pub(super) fn first_row(query: Query, catalog: &dyn Catalog) -> Option<(Expr, Expr)> {
    let one = Some(Expr::integer(PgType::Int8, 1));
    if query.with_ties || (query.limit.is_some() && query.limit != one) {
        return None;
    }
    let parts = if query.columns.len() == 1 { vec![query.clone()] } else { by_column(&query, catalog)? };
    let subquery = |kind, query| ExprKind::Subquery(Box::new(Subquery { kind, query }));
    let ty = PgType::Composite(query.columns.iter().map(|own| (own.name.clone(), own.ty.clone())).collect());
    let field = |(part, column): (Query, &Column)| {
        Expr::new(column.ty.clone(), subquery(SubqueryKind::Scalar, Query { limit: one.clone(), ..part }))
    };
    let found = Expr::condition(subquery(SubqueryKind::Exists, parts.first()?.clone()));
    let fields = parts.into_iter().zip(&query.columns).map(field).collect();
    Some((Expr::new(ty, ExprKind::Row { fields, presence: None }), found))
}

/// A query for each column of one that has at most one row.
fn by_column(query: &Query, catalog: &dyn Catalog) -> Option<Vec<Query>> {
    let Body::Select(select) = &query.body else { return None };
    let is_plain = query.with.is_empty() && query.order_by.is_empty() && select.distinct == Distinct::No;
    if !is_plain || !select.sets.is_empty() || !has_one_row(select, catalog) {
        return None;
    }
    let without_outputs = Select { outputs: Vec::new(), ..Select::clone(select) };
    let parts = select.outputs.iter().zip(&query.columns).map(|(output, column)| {
        let body = Body::Select(Box::new(Select { outputs: vec![output.clone()], ..without_outputs.clone() }));
        Query { offset: query.offset.clone(), ..Query::new(body, vec![column.clone()]) }
    });
    Some(parts.collect())
}

/// Whether it has no FROM, aggregates all its rows, or names a whole unique key of its only table.
fn has_one_row(select: &Select, catalog: &dyn Catalog) -> bool {
    let source = match (&select.grouping, &select.from) {
        (Some(grouping), _) => return grouping.keys.is_empty() && grouping.sets.is_none(),
        (None, None) => return true,
        (None, Some(FromItem::Source(source))) => source,
        (None, Some(FromItem::Join(_))) => return false,
    };
    let Rows::Relation(name) = &source.rows else { return false };
    let Ok(Some(Writable::Table(table))) = catalog.writable(name) else { return false };
    let is_given = |id: &proto::ColumnId| {
        let column = table.columns.iter().zip(&source.columns).find(|(own, _)| own.id == *id);
        column.zip(select.filter.as_ref()).is_some_and(|((_, column), filter)| fixes(filter, column))
    };
    let is_plain = |key: &TableKey| {
        !key.is_exclusion && !key.is_deferrable && key.expressions.is_empty() && key.condition.is_none()
    };
    table.keys.iter().any(|key| is_plain(key) && key.columns.iter().all(is_given))
}

/// Whether the condition holds only where the column equals a value that is the same for all rows.
fn fixes(condition: &Expr, column: &Column) -> bool {
    let is_pair = |own: &Expr, value: &Expr| {
        let mut holds = without_exact_cast(own).as_column() == Some(column.id);
        value.visit(&mut |part| holds &= part.as_column().is_none());
        holds
    };
    match &condition.kind {
        ExprKind::And(all) => all.iter().any(|part| fixes(part, column)),
        ExprKind::Compare { left, op: Comparison::Eq, right } => is_pair(left, right) || is_pair(right, left),
        _ => false,
    }
}

/// Such a cast keeps different values apart.
fn without_exact_cast(value: &Expr) -> &Expr {
    let ExprKind::Cast(inner, _) = &value.kind else { return value };
    let is_text = matches!((&inner.ty, &value.ty), (PgType::Varchar(_), PgType::Text));
    if is_text || (inner.ty.is_integer() && value.ty.is_integer()) { inner } else { value }
}
