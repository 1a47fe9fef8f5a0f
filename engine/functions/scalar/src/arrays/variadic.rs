//! `concat(a, VARIADIC array)`: the elements of the array are the last arguments. They may be more or fewer in each row, so
//! the function is called for one row at a time.

use crate::lists::{element, flattened};
use crate::raise;
use crate::registry::SCALARS;
use crate::scalar::{Call, Function, Overload, types_argument};
use arrow::array::{Array, ArrayRef, AsArray, new_empty_array};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::PgType;

/// `(name of the function, its other arguments …, array)`.
pub const CALL: &str = "variadic_call";

/// What a function returns, if it takes such an argument.
pub fn result_of(name: &str) -> Option<PgType> {
    Some(match name {
        "concat" | "concat_ws" | "format" | "json_extract_path_text" | "jsonb_extract_path_text" => PgType::Text,
        "json_build_array" | "json_build_object" | "json_extract_path" => PgType::Json,
        "jsonb_build_array" | "jsonb_build_object" | "jsonb_extract_path" => PgType::Jsonb,
        _ => return None,
    })
}

pub fn functions() -> Vec<Function> {
    vec![Function::new(CALL, as_they_are, evaluate).field(field).typed()]
}

fn as_they_are(types: &[DataType]) -> Option<Overload> {
    (types.len() > 1).then(|| Overload::new(types, DataType::Utf8))
}

fn name_of(first: Option<&ScalarValue>) -> &str {
    first.and_then(|name| name.try_as_str().flatten()).unwrap_or_default()
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    if args.arg_fields.iter().nth_back(1).and_then(|last| element(last.data_type())).is_none() {
        return Err(raise(Error::new(SqlState::DATATYPE_MISMATCH, "VARIADIC argument must be an array")));
    }
    let name = name_of(args.scalar_arguments.first().copied().flatten());
    Ok(result_of(name).map(|ty| Arc::new(ty.field(name, true))))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let (name, last) = (name_of(call.scalar(0)), call.args.len() - 1);
    let function = SCALARS.get(name).ok_or_else(|| raise(Error::internal("a variadic function has a name")))?;
    let others = (1..last).map(|index| call.array(index)).collect::<Result<Vec<_>>>()?;
    let lists = flattened(call.array(last)?.as_list())?;
    let item = call.types[last].vector_element().unwrap_or(call.types[last].innermost().0);
    let (config, result) = (Arc::new(call.config.clone()), Arc::new(Field::new(name, DataType::Utf8, true)));
    let of_row = |row: usize| {
        if lists.is_null(row) && name != "format" {
            return Ok(ScalarValue::Utf8(None));
        }
        let elements = if lists.is_null(row) { new_empty_array(&lists.value_type()) } else { lists.value(row) };
        let values = others.iter().map(|other| ScalarValue::try_from_array(other, row));
        let values = values.chain((0..elements.len()).map(|at| ScalarValue::try_from_array(&elements, at)));
        let mut values = values.collect::<Result<Vec<_>>>()?;
        let sql_types = call.types[1..last].iter().chain(std::iter::repeat_n(item, elements.len()));
        values.extend(types_argument(function, sql_types));
        let types = values.iter().map(ScalarValue::data_type).collect::<Vec<_>>();
        let types = if others.is_empty() && elements.is_empty() { types } else { function.coerce_types(&types)? };
        let args = values.iter().zip(&types).map(|(value, ty)| value.cast_to(ty).map(ColumnarValue::Scalar));
        let value = function.invoke_with_args(ScalarFunctionArgs {
            args: args.collect::<Result<_>>()?,
            arg_fields: Vec::new(),
            number_rows: 1,
            return_field: Arc::clone(&result),
            config_options: Arc::clone(&config),
        })?;
        ScalarValue::try_from_array(&value.into_array(1)?, 0)
    };
    let mut output = crate::scalar::output::Output::new(call);
    for row in 0..call.rows {
        output.append_option(of_row(row)?.try_as_str().flatten())?;
    }
    output.texts()
}
