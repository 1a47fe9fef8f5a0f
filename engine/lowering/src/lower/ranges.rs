//! Lowers the functions and operators of range types, and the ranges that hyperfunctions take as bounds.

use super::Context;
use super::casts::reshape;
use super::comparisons::compared;
use super::scalar::{expressions, joined};
use super::value::Value;
use datafusion::common::Result;
use datafusion::logical_expr::Operator;
use functions::ranges::{CONSTRUCTOR, PREFIX};
use tree::{Comparison, ExprKind, Volatility};
use types::PgType;
use types::range::RangeType;

/// The range type that a call works on, if it is a call of a range function or operator. `ty` is the type of its result.
pub(super) fn type_of(call: &tree::Call, ty: &PgType) -> Option<RangeType> {
    let found = call.args.iter().map(|arg| &arg.ty).chain([ty]).find_map(PgType::as_range);
    found.filter(|_| call.function.implementation.starts_with(PREFIX))
}

pub(super) fn function(call: &tree::Call, mut args: Vec<Value>, range: RangeType) -> Result<Value> {
    let mut written: Vec<&tree::Expr> = call.args.iter().collect();
    if matches!(call.function.name, "<@" | ">>") {
        args.reverse();
        written.reverse();
    }
    // The last argument of this form only tells the type.
    if call.function.name == CONSTRUCTOR {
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
    called(call.function.implementation, args, range)
}

/// Calls one of `functions::ranges`.
pub(super) fn called(name: &str, mut args: Vec<Value>, range: RangeType) -> Result<Value> {
    args.extend([Value::literal(range.code()), Value::null(range.subtype())?]);
    Value::call(name, args)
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
        Ok(compared(column.untagged(), op, called(end, vec![outer.clone()], range)?.expr))
    };
    Ok(joined(vec![side(Comparison::GtEq, "range_least")?, side(Comparison::LtEq, "range_greatest")?], Operator::And))
}

/// If the last argument is a range, puts its inclusive start and its exclusive end in its place. A missing bound is NULL.
pub(super) fn with_bounds_apart(written: &[tree::Expr], mut args: Vec<Value>, context: &Context) -> Result<Vec<Value>> {
    let Some((last, range)) = written.last().and_then(|last| Some((last, last.ty.as_range()?))) else {
        return Ok(args);
    };
    let bounds = args.split_off(args.len() - 1);
    match &last.kind {
        // This saves making and parsing a range for each row.
        ExprKind::Call(call) if call.function.implementation == CONSTRUCTOR && call.args.len() == 2 => {
            args.extend(expressions(&call.args, context)?);
        }
        _ => args.extend([called("range_start", bounds.clone(), range)?, called("range_end", bounds, range)?]),
    }
    Ok(args)
}
