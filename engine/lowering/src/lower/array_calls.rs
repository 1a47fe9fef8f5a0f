//! Calls of functions that put arrays and elements together, or compare them. The binder has given all of them one element type,
//! but Arrow may still hold it in several ways, as it does numerics of different scales.

use super::Context;
use super::calls::{called, registered};
use super::casts::convert;
use super::scalar::alike;
use super::value::Value;
use datafusion::common::Result;
use functions::arrays::{ARRAY_SUBSCRIPT, innermost};
use functions::canonical::CANONICAL;
use functions::element_keys::{JSONB_KEYS, NUMERIC_KEYS};
use functions::nested_keys::{ELEMENT_KEYS, NESTED_KEY};
use functions::row_text::described;
use functions::scalar::{no_function, raise};
use proto::Error;
use types::PgType;

/// Calls the registered function `name`, after preparing its arguments if it is one of arrays.
pub(super) fn function(name: &str, mut args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    match name {
        "array_concat" | "array_append" | "array_prepend" => return concatenated(args, ty, context),
        "array_remove" | "array_replace" | "array_remove_all" | "array_replace_all" => {
            args = with_one_element_type(args, ty, context)?;
        }
        "array_put" => {
            let subscript = args.remove(1);
            args = with_one_element_type(args, ty, context)?;
            args.insert(1, subscript);
        }
        "array_put_slice" => {
            let bounds = args.split_off(2);
            args = with_one_element_type(args, ty, context)?;
            args.extend(bounds);
        }
        "array_position" | "array_positions" | "array_has" | "array_has_all" | "array_has_any" | "array_contains"
        | "array_overlaps" => {
            let rest = args.split_off(2);
            args = keys(args, context)?;
            args.extend(rest);
        }
        "make_array" if !args.is_empty() => {
            if let PgType::Array(element) = ty {
                args = alike(args, element)?;
            }
        }
        _ => {}
    }
    registered(name, args, ty, context)
}

/// Joins arrays, of which `ty` is the result. An operand with one dimension less than its neighbour is an element of it.
///
/// # Errors
/// 2202E if the dimensions differ by more.
pub(super) fn concatenated(args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    let args = with_one_element_type(args, ty, context)?;
    let dimensions: Vec<usize> = args.iter().map(|arg| innermost(arg.data_type()).1).collect();
    let name = match *dimensions.as_slice() {
        [left, right] if left == right + 1 => "array_append",
        [left, right] if left + 1 == right => "array_prepend",
        [0, ..] => {
            let types: Vec<_> = args.iter().map(|arg| arg.data_type().clone()).collect();
            return Err(raise(no_function("array_concat", &types)));
        }
        _ if dimensions.windows(2).all(|pair| pair[0] == pair[1]) => "array_concat",
        _ => {
            let error = Error::new(ARRAY_SUBSCRIPT, "cannot concatenate incompatible arrays");
            return Err(raise(error.detail("Arrays with differing dimensions are not compatible for concatenation.")));
        }
    };
    match ty.innermost().1 {
        0 | 1 => registered(name, args, ty, context),
        _ => registered("even_array", vec![called(name, args, context)?], ty, context),
    }
}

/// Where the elements of `args` have different Arrow types, all get that of the elements of `array`. DataFusion would give
/// decimals one scale, and so change their digits.
fn with_one_element_type(args: Vec<Value>, array: &PgType, context: &Context) -> Result<Vec<Value>> {
    if args.windows(2).all(|pair| innermost(pair[0].data_type()).0 == innermost(pair[1].data_type()).0) {
        return Ok(args);
    }
    let element = array.innermost().0.without_modifiers();
    let converted = |arg: Value| {
        let dimensions = innermost(arg.data_type()).1;
        let ty = (0..dimensions).fold(element.clone(), |inner, _| PgType::Array(Box::new(inner)));
        convert(arg, &ty.arrow(), context)
    };
    args.into_iter().map(converted).collect()
}

/// Replaces an array, and an array or value beside it, by their keys if equal elements may be written differently.
fn keys(operands: Vec<Value>, context: &Context) -> Result<Vec<Value>> {
    let array = operands.first().and_then(|array| PgType::from_field(&array.field));
    let key = match array.as_ref().map(|array| array.innermost().0.unlimited()) {
        Some(element @ (PgType::Composite(_) | PgType::Range(_) | PgType::UserRange(_))) => {
            let key = |operand: Value| {
                let key = if innermost(operand.data_type()).1 > 0 { ELEMENT_KEYS } else { NESTED_KEY };
                Value::call(key, vec![operand, Value::literal(described(element))])
            };
            return operands.into_iter().map(key).collect();
        }
        Some(PgType::Jsonb) => JSONB_KEYS,
        Some(PgType::Numeric(_)) => NUMERIC_KEYS,
        Some(PgType::Interval | PgType::Float4 | PgType::Float8) => CANONICAL,
        _ => return Ok(operands),
    };
    operands.into_iter().map(|operand| called(key, vec![operand], context)).collect()
}
