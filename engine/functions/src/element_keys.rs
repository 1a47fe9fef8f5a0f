//! Sort keys for `numeric` and `jsonb` values, and for arrays of them. Equal values such as `1.0` and `1` have equal keys, and
//! Arrow orders the keys as PostgreSQL orders the values. The key of an array is the array of its elements' keys.
//!
//! Intervals and floats keep their type, and use `canonical` instead.

use super::FUNCTIONS;
use super::canonical::canonical;
use super::scalar::{Call, Function, Overload, raise};
use super::types::NUMERIC;
use crate::nested_keys::key_function;
use arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, ListArray, UInt32Array, make_comparator};
use arrow::compute::{SortOptions, cast, take};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use proto::Error;
use std::sync::Arc;
use types::numeric::{Numbers, NumericBuilder};
use types::range::RangeType;
use types::{PgType, jsonb_key};

/// Takes integers and decimals too.
pub const NUMERIC_KEYS: &str = "numeric_element_keys";
pub const JSONB_KEYS: &str = "jsonb_element_keys";

/// `(array, the type of its elements, descending, nulls first)` sorts elements of a type that has a `key_function`.
pub const SORTED_BY_KEY: &str = "array_sorted_by_key";

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new(SORTED_BY_KEY, |types| Some(Overload::new(types, types.first()?.clone())), sorted).udf(),
        Function::new(NUMERIC_KEYS, |types| overload(types, NUMERIC), |call| mapped(&call.array(0)?, numerics)).udf(),
        Function::new(JSONB_KEYS, |types| overload(types, DataType::Binary), |call| mapped(&call.array(0)?, documents))
            .udf(),
    ]
}

/// The keys of `values`, which have the element type of the array that `list` describes.
pub(super) fn keys(values: &ArrayRef, list: &Field) -> Result<ArrayRef> {
    match PgType::from_field(list).as_ref().map(|ty| ty.innermost().0) {
        Some(PgType::Jsonb) => mapped(values, documents),
        Some(ty) if ty.as_range() == Some(RangeType::Numeric) => {
            mapped(values, |ranges| super::ranges::keys(ranges, RangeType::Numeric))
        }
        Some(PgType::Numeric(_)) => mapped(values, numerics),
        _ => Ok(canonical(values)),
    }
}

fn overload(types: &[DataType], key: DataType) -> Option<Overload> {
    let [ty] = types else { return None };
    Some(Overload::new(types, with_leaf(ty, key)))
}

fn with_leaf(ty: &DataType, leaf: DataType) -> DataType {
    match ty {
        DataType::List(item) => DataType::new_list(with_leaf(item.data_type(), leaf), true),
        _ => leaf,
    }
}

/// Applies `leaf` to the values below all dimensions.
fn mapped(values: &ArrayRef, leaf: fn(&ArrayRef) -> Result<ArrayRef>) -> Result<ArrayRef> {
    let Some(lists) = values.as_list_opt::<i32>() else { return leaf(values) };
    let elements = mapped(lists.values(), leaf)?;
    let item = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, lists.offsets().clone(), elements, lists.nulls().cloned())?))
}

fn sorted(call: &Call) -> Result<ArrayRef> {
    let is_set = |at: usize| call.scalar(at) == Some(&ScalarValue::Boolean(Some(true)));
    let ty = call.scalar(1).and_then(|name| PgType::parse(name.try_as_str()??));
    let found = ty.and_then(|ty| Some((FUNCTIONS.scalar(key_function(&ty)?)?, ty)));
    let (key, ty) = found.ok_or_else(|| raise(Error::internal("the elements of this array have no key")))?;
    let arrays = call.array(0)?;
    let (item, offsets, elements, nulls) = arrays.as_list::<i32>().clone().into_parts();

    let mut args = vec![ColumnarValue::Array(Arc::clone(&elements))];
    args.extend(matches!(ty, PgType::Enum(_)).then(|| call.args[1].clone()));
    let arg_fields = args.iter().map(|arg| Arc::new(Field::new("", arg.data_type(), true))).collect::<Vec<_>>();
    let return_field =
        key.return_field_from_args(ReturnFieldArgs { arg_fields: &arg_fields, scalar_arguments: &[None, None] })?;
    let (number_rows, config_options) = (elements.len(), Arc::new(call.config.clone()));
    let keys =
        key.invoke_with_args(ScalarFunctionArgs { args, arg_fields, number_rows, return_field, config_options })?;
    let keys = keys.into_array(number_rows)?;

    let compare = make_comparator(&keys, &keys, SortOptions { descending: is_set(2), nulls_first: is_set(3) })?;
    let mut order = (0..number_rows as u32).collect::<Vec<_>>();
    for ends in offsets.windows(2) {
        order[ends[0] as usize..ends[1] as usize].sort_by(|a, b| compare(*a as usize, *b as usize));
    }
    Ok(Arc::new(ListArray::try_new(item, offsets, take(&elements, &UInt32Array::from(order), None)?, nulls)?))
}

fn numerics(values: &ArrayRef) -> Result<ArrayRef> {
    let numbers = Numbers::new(values).map_err(raise)?;
    let mut keys = NumericBuilder::with_capacity(values.len());
    for row in 0..values.len() {
        keys.append_option(numbers.get(row).map_err(raise)?.map(|number| number.trimmed()).as_ref());
    }
    Ok(keys.finish())
}

fn documents(values: &ArrayRef) -> Result<ArrayRef> {
    let texts = cast(values, &DataType::Utf8)?;
    let mut keys = BinaryBuilder::new();
    for text in texts.as_string::<i32>() {
        keys.append_option(text.map(jsonb_key).transpose().map_err(raise)?);
    }
    Ok(Arc::new(keys.finish()))
}
