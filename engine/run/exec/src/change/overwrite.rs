//! Which upserts of many rows a node's store can do by itself (`proto::upsert`): those that only choose, for each column, between
//! the new value and the stored one.

use super::compile::key_positions;
use definitions::Constraint::{Check, ForeignKey, Key};
use definitions::{ColumnDef, Demand, TableDef};
use functions::ScalarKind;
use proto::ColumnId;
use proto::upsert::ColumnRule;
use tree::{Column, Conflict, Expr, ExprKind, Target};

/// The rules of `ON CONFLICT DO UPDATE`. `None` if it needs a query.
pub fn conflict_rules(table: &TableDef, target: &Target, conflict: &Conflict) -> Option<Vec<ColumnRule>> {
    let update = conflict.update.as_ref().filter(|update| update.condition.is_none() && target.views.is_empty())?;
    let rule = |(at, column): (usize, &ColumnDef)| match update.set.iter().find(|(id, _)| *id == column.id) {
        Some((_, value)) => rule_of(value, update.excluded.get(at)?, target.columns.get(at)?),
        None => Some(ColumnRule::Stored),
    };
    checked(table, table.columns.iter().enumerate().map(rule).collect::<Option<_>>()?)
}

/// The rules for points that have the `given` columns. `None` if they need a query, or if the table has another key.
/// A query is needed for any foreign key, because points are checked at the commit, when it is too late to fall back.
pub fn point_rules(table: &TableDef, given: &[ColumnId], key: &[&str]) -> Option<Vec<ColumnRule>> {
    let own = &table.keys.first().filter(|_| table.foreign_keys.is_empty())?.columns;
    table.columns.iter().all(|column| own.contains(&column.id) == key.contains(&column.name.as_str())).then_some(())?;
    let rule = |column: &ColumnDef| match given.contains(&column.id) {
        true => ColumnRule::NewUnlessNull,
        false => ColumnRule::Stored,
    };
    checked(table, table.columns.iter().map(rule).collect())
}

fn rule_of(value: &Expr, new: &Column, stored: &Column) -> Option<ColumnRule> {
    match &value.kind {
        ExprKind::Column(id) if *id == new.id => Some(ColumnRule::New),
        ExprKind::Column(id) if *id == stored.id => Some(ColumnRule::Stored),
        ExprKind::Call(call)
            if call.function.routine().is_none()
                && ScalarKind::named(call.function.implementation) == ScalarKind::Coalesce =>
        {
            let read = call.args.iter().map(Expr::as_column);
            read.eq([Some(new.id), Some(stored.id)]).then_some(ColumnRule::NewUnlessNull)
        }
        _ => None,
    }
}

/// The rules, if the checks that the session makes of a new row also hold for the row that is stored in its place.
fn checked(table: &TableDef, mut rules: Vec<ColumnRule>) -> Option<Vec<ColumnRule>> {
    let key = table.valid_keys().next()?;
    for at in key_positions(table, key)? {
        rules[at] = ColumnRule::New;
    }
    let kept = || table.columns.iter().zip(&rules).filter(|(_, rule)| **rule != ColumnRule::New).map(|(own, _)| own);
    let is_handled = table.demands().all(|demand| match demand {
        Demand::Constraint(Key(other)) => other.oid == key.oid && key.computed.is_none(),
        // Rows with one series key have the same labels.
        Demand::Constraint(Check(check)) => {
            kept().next().is_none() || check.series_key().is_some_and(|it| key.columns.contains(&it.key))
        }
        // A row may keep a key that refers to nothing, so the statement must be able to fall back after a violation.
        Demand::Constraint(ForeignKey(key)) => {
            !key.is_deferrable() && kept().all(|column| !key.columns.contains(&column.id))
        }
        _ => false,
    });
    // A store does not know the value of a column that was added with a default.
    (is_handled && kept().all(|column| column.missing.is_none())).then_some(rules)
}
