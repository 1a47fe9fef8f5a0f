//! A volatile operand is computed once for each row, however often its operation reads it. So is an operand of deeply nested
//! conditional functions, whose copies would double with each level.
//!
//! A scalar operation becomes a program of one step, which gets the operands as its arguments. `query::operands` does the
//! same for aggregates and windows.

use super::{constants, scalar};
use crate::lower::calls::routines;
use crate::lower::context::Context;
use crate::lower::value::Value;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr as logical;
use functions::internal::identity::IDENTITY;
use semantics::plans::TreeWalk;
use std::sync::Arc;
use tree::program::{Step, Target};
use tree::signatures::{Kind, Place};
use tree::{Case, Comparison, Expr, ExprKind, Program, Volatility};
use types::PgType;

/// Conditional functions within each other may copy their operands up to this depth, so that the optimizer sees through them.
const COPIED_DEPTH_MAX: usize = 4;

/// `None` if the ordinary lowering computes each such operand once. That is found by trying it on parameters.
pub(super) fn operation(expr: &Expr, context: &Context) -> Result<Option<Value>> {
    let may_repeat = match &expr.kind {
        ExprKind::Call(call) if call.function.implementation == "three_way_compare" => {
            return as_program(three_way(&call.args), &call.args, context).map(Some);
        }
        // An operator is one call, and long chains of them would make this search quadratic.
        ExprKind::Call(call) => call.function.place == Place::Anywhere && call.function.kind != Kind::Operator,
        ExprKind::Cast(..) | ExprKind::Quantified { .. } => true,
        _ => false,
    };
    // What a continuous aggregate stores depends on how its query is lowered.
    let is_deep =
        is_eager_conditional(expr) && conditionals_depth(expr) > COPIED_DEPTH_MAX && !context.defines_aggregate();
    let is_costly = |operand: &Expr| is_deep || is_volatile(operand);
    if !may_repeat || !expr.children().into_iter().any(is_costly) {
        return Ok(None);
    }
    let (mut body, mut operands) = (expr.clone(), Vec::new());
    take_operands(&mut body, &mut operands);
    let Ok(trial) = context.expr(&body) else { return Ok(None) };
    // The optimizer copies the operands of `coalesce` later.
    let mut is_exact = !(is_deep && function_of(expr) == Some("coalesce"));
    for (at, operand) in operands.iter().enumerate().filter(|(_, operand)| is_costly(operand)) {
        let (parameter, mut count) = (constants::parameter(at, &operand.ty).untagged(), 0);
        trial.apply(|part| {
            count += usize::from(*part == parameter);
            Ok(TreeNodeRecursion::Continue)
        })?;
        is_exact &= count == 1;
    }
    if is_exact {
        return Ok(None);
    }
    as_program(body, &operands, context).map(Some)
}

/// `body` reads the operands as parameters.
fn as_program(body: Expr, operands: &[Expr], context: &Context) -> Result<Value> {
    let ty = body.ty.clone();
    let program = Program {
        name: "once".to_owned(),
        signature: None,
        strict: false,
        slots: operands.iter().chain([&body]).map(|it| it.ty.clone()).collect(),
        result: operands.len(),
        steps: vec![Step::Assign { target: Target::slot(operands.len()), value: 0 }, Step::End],
        expressions: vec![body],
        element_depth: 0,
    };
    routines::run(&Arc::new(program), scalar::expressions(operands, context)?, &ty, context)
}

/// The body of `three_way_compare`.
fn three_way(operands: &[Expr]) -> Expr {
    let operand = |at: usize| Box::new(Expr::new(operands[at].ty.clone(), ExprKind::Parameter(at)));
    let branches = [(Comparison::Lt, -1), (Comparison::Eq, 0), (Comparison::Gt, 1)].map(|(op, sign)| {
        (
            Expr::condition(ExprKind::Compare { left: operand(0), op, right: operand(1) }),
            Expr::integer(PgType::Int4, sign),
        )
    });
    Expr::new(
        PgType::Int4,
        ExprKind::Case(Box::new(Case { operand: None, branches: branches.into(), otherwise: None })),
    )
}

fn function_of(expr: &Expr) -> Option<&str> {
    if let ExprKind::Call(call) = &expr.kind { Some(call.function.implementation) } else { None }
}

/// Whether it returns one of its operands, and all of them may be computed first.
fn is_eager_conditional(expr: &Expr) -> bool {
    match function_of(expr) {
        Some("coalesce") => expr.children().into_iter().skip(1).all(|operand| {
            matches!(operand.kind, ExprKind::Column(_) | ExprKind::Constant(_) | ExprKind::Parameter(_))
        }),
        name => matches!(name, Some("nullif" | "greatest" | "least")),
    }
}

fn conditionals_depth(expr: &Expr) -> usize {
    usize::from(is_eager_conditional(expr)) + expr.children().into_iter().map(conditionals_depth).max().unwrap_or(0)
}

/// Constants and `ARRAY[…]` stay, because some operations need to see them.
fn take_operands(operation: &mut Expr, operands: &mut Vec<Expr>) {
    for operand in operation.children_mut() {
        match (&operand.kind, &operand.ty) {
            (ExprKind::Constant(_), _) => {}
            (ExprKind::Array(_) | ExprKind::Cast(..), PgType::Array(_)) => take_operands(operand, operands),
            _ => {
                let parameter = Expr::new(operand.ty.clone(), ExprKind::Parameter(operands.len()));
                operands.push(std::mem::replace(operand, parameter));
            }
        }
    }
}

/// The operands of an AND. DataFusion would merge comparisons of equal volatile calls with constants, such as `f() >= 1 AND f() <= 1`.
pub(super) fn kept_apart(mut conditions: Vec<Value>) -> Vec<Value> {
    let compares = |condition: &&mut Value| {
        let logical::Expr::BinaryExpr(both) = &condition.expr else { return false };
        (both.left.as_literal().is_some() || both.right.as_literal().is_some()) && condition.expr.is_volatile()
    };
    for condition in conditions.iter_mut().filter(compares).skip(1) {
        condition.expr = functions::call(IDENTITY, vec![condition.expr.clone()]);
    }
    conditions
}

pub(crate) fn is_volatile(expr: &Expr) -> bool {
    expr.volatility() == Volatility::Volatile
}
