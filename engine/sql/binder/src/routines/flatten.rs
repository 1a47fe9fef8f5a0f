//! Turns a program with sub-queries into one expression, since no node can run a query from within a program. Each variable is
//! replaced by the value that it was last given, and what follows a branch is copied into each of its arms.

use super::seal::{after, may_fail};
use super::substitute::{Facts, Ids};
use tree::program::{Step, Target, assigned};
use tree::{Body, Case, Expr, ExprKind, Program};
use types::PgType;

/// Of steps and of the parts of all values together. It also ends the attempt on a loop.
const WORK_MAX: usize = 2000;
/// Branches within each other.
const DEPTH_MAX: usize = 40;

/// What becomes of a value that is assigned, but that the result does not need.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Unused {
    Dropped,
    /// It is computed in its turn if it may fail, since that may be how the program refuses its caller.
    Computed,
}

/// The result of the program, over its first `arguments_count` slots. `None` if it loops, may raise an error of its own, or
/// calls something that must be computed exactly once.
pub(super) fn flattened(program: &Program, arguments_count: usize, unused: Unused, ids: &mut Ids) -> Option<Expr> {
    if program.expressions.iter().map(Facts::of).any(|facts| facts.is_volatile) {
        return None;
    }
    let values = program.slots.iter().enumerate().map(|(slot, ty)| match slot < arguments_count {
        true => Expr::new(ty.clone(), ExprKind::Parameter(slot)),
        false => Expr::null(ty.clone()),
    });
    Flattening { program, unused, ids, work: 0 }.result(0, values.collect(), 0)
}

struct Flattening<'a> {
    program: &'a Program,
    unused: Unused,
    ids: &'a mut Ids,
    work: usize,
}

impl Flattening<'_> {
    /// What it returns when it goes on at the step `at`, with these values in its slots.
    fn result(&mut self, mut at: usize, mut values: Vec<Expr>, depth: usize) -> Option<Expr> {
        loop {
            self.spend(1)?;
            at = match &self.program.steps[at] {
                Step::Assign { target: Target { slot, field: None, if_null: None }, value } => {
                    values[*slot] = self.value(*value, &values)?;
                    if self.unused == Unused::Computed && may_fail(&self.program.expressions[*value]) {
                        return self.result_after(*slot, at + 1, values, depth);
                    }
                    at + 1
                }
                Step::Jump(to) => *to,
                Step::JumpUnless { condition, to } if depth < DEPTH_MAX => {
                    let condition = self.value(*condition, &values)?;
                    let then = self.result(at + 1, values.clone(), depth + 1)?;
                    let (ty, otherwise) = (then.ty.clone(), Some(self.result(*to, values, depth + 1)?));
                    let case = Case { operand: None, branches: vec![(condition, then)], otherwise };
                    return Some(Expr::new(ty, ExprKind::Case(Box::new(case))));
                }
                Step::End => return self.copy(&values[self.program.result]),
                _ => return None,
            };
        }
    }

    /// As `result`, but computes the value of the slot first.
    fn result_after(&mut self, slot: usize, at: usize, values: Vec<Expr>, depth: usize) -> Option<Expr> {
        if depth >= DEPTH_MAX {
            return None;
        }
        let value = self.copy(&values[slot])?;
        let result = self.result(at, values, depth + 1)?;
        let parts = match &value.kind {
            ExprKind::Row { fields, presence: None } => fields.clone(),
            _ => vec![value],
        };
        if parts == std::slice::from_ref(&result) { Some(result) } else { after(parts, result) }
    }

    fn value(&mut self, expression: usize, values: &[Expr]) -> Option<Expr> {
        let mut value = self.copy(&self.program.expressions[expression])?;
        let filled = value.rewrite(&mut |part| {
            // A row that is made of its fields is never NULL.
            if let ExprKind::Row { presence, .. } = &mut part.kind {
                presence.take_if(|row| read(row, values).is_some_and(is_made));
            }
            let Some(known) = read(part, values) else { return Ok(true) };
            // Only the session can say that a record is not assigned yet.
            if known.ty == PgType::Record && part.ty != PgType::Record {
                return Err(());
            }
            *part = assigned(self.copy(known).ok_or(())?, &part.ty);
            Ok::<_, ()>(false)
        });
        filled.ok().map(|()| value)
    }

    /// The sub-queries of each copy get ids of their own.
    fn copy(&mut self, value: &Expr) -> Option<Expr> {
        // The fields of a row may be copies of one query.
        if let ExprKind::Row { fields, presence: None } = &value.kind {
            let fields = fields.iter().map(|field| self.copy(field)).collect::<Option<_>>()?;
            return Some(Expr::new(value.ty.clone(), ExprKind::Row { fields, presence: None }));
        }
        self.spend(Facts::of(value).parts_count)?;
        let around = self.ids.select(vec![value.clone()], None, None);
        let Body::Select(mut select) = self.ids.renumbered(&around).body else { return None };
        select.outputs.pop().map(|output| output.value)
    }

    fn spend(&mut self, work: usize) -> Option<()> {
        self.work += work;
        (self.work <= WORK_MAX).then_some(())
    }
}

fn is_made(row: &Expr) -> bool {
    matches!(row.kind, ExprKind::Row { presence: None, .. })
}

/// The value of a slot, or of a field of the row in a slot, if the expression only reads that.
fn read<'a>(expr: &Expr, values: &'a [Expr]) -> Option<&'a Expr> {
    match &expr.kind {
        ExprKind::Parameter(slot) => values.get(*slot),
        ExprKind::Field(row, position) => match &read(row, values)?.kind {
            ExprKind::Row { fields, presence: None } => fields.get(*position),
            _ => None,
        },
        _ => None,
    }
}
