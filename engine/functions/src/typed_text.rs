//! Types that are text in Arrow: a cast to `uuid`, `jsonb`, `varchar(n)` checks and shapes the text, and names the type in
//! the result's metadata.

use super::scalar::{Call, Function, Overload, raise, session_now};
use crate::literal;
use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use proto::Error;
use std::sync::Arc;
use types::{ColumnBuilder, PG_TYPE, PgType, TimeContext};

/// `check_length(text or array of texts, the name of a type with a length)` returns its argument, or fails with 22001.
pub const CHECK_LENGTH: &str = "check_length";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    let as_given = |types: &[DataType]| Some(Overload::new(types, types.first()?.clone()));
    vec![
        Function::new("typed_text", two_texts, evaluate).field(field).udf(),
        Function::new(CHECK_LENGTH, as_given, check_length).udf(),
        Function::new("cast_or_null", like_second, cast_or_null).stable().udf(),
    ]
}

/// `(value, the type's name)`.
fn two_texts(types: &[DataType]) -> Option<Overload> {
    (types.len() == 2).then(|| Overload::new([DataType::Utf8, DataType::Utf8], DataType::Utf8))
}

fn named_type(name: Option<&ScalarValue>) -> Result<PgType> {
    let found = match name {
        Some(ScalarValue::Utf8(Some(name))) => PgType::parse(name),
        _ => None,
    };
    found.ok_or_else(|| raise(Error::internal("typed_text without a type")))
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let ty = named_type(args.scalar_arguments.get(1).copied().flatten())?;
    let field = Field::new("typed_text", DataType::Utf8, true);
    Ok(Some(Arc::new(field.with_metadata([(PG_TYPE, ty.spelled())]))))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let ty = named_type(call.scalar(1))?;
    let texts = call.array(0)?;
    if ty == PgType::Text {
        return Ok(texts);
    }
    literal::parse_array(texts.as_string::<i32>(), &ty, call.zone()?, session_now(call.config)).map_err(raise)
}

/// `(text, a NULL of the result's type, the name of that type)`.
fn like_second(types: &[DataType]) -> Option<Overload> {
    let [_, result, _] = types else { return None };
    Some(Overload::new([DataType::Utf8, result.clone(), DataType::Utf8], result.clone()))
}

fn cast_or_null(call: &Call) -> Result<ArrayRef> {
    let (texts, ty) = (call.array(0)?, named_type(call.scalar(2))?);
    let (zone, now_us) = (call.zone()?, session_now(call.config));
    let read = |texts: &StringArray| literal::parse_array(texts, &ty, zone, now_us);
    let texts = texts.as_string::<i32>();
    read(texts)
        .or_else(|_| {
            read(
                &texts
                    .iter()
                    .enumerate()
                    .map(|(row, text)| text.filter(|_| read(&texts.slice(row, 1)).is_ok()))
                    .collect(),
            )
        })
        .map_err(raise)
}

fn check_length(call: &Call) -> Result<ArrayRef> {
    let (values, ty) = (call.array(0)?, named_type(call.scalar(1))?);
    let mut texts = Arc::clone(&values);
    while let Some(lists) = texts.as_list_opt::<i32>() {
        // Only the elements that these lists cover count.
        let offsets = lists.value_offsets();
        let (start, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
        texts = lists.values().slice(start, end - start);
    }
    let mut checked = ColumnBuilder::new(&ty, TimeContext::UTC, texts.len());
    for text in cast(&texts, &DataType::Utf8)?.as_string::<i32>().iter().flatten() {
        checked.append_text(text.as_bytes()).map_err(raise)?;
    }
    Ok(values)
}
