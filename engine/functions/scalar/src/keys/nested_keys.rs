//! Computes the keys that `comparison` names: for kernels and accumulators, and for arrays and rows, whose keys are bytes.
//!
//! Each element or field counts by the key of its own type. Two NULLs within a value are equal, and sort after all else.

use super::canonical::{canonical, has_intervals};
use super::comparison::Key;
use crate::lists::{extents, flattened, innermost};
use crate::raise;
use crate::registry::invoked;
use crate::scalar::{Call, Function, Overload};
use crate::types::described_type;
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BooleanArray, ListArray, StructArray};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, Fields, Int32Type};
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::ColumnarValue;
use proto::Error;
use std::sync::{Arc, LazyLock};
use types::PgType;

/// `nested_key(value, its type as described)`. The key of NULL is NULL.
pub const NESTED_KEY: &str = "nested_key";
/// `element_keys(array, the elements' type as described)`: the array of its elements' keys. It also takes a single element.
pub const ELEMENT_KEYS: &str = "element_keys";

/// No key depends on the session.
static NO_SETTINGS: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);

pub(super) fn functions() -> Vec<Function> {
    let one_key = |types: &[DataType]| Some(Overload::new(types, DataType::Binary));
    let many_keys = |types: &[DataType]| {
        let dimensions = 0..innermost(types.first()?).1;
        Some(Overload::new(types, dimensions.fold(DataType::Binary, |item, _| DataType::new_list(item, true))))
    };
    let of_elements = |call: &Call| element_keys(&call.array(0)?, &described_type(call.scalar(1))?);
    vec![Function::new(NESTED_KEY, one_key, nested_key), Function::new(ELEMENT_KEYS, many_keys, of_elements)]
}

fn nested_key(call: &Call) -> Result<ArrayRef> {
    Ok(Arc::new(key_bytes(&call.array(0)?, &described_type(call.scalar(1))?)?))
}

fn element_keys(values: &ArrayRef, element: &PgType) -> Result<ArrayRef> {
    match values.as_list_opt::<i32>() {
        Some(lists) => with_elements(lists, element_keys(lists.values(), element)?),
        None => Ok(Arc::new(key_bytes(values, element)?)),
    }
}

/// A column that Arrow compares as PostgreSQL compares `values`, which may be of any type.
pub fn keys(values: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    match values.data_type() {
        DataType::List(_) | DataType::Struct(_) => Ok(Arc::new(key_bytes(values, ty)?)),
        DataType::Interval(_) => Ok(canonical(values)),
        _ if matches!(ty, PgType::Row(_)) => Ok(Arc::new(key_bytes(values, ty)?)),
        _ => with_leaf_keys(values, ty),
    }
}

/// As [`keys`], but always bytes.
pub fn key_bytes(values: &ArrayRef, ty: &PgType) -> Result<BinaryArray> {
    // The canonical form of an interval has the order of its key, and cannot overflow.
    let keyed = if has_intervals(values.data_type()) { canonical(values) } else { with_leaf_keys(values, ty)? };
    let options = SortOptions { descending: false, nulls_first: false };
    let parts = match keyed.as_list_opt::<i32>() {
        // All elements count before the dimensions do.
        Some(lists) if innermost(keyed.data_type()).1 > 1 => {
            let lengths = |row| Some(extents(&keyed, row)?.into_iter().map(|length| Some(length as i32)));
            let lengths = ListArray::from_iter_primitive::<Int32Type, _, _>((0..lists.len()).map(lengths));
            vec![Arc::new(flattened(lists)?) as ArrayRef, Arc::new(lengths), Arc::clone(&keyed)]
        }
        _ => vec![keyed],
    };
    let fields = parts.iter().map(|part| SortField::new_with_options(part.data_type().clone(), options));
    let (rows, nulls) = (RowConverter::new(fields.collect())?.convert_columns(&parts)?, values.logical_nulls());
    let key = |row: usize| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)).then(|| rows.row(row).data());
    Ok((0..values.len()).map(key).collect())
}

/// The same arrays and rows, with keys in place of the values within them.
fn with_leaf_keys(values: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    if let Some(lists) = values.as_list_opt::<i32>() {
        return with_elements(lists, with_leaf_keys(lists.values(), ty.innermost().0)?);
    }
    match (values.as_struct_opt(), ty) {
        // Arrow cannot encode a struct without fields.
        (Some(rows), _) if rows.num_columns() == 0 => {
            Ok(Arc::new((0..rows.len()).map(|row| rows.is_valid(row).then_some(true)).collect::<BooleanArray>()))
        }
        (Some(rows), PgType::Composite(fields)) if fields.len() == rows.num_columns() => {
            let columns = rows.columns().iter().zip(fields).map(|(column, (_, ty))| with_leaf_keys(column, ty));
            let columns = columns.collect::<Result<Vec<_>>>()?;
            let fields: Fields =
                columns.iter().map(|column| Field::new("", column.data_type().clone(), true)).collect();
            Ok(Arc::new(StructArray::try_new(fields, columns, rows.nulls().cloned())?))
        }
        (Some(_), _) => Err(raise(Error::internal("a row has other fields than its type"))),
        // A NULL without a type is its own key.
        (None, _) if values.data_type().is_null() => Ok(Arc::clone(values)),
        (None, PgType::Row(_)) => with_leaf_keys(&crate::rows::unpacked(values, ty)?, &ty.unpacked()),
        // The other operand may have other modifiers.
        (None, ty) => match Key::of(&ty.without_modifiers()) {
            Some(key) => {
                let args = [ColumnarValue::Array(Arc::clone(values))].into_iter();
                let args = args.chain(key.type_argument(ty).map(ColumnarValue::Scalar));
                invoked(key.function, args.collect(), values.len(), Arc::clone(&NO_SETTINGS))
            }
            None => Ok(canonical(values)),
        },
    }
}

fn with_elements(lists: &ListArray, elements: ArrayRef) -> Result<ArrayRef> {
    let item = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, lists.offsets().clone(), elements, lists.nulls().cloned())?))
}
