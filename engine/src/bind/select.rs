//! A SELECT: `*` in columns, and which names GROUP BY, HAVING, DISTINCT ON and ORDER BY mean. A key by itself may be an
//! output column's name: in GROUP BY an input column comes first, in ORDER BY and DISTINCT ON the output column does. In
//! any other expression a name is an input column's.

use super::expression::row_value;
use super::from::{binary, count_rows};
use super::scope::{Around, Column, Columns, FromClause, Scope, Shown, folded, quoted, relation_name};
use super::{Binder, aggregates, dependent, windows};
use crate::functions::FUNCTIONS;
use crate::functions::identity::IDENTITY;
use crate::semantics::rewrite::{call, name_columns};
use crate::semantics::{numbered_name, output_name};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    BinaryOperator, Distinct, Expr, Function, GroupByExpr, OrderBy, OrderByExpr, OrderByKind, OrderByOptions, Query,
    Select, SelectItem, SelectItemQualifiedWildcardKind, Value, ValueWithSpan, Visitor,
};
use std::ops::ControlFlow;
use syntax::walk;
use syntax::walk::Tree;

/// Twice PostgreSQL's limit: an UPDATE of the widest table selects its old and its new row.
const COLUMNS_MAX: usize = 2 * 1664;

impl Binder<'_> {
    pub(super) fn select(
        &self,
        select: &mut Select,
        mut order_by: Option<&mut OrderBy>,
        around: &Around,
    ) -> Result<Columns> {
        crate::resources::interrupt::check()?;
        windows::spell_out(select, order_by.as_deref_mut())?;
        let from = self.from(&mut select.from, around)?;
        let scope = Scope { from: &from, around: around.outer };
        let inner = around.over(&scope);
        if let Some(condition) = &mut select.selection {
            self.expression(condition, &inner)?;
        }
        expand(&mut select.projection, &scope)?;
        if select.projection.len() > COLUMNS_MAX {
            let text = format!("target lists can have at most {COLUMNS_MAX} entries");
            return Err(proto::Error::new(proto::SqlState::new("54011"), text));
        }
        name_columns(select, false);
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
                && let Some(row) = row_value(expr, &scope)?
            {
                let alias = quoted(item_name(item));
                *item = SelectItem::ExprWithAlias { expr: row, alias };
            }
            match item {
                SelectItem::ExprWithAlias { expr, .. } => self.expression(expr, &inner)?,
                SelectItem::UnnamedExpr(expr) => {
                    let name = plain_name(expr);
                    self.expression(expr, &inner)?;
                    // The planner calls a column of a query around by another name.
                    let renames = |name: &String| plain_name(expr).as_ref() != Some(name) || is_outer(expr, &from);
                    if let Some(name) = name.filter(renames) {
                        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(name) };
                    }
                }
                _ => {}
            }
        }
        if let GroupByExpr::Expressions(keys, _) = &select.group_by
            && keys.iter().any(|key| matches!(key, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_)))
        {
            tell_apart(&mut select.projection);
        }
        let items = Items::of(&select.projection, &from);
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            keys.iter_mut().try_for_each(|key| self.group_key(key, &items, &inner, &from, true))?;
        }
        if let Some(having) = &mut select.having {
            self.expression(having, &inner)?;
        }
        let mut order = Vec::new();
        let order = match order_by {
            Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) => keys,
            _ => &mut order,
        };
        for key in order.iter_mut() {
            self.order_key(&mut key.expr, &items, &inner, true)?;
        }
        if let Some(Distinct::On(keys)) = &mut select.distinct {
            keys.iter_mut().try_for_each(|key| self.order_key(key, &items, &inner, false))?;
            if !order.is_empty() {
                in_step(keys, order, &items);
            }
        }
        dependent::group(select, order, &from);
        without_empty_set(select)?;
        single_group(select);
        aggregates::tell_apart(select, order);
        keep_apart(&mut select.projection, order, &from);
        count_rows(&from, &mut select.from)?;
        Ok(Items::of(&select.projection, &from).columns())
    }

    fn group_key(
        &self,
        key: &mut Expr,
        items: &Items,
        inner: &Around,
        from: &FromClause,
        by_position: bool,
    ) -> Result<()> {
        match key {
            Expr::Nested(inner_key) => {
                let mut bare = (**inner_key).clone();
                self.group_key(&mut bare, items, inner, from, by_position)?;
                *key = bare;
            }
            Expr::Identifier(name) => {
                let name = folded(name);
                let output = if from.column(&name)?.is_some() { None } else { items.position("GROUP BY", &name)? };
                match output {
                    Some(at) => *key = items.key(at, by_position),
                    None => self.expression(key, inner)?,
                }
            }
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                for key in sets.iter_mut().flatten() {
                    if let Some(at) = position(key) {
                        *key = items.key(at, false);
                    } else {
                        self.group_key(key, items, inner, from, false)?;
                    }
                }
            }
            Expr::Tuple(keys) => {
                keys.iter_mut().try_for_each(|key| self.group_key(key, items, inner, from, false))?;
            }
            _ => self.expression(key, inner)?,
        }
        Ok(())
    }

    fn order_key(&self, key: &mut Expr, items: &Items, inner: &Around, by_position: bool) -> Result<()> {
        while let Expr::Nested(bare) = key {
            *key = (**bare).clone();
        }
        match key {
            Expr::Identifier(name) => match items.position("ORDER BY", &folded(name))? {
                Some(at) => *key = items.key(at, by_position),
                None => self.expression(key, inner)?,
            },
            Expr::Value(_) if by_position => {}
            Expr::Value(_) => *key = items.meant(key).clone(),
            _ => self.expression(key, inner)?,
        }
        Ok(())
    }
}

/// The output columns of a select list.
struct Items {
    /// By their names, what they are, and whether that is a column under its own name.
    columns: Vec<(Column, Expr, bool)>,
    /// Not all of them are known.
    opaque: bool,
}

impl Items {
    fn of(projection: &[SelectItem], from: &FromClause) -> Items {
        let mut items = Items { columns: Vec::new(), opaque: false };
        for item in projection {
            match item {
                SelectItem::ExprWithAlias { expr, alias } => {
                    let plain = plain_name(expr).is_some_and(|name| name == folded(alias));
                    items.columns.push((Column::of(folded(alias)), expr.clone(), plain));
                }
                SelectItem::UnnamedExpr(expr) => match plain_name(expr) {
                    Some(name) => items.columns.push((Column::of(name), expr.clone(), true)),
                    None => items.opaque = true,
                },
                SelectItem::Wildcard(_) if !from.opaque => {
                    let column = |shown: &Shown| {
                        let name = plain_name(&shown.expr).unwrap_or_else(|| shown.name.clone());
                        (Column::of(name), shown.expr.clone(), true)
                    };
                    items.columns.extend(from.shown.iter().map(column));
                }
                _ => items.opaque = true,
            }
        }
        items
    }

    fn columns(self) -> Columns {
        (!self.opaque).then(|| self.columns.into_iter().map(|(column, ..)| column).collect())
    }

    /// # Errors
    /// `AMBIGUOUS_COLUMN` when different output columns have the name.
    fn position(&self, clause: &str, name: &str) -> Result<Option<usize>> {
        if self.opaque {
            return Ok(None);
        }
        let mut found = self.columns.iter().enumerate().filter(|(_, (column, ..))| column.name == name);
        let Some((at, (_, first, _))) = found.next() else { return Ok(None) };
        match found.all(|(_, (_, other, _))| other == first) {
            true => Ok(Some(at)),
            false => Err(Error::new(SqlState::AMBIGUOUS_COLUMN, format!("{clause} \"{name}\" is ambiguous"))),
        }
    }

    /// A key that means the column: itself where it is one of a relation, else its position or its expression.
    fn key(&self, at: usize, by_position: bool) -> Expr {
        match self.columns.get(at) {
            Some((_, expr, plain)) if *plain || !by_position => expr.clone(),
            _ => Expr::Value(ValueWithSpan::from(Value::Number((at + 1).to_string(), false))),
        }
    }

    /// What a key of ORDER BY or DISTINCT ON stands for.
    fn meant<'k>(&'k self, key: &'k Expr) -> &'k Expr {
        position(key).and_then(|at| self.columns.get(at)).map_or(key, |(_, expr, _)| expr)
    }
}

/// `1` → 0.
pub(super) fn position(key: &Expr) -> Option<usize> {
    match key {
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => {
            digits.parse::<usize>().ok()?.checked_sub(1)
        }
        _ => None,
    }
}

fn item_name(item: &SelectItem) -> String {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => folded(alias),
        SelectItem::UnnamedExpr(expr) => plain_name(expr).unwrap_or_default(),
        _ => String::new(),
    }
}

/// Whether it is a column of none of these relations.
fn is_outer(expr: &Expr, from: &FromClause) -> bool {
    match expr {
        Expr::CompoundIdentifier(parts) if parts.len() == 2 && !from.opaque => {
            from.sources.iter().all(|source| source.actual != folded(&parts[0]))
        }
        _ => false,
    }
}

fn plain_name(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(folded),
        _ => None,
    }
}

/// `*` and `t.*` as columns, also where `t` belongs to a query around. A lone `*` that means just what it says stays.
fn expand(projection: &mut Vec<SelectItem>, scope: &Scope) -> Result<()> {
    let from = scope.from;
    let wild = |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
    let lone = matches!(projection[..], [SelectItem::Wildcard(_)]) && from.is_plain();
    if lone || from.opaque || !projection.iter().any(wild) {
        return Ok(());
    }
    let mut expanded = Vec::with_capacity(projection.len());
    for item in projection.drain(..) {
        match &item {
            SelectItem::Wildcard(_) if from.sources.is_empty() => expanded.push(item),
            SelectItem::Wildcard(_) => expanded.extend(from.shown.iter().map(item_of)),
            SelectItem::QualifiedWildcard(kind, _) => {
                let name = match kind {
                    SelectItemQualifiedWildcardKind::ObjectName(name) => relation_name(name),
                    SelectItemQualifiedWildcardKind::Expr(Expr::Nested(row)) => match row.as_ref() {
                        Expr::Identifier(name) => Some((None, folded(name))),
                        _ => None,
                    },
                    SelectItemQualifiedWildcardKind::Expr(_) => None,
                };
                let source = name.and_then(|(schema, name)| scope.source(schema.as_deref(), &name));
                let known = source.filter(|source| source.columns.is_some());
                match known.map(|source| FromClause::of(source.clone())) {
                    Some(own) => expanded.extend(own.shown.iter().map(item_of)),
                    None => expanded.push(item),
                }
            }
            _ => expanded.push(item),
        }
    }
    *projection = expanded;
    Ok(())
}

fn item_of(shown: &Shown) -> SelectItem {
    let expr = shown.expr.clone();
    match plain_name(&expr).is_some_and(|name| name == shown.name) {
        true => SelectItem::UnnamedExpr(expr),
        false => SelectItem::ExprWithAlias { expr, alias: quoted(&shown.name) },
    }
}

/// The keys of DISTINCT ON may be sorted by in any order, and not all of them need to be. The planner wants both lists to
/// begin alike.
fn in_step(keys: &mut Vec<Expr>, order: &mut Vec<OrderByExpr>, items: &Items) {
    let mut sorted = Vec::new();
    for key in order.iter() {
        let meant = items.meant(&key.expr);
        let Some(at) = keys.iter().position(|key| items.meant(key) == meant) else { break };
        sorted.push(keys.remove(at));
    }
    if sorted.len() == order.len() {
        let options = OrderByOptions { sort: None, nulls_first: None };
        let more = keys.iter().map(|key| OrderByExpr { expr: key.clone(), options: options.clone(), with_fill: None });
        order.extend(more);
    }
    sorted.append(keys);
    *keys = sorted;
}

/// `g AS x, g AS y`: a set may group by one of them and not by the other, so the second becomes an expression of its own.
pub(super) fn tell_apart(projection: &mut [SelectItem]) {
    for at in 1..projection.len() {
        let (before, rest) = projection.split_at_mut(at);
        let SelectItem::ExprWithAlias { expr, .. } = &mut rest[0] else { continue };
        let same = |item: &SelectItem| match item {
            SelectItem::ExprWithAlias { expr: other, .. } | SelectItem::UnnamedExpr(other) => other == expr,
            _ => false,
        };
        if before.iter().any(same) {
            let number = Expr::value(Value::Number(at.to_string(), false));
            *expr = call(IDENTITY, vec![expr.clone(), number]);
        }
    }
}

/// `GROUP BY ()` is a group of all rows. DataFusion finds none where no grouping set has a key.
fn without_empty_set(select: &mut Select) -> Result<()> {
    let GroupByExpr::Expressions(keys, _) = &mut select.group_by else { return Ok(()) };
    let count = |key: &Expr| match key {
        Expr::GroupingSets(sets) if sets.iter().all(Vec::is_empty) => Some(sets.len()),
        _ => None,
    };
    match keys.iter().map(count).collect::<Option<Vec<_>>>() {
        Some(counts) if counts.iter().any(|count| *count > 1) => {
            return Err(Error::unsupported("several grouping sets of which none has a key"));
        }
        Some(counts) if !counts.is_empty() => {
            keys.clear();
            select.having.get_or_insert(Expr::value(Value::Boolean(true)));
        }
        _ => {}
    }
    Ok(())
}

/// HAVING makes a group of all rows, also when nothing is aggregated.
fn single_group(select: &mut Select) {
    let ungrouped = matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let Some(having) = &mut select.having else { return };
    if !ungrouped || has_aggregates(having) || select.projection.iter().any(has_aggregates) {
        return;
    }
    let rows = call("count", vec![Expr::value(Value::Boolean(true))]);
    let any = binary(rows, BinaryOperator::GtEq, Expr::value(Value::Number("0".to_owned(), false)));
    let condition = std::mem::replace(having, Expr::value(Value::Null));
    *having = binary(Expr::Nested(Box::new(condition)), BinaryOperator::And, any);
}

pub(super) fn has_aggregates(part: &impl Tree) -> bool {
    walk::visit(part, &mut Aggregates { query_depth: 0 }).is_break()
}

struct Aggregates {
    query_depth: usize,
}

impl Visitor for Aggregates {
    type Break = ();

    fn pre_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
        self.query_depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
        self.query_depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(Function { name, over: None, .. }) if self.query_depth == 0 => {
                let known = relation_name(name).is_some_and(|(_, name)| FUNCTIONS.aggregate(&name).is_some());
                if known { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// An output column gets a number behind its name where ORDER BY computes with an input column of that name.
fn keep_apart(projection: &mut [SelectItem], order: &[OrderByExpr], from: &FromClause) {
    let mut read = Vec::new();
    for key in order {
        let _ = walk::visit(&key.expr, &mut ColumnNames { names: &mut read });
    }
    for (index, item) in projection.iter_mut().enumerate() {
        if let SelectItem::ExprWithAlias { expr, alias } = item
            && read.contains(&folded(alias))
            && (plain_name(expr).is_none_or(|name| name != folded(alias)) || is_outer(expr, from))
        {
            *alias = quoted(numbered_name(output_name(&folded(alias)), index));
        }
    }
}

struct ColumnNames<'a> {
    names: &'a mut Vec<String>,
}

impl Visitor for ColumnNames<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.names.extend(plain_name(expr));
        ControlFlow::Continue(())
    }
}
