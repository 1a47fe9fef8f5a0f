//! Calls of functions that put arrays and elements together, or compare them. The binder has given all of them one element type,
//! but Arrow may still hold it in several ways, as it does numerics of different scales.

use super::registered::{called, registered, with_types};
use crate::lower::casts::cast::convert;
use crate::lower::casts::common_type::alike;
use crate::lower::context::Context;
use crate::lower::value::Value;
use arrow::array::{ListArray, new_empty_array};
use arrow::buffer::OffsetBuffer;
use datafusion::common::{Result, ScalarValue};
use functions::keys::comparison::{Key, has_equality_key};
use functions::keys::nested_keys::ELEMENT_KEYS;
use functions::lists::innermost;
use functions::raise;
use functions::scalar::no_function;
use functions::types::described;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::PgType;

/// Calls the registered function `name`, after preparing its arguments if it is one of arrays.
pub(super) fn function(
    name: &str,
    mut args: Vec<Value>,
    types: &[&PgType],
    ty: &PgType,
    context: &Context,
) -> Result<Value> {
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
            args = keys(args, types[0], false)?;
            args.extend(rest);
        }
        "width_bucket" if args.len() == 2 => args = keys(args, types[1], true)?,
        "make_array" if !args.is_empty() => {
            if let PgType::Array(element) = ty {
                args = alike(args, element)?;
            }
        }
        _ => {}
    }
    registered(name, with_types(name, args, types.iter().copied()), ty, context)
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
            let error = Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "cannot concatenate incompatible arrays");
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

/// Replaces arrays of the type `array`, and values beside them, by keys if the elements need any. Unless they are `ordered`, the
/// results may only be tested for equality.
fn keys(operands: Vec<Value>, array: &PgType, ordered: bool) -> Result<Vec<Value>> {
    let element = array.innermost().0;
    let key = |operand| Value::call(ELEMENT_KEYS, vec![operand, Value::literal(described(element))]);
    match has_equality_key(element) || (ordered && Key::of(element).is_some()) {
        true => operands.into_iter().map(key).collect(),
        false => Ok(operands),
    }
}

/// `ARRAY[…]` of the type `ty`.
pub(crate) fn array(elements: Vec<Value>, ty: &PgType) -> Result<Value> {
    let PgType::Array(element) = ty else { return Err(raise(Error::internal("an array is not of an array type"))) };
    if elements.is_empty() {
        let item = Arc::new(element.field("item", true));
        let empty = ListArray::new(item, OffsetBuffer::from_lengths([0]), new_empty_array(&element.arrow()), None);
        return Ok(Value::literal(ScalarValue::List(Arc::new(empty))));
    }
    let array = Value::call("make_array", alike(elements, element)?)?.typed(ty);
    match **element {
        PgType::Array(_) => Value::call("even_array", vec![array]),
        _ => Ok(array),
    }
}
