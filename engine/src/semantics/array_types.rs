//! Arrays of types that are text in Arrow: `ARRAY[…]` and `array_agg` keep what their elements are. Literals
//! that are arrays, and `||`.

use super::comparison::{own_text, read_as};
use super::operands::{Pair, Planned, is_unknown, operand_type};
use super::untyped::unified;
use crate::PgType;
use crate::functions::arrays::{ARRAY_SUBSCRIPT, innermost};
use crate::functions::call;
use crate::functions::scalar::raise;
use crate::functions::types::{Class, class, is_exact};
use arrow::datatypes::DataType;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Alias, Cast};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, lit};
use proto::Error;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::PG_TYPE;

/// `ARRAY[…]`: untyped elements take the type of the others.
pub fn literal(elements: Vec<Expr>, schema: &DFSchema) -> Expr {
    let element = elements.iter().find_map(|element| own_text(element, schema));
    let types: Vec<DataType> = elements.iter().filter_map(|element| operand_type(element, schema).ok()).collect();
    if types.len() == elements.len() && types.iter().any(|ty| class(ty) == Class::List) {
        let common = common_number(&types);
        let rows = elements.into_iter().zip(&types).map(|(row, ty)| with_elements(row, ty, common.as_ref()));
        return call("even_array", vec![call("make_array", unified(rows.collect(), schema))]);
    }
    let array = call("make_array", unified(elements, schema));
    match element {
        None => array,
        Some(element) => {
            let field = PgType::Array(Box::new(element)).field("", true);
            Expr::Cast(Cast::new_from_field(Box::new(array), Arc::new(field)))
        }
    }
}

/// `||` with an array on at least one side: two arrays of as many dimensions, or one and what is an element of it.
pub(super) fn concat(mut pair: Pair, schema: &DFSchema) -> Result<Planned> {
    // Beside an array, an untyped literal is one.
    let array = |expr: &Expr| expr.to_field(schema).ok().and_then(|(_, field)| PgType::from_field(&field));
    if is_unknown(&pair.left)
        && let Some(ty) = array(&pair.right)
    {
        (pair.left, pair.left_type) = (read_as(pair.left, &ty), pair.right_type.clone());
    } else if is_unknown(&pair.right)
        && let Some(ty) = array(&pair.left)
    {
        (pair.right, pair.right_type) = (read_as(pair.right, &ty), pair.left_type.clone());
    }
    let ((left, left_dimensions), (right, right_dimensions)) =
        (innermost(&pair.left_type), innermost(&pair.right_type));
    let is_text = |ty: &DataType| class(ty) == Class::Text;
    if is_text(left) != is_text(right) && ![left, right].iter().any(|ty| ty.is_null()) {
        return Err(pair.error("||"));
    }
    let common = common_number(&[left.clone(), right.clone()]);
    let left = with_elements(pair.left, &pair.left_type, common.as_ref());
    let right = with_elements(pair.right, &pair.right_type, common.as_ref());
    let name = match (left_dimensions, right_dimensions) {
        (left, right) if left == right => "array_concat",
        (left, right) if left == right + 1 => "array_append",
        (left, right) if left + 1 == right => "array_prepend",
        _ => {
            let error = Error::new(ARRAY_SUBSCRIPT, "cannot concatenate incompatible arrays");
            let detail = "Arrays with differing dimensions are not compatible for concatenation.";
            return Err(raise(error.detail(detail)));
        }
    };
    let joined = call(name, vec![left, right]);
    Ok(Planned::Expr(if left_dimensions.max(right_dimensions) > 1 { call("even_array", vec![joined]) } else { joined }))
}

/// Brings an array, which is the first argument, and the values after it to one element type.
pub(super) fn with_common_element(args: &mut [Expr], schema: &DFSchema) {
    let Some((array, values)) = args.split_first_mut() else { return };
    let array_type = array.to_field(schema).ok().and_then(|(_, field)| PgType::from_field(&field));
    let Some(PgType::Array(element)) = array_type else { return };
    let element = element.without_modifiers();
    let is_float = matches!(element, PgType::Float4 | PgType::Float8);
    for value in values {
        let is_exact_number = value.get_type(schema).is_ok_and(|ty| is_exact(&ty));
        if (is_unknown(value) && element != PgType::Text) || (is_float && is_exact_number) {
            *value = read_as(std::mem::take(value), &element);
        }
    }
    let Ok(types) = args.iter().map(|arg| operand_type(arg, schema)).collect::<Result<Vec<_>>>() else { return };
    let common = common_number(&types);
    for (arg, ty) in args.iter_mut().zip(&types) {
        *arg = with_elements(std::mem::take(arg), ty, common.as_ref());
    }
}

/// The type that numbers of different types meet in as elements of one array; exact ones keep their places.
fn common_number(types: &[DataType]) -> Option<PgType> {
    let types: Vec<_> = types.iter().map(|ty| innermost(ty).0).filter(|ty| !ty.is_null()).collect();
    let has = |wanted| types.iter().any(|ty| class(ty) == wanted);
    let number = |ty: &&DataType| matches!(class(ty), Class::Integer | Class::Numeric | Class::Float);
    match types.windows(2).all(|two| two[0] == two[1]) || !types.iter().all(number) {
        true => None,
        false if has(Class::Float) => Some(PgType::Float8),
        false if has(Class::Numeric) => Some(PgType::Numeric(None)),
        false if types.contains(&&DataType::Int64) => Some(PgType::Int8),
        false => Some(PgType::Int4),
    }
}

/// An array with elements of another type, or an element of that type.
fn with_elements(expr: Expr, ty: &DataType, element: Option<&PgType>) -> Expr {
    match element {
        Some(element) if class(ty) == Class::List => call("cast_array", vec![expr, lit(element.spelled())]),
        Some(element) if !ty.is_null() => read_as(expr, element),
        _ => expr,
    }
}

/// Untyped literals that a function takes for arrays or times are read as such: DataFusion would make an array of the one text,
/// and know no zone of the session.
pub fn read_literals(args: &mut [Expr], schema: &DFSchema, coerced: impl Fn(&[DataType]) -> Result<Vec<DataType>>) {
    if !args.iter().any(is_unknown) {
        return;
    }
    // Where a text may stand too, an untyped literal is one.
    let types = args.iter().map(|arg| match arg {
        Expr::Literal(ScalarValue::Utf8(_), _) => Ok(DataType::Utf8),
        arg => operand_type(arg, schema),
    });
    let types = types.collect::<Result<Vec<_>>>();
    let Ok(wanted) = types.and_then(|types| coerced(&types)) else { return };
    for (arg, ty) in args.iter_mut().zip(wanted) {
        if is_unknown(arg)
            && matches!(ty, DataType::List(_) | DataType::Timestamp(..))
            && let Some(ty) = PgType::from_arrow(&ty)
        {
            *arg = read_as(std::mem::take(arg), &ty);
        }
    }
}

/// Names the types that `array_agg` loses.
pub fn aggregated(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(mut aggregate) = plan else { return Ok(Transformed::no(plan)) };
    let schema = Arc::clone(aggregate.input.schema());
    let mut changed = false;
    for expr in &mut aggregate.aggr_expr {
        let Expr::AggregateFunction(function) = &*expr else { continue };
        if function.func.name() != "array_agg" {
            continue;
        }
        let Some(element) = function.params.args.first().and_then(|value| own_text(value, &schema)) else { continue };
        let metadata = BTreeMap::from([(PG_TYPE.to_owned(), PgType::Array(Box::new(element)).spelled())]);
        let name = expr.schema_name().to_string();
        let (expr_taken, relation) = (Box::new(expr.clone()), None);
        *expr = Expr::Alias(Alias { expr: expr_taken, relation, name, metadata: Some(FieldMetadata::from(metadata)) });
        changed = true;
    }
    match changed {
        false => Ok(Transformed::no(LogicalPlan::Aggregate(aggregate))),
        true => {
            let Aggregate { input, group_expr, aggr_expr, .. } = aggregate;
            Ok(Transformed::yes(LogicalPlan::Aggregate(Aggregate::try_new(input, group_expr, aggr_expr)?)))
        }
    }
}
