//! `SELECT unnest(tags) FROM t ORDER BY id`: the planner cannot reach `id` through the sets that `unnest` makes. The key
//! becomes a column of a sub-select, which the select around it leaves out.

use super::set_returning::{parsed, returns_rows};
use proto::Error;
use sqlparser::ast::{
    Expr, Ident, OrderBy, OrderByExpr, OrderByKind, Query, SelectItem, SetExpr, TableFactor, Value, ValueWithSpan,
};

pub fn query(query: &mut Query) -> Result<(), Error> {
    let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
        (query.body.as_mut(), &mut query.order_by)
    else {
        return Ok(());
    };
    let mut names = Vec::with_capacity(select.projection.len());
    for item in &select.projection {
        let SelectItem::ExprWithAlias { alias, .. } = item else { return Ok(()) };
        names.push(alias.clone());
    }
    let has_sets = |item: &SelectItem| matches!(item, SelectItem::ExprWithAlias { expr, .. } if returns_rows(expr));
    let looks_at_sets = |key: &OrderByExpr| returns_rows(&key.expr);
    if select.distinct.is_some() || !select.projection.iter().any(has_sets) || keys.iter().any(looks_at_sets) {
        return Ok(());
    }
    let is_shown = |expr: &Expr| match expr {
        Expr::Value(ValueWithSpan { value: Value::Number(..), .. }) => true,
        Expr::Identifier(name) => names.iter().any(|alias| alias.value == name.value),
        _ => false,
    };
    let hidden = keys.iter_mut().filter(|key| !is_shown(&key.expr)).enumerate().map(|(place, key)| {
        let alias = Ident::with_quote('"', super::numbered_name("key", place));
        SelectItem::ExprWithAlias { expr: std::mem::replace(&mut key.expr, Expr::Identifier(alias.clone())), alias }
    });
    let hidden = hidden.collect::<Vec<_>>();
    if hidden.is_empty() {
        return Ok(());
    }
    select.projection.extend(hidden);
    let mut outer = parsed("SELECT 1 FROM (SELECT 1) AS sets")?.body;
    std::mem::swap(&mut query.body, &mut outer);
    if let SetExpr::Select(shown) = query.body.as_mut() {
        let item = |alias: Ident| SelectItem::ExprWithAlias { expr: Expr::Identifier(alias.clone()), alias };
        shown.projection = names.into_iter().map(item).collect();
        if let Some(TableFactor::Derived { subquery, .. }) = shown.from.first_mut().map(|from| &mut from.relation) {
            subquery.body = outer;
        }
    }
    Ok(())
}
