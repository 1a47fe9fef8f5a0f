//! Makes conditions of lowered values: AND, OR and comparisons.

use super::value::Value;
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use functions::call;
use functions::internal::identity::IDENTITY;
use tree::Comparison;

/// Up to this many operands of AND or OR form a chain. More form a balanced tree, because DataFusion recurses into each.
const CHAIN_OPERANDS_MAX: usize = 32;

/// The conditions joined by AND or OR, in their order.
pub(super) fn joined(mut conditions: Vec<Value>, op: Operator) -> Value {
    if conditions.len() > CHAIN_OPERANDS_MAX {
        let second = conditions.split_off(conditions.len() / 2);
        return Value::condition(binary_expr(joined(conditions, op).expr, op, joined(second, op).expr));
    }
    let chain = conditions.into_iter().map(|value| value.expr).reduce(|left, right| binary_expr(left, op, right));
    Value::condition(chain.unwrap_or_else(|| lit(op == Operator::And)))
}

/// Compares two results of `common_type::comparable`.
pub(super) fn compared(left: Expr, op: Comparison, right: Expr) -> Value {
    // DataFusion takes equal expressions for interchangeable, and would put a column into itself again and again.
    let is_circular = op == Comparison::Eq && (is_computed_from(&left, &right) || is_computed_from(&right, &left));
    let comparison = binary_expr(left, operator(op), right);
    Value::condition(if is_circular { call(IDENTITY, vec![comparison]) } else { comparison })
}

fn is_computed_from(whole: &Expr, part: &Expr) -> bool {
    matches!(part, Expr::Column(column) if part != whole && whole.column_refs().contains(column))
}

pub(super) fn is_ordering(op: Comparison) -> bool {
    matches!(op, Comparison::Lt | Comparison::LtEq | Comparison::Gt | Comparison::GtEq)
}

pub(super) fn operator(op: Comparison) -> Operator {
    match op {
        Comparison::Eq => Operator::Eq,
        Comparison::NotEq => Operator::NotEq,
        Comparison::Lt => Operator::Lt,
        Comparison::LtEq => Operator::LtEq,
        Comparison::Gt => Operator::Gt,
        Comparison::GtEq => Operator::GtEq,
        Comparison::Distinct => Operator::IsDistinctFrom,
        Comparison::NotDistinct => Operator::IsNotDistinctFrom,
    }
}
