//! `x op ANY (array)` and `x op ALL (array)`: over the elements of an array that is written out, else a call.

use super::syntax::{function, take, text};
use crate::functions::quantified::{ALL, ANY};
use proto::Error;
use sqlparser::ast::{BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value, ValueWithSpan};
use types::split_array;

/// `x LIKE ANY (array)` and `x LIKE ALL (array)` as the operators they stand for. The parser takes ALL for a function.
pub fn like(expr: &mut Expr) {
    let (value, pattern, any, op) = match expr {
        Expr::Like { negated, any, expr, pattern, escape_char: None } => {
            (expr, pattern, *any, if *negated { BinaryOperator::PGNotLikeMatch } else { BinaryOperator::PGLikeMatch })
        }
        Expr::ILike { negated, any, expr, pattern, escape_char: None } => {
            (expr, pattern, *any, if *negated { BinaryOperator::PGNotILikeMatch } else { BinaryOperator::PGILikeMatch })
        }
        _ => return,
    };
    let array = match pattern.as_mut() {
        Expr::Nested(array) if any => array.as_mut(),
        array if any => array,
        Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("all") => match &mut call.args {
            FunctionArguments::List(list) => match list.args.as_mut_slice() {
                [FunctionArg::Unnamed(FunctionArgExpr::Expr(array))] => array,
                _ => return,
            },
            _ => return,
        },
        _ => return,
    };
    let (left, right) = (Box::new(take(value)), Box::new(take(array)));
    *expr = match any {
        true => Expr::AnyOp { left, compare_op: op, right, is_some: false },
        false => Expr::AllOp { left, compare_op: op, right },
    };
}

/// `x = ANY ('{1,2}')` and `x = ANY (ARRAY[1, 2])` compare `x` with each element; untyped ones take its type.
pub fn rewrite(expr: &mut Expr) -> Result<(), Error> {
    let (left, op, right, any) = match expr {
        Expr::AnyOp { left, compare_op, right, .. } => (left, compare_op, right, true),
        Expr::AllOp { left, compare_op, right } => (left, compare_op, right, false),
        _ => return Ok(()),
    };
    let list: Vec<Expr> = match right.as_mut() {
        Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(literal), .. }) => {
            let null = || Expr::Value(ValueWithSpan::from(Value::Null));
            split_array(literal)?.into_iter().map(|value| value.map_or_else(null, text)).collect()
        }
        // An IN list would round fractions to the type of a `real` operand; the elements of an array keep their own.
        Expr::Array(array) if !array.elem.is_empty() && !array.elem.iter().any(is_fraction) => {
            std::mem::take(&mut array.elem)
        }
        Expr::Subquery(_) => return Ok(()),
        _ => {
            let name = if any { ANY } else { ALL };
            *expr = function(name, vec![take(left), take(right), text(op.to_string())]);
            return Ok(());
        }
    };
    let left = Box::new(take(left));
    *expr = match (&*op, any) {
        _ if list.is_empty() => Expr::Value(ValueWithSpan::from(Value::Boolean(!any))),
        (BinaryOperator::Eq, true) => Expr::InList { expr: left, list, negated: false },
        (BinaryOperator::NotEq, false) => Expr::InList { expr: left, list, negated: true },
        (op, any) => {
            let joined_by = if any { BinaryOperator::Or } else { BinaryOperator::And };
            each(&left, op, list, &joined_by)
        }
    };
    Ok(())
}

fn is_fraction(expr: &Expr) -> bool {
    match expr {
        Expr::UnaryOp { expr, .. } => is_fraction(expr),
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => digits.contains('.'),
        _ => false,
    }
}

/// `(x < a OR x < b) OR (x < c OR x < d)`: as deep as the logarithm of the list's length.
fn each(left: &Expr, op: &BinaryOperator, mut list: Vec<Expr>, joined_by: &BinaryOperator) -> Expr {
    let binary = |left, op: &BinaryOperator, right| {
        let (left, right) = (Box::new(left), Box::new(right));
        Expr::Nested(Box::new(Expr::BinaryOp { left, op: op.clone(), right }))
    };
    if list.len() == 1 {
        return binary(left.clone(), op, list.remove(0));
    }
    let second = list.split_off(list.len() / 2);
    binary(each(left, op, list, joined_by), joined_by, each(left, op, second, joined_by))
}
