//! `currval` and `lastval` in RETURNING, which runs after all rows have drawn their numbers. So the query that makes the rows
//! computes them too, and RETURNING reads them as columns. Where such a column is NULL, RETURNING makes the call itself. That
//! raises its errors only where it is reached.

use super::target::Target;
use crate::Binder;
use crate::scope::Role;
use proto::{Error, Result};
use tree::{Action, Case, Computed, Expr, ExprKind, Function, Returning, Test, Volatility};
use types::PgType;

impl Binder<'_> {
    pub(super) fn return_drawn_numbers(
        &mut self,
        target: &Target,
        action: &Action,
        returning: Option<&mut Returning>,
    ) -> Result<()> {
        let Some(Returning { query, drawn, .. }) = returning else { return Ok(()) };
        if query.expressions().into_iter().any(may_draw) || draws_on_conflict(action) {
            return Ok(());
        }
        for output in query.expressions_mut() {
            output.rewrite::<Error>(&mut |part| {
                let value = match builtin_call(part) {
                    Some((name @ ("currval" | "lastval"), args)) if args.iter().all(is_same_for_all_rows) => {
                        self.call_by_name(&format!("{name}_or_null"), args.to_vec())?
                    }
                    _ => return Ok(!matches!(part.kind, ExprKind::Subquery(_))),
                };
                let column = self.new_column("drawn", PgType::Int8, Role::Input);
                let branches = vec![(column.read().is(Test::Null, false), part.clone())];
                let case = Case { operand: None, branches, otherwise: Some(column.read()) };
                *part = Expr::new(PgType::Int8, ExprKind::Case(Box::new(case)));
                drawn.push(Computed { column, value });
                Ok(false)
            })?;
        }
        let width = target.bound.columns.len();
        for changed in query.sources_mut() {
            changed.columns.splice(width..width, drawn.iter().map(|number| number.column.clone()));
        }
        Ok(())
    }
}

/// DO UPDATE runs when all proposed rows have been made.
fn draws_on_conflict(action: &Action) -> bool {
    let Action::Insert(insert) = action else { return false };
    let update = insert.conflict.as_ref().and_then(|conflict| conflict.update.as_ref());
    update.is_some_and(|update| update.set.iter().map(|(_, value)| value).chain(&update.condition).any(may_draw))
}

fn may_draw(value: &Expr) -> bool {
    let mut found = false;
    value.visit(&mut |part| {
        found |= match (builtin_call(part), &part.kind) {
            (Some(("nextval" | "setval", _)), _) => true,
            (None, ExprKind::Call(call)) => call.function.volatility == Volatility::Volatile,
            _ => false,
        };
    });
    found
}

fn is_same_for_all_rows(value: &Expr) -> bool {
    let mut is_same = value.volatility() != Volatility::Volatile;
    value.visit(&mut |part| is_same &= !matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
    is_same
}

fn builtin_call(value: &Expr) -> Option<(&str, &[Expr])> {
    let ExprKind::Call(call) = &value.kind else { return None };
    matches!(call.function, Function::Builtin(_)).then_some((call.function.name, &call.args[..]))
}
