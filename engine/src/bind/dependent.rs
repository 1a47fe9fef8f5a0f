//! GROUP BY the primary key of a table: its other columns have one value in each group, and may stand where keys may. The
//! planner knows no such dependency, so those that are read become keys too, which changes no group.

use super::scope::{FromClause, Source, read};
use sqlparser::ast::{Expr, GroupByExpr, OrderByExpr, Select, SelectItem, Visitor};
use std::ops::ControlFlow;
use syntax::walk;

/// Adds them. Names are resolved by now.
pub(super) fn group(select: &mut Select, order: &[OrderByExpr], from: &FromClause) {
    let GroupByExpr::Expressions(keys, _) = &select.group_by else { return };
    let covered =
        |source: &&Source| !source.key.is_empty() && columns(source, &source.key).all(|key| keys.contains(&key));
    let sources = from.sources.iter().filter(covered).collect::<Vec<_>>();
    if sources.is_empty() {
        return;
    }
    let mut found = Columns(Vec::new());
    let _ = walk::visit(&select.projection, &mut found);
    if select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_))) {
        found.0.extend(from.shown.iter().map(|shown| shown.expr.clone()));
    }
    let _ = walk::visit(&select.having, &mut found);
    let _ = order.iter().try_for_each(|key| walk::visit(&key.expr, &mut found));
    let all = |source: &'_ Source| {
        let columns = source.columns.iter().flatten().map(|column| read(source, column));
        columns.collect::<Vec<_>>()
    };
    let dependent = sources.into_iter().flat_map(all);
    let read = dependent.filter(|column| found.0.contains(column) && !keys.contains(column)).collect::<Vec<_>>();
    if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
        keys.extend(read);
    }
}

fn columns<'s>(source: &'s Source, places: &'s [usize]) -> impl Iterator<Item = Expr> + 's {
    let columns = source.columns.as_deref().unwrap_or_default();
    places.iter().filter_map(move |at| Some(read(source, columns.get(*at)?)))
}

struct Columns(Vec<Expr>);

impl Visitor for Columns {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if matches!(expr, Expr::CompoundIdentifier(_)) && !self.0.contains(expr) {
            self.0.push(expr.clone());
        }
        ControlFlow::Continue(())
    }
}
