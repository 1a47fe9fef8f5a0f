//! Which unique keys an `ON CONFLICT` means.

use super::assign::parsed_expr;
use crate::sql::session::ddl::object_name;
use crate::sql::session::parse::{CONFLICT_EXPRESSION, CONFLICT_PREDICATE, fold};
use engine::{IndexItem, KeyDef, KeyKind, PgType, TableDef};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    BinaryOperator, ConflictTarget, DataType, Expr, Ident, ObjectName, UnaryOperator, Value, VisitorMut,
};
use std::ops::ControlFlow;
use syntax::walk::visit_mut;

/// # Errors
/// `42P10`, or `42704` for a constraint that is not there.
pub(super) fn arbiters(table: &TableDef, target: Option<&ConflictTarget>) -> Result<Vec<KeyDef>> {
    match target {
        None => Ok(table.keys.clone()),
        Some(ConflictTarget::OnConstraint(name)) => {
            let name = object_name(name).1;
            let key = table.key(&name).filter(|key| key.kind != KeyKind::Index).cloned();
            key.map(|key| vec![key]).ok_or_else(|| {
                let text = format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
                Error::new(SqlState::UNDEFINED_OBJECT, text)
            })
        }
        Some(ConflictTarget::Columns(names)) => inferred(table, names),
    }
}

/// Those over these items whose condition follows from the given one: each of its parts is one of the given parts.
fn inferred(table: &TableDef, names: &[Ident]) -> Result<Vec<KeyDef>> {
    let read = |text: &str| parsed_expr(text).map(|expr| canonical(table, expr));
    let (mut wanted, mut given) = (Vec::new(), Vec::new());
    for name in names {
        if let Some(text) = name.value.strip_prefix(CONFLICT_PREDICATE) {
            given = conjuncts(read(text)?);
            continue;
        }
        let item = name.value.strip_prefix(CONFLICT_EXPRESSION).map_or_else(|| Ok(column(fold(name))), read)?;
        if let Expr::Identifier(name) = &item
            && table.column(&name.value).is_none()
        {
            return Err(Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{}\" does not exist", name.value)));
        }
        wanted.push(item);
    }
    let mut partial = Vec::new();
    for key in &table.keys {
        let of_table = key.columns.iter().filter_map(|id| table.column_by_id(*id));
        let mut items = of_table.map(|def| column(def.name.clone())).collect::<Vec<_>>();
        for item in key.computed.iter().flat_map(|computed| &computed.items) {
            if let IndexItem::Expression(text) = item {
                items.push(read(text)?);
            }
        }
        if !items.iter().all(|item| wanted.contains(item)) || !wanted.iter().all(|item| items.contains(item)) {
            continue;
        }
        match key.computed.as_ref().and_then(|computed| computed.condition.as_ref()) {
            // It finds all that the others would.
            None => return Ok(vec![key.clone()]),
            Some(condition) if conjuncts(read(condition)?).iter().all(|part| given.contains(part)) => {
                partial.push(key.clone());
            }
            Some(_) => {}
        }
    }
    if partial.is_empty() {
        let text = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
        return Err(Error::new(SqlState::new("42P10"), text));
    }
    Ok(partial)
}

fn column(name: String) -> Expr {
    Expr::Identifier(Ident::new(name))
}

fn conjuncts(condition: Expr) -> Vec<Expr> {
    let (mut open, mut parts) = (vec![condition], Vec::new());
    while let Some(part) = open.pop() {
        match part {
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => open.extend([*left, *right]),
            other => parts.push(other),
        }
    }
    parts
}

/// Without what tells spellings apart: parentheses, the case of names, their table, casts that change nothing.
fn canonical(table: &TableDef, mut expr: Expr) -> Expr {
    struct Canonical<'a>(&'a TableDef);
    impl Canonical<'_> {
        fn is_text(&self, expr: &Expr) -> bool {
            match expr {
                Expr::Identifier(name) => {
                    self.0.column(&name.value).is_some_and(|def| matches!(def.ty, PgType::Text | PgType::Varchar(_)))
                }
                Expr::Value(value) => matches!(value.value, Value::SingleQuotedString(_)),
                _ => false,
            }
        }
    }
    impl VisitorMut for Canonical<'_> {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            *expr = match &mut *expr {
                Expr::Nested(inner) => (**inner).clone(),
                Expr::Identifier(name) => column(fold(name)),
                Expr::CompoundIdentifier(path) => column(path.last().map(fold).unwrap_or_default()),
                Expr::Cast { expr, data_type: DataType::Text, .. } if self.is_text(expr) => (**expr).clone(),
                Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => match right.as_ref() {
                    Expr::Value(value) if value.value == Value::Boolean(true) => (**left).clone(),
                    Expr::Value(value) if value.value == Value::Boolean(false) => {
                        Expr::UnaryOp { op: UnaryOperator::Not, expr: left.clone() }
                    }
                    _ => return ControlFlow::Continue(()),
                },
                Expr::Function(call) => {
                    call.name = ObjectName::from(vec![Ident::new(object_name(&call.name).1)]);
                    return ControlFlow::Continue(());
                }
                _ => return ControlFlow::Continue(()),
            };
            ControlFlow::Continue(())
        }
    }
    let _ = visit_mut(&mut expr, &mut Canonical(table));
    expr
}
