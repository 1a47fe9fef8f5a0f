//! `column = ANY (array)` is how drivers pass a list of series. In a generic plan it is an `IN` list with a parameter for each element,
//! so that other arrays of about the same length share the plan.

use arrow::array::Array;
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable};
use functions::{ScalarKind, logical_call};

/// A list repeats its last element up to the next of these lengths. They are few, because each needs its own plan.
const LENGTHS: [usize; 3] = [4, 16, 64];

/// The column, its type and the array of such a condition. The column has integers or texts.
pub(super) fn operands<'a>(condition: &'a Expr, schema: &DFSchema) -> Option<(&'a Expr, DataType, &'a Expr)> {
    let (ScalarKind::CompareAny, [value, array, operator]) = logical_call(condition)? else { return None };
    (operator.as_literal()?.try_as_str()?? == "=").then_some(())?;
    let column = match value {
        Expr::Cast(widened) if *widened.field.data_type() == DataType::Int64 => &*widened.expr,
        bare => bare,
    };
    let ty = column.try_as_col().and_then(|_| column.get_type(schema).ok())?;
    (ty.is_signed_integer() || (ty == DataType::Utf8 && column == value)).then_some((column, ty, array))
}

/// The items of the list. `None` for an array that is empty or long, or has an element that is no value of `ty`.
pub(super) fn items(array: &ScalarValue, ty: &DataType) -> Option<Vec<ScalarValue>> {
    let ScalarValue::List(list) = array else { return None };
    let elements = list.is_valid(0).then(|| list.value(0)).filter(|elements| elements.null_count() == 0)?;
    let own = elements.data_type();
    (own == ty || (own.is_signed_integer() && ty.is_signed_integer())).then_some(())?;
    let length = LENGTHS.into_iter().find(|length| *length >= elements.len())?;
    let item =
        |at| ScalarValue::try_from_array(&elements, at).and_then(|it| if own == ty { Ok(it) } else { it.cast_to(ty) });
    let mut items = (0..elements.len()).map(|at| item(at).ok()).collect::<Option<Vec<_>>>()?;
    items.resize(length, items.last()?.clone());
    Some(items)
}
