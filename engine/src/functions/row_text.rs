//! `row_text(there, a, b, …)`: a row as PostgreSQL prints a composite value, `(1,"two words",)`. NULL where `there` is.

use super::scalar::{Call, Function, Overload};
use crate::PgType;
use crate::semantics::text_form::{records, structs_as_texts, to_text, to_text_as};
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use std::sync::Arc;
use types::PG_TYPE;

/// The same of a row that the planner has made, or of each in an array.
pub const OF_STRUCT: &str = "struct_text";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("row_text", any, evaluate).field(field).stable().udf(),
        Function::new(OF_STRUCT, of_struct_types, |call| structs_as_texts(&call.array(0)?, call.zone()?))
            .field(of_struct_field)
            .stable()
            .udf(),
    ]
}

fn any(types: &[DataType]) -> Option<Overload> {
    (!types.is_empty()).then(|| Overload::new(types, DataType::Utf8))
}

fn field(_: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let field = Field::new("row_text", DataType::Utf8, true);
    Ok(Some(Arc::new(field.with_metadata([(PG_TYPE, PgType::Record.to_string())]))))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let (there, zone) = (call.array(0)?, call.zone()?);
    let texts = (1..call.args.len()).map(|index| {
        let column = call.array(index)?;
        match PgType::from_field(&call.fields[index]) {
            Some(ty) => to_text_as(&column, &ty, zone),
            None => to_text(&column, zone),
        }
    });
    let texts = texts.collect::<Result<Vec<_>>>()?;
    Ok(records(&texts, there.as_ref()))
}

fn of_struct_types(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    Some(Overload::new(types, as_records(ty)?.arrow()))
}

fn of_struct_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    Ok(as_records(args.arg_fields[0].data_type()).map(|ty| Arc::new(ty.field(OF_STRUCT, true))))
}

/// The type that rows, or arrays of them, have for a client.
pub fn as_records(ty: &DataType) -> Option<PgType> {
    match ty {
        DataType::Struct(_) => Some(PgType::Record),
        DataType::List(item) => Some(PgType::Array(Box::new(as_records(item.data_type())?))),
        _ => None,
    }
}
