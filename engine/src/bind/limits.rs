//! `FETCH FIRST n ROWS ONLY` is another spelling of LIMIT. `WITH TIES` keeps the rows whose rank is among the first.

use super::select::position;
use crate::semantics::returns_rows;
use crate::semantics::rewrite::template;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, LimitClause, OrderByKind, Query, SelectItem, SetExpr, Value, WindowSpec, WindowType};

/// The keys of ORDER BY are resolved by now.
pub(super) fn fetch(query: &mut Query) -> Result<()> {
    let Some(fetch) = query.fetch.take() else { return Ok(()) };
    if fetch.percent {
        return Err(Error::unsupported("FETCH FIRST with PERCENT"));
    }
    let rows = fetch.quantity.unwrap_or_else(|| number("1"));
    let none = || LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
    let LimitClause::LimitOffset { limit: limit @ None, offset, .. } = query.limit_clause.get_or_insert_with(none)
    else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "multiple LIMIT clauses not allowed"));
    };
    if !fetch.with_ties {
        *limit = Some(rows);
        return Ok(());
    }
    let passed = offset.as_ref().map_or_else(|| number("0"), |offset| offset.value.clone());
    if offset.is_none() {
        query.limit_clause = None;
    }
    with_ties(query, &rows, &passed)
}

fn number(digits: &str) -> Expr {
    Expr::value(Value::Number(digits.to_owned(), false))
}

fn with_ties(query: &mut Query, rows: &Expr, passed: &Expr) -> Result<()> {
    let Some(OrderByKind::Expressions(keys)) = query.order_by.as_ref().map(|order| &order.kind) else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "WITH TIES cannot be specified without ORDER BY clause"));
    };
    if matches!(rows, Expr::Value(value) if value.value == Value::Null) {
        return Err(Error::new(SqlState::new("2201W"), "row count cannot be null in FETCH FIRST ... WITH TIES clause"));
    }
    let refused = || Error::unsupported("WITH TIES behind DISTINCT, a set operation or a function that returns rows");
    let SetExpr::Select(select) = query.body.as_mut() else { return Err(refused()) };
    let value = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr.clone()),
        _ => None,
    };
    if select.distinct.is_some() || select.projection.iter().filter_map(value).any(|item| returns_rows(&item)) {
        return Err(refused());
    }
    let mut order_by = keys.clone();
    for key in &mut order_by {
        if let Some(at) = position(&key.expr) {
            let item = select.projection.get(at).and_then(value);
            key.expr = item.ok_or_else(|| Error::unsupported("WITH TIES by this position"))?;
        }
    }
    let mut rank = crate::semantics::rewrite::call("rank", Vec::new());
    if let Expr::Function(call) = &mut rank {
        let window = WindowSpec { window_name: None, partition_by: Vec::new(), order_by, window_frame: None };
        call.over = Some(WindowType::WindowSpec(window));
    }
    let kept = "$1 <= CAST($2 AS bigint) + coalesce(CAST($3 AS bigint), 0) AND CAST($2 AS bigint) > 0";
    select.qualify = Some(template(kept, &[&rank, rows, passed])?);
    Ok(())
}
