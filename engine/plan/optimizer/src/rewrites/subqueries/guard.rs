//! When a part of an expression is needed. CASE, coalesce, AND, OR and FILTER look at some of their parts for some rows only: a sub-query
//! in such a part must not be run for the others, on which it may fail.

use datafusion::common::DFSchema;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, ExprSchemable, lit};
use functions::internal::column_type::typed_like;

/// Conditions as CASE tries them. They are computed a second time, so none is volatile.
#[derive(Default)]
pub struct Tried {
    /// What came before, none of which was true.
    before: Vec<Expr>,
}

impl Tried {
    pub fn failed(&mut self, condition: Expr) {
        self.before.push(condition);
    }

    /// Where all tried so far have failed and `last` holds; `None`: always.
    pub fn then(&self, last: Option<&Expr>) -> Option<Expr> {
        if self.before.is_empty() && last.is_none() {
            return None;
        }
        // As a CASE of its own: conditions must not be tried on rows that an earlier one has taken.
        let branch = |when: &Expr, then: bool| (Box::new(when.clone()), Box::new(lit(then)));
        let mut branches = self.before.iter().map(|when| branch(when, false)).collect::<Vec<_>>();
        branches.extend(last.map(|when| branch(when, true)));
        let otherwise = Some(Box::new(lit(last.is_none())));
        Some(Expr::Case(Case { expr: None, when_then_expr: branches, else_expr: otherwise }))
    }
}

/// What a WHEN asks: a condition, or whether the operand is equal to it.
pub fn asked(operand: Option<&Expr>, when: &Expr) -> Expr {
    operand.map_or_else(|| when.clone(), |operand| operand.clone().eq(when.clone()))
}

/// Both must hold; the second is tried only where the first does.
pub fn both(outer: Option<&Expr>, inner: Option<Expr>) -> Option<Expr> {
    match (outer, inner) {
        (None, inner) => inner,
        (Some(outer), None) => Some(outer.clone()),
        (Some(outer), Some(inner)) => Some(Expr::Case(Case {
            expr: None,
            when_then_expr: vec![(Box::new(outer.clone()), Box::new(inner))],
            else_expr: Some(Box::new(lit(false))),
        })),
    }
}

/// `value` where `guard` is true, and else NULL. It keeps its SQL type if `schema` has its columns.
pub fn only_where(guard: Option<&Expr>, value: Expr, schema: &DFSchema) -> Expr {
    let Some(guard) = guard else { return value };
    let field = value.to_field(schema);
    let case = Expr::Case(Case::new(None, vec![(Box::new(guard.clone()), Box::new(value))], None));
    match field {
        Ok((_, field)) => typed_like(case, &field),
        Err(_) => case,
    }
}
