//! Casts between arrays: element by element, as the elements are cast, in as many dimensions as there are.

use super::cast::convert;
use super::scalar::{Call, Function, Overload, raise, session_now};
use super::types::{Class, class};
use crate::literal;
use arrow::array::{ArrayRef, AsArray, ListArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use proto::Error;
use std::sync::Arc;
use types::{PgType, Zone};

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new("cast_array", types, evaluate).field(field).udf()]
}

/// `(array or its text, the element type's name)`.
fn types(types: &[DataType]) -> Option<Overload> {
    let [value, _] = types else { return None };
    Some(Overload::new([value.clone(), DataType::Utf8], value.clone()))
}

fn element(name: Option<&ScalarValue>) -> Result<PgType> {
    let found = match name {
        Some(ScalarValue::Utf8(Some(name))) => PgType::parse(name),
        _ => None,
    };
    found.ok_or_else(|| raise(Error::internal("a cast to an array of nothing")))
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let element = element(args.scalar_arguments.get(1).copied().flatten())?;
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
    let (value, element) = (call.array(0)?, element(call.scalar(1))?);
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
