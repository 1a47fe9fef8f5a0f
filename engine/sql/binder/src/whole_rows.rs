//! Whole rows in a stored definition. The tree lists the fields that a row had when it was bound, but `t` must have the columns
//! that its relation has today. [`tree::row_types`] then derives the types that depend on it.

use crate::Binder;
use proto::Result;
use std::collections::{HashMap, HashSet};
use tree::{Body, Column, ColumnRef, Computed, Expr, ExprKind, FromItem, Function, Grouping, Query, row_types};
use types::PgType;

/// Today's columns of the relations that a definition reads, by the columns that it has stored of each.
pub(crate) type CurrentColumns = HashMap<Vec<ColumnRef>, Vec<Column>>;

impl Binder<'_> {
    pub(crate) fn renew_rows(&mut self, expr: &mut Expr, mut current: CurrentColumns) -> Result<()> {
        let mut rows = HashSet::new();
        expr.visit(&mut |part| rows.extend(columns_of(part)));
        if !rows.is_empty() {
            expr.visit_queries_mut(&mut |query| {
                if let Body::Select(select) = &mut query.body
                    && let Some(grouping) = &mut select.grouping
                {
                    self.renew_keys(grouping, &rows, &mut current);
                }
            });
            expr.visit_mut(&mut |part| {
                if let Some(columns) = columns_of(part).and_then(|read| current.get(&read)) {
                    renew(part, columns.iter().map(|column| (column.name.clone(), column.read())).collect());
                }
            });
        }
        let catalog = self.environment.catalog;
        row_types::follow_rows(expr, &|function: &Function, args: &[Expr]| {
            let routine = catalog.routine(function.routine()?.oid).ok()?.called_with(args).ok()?;
            Some(if let [only] = &routine.column_types()[..] { only.clone() } else { routine.result.clone() })
        })
    }

    /// Where a table is grouped by its primary key, its row is made of keys. Each column that it has gained becomes one more.
    fn renew_keys(&mut self, grouping: &mut Grouping, rows: &HashSet<Vec<ColumnRef>>, current: &mut CurrentColumns) {
        let keys = grouping.keys.iter().filter_map(|key| Some((key.column.id, key.value.as_column()?)));
        let keys = keys.collect::<HashMap<_, _>>();
        let below = |row: &[ColumnRef]| row.iter().map(|id| keys.get(id).copied()).collect::<Option<Vec<_>>>();
        let mut grouped = rows.iter().filter_map(|row| Some((row, below(row)?))).collect::<Vec<_>>();
        grouped.sort();
        for (row, read) in grouped {
            let Some(mut columns) = current.get(&read).cloned() else { continue };
            for column in &mut columns {
                let value = column.read();
                if let Some(at) = read.iter().position(|id| *id == column.id) {
                    column.id = row[at];
                    continue;
                }
                column.id = self.inner_column();
                grouping.sets.iter_mut().flatten().for_each(|set| set.push(grouping.keys.len()));
                grouping.keys.push(Computed { column: column.clone(), value });
                grouping.implied_count += 1;
            }
            current.insert(row.clone(), columns);
        }
    }
}

/// What `find` gives for each field, if `row` is a whole row and it finds them all.
pub(crate) fn found_fields<T>(row: &Expr, find: impl Fn(&Expr) -> Option<T>) -> Option<Vec<T>> {
    let ExprKind::Row { fields, presence: Some(_) } = &row.kind else { return None };
    // A cast to a row type has a cast for each `numeric`.
    let found = fields.iter().map(|field| match &field.kind {
        ExprKind::Cast(value, _) if value.ty == field.ty => find(value),
        _ => find(field),
    });
    found.collect::<Option<Vec<_>>>().filter(|found| !found.is_empty())
}

fn columns_of(row: &Expr) -> Option<Vec<ColumnRef>> {
    found_fields(row, Expr::as_column)
}

/// Gives a whole row these names and values, unless it has the names already.
pub(crate) fn renew(row: &mut Expr, now: Vec<(String, Expr)>) {
    let (PgType::Composite(types), ExprKind::Row { fields, .. }) = (&mut row.ty, &mut row.kind) else { return };
    if !types.iter().map(|(name, _)| name).eq(now.iter().map(|(name, _)| name)) {
        (*types, *fields) = now.into_iter().map(|(name, value)| ((name, value.ty.clone()), value)).unzip();
    }
}

/// Whether a key of a group, or the state of an aggregate, may hold rows.
pub(crate) fn has_row_states(expr: &Expr) -> bool {
    let is_row = |value: &Expr| row_types::holds_rows(&value.ty);
    let mut found = false;
    expr.visit_queries(&mut |query| {
        let Body::Select(select) = &query.body else { return };
        let Some(grouping) = &select.grouping else { return };
        found |= grouping.keys.iter().any(|key| is_row(&key.value));
        for Computed { column, value } in &grouping.aggregates {
            let is_json = matches!(column.ty, PgType::Json | PgType::Jsonb) && value.function.routine().is_none();
            found |= (value.distinct || !is_json) && value.expressions().into_iter().any(is_row);
        }
    });
    found
}

/// The stored columns of each source whose row must stay as it is, because that of a named join around it may have the same fields.
pub(crate) fn like_named_joins(query: &Query) -> Vec<Vec<ColumnRef>> {
    /// Returns how many fields the item's row has, if all its columns are read.
    fn width(from: &FromItem, found: &mut Vec<Vec<ColumnRef>>) -> usize {
        let join = match from {
            FromItem::Source(source) => return source.columns.len().max(1),
            FromItem::Join(join) => join,
        };
        let both = width(&join.left, found) + width(&join.right, found);
        let Some(own) = &join.spelling else { return both };
        let shown = both.saturating_sub(own.using.len());
        let widths = [own.alias.is_some().then_some(shown), own.using_alias.is_some().then_some(own.using.len())];
        for source in from.sources().into_iter().filter(|source| widths.contains(&Some(source.columns.len()))) {
            found.push(source.columns.iter().map(|column| column.id).collect());
        }
        shown
    }
    let mut found = Vec::new();
    if let Body::Select(select) = &query.body
        && let Some(from) = &select.from
    {
        width(from, &mut found);
    }
    found
}
