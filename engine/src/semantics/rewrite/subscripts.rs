//! Subscripts and slices of arrays become calls; `(array_agg(x ORDER BY t))[1]` becomes the first value, which keeps no array.

use super::numbers::small_number;
use super::syntax::function;
use sqlparser::ast::{
    AccessExpr, Expr, Function, FunctionArgumentClause, FunctionArguments, Ident, ObjectName, Subscript, Value,
    ValueWithSpan,
};
use std::mem;

/// Rewrites `root[…]…` if nothing but subscripts follows the root.
pub fn rewrite(expr: &mut Expr) {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else { return };
    if !access_chain.iter().all(|access| matches!(access, AccessExpr::Subscript(_))) {
        return;
    }
    if let ([AccessExpr::Subscript(Subscript::Index { index })], Some(aggregate)) =
        (access_chain.as_slice(), sorted_array_agg(root))
        && small_number(index) == Some(1)
    {
        aggregate.name = ObjectName::from(vec![Ident::new("first_value")]);
        *expr = mem::replace(root, null());
        return;
    }
    let mut value = mem::replace(root.as_mut(), null());
    if access_chain.len() > 1
        && access_chain.iter().any(|access| matches!(access, AccessExpr::Subscript(Subscript::Slice { .. })))
    {
        // Beside a slice, `[n]` is `[1:n]`.
        let bounds = mem::take(access_chain).into_iter().flat_map(|access| match access {
            AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
                [lower_bound.unwrap_or_else(|| number("1")), upper_bound.unwrap_or_else(largest)]
            }
            AccessExpr::Subscript(Subscript::Index { index }) => [number("1"), index],
            AccessExpr::Dot(_) => unreachable!("there are subscripts only"),
        });
        *expr = function("array_block", std::iter::once(value).chain(bounds).collect());
        return;
    }
    let mut indexes = Vec::new();
    for access in mem::take(access_chain) {
        match access {
            AccessExpr::Subscript(Subscript::Index { index }) => indexes.push(index),
            AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
                value = element(value, &mut indexes);
                let (first, last) = (lower_bound.unwrap_or_else(|| number("1")), upper_bound.unwrap_or_else(largest));
                value = function("array_range", vec![value, first, last]);
            }
            AccessExpr::Dot(_) => unreachable!("there are subscripts only"),
        }
    }
    *expr = element(value, &mut indexes);
}

fn element(array: Expr, indexes: &mut Vec<Expr>) -> Expr {
    match indexes.is_empty() {
        true => array,
        false => function("array_subscript", std::iter::once(array).chain(indexes.drain(..)).collect()),
    }
}

fn null() -> Expr {
    Expr::Value(ValueWithSpan::from(Value::Null))
}

fn number(digits: &str) -> Expr {
    Expr::Value(ValueWithSpan::from(Value::Number(digits.to_owned(), false)))
}

fn largest() -> Expr {
    number("9223372036854775807")
}

/// `array_agg(x ORDER BY …)` in any parentheses.
fn sorted_array_agg(expr: &mut Expr) -> Option<&mut Function> {
    match expr {
        Expr::Nested(inner) => sorted_array_agg(inner),
        Expr::Function(call) => {
            let FunctionArguments::List(args) = &call.args else { return None };
            let sorted = args.duplicate_treatment.is_none()
                && matches!(args.clauses.as_slice(), [FunctionArgumentClause::OrderBy(_)]);
            let name = call.name.0.last()?.as_ident()?;
            (sorted && call.over.is_none() && name.value.eq_ignore_ascii_case("array_agg")).then_some(call)
        }
        _ => None,
    }
}
