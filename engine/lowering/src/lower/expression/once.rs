//! A volatile operand is computed once for each row, however often its operation reads it.
//!
//! A scalar operation becomes a program of one step, which gets the operands as its arguments. `query::operands` does the
//! same for aggregates and windows.

use super::{constants, scalar};
use crate::lower::calls::routines;
use crate::lower::context::Context;
use crate::lower::value::Value;
use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr as logical;
use functions::internal::identity::IDENTITY;
use std::sync::Arc;
use tree::program::{Step, Target};
use tree::signatures::{Kind, Place};
use tree::{Expr, ExprKind, Program, Volatility};
use types::PgType;

/// `None` if the ordinary lowering computes each volatile operand once. That is found by trying it on parameters.
pub(super) fn operation(expr: &Expr, context: &Context) -> Result<Option<Value>> {
    let may_repeat = match &expr.kind {
        // An operator is one call, and long chains of them would make this search quadratic.
        ExprKind::Call(call) => call.function.place == Place::Anywhere && call.function.kind != Kind::Operator,
        ExprKind::Cast(..) | ExprKind::Quantified { .. } => true,
        _ => false,
    };
    if !may_repeat || !expr.children().into_iter().any(is_volatile) {
        return Ok(None);
    }
    let (mut body, mut operands) = (expr.clone(), Vec::new());
    take_operands(&mut body, &mut operands);
    let Ok(trial) = context.expr(&body) else { return Ok(None) };
    let mut is_exact = true;
    for (at, operand) in operands.iter().enumerate().filter(|(_, operand)| is_volatile(operand)) {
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
    let program = Program {
        name: "once".to_owned(),
        signature: None,
        strict: false,
        slots: operands.iter().chain([expr]).map(|it| it.ty.clone()).collect(),
        result: operands.len(),
        steps: vec![Step::Assign { target: Target::slot(operands.len()), value: 0 }, Step::End],
        expressions: vec![body],
        element_depth: 0,
    };
    routines::run(&Arc::new(program), scalar::expressions(&operands, context)?, &expr.ty, context).map(Some)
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
