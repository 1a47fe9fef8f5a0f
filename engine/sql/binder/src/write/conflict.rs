//! ON CONFLICT: which unique keys it means, and what DO UPDATE makes of a row.

use super::target::{TableKey, Target, read_of};
use crate::folded_names::spelled_as_in;
use crate::scope::{Clause, NamedColumn, NamedRelation, Namespace};
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use std::rc::Rc;
use syntax::ast::{self, InferClause};
use tree::{
    Arbiters, Assignments, Column, Comparison, Conflict, ConflictUpdate, Constant, Expr, ExprKind, Right, Stored,
};
use types::PgType;

impl Binder<'_> {
    pub(super) fn conflict(&mut self, written: &ast::OnConflictClause, target: &mut Target) -> Result<Conflict> {
        let arbiters = self.arbiters(written, target)?;
        let mut conflict = self.conflict_on(arbiters, !written.set.is_empty(), target)?;
        if !written.set.is_empty() {
            let (excluded, set, condition) = self.update_on_conflict(written, target)?;
            conflict.update = Some(conflict_update(target, excluded, set, condition));
        }
        Ok(conflict)
    }

    /// Also gives the innermost level the names of the target.
    pub(super) fn arbiters(&mut self, written: &ast::OnConflictClause, target: &Target) -> Result<Arbiters<Expr>> {
        self.level().namespace = target.names();
        let (written_items, condition) = match &written.infer {
            None if !written.set.is_empty() => {
                let message = "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                return Err(errors::syntax(message).hint("For example, ON CONFLICT (column_name)."));
            }
            None => return Ok(Arbiters::All),
            Some(InferClause::Constraint(name)) => return Ok(Arbiters::Constraint(name.last().value.clone())),
            Some(InferClause::Index { items, condition }) => (items, condition),
        };
        self.in_clause(Clause::IndexExpression, |binder| {
            let mut items = Vec::new();
            for item in written_items {
                // A name by itself is never a variable.
                items.push(match item.as_name().filter(|_| !item.is_parenthesized) {
                    Some(name) => {
                        let all = target.relation.columns.iter().map(|own| own.name.as_str());
                        binder.column(vec![spelled_as_in(all, name)])?
                    }
                    None => binder.value(item)?,
                });
            }
            let condition = condition.as_ref().map(|expr| binder.condition("WHERE", expr)).transpose()?;
            Ok(Arbiters::Index { items, condition })
        })
    }

    /// Finds the keys. If the statement `updates`, the caller adds how.
    pub(super) fn conflict_on(
        &mut self,
        arbiters: Arbiters<Expr>,
        updates: bool,
        target: &mut Target,
    ) -> Result<Conflict> {
        let means_all = matches!(arbiters, Arbiters::All);
        let keys = match arbiters {
            Arbiters::All => target.table.keys.clone(),
            Arbiters::Constraint(name) => vec![constraint(target, &name)?],
            Arbiters::Index { items, condition } => self.inferred_keys(items, condition, target)?,
        };
        if keys.iter().any(|key| key.is_deferrable) {
            let message =
                "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if !means_all {
            target.bound.needs.push((Right::Select, keys.iter().flat_map(|key| key.reads.clone()).collect()));
        }
        if updates {
            check_updatable(&keys, target)?;
        }
        Ok(Conflict { arbiters: keys.iter().map(|key| key.oid).collect(), means_all, update: None })
    }

    /// The columns of `excluded`, the SET list and the condition of DO UPDATE.
    pub(super) fn update_on_conflict(
        &mut self,
        written: &ast::OnConflictClause,
        target: &mut Target,
    ) -> Result<(Vec<Column>, Assignments, Option<Expr>)> {
        let (excluded, _) = self.row_of_table(&target.table, "excluded");
        self.level().namespace.extend(Namespace::of(excluded_names(target, &excluded)))?;
        let set = self.set_list(&written.set, target)?;
        let condition =
            written.condition.as_ref().map(|it| self.in_clause(Clause::Where, |binder| binder.condition("WHERE", it)));
        Ok((excluded, set, condition.transpose()?))
    }

    /// The keys over exactly these items whose condition follows from the given one: each of its parts is a given part.
    fn inferred_keys(&mut self, items: Vec<Expr>, condition: Option<Expr>, target: &Target) -> Result<Vec<TableKey>> {
        let wanted = items.into_iter().map(canonical).collect::<Vec<_>>();
        let given = condition.map(canonical).map(conjuncts).unwrap_or_default();
        let mut partial = Vec::new();
        for key in &target.table.keys {
            let mut over_target =
                |stored: &Stored| self.instantiate(stored, &|column| target.read(column.id)).map(canonical);
            let mut items = key.expressions.iter().map(&mut over_target).collect::<Result<Vec<_>>>()?;
            items.extend(key.columns.iter().map(|id| canonical(target.read(*id))));
            if !items.iter().all(|item| wanted.contains(item)) || !wanted.iter().all(|item| items.contains(item)) {
                continue;
            }
            // A key without a condition finds all that the others would.
            let Some(condition) = &key.condition else { return Ok(vec![key.clone()]) };
            if conjuncts(over_target(condition)?).iter().all(|part| given.contains(part)) {
                partial.push(key.clone());
            }
        }
        if partial.is_empty() {
            return Err(errors::bad_reference(
                "there is no unique or exclusion constraint matching the ON CONFLICT specification",
            ));
        }
        Ok(partial)
    }
}

/// # Errors
/// If DO UPDATE is not possible with these keys.
fn check_updatable(keys: &[TableKey], target: &Target) -> Result<()> {
    if keys.iter().any(|key| key.is_exclusion) {
        return Err(errors::wrong_object("ON CONFLICT DO UPDATE not supported with exclusion constraints"));
    }
    if keys.len() > 1 {
        return Err(Error::unsupported("ON CONFLICT DO UPDATE that means several partial unique indexes")
            .hint("Write a WHERE after ON CONFLICT (…) that matches only one of the indexes."));
    }
    // The row that it meets may be a hidden one.
    if target.is_barrier {
        return Err(Error::unsupported("ON CONFLICT DO UPDATE for a view that is a security barrier")
            .hint("Write to the view's table instead."));
    }
    Ok(())
}

/// Also notes the privileges that its expressions take.
pub(super) fn conflict_update(
    target: &mut Target,
    excluded: Vec<Column>,
    set: Assignments,
    condition: Option<Expr>,
) -> ConflictUpdate {
    target.note_read(&condition);
    let read = read_of(&target.table, &excluded, set.iter().map(|(_, value)| value).chain(&condition));
    target.bound.needs.extend((!read.is_empty()).then_some((Right::Select, read)));
    ConflictUpdate { excluded, visible: target.conditions.clone(), condition, set }
}

fn constraint(target: &Target, written: &str) -> Result<TableKey> {
    let name = spelled_as_in(target.table.keys.iter().map(|key| key.name.as_str()), written);
    target.table.keys.iter().find(|key| key.is_constraint && key.name == name).cloned().ok_or_else(|| {
        let message = format!("constraint \"{name}\" for table \"{}\" does not exist", target.table.name);
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

/// The names of the target, which may be a view's, over the row that was to be inserted.
pub(super) fn excluded_names(target: &Target, excluded: &[Column]) -> NamedRelation {
    let moved = |named: &Rc<NamedColumn>| {
        let mut value = named.value.clone();
        value.visit_mut(&mut |part| {
            if let Some(at) = target.bound.columns.iter().position(|column| part.as_column() == Some(column.id)) {
                *part = excluded[at].read();
            }
        });
        Rc::new(NamedColumn::new(named.name.clone(), value))
    };
    let columns = target.relation.columns.iter().map(moved).collect();
    NamedRelation { name: "excluded".to_owned(), columns, ..NamedRelation::default() }
}

fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition.kind {
        ExprKind::And(parts) => parts.into_iter().flat_map(conjuncts).collect(),
        _ => vec![condition],
    }
}

/// Without what tells equal expressions apart: collations, casts between kinds of text or from a domain, and comparisons with a
/// boolean.
fn canonical(mut expr: Expr) -> Expr {
    let mut collations = [tree::COLLATE, tree::COLLATION_KEY, tree::COLLATION_TEXT].into_iter();
    if let Some((value, _)) = collations.find_map(|function| expr.as_collation_call(function)) {
        return canonical(value.clone());
    }
    if let ExprKind::Cast(value, tree::Coercion::Implicit) = &expr.kind
        && value.ty == expr.ty
    {
        return canonical(Expr::clone(value));
    }
    for child in expr.children_mut() {
        *child = canonical(std::mem::replace(child, Expr::boolean(true)));
    }
    let is_text = |ty: &PgType| matches!(ty, PgType::Text | PgType::Varchar(_));
    let ty = if is_text(&expr.ty) { PgType::Text } else { expr.ty.without_modifiers() };
    match expr.kind {
        ExprKind::Cast(value, _) if matches!(expr.ty, PgType::Text | PgType::Varchar(None)) && is_text(&value.ty) => {
            *value
        }
        ExprKind::Cast(value, _) if matches!(value.as_constant(), Some(Constant::Integer(_))) && ty.is_integer() => {
            Expr::new(ty, value.kind)
        }
        ExprKind::Cast(value, _) => Expr::new(expr.ty, ExprKind::Cast(value, tree::Coercion::Explicit)),
        ExprKind::Compare { left, op: Comparison::Eq, right } if *right == Expr::boolean(true) => *left,
        ExprKind::Compare { left, op: Comparison::Eq, right } if *right == Expr::boolean(false) => left.negated(),
        kind => Expr::new(ty, kind),
    }
}
