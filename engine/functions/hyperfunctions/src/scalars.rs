//! The accessors as DataFusion calls them. One that returns rows is a function for each column, which returns that as a list.

use crate::accessors::{ACCESSORS, Accessor, Reader, find};
use crate::arguments::{Row, Type};
use crate::outcome::value_or_null;
use arrow::array::{ArrayRef, Float64Array, ListArray, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use functions::scalar::session_zone;
use std::sync::Arc;

pub fn scalars() -> Vec<Arc<ScalarUDF>> {
    let functions = ACCESSORS.iter().flat_map(|accessor| {
        let names =
            list_functions(accessor.name).unwrap_or_else(|| vec![accessor.name.to_owned()]).into_iter().enumerate();
        names.map(|(column, name)| Scalar {
            name,
            accessor: accessor.name,
            column,
            signature: Signature::user_defined(Volatility::Immutable),
        })
    });
    functions.map(|function| Arc::new(function.into())).collect()
}

/// For an accessor that returns rows, the function that makes the list of each column.
pub fn list_functions(name: &str) -> Option<Vec<String>> {
    let Reader::Rows(columns, _) = find(name)?.reader else { return None };
    Some(columns.iter().map(|(column, _)| format!("{name} as list {column}")).collect())
}

/// Whether the rows of an accessor begin with the values in the summary. Its last argument then tells their type.
pub fn returns_items(name: &str) -> bool {
    find(name).is_some_and(|accessor| matches!(accessor.reader, Reader::Rows([(_, Type::Any), ..], _)))
}

/// Whether it is one that does not count days by the session's zone.
pub fn is_accessor(name: &str) -> bool {
    find(name).is_some_and(|Accessor { parameters, .. }| {
        !parameters.0.contains(&Type::Interval) && !parameters.1.contains(&Type::Interval)
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Scalar {
    name: String,
    accessor: &'static str,
    column: usize,
    signature: Signature,
}

impl Scalar {
    fn accessor(&self) -> &'static Accessor {
        find(self.accessor).expect("it was made of one")
    }
}

impl ScalarUDFImpl for Scalar {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.accessor().parameters.coerced(crate::arguments::shown_name(self.accessor), types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let types = self.coerce_types(types)?;
        let element = match self.accessor().reader {
            Reader::Float(_) => return Ok(DataType::Float64),
            Reader::Value(ty, _) => return Ok(ty.arrow()),
            Reader::Array(ty, _) => ty,
            Reader::Rows(columns, _) => columns[self.column].1,
        };
        let element = match element {
            Type::Any => types[types.len() - 1].clone(),
            Type::Data => types[1].clone(),
            ty => ty.arrow(),
        };
        Ok(DataType::new_list(element, true))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        // The result of a sub-query is one value for all rows, and may be large.
        let is_constant = call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_)));
        let rows_count = if is_constant { 1 } else { call.number_rows };
        let columns = call.args.iter().map(|argument| argument.to_array(rows_count)).collect::<Result<Vec<_>>>()?;
        let zone = session_zone(&call.config_options)?;
        let rows = (0..rows_count).map(|row| Row { function: self.accessor, columns: &columns, row, zone });
        let results: ArrayRef = match (&self.accessor().reader, call.return_type()) {
            (Reader::Float(read), _) => {
                Arc::new(rows.map(|row| value_or_null(read(&row))).collect::<Result<Float64Array>>()?)
            }
            (Reader::Value(_, read), ty) => {
                array_of(rows.map(|row| Ok(value_or_null(read(&row))?.unwrap_or(ScalarValue::Null))), ty)?
            }
            (Reader::Array(_, read) | Reader::Rows(_, read), ty) => {
                let DataType::List(element) = ty else { unreachable!("rows come as lists") };
                let lists = rows.map(|row| value_or_null(read(&row))).collect::<Result<Vec<_>>>()?;
                let offsets = OffsetBuffer::from_lengths(lists.iter().map(|list| list.as_ref().map_or(0, Vec::len)));
                let nulls = lists.iter().map(Option::is_some).collect();
                let values = array_of(
                    lists.into_iter().flatten().flatten().map(|mut row| Ok(row.swap_remove(self.column))),
                    element.data_type(),
                )?;
                Arc::new(ListArray::try_new(Arc::clone(element), offsets, values, Some(nulls))?)
            }
        };
        Ok(if is_constant {
            ColumnarValue::Scalar(ScalarValue::try_from_array(&results, 0)?)
        } else {
            ColumnarValue::Array(results)
        })
    }
}

fn array_of(values: impl Iterator<Item = Result<ScalarValue>>, ty: &DataType) -> Result<ArrayRef> {
    let typed = values
        .map(|value| value.and_then(|value| if value.data_type() == *ty { Ok(value) } else { value.cast_to(ty) }));
    let values = typed.collect::<Result<Vec<_>>>()?;
    if values.is_empty() { Ok(new_empty_array(ty)) } else { ScalarValue::iter_to_array(values) }
}
