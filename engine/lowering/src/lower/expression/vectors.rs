//! `int2vector` and `oidvector`. The binder casts one to an array wherever it is used as such. Its subscripts still count from
//! 0 then, whereas those of all other arrays here count from 1.

use crate::lower::value::Value;
use arrow::datatypes::DataType;
use datafusion::logical_expr::lit;
use tree::ExprKind;

pub(crate) fn is_vector(array: &tree::Expr) -> bool {
    match &array.kind {
        ExprKind::Cast(inner, _) => inner.ty.vector_element().is_some() || is_vector(inner),
        _ => false,
    }
}

/// A `bigint` subscript of `array`, counted from 1.
pub(super) fn position(array: &tree::Expr, subscript: Value) -> Value {
    if is_vector(array) { Value::of_type(subscript.expr + lit(1_i64), DataType::Int64) } else { subscript }
}

/// The result of a call. If it is a position in a vector, it becomes a subscript.
pub(super) fn result(call: &tree::Call, value: Value) -> Value {
    let returns_subscript = matches!(call.function.name, "array_lower" | "array_upper" | "array_position");
    match returns_subscript && call.args.first().is_some_and(is_vector) {
        true => Value::of_type(value.expr - lit(1_i32), DataType::Int32),
        false => value,
    }
}
