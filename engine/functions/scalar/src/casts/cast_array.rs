//! Casts between arrays: element by element, as the elements are cast, in as many dimensions as there are.

use super::cast::convert;
use super::literal;
use crate::raise;
use crate::scalar::{Call, Function, session_now, value_and_type};
use crate::types::{Class, class, described_type};
use arrow::array::{ArrayRef, AsArray, ListArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::ReturnFieldArgs;
use std::sync::Arc;
use types::{PgType, Zone};

/// `(array or its text, the element type's name)`.
pub fn functions() -> Vec<Function> {
    vec![Function::new("cast_array", value_and_type, evaluate).field(field)]
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let element = described_type(args.scalar_arguments.get(1).copied().flatten())?;
    Ok(Some(Arc::new(Field::new("array", list_of(args.arg_fields[0].data_type(), &element), true))))
}

/// With as many dimensions as `from`; as declared when that is a text.
fn list_of(from: &DataType, element: &PgType) -> DataType {
    match from {
        DataType::List(item) if matches!(item.data_type(), DataType::List(_)) => {
            DataType::List(Arc::new(Field::new("item", list_of(item.data_type(), element), true)))
        }
        DataType::List(_) => PgType::Array(Box::new(element.innermost().0.clone())).arrow(),
        _ => PgType::Array(Box::new(element.clone())).arrow(),
    }
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let (value, element) = (call.array(0)?, described_type(call.scalar(1))?);
    let (zone, now_us) = (call.zone()?, session_now(call.config));
    match value.data_type() {
        DataType::List(_) => elements(&value, element.innermost().0, zone, now_us),
        _ => {
            let texts = cast(&value, &DataType::Utf8)?;
            literal::parse_array(texts.as_string(), &PgType::Array(Box::new(element)), zone, now_us).map_err(raise)
        }
    }
}

fn elements(array: &ArrayRef, to: &PgType, zone: Zone, now_us: i64) -> Result<ArrayRef> {
    if let DataType::List(_) = array.data_type() {
        let DataType::List(item) = list_of(array.data_type(), to) else { unreachable!("a list gives a list") };
        let (_, offsets, values, nulls) = array.as_list::<i32>().clone().into_parts();
        let values = elements(&values, to, zone, now_us)?;
        return Ok(Arc::new(ListArray::try_new(item, offsets, values, nulls)?));
    }
    let wanted = to.arrow();
    let is_text = class(&wanted) == Class::Text;
    let value = match (class(array.data_type()), is_text) {
        (Class::Text, _) => Arc::clone(array),
        _ => convert(array, &wanted, zone, now_us)?,
    };
    // Text is read as what it is to be, also where Arrow has text for it.
    match class(value.data_type()) {
        Class::Text => {
            literal::parse_array(cast(&value, &DataType::Utf8)?.as_string(), to, zone, now_us).map_err(raise)
        }
        _ => Ok(cast(&value, &wanted)?),
    }
}
