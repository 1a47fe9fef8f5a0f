//! Lowers the functions and operators of range types.

use crate::lower::casts::cast::{range_call, reshape};
use crate::lower::conditions::{compared, joined};
use crate::lower::value::Value;
use datafusion::common::Result;
use datafusion::logical_expr::Operator;
use functions::ranges::{CONSTRUCTOR, is_of_ranges};
use tree::{Comparison, ExprKind, Volatility};
use types::PgType;
use types::range::RangeType;

/// The range type that a call works on, if it is a call of a range function or operator. `ty` is the type of its result.
pub(crate) fn type_of(call: &tree::Call, ty: &PgType) -> Option<RangeType> {
    let found = call.args.iter().map(|arg| &arg.ty).chain([ty]).find_map(PgType::ranges);
    found.filter(|_| is_of_ranges(call.function.implementation))
}

pub(crate) fn function(call: &tree::Call, mut args: Vec<Value>, range: RangeType) -> Result<Value> {
    let mut written: Vec<&tree::Expr> = call.args.iter().collect();
    if call.function.is_swapped {
        args.reverse();
        written.reverse();
    }
    // The last argument of these forms only tells the type.
    if matches!(call.function.name, CONSTRUCTOR | "multirange_of") {
        args.pop();
        written.pop();
    }
    match (call.function.implementation, written.as_slice()) {
        (CONSTRUCTOR, [_, _]) => args.push(Value::literal("[)")),
        ("range_contains_elem", [outer, element])
            if range.is_countable() && element.as_column().is_some() && is_constant(outer) =>
        {
            return between(&args[1], &args[0], range);
        }
        _ => {}
    }
    range_call(call.function.implementation, args, range)
}

/// Whether it has one value throughout a run of the plan.
fn is_constant(expr: &tree::Expr) -> bool {
    let mut varies = expr.volatility() == Volatility::Volatile;
    expr.visit(&mut |part| varies |= matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
    !varies
}

/// `column <@ outer` as two comparisons, which exclude chunks and segments.
fn between(column: &Value, outer: &Value, range: RangeType) -> Result<Value> {
    let side = |op: Comparison, end: &str| -> Result<Value> {
        let column = reshape(column.clone(), &range.subtype().arrow())?;
        Ok(compared(column.untagged(), op, range_call(end, vec![outer.clone()], range)?.expr))
    };
    Ok(joined(vec![side(Comparison::GtEq, "range_least")?, side(Comparison::LtEq, "range_greatest")?], Operator::And))
}
