//! `currval` and `lastval` in RETURNING, which runs after all rows have drawn their numbers. Where a column stores the last number
//! that its row drew, these calls read that column.

use super::target::Target;
use crate::Binder;
use proto::{Error, Result};
use tree::{
    Action, Body, Case, Comparison, Distinct, Expr, ExprKind, FromItem, Function, Query, Returning, Rows, Test,
    Volatility,
};
use types::PgType;

impl Binder<'_> {
    pub(super) fn return_drawn_numbers(
        &mut self,
        target: &Target,
        action: &Action,
        returning: Option<&mut Returning>,
    ) -> Result<()> {
        let Some(returning) = returning.filter(|_| !target.table.may_replace_rows) else { return Ok(()) };
        let outputs = returning.query.expressions_mut();
        if outputs.iter().any(|output| may_draw(output, None)) {
            return Ok(());
        }
        for output in outputs {
            output.rewrite::<Error>(&mut |part| {
                if !matches!(builtin_call(part), Some(("currval" | "lastval", _))) {
                    return Ok(!matches!(part.kind, ExprKind::Subquery(_)));
                }
                *part = self.drawn_number(target, action, part)?;
                Ok(false)
            })?;
        }
        Ok(())
    }

    fn drawn_number(&mut self, target: &Target, action: &Action, call: &Expr) -> Result<Expr> {
        let stored =
            |sequence: Option<&Expr>| stored_at(target, action, sequence).map(|at| target.bound.columns[at].read());
        // The call is still made, because it checks the privileges.
        let mut branches = vec![(call.clone().is(Test::Null, false), Expr::null(PgType::Int8))];
        let mut otherwise = call.clone();
        if let Some((_, [asked])) = builtin_call(call) {
            let mut is_repeatable = asked.volatility() != Volatility::Volatile;
            asked.visit(&mut |part| is_repeatable &= !matches!(part.kind, ExprKind::Subquery(_)));
            if !is_repeatable {
                return Ok(otherwise);
            }
            for sequence in sequences(action) {
                let Some(number) = stored(Some(&sequence)) else { continue };
                let left = Box::new(self.cast(asked.clone(), &PgType::Oid)?);
                let right = Box::new(self.cast(sequence, &PgType::Oid)?);
                let is_asked = Expr::condition(ExprKind::Compare { left, op: Comparison::Eq, right });
                branches.push((is_asked, self.cast(number, &PgType::Int8)?));
            }
        } else if let Some(number) = stored(None) {
            otherwise = self.cast(number, &PgType::Int8)?;
        }
        let case = Case { operand: None, branches, otherwise: Some(otherwise) };
        Ok(Expr::new(PgType::Int8, ExprKind::Case(Box::new(case))))
    }
}

/// The constants that the new rows pass to `nextval`.
fn sequences(action: &Action) -> Vec<Expr> {
    let mut all: Vec<Expr> = Vec::new();
    let mut note = |part: &Expr| {
        if let Some(sequence) = drawn_from(part).filter(|sequence| !all.contains(sequence)) {
            all.push(sequence.clone());
        }
    };
    match action {
        Action::Insert(insert) => insert.rows.visit(&mut note),
        Action::Change(change) => change.set.iter().flatten().for_each(|(_, value)| value.visit(&mut note)),
        Action::Merge(_) => {}
    }
    all
}

/// The position of the column that gets each row's last number of `sequence`. Here and below, `None` means any sequence.
fn stored_at(target: &Target, action: &Action, sequence: Option<&Expr>) -> Option<usize> {
    match action {
        Action::Insert(insert) if insert.conflict.iter().all(|conflict| conflict.update.is_none()) => {
            output_at(&insert.rows, sequence)
        }
        Action::Change(change) => {
            let (set, kept) = (change.set.as_ref()?, Expr::null(PgType::Int8));
            let given = target.table.columns.iter().map(|column| set.iter().find(|(id, _)| *id == column.id));
            last_draw(given.map(|given| given.map_or(&kept, |(_, value)| value)), sequence)
        }
        Action::Insert(_) | Action::Merge(_) => None,
    }
}

fn output_at(query: &Query, sequence: Option<&Expr>) -> Option<usize> {
    let select = match &query.body {
        Body::Values(rows) if query.order_by.is_empty() => {
            let at = last_draw(rows.first()?.iter(), sequence)?;
            return rows.iter().all(|row| last_draw(row.iter(), sequence) == Some(at)).then_some(at);
        }
        Body::Select(select) if matches!(select.distinct, Distinct::No) => select,
        _ => return None,
    };
    let values = || select.outputs.iter().map(|output| &output.value);
    if values().any(|value| may_draw(value, sequence)) {
        // Numbers that are sorted have all been drawn before the first row is written.
        let at = last_draw(values(), sequence)?;
        return query.order_by.iter().all(|key| key.expr != select.outputs[at].column.read()).then_some(at);
    }
    let Some(FromItem::Source(source)) = &select.from else { return None };
    let Rows::Query(inner) = &source.rows else { return None };
    let column = source.columns.get(output_at(inner, sequence)?)?;
    let is_streamed = query.order_by.is_empty() && select.grouping.is_none() && select.windows.is_empty();
    values().position(|value| is_streamed && uncast(value).as_column() == Some(column.id))
}

/// The position of the last value that may draw a number, if it is just that number.
fn last_draw<'a>(values: impl Iterator<Item = &'a Expr>, sequence: Option<&Expr>) -> Option<usize> {
    let (at, value) = values.enumerate().filter(|(_, value)| may_draw(value, sequence)).last()?;
    drawn_from(uncast(value)).map(|_| at)
}

fn may_draw(value: &Expr, sequence: Option<&Expr>) -> bool {
    let mut found = false;
    value.visit(&mut |part| {
        found |= match (builtin_call(part), &part.kind) {
            (Some(("nextval" | "setval", [own, ..])), _) => {
                own.as_constant().is_none() || sequence.is_none_or(|sequence| sequence == own)
            }
            (None, ExprKind::Call(call)) => call.function.volatility == Volatility::Volatile,
            _ => false,
        };
    });
    found
}

fn drawn_from(value: &Expr) -> Option<&Expr> {
    let ("nextval", [sequence]) = builtin_call(value)? else { return None };
    sequence.as_constant().map(|_| sequence)
}

/// Without the casts that keep a whole number exact.
fn uncast(value: &Expr) -> &Expr {
    match (&value.kind, &value.ty) {
        (
            ExprKind::Cast(inner, _),
            PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Numeric(None) | PgType::Text,
        ) => uncast(inner),
        _ => value,
    }
}

fn builtin_call(value: &Expr) -> Option<(&str, &[Expr])> {
    let ExprKind::Call(call) = &value.kind else { return None };
    matches!(call.function, Function::Builtin(_)).then_some((call.function.name, &call.args[..]))
}
