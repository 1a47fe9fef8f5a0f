//! Whole rows in a stored definition. The tree lists the fields that a row had when it was bound, but `to_json(t)` must show the
//! columns that `t` has today. A row is renewed only where no other type depends on its fields, or where it is cast to a row
//! type that has grown with it.

use std::collections::HashMap;
use tree::{Body, Column, ColumnRef, Expr, ExprKind, FromItem, Function, Query};
use types::PgType;

/// Today's columns of the relations that a definition reads, by the columns that it has stored of each.
pub(crate) type CurrentColumns = HashMap<Vec<ColumnRef>, Vec<Column>>;

pub(crate) fn renew(expr: &mut Expr, current: &CurrentColumns) {
    if current.is_empty() {
        return;
    }
    let is_flat = |ty: &PgType| matches!(ty, PgType::Json | PgType::Jsonb | PgType::Text);
    expr.visit_mut(&mut |part| match &mut part.kind {
        ExprKind::Cast(value, _) if matches!(part.ty, PgType::Row(_)) => {
            let mut renewed = Expr::clone(value);
            renew_row(&mut renewed, current);
            if !value.ty.same_as(&renewed.ty) && renewed.ty.same_as(&part.ty.unpacked()) {
                **value = renewed;
            }
        }
        _ if !is_flat(&part.ty) => {}
        ExprKind::Cast(value, _) => renew_row(value, current),
        ExprKind::Call(call) if matches!(call.function, Function::Builtin(_)) => {
            call.args.iter_mut().for_each(|value| renew_row(value, current));
        }
        _ => {}
    });
    expr.visit_queries_mut(&mut |query| {
        let Body::Select(select) = &mut query.body else { return };
        let aggregates = select.grouping.iter_mut().flat_map(|grouping| &mut grouping.aggregates);
        for aggregate in aggregates
            .filter(|it| is_flat(&it.column.ty) && !it.value.distinct && it.value.function.routine().is_none())
        {
            aggregate.value.args.iter_mut().for_each(|value| renew_row(value, current));
        }
    });
}

fn renew_row(row: &mut Expr, current: &CurrentColumns) {
    let ExprKind::Row { fields, presence: Some(_) } = &mut row.kind else { return };
    // A cast to a row type has a cast for each `numeric`.
    let column = |field: &Expr| match &field.kind {
        ExprKind::Cast(value, _) if value.ty == field.ty => value.as_column(),
        _ => field.as_column(),
    };
    let read = fields.iter().map(column).collect::<Option<Vec<_>>>();
    if let Some(columns) = read.filter(|read| !read.is_empty()).and_then(|read| current.get(&read)) {
        *fields = columns.iter().map(Column::read).collect();
        row.ty = PgType::Composite(columns.iter().map(|column| (column.name.clone(), column.ty.clone())).collect());
    }
}

/// The row of a named join may have the same fields as that of a relation, and must not be taken for it.
pub(crate) fn names_join(query: &Query) -> bool {
    fn is_named(from: &FromItem) -> bool {
        let FromItem::Join(join) = from else { return false };
        join.spelling.as_ref().is_some_and(|own| own.alias.is_some() || own.using_alias.is_some())
            || is_named(&join.left)
            || is_named(&join.right)
    }
    matches!(&query.body, Body::Select(select) if select.from.as_ref().is_some_and(is_named))
}
