//! Sort keys for `numeric` and `jsonb` values, and for arrays of them. Equal values such as `1.0` and `1` have equal keys, and
//! Arrow orders the keys as PostgreSQL orders the values. The key of an array is the array of its elements' keys.
//!
//! Intervals and floats keep their type, and use `canonical` instead.

use super::canonical::canonical;
use super::scalar::{Function, Overload, raise};
use super::types::NUMERIC;
use arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, ListArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use std::sync::Arc;
use types::numeric::{Numbers, NumericBuilder};
use types::{PgType, jsonb_key};

/// Takes integers and decimals too.
pub const NUMERIC_KEYS: &str = "numeric_element_keys";
pub const JSONB_KEYS: &str = "jsonb_element_keys";

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new(NUMERIC_KEYS, |types| overload(types, NUMERIC), |call| mapped(&call.array(0)?, numerics)).udf(),
        Function::new(JSONB_KEYS, |types| overload(types, DataType::Binary), |call| mapped(&call.array(0)?, documents))
            .udf(),
    ]
}

/// The keys of `values`, which have the element type of the array that `list` describes.
pub(super) fn keys(values: &ArrayRef, list: &Field) -> Result<ArrayRef> {
    match PgType::from_field(list).as_ref().map(|ty| ty.innermost().0) {
        Some(PgType::Jsonb) => mapped(values, documents),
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
