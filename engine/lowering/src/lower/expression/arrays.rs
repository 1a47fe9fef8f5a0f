//! Lowers what SQL does with arrays without naming a function: subscripts, slices, ANY and ALL.

use super::comparisons::{self, operands};
use super::scalar::{called, expression};
use super::vectors;
use crate::lower::calls::registered::registered;
use crate::lower::casts::cast::reshape;
use crate::lower::conditions::{compared, is_ordering, joined};
use crate::lower::context::Context;
use crate::lower::value::Value;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::Operator;
use functions::arrays::access::FLATTEN;
use functions::arrays::quantified::{ALL, ANY};
use functions::internal::in_set::LIST_ITEMS_MAX;
use functions::keys::comparison::{Key, has_equality_key};
use functions::keys::nested_keys::{ELEMENT_KEYS, NESTED_KEY};
use functions::lists::innermost;
use functions::raise;
use functions::types::described;
use proto::Error;
use std::borrow::Cow;
use tree::{ArrayTest, Comparison, Constant, ExprKind};
use types::{PgType, split_array};

/// The operators that [`ANY`] and [`ALL`] know for texts, beside the comparisons.
const PATTERN_OPERATORS: [&str; 4] = ["~~", "!~~", "~~*", "!~~*"];

pub(super) fn element(array: &tree::Expr, subscripts: &[tree::Expr], ty: &PgType, context: &Context) -> Result<Value> {
    let mut args = vec![expression(array, context)?];
    for position in subscripts {
        args.push(subscript(array, position, context)?);
    }
    Value::call(if matches!(ty, PgType::Array(_)) { "inner_array" } else { "array_subscript" }, args)
}

pub(super) fn slice(
    array: &tree::Expr,
    bounds: &[(Option<tree::Expr>, Option<tree::Expr>)],
    context: &Context,
) -> Result<Value> {
    let bound = |bound: &Option<tree::Expr>, default: i64| match bound {
        Some(bound) => subscript(array, bound, context),
        None => Ok(Value::literal(default)),
    };
    let mut args = vec![expression(array, context)?];
    for (lower, upper) in bounds {
        args.extend([bound(lower, 1)?, bound(upper, i64::MAX)?]);
    }
    Value::call(if bounds.len() == 1 { "array_range" } else { "array_block" }, args)
}

fn subscript(array: &tree::Expr, position: &tree::Expr, context: &Context) -> Result<Value> {
    Ok(vectors::position(array, reshape(expression(position, context)?, &DataType::Int64)?))
}

/// `value op ANY (array)` or `value op ALL (array)`.
pub(super) fn quantified(
    value: &tree::Expr,
    op: &ArrayTest,
    all: bool,
    array: &tree::Expr,
    context: &Context,
) -> Result<Value> {
    let symbol = match op {
        ArrayTest::Compare(op) => Ok(op.symbol()),
        ArrayTest::Operator(op)
            if value.ty == PgType::Citext
                && let Some(caseless) = PATTERN_OPERATORS.iter().find(|own| own.strip_suffix('*') == Some(op.name)) =>
        {
            Ok(*caseless)
        }
        ArrayTest::Operator(op) if PATTERN_OPERATORS.contains(&op.name) && value.ty != PgType::Bytea => Ok(op.name),
        ArrayTest::Operator(op) if op.implementation == "jsonb_contains" => Ok(op.name),
        ArrayTest::Operator(op) => Err(op.name),
    };
    if let Some(elements) = written_elements(array) {
        if let (ArrayTest::Compare(Comparison::Eq), false) | (ArrayTest::Compare(Comparison::NotEq), true) = (op, all) {
            return comparisons::in_list(value, &elements, all, context);
        }
        if symbol.is_err() || elements.len() <= LIST_ITEMS_MAX {
            return with_each(value, op, all, &elements, context);
        }
    }
    if matches!(op, ArrayTest::Operator(op) if op.implementation == "similarity_op") {
        let texts = Value::call(FLATTEN, vec![expression(array, context)?])?;
        let args = vec![expression(value, context)?, texts];
        return registered(if all { "similar_to_all" } else { "similar_to_any" }, args, &PgType::Bool, context);
    }
    let symbol = symbol.map_err(|op| {
        raise(
            Error::unsupported(format_args!("{op} before ANY or ALL"))
                .hint("Write EXISTS (SELECT FROM unnest(array) AS element WHERE …), or NOT EXISTS for ALL."),
        )
    })?;
    let ty = &value.ty;
    let (mut value, mut array) = (expression(value, context)?, expression(array, context)?);
    if innermost(array.data_type()).1 > 1 {
        array = Value::call(FLATTEN, vec![array])?;
    }
    match (op, ty) {
        (ArrayTest::Compare(op), _) if needs_keys(ty, is_ordering(*op)) => {
            value = Value::call(NESTED_KEY, vec![value, Value::literal(described(ty))])?;
            array = Value::call(ELEMENT_KEYS, vec![array, Value::literal(described(ty))])?;
        }
        // A pattern sees the blanks of a `character(n)`, which are not stored.
        (ArrayTest::Operator(_), _) => value = value.with_blanks_of(ty, &PgType::Bpchar(None)),
        (_, PgType::Bpchar(_)) => array = array.typed(&PgType::Array(Box::new(ty.clone()))),
        _ => {}
    }
    let arrow = value.data_type().clone();
    let args = vec![Value::of_type(value.untagged(), arrow), array, Value::literal(symbol)];
    Value::call(if all { ALL } else { ANY }, args)
}

/// [`ANY`] and [`ALL`] treat -0 as 0 themselves, and a scan can use a list only if its column is bare.
fn needs_keys(ty: &PgType, ordered: bool) -> bool {
    !matches!(ty, PgType::Float4 | PgType::Float8 | PgType::Bpchar(Some(_)))
        && (has_equality_key(ty) || (ordered && Key::of(ty).is_some()))
}

/// One test for each element, joined by AND or OR.
fn with_each(
    value: &tree::Expr,
    op: &ArrayTest,
    all: bool,
    elements: &[tree::Expr],
    context: &Context,
) -> Result<Value> {
    let tests = match op {
        ArrayTest::Compare(op) => {
            let (value, elements) = operands(value, elements, is_ordering(*op), context)?;
            elements.into_iter().map(|element| compared(value.clone(), *op, element)).collect()
        }
        ArrayTest::Operator(function) => {
            let left = expression(value, context)?;
            let test = |element: &tree::Expr| {
                let call = tree::Call {
                    function: (*function).into(),
                    args: vec![value.clone(), element.clone()],
                    variadic: false,
                };
                called(&call, vec![left.clone(), expression(element, context)?], &PgType::Bool, context)
            };
            elements.iter().map(test).collect::<Result<_>>()?
        }
    };
    Ok(joined(tests, if all { Operator::And } else { Operator::Or }))
}

/// The elements of an array of one dimension that the statement spells out.
fn written_elements(array: &tree::Expr) -> Option<Cow<'_, [tree::Expr]>> {
    let (ty, 1) = array.ty.innermost() else { return None };
    Some(match &array.kind {
        ExprKind::Array(elements) => Cow::Borrowed(elements),
        ExprKind::Constant(Constant::Text(text)) => {
            let constant = |text: Option<String>| match text {
                Some(text) => tree::Expr::constant(ty.clone(), text),
                None => tree::Expr::null(ty.clone()),
            };
            split_array(text, ty).ok()?.into_iter().map(constant).collect()
        }
        ExprKind::Cast(inner, coercion) => {
            let cast = |element: &tree::Expr| {
                tree::Expr::new(ty.clone(), ExprKind::Cast(Box::new(element.clone()), *coercion))
            };
            written_elements(inner)?.iter().map(cast).collect()
        }
        _ => return None,
    })
}
