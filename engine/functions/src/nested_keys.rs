//! Sort keys of arrays and rows: bytes that compare as PostgreSQL compares the values.
//!
//! Each element or field counts by the key of its own type. Two NULLs within a value are equal, and sort after all else.

use super::arrays::{extents, flattened, innermost};
use super::canonical::{CANONICAL, canonical};
use super::element_keys::NUMERIC_KEYS;
use super::money::CENTS;
use super::network::INET_KEY;
use super::row_text::described_type;
use super::scalar::{Call, Function, Overload, raise};
use super::time_with_zone::TIMETZ_KEY;
use super::types::NUMERIC;
use super::{FUNCTIONS, enumeration};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BooleanArray, ListArray, StructArray};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, Fields, Int32Type};
use arrow::row::{RowConverter, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF};
use proto::Error;
use std::sync::Arc;
use types::PgType;

/// `nested_key(value, its type as described)`. The key of NULL is NULL.
pub const NESTED_KEY: &str = "nested_key";
/// `element_keys(array, the elements' type as described)`: the array of its elements' keys.
pub const ELEMENT_KEYS: &str = "element_keys";

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let one_key = |types: &[DataType]| Some(Overload::new(types, DataType::Binary));
    let many_keys = |types: &[DataType]| Some(Overload::new(types, DataType::new_list(DataType::Binary, true)));
    vec![
        Function::new(NESTED_KEY, one_key, |call| keys(&call.array(0)?, &described_type(call.scalar(1))?, call)).udf(),
        Function::new(ELEMENT_KEYS, many_keys, element_keys).udf(),
    ]
}

fn element_keys(call: &Call) -> Result<ArrayRef> {
    let (lists, ty) = (call.array(0)?, described_type(call.scalar(1))?);
    let lists = lists.as_list::<i32>();
    with_elements(lists, keys(lists.values(), &ty, call)?)
}

fn keys(values: &ArrayRef, ty: &PgType, call: &Call) -> Result<ArrayRef> {
    let keyed = with_leaf_keys(values, ty, call)?;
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
    Ok(Arc::new((0..values.len()).map(key).collect::<BinaryArray>()))
}

/// The same arrays and rows, with keys in place of the values within them.
fn with_leaf_keys(values: &ArrayRef, ty: &PgType, call: &Call) -> Result<ArrayRef> {
    if let Some(lists) = values.as_list_opt::<i32>() {
        return with_elements(lists, with_leaf_keys(lists.values(), ty.innermost().0, call)?);
    }
    match (values.as_struct_opt(), ty) {
        // Arrow cannot encode a struct without fields.
        (Some(rows), _) if rows.num_columns() == 0 => {
            Ok(Arc::new((0..rows.len()).map(|row| rows.is_valid(row).then_some(true)).collect::<BooleanArray>()))
        }
        (Some(rows), PgType::Composite(fields)) if fields.len() == rows.num_columns() => {
            let columns = rows.columns().iter().zip(fields).map(|(column, (_, ty))| with_leaf_keys(column, ty, call));
            let columns = columns.collect::<Result<Vec<_>>>()?;
            let fields: Fields =
                columns.iter().map(|column| Field::new("", column.data_type().clone(), true)).collect();
            Ok(Arc::new(StructArray::try_new(fields, columns, rows.nulls().cloned())?))
        }
        (Some(_), _) => Err(raise(Error::internal("a row has other fields than its type"))),
        (None, PgType::Numeric(_)) => invoked(NUMERIC_KEYS, values, ty, call),
        (None, ty) => match key_function(ty) {
            Some(key) => invoked(key, values, ty, call),
            None => Ok(canonical(values)),
        },
    }
}

fn with_elements(lists: &ListArray, elements: ArrayRef) -> Result<ArrayRef> {
    let item = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, lists.offsets().clone(), elements, lists.nulls().cloned())?))
}

/// Applies the function that gives the keys of the type `ty`.
fn invoked(key: &str, values: &ArrayRef, ty: &PgType, call: &Call) -> Result<ArrayRef> {
    let function = FUNCTIONS.scalar(key).expect("key functions are registered");
    let mut args = vec![ColumnarValue::Array(Arc::clone(values))];
    if key == enumeration::ENUM_KEY {
        args.push(ColumnarValue::Scalar(ScalarValue::from(ty.spelled())));
    }
    let types: Vec<DataType> = args.iter().map(ColumnarValue::data_type).collect();
    let field = |ty: DataType| Arc::new(Field::new(key, ty, true));
    let args = ScalarFunctionArgs {
        args,
        return_field: field(function.return_type(&types)?),
        arg_fields: types.into_iter().map(field).collect(),
        number_rows: values.len(),
        config_options: Arc::new(call.config.clone()),
    };
    function.invoke_with_args(args)?.into_array(values.len())
}

/// The function that gives the key of a value of this type, for types that need one.
pub fn key_function(ty: &PgType) -> Option<&'static str> {
    match ty.unlimited() {
        PgType::Interval => Some("interval_key"),
        PgType::Array(element) if *element.unlimited() == PgType::Interval => Some(CANONICAL),
        PgType::Jsonb => Some("jsonb_key"),
        PgType::Inet | PgType::Cidr => Some(INET_KEY),
        PgType::Enum(_) => Some(enumeration::ENUM_KEY),
        PgType::Money => Some(CENTS),
        PgType::Timetz => Some(TIMETZ_KEY),
        PgType::Range(_) | PgType::UserRange(_) => ty.as_range().map(super::ranges::key_name),
        ty @ PgType::Array(_) if ty.innermost().1 > 1 => Some(NESTED_KEY),
        ty @ (PgType::Array(_) | PgType::Composite(_)) if has_keyed_part(ty) => Some(NESTED_KEY),
        _ => None,
    }
}

/// Whether an element or a field needs a key.
fn has_keyed_part(ty: &PgType) -> bool {
    match ty.innermost().0 {
        PgType::Composite(fields) => fields.iter().any(|(_, ty)| has_keyed_part(ty)),
        ty => ty.arrow() == NUMERIC || key_function(ty).is_some(),
    }
}
