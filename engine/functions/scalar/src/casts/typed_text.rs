//! Types that are text in Arrow: a cast to `uuid`, `jsonb`, `varchar(n)` checks and shapes the text, and names the type in
//! the result's metadata. Types that are stored as bytes are read and printed here too.

use super::literal;
use super::text_form::to_text_as;
use crate::raise;
use crate::scalar::{Call, Function, Overload, like_first, session_now, value_and_type};
use crate::types::{TEXT, described_type};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::ReturnFieldArgs;
use std::sync::Arc;
use types::{ColumnBuilder, PG_TYPE, PgType, TimeContext, Zone};

/// `check_length(text or array of texts, the name of a type with a length)` returns its argument, or fails with 22001.
pub const CHECK_LENGTH: &str = "check_length";

pub fn functions() -> Vec<Function> {
    vec![
        // `(value, the type's name)`.
        Function::fixed("typed_text", [TEXT, TEXT], TEXT, evaluate).field(field),
        // The same arguments. Given an array and the type of its elements, it prints each of them.
        Function::new("value_text", value_and_type, |call| printed(&call.array(0)?, &described_type(call.scalar(1))?))
            .field(printed_field),
        Function::new(CHECK_LENGTH, like_first, check_length),
        Function::new("cast_or_null", like_second, cast_or_null).stable(),
    ]
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let ty = described_type(args.scalar_arguments.get(1).copied().flatten())?;
    let field = Field::new("typed_text", ty.arrow(), true);
    Ok(Some(Arc::new(field.with_metadata([(PG_TYPE, ty.spelled())]))))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let ty = described_type(call.scalar(1))?;
    let texts = call.array(0)?;
    if ty == PgType::Text {
        return Ok(texts);
    }
    literal::parse_array(texts.as_string::<i32>(), &ty, call.zone()?, session_now(call.config)).map_err(raise)
}

fn printed_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let ty = described_type(args.scalar_arguments.get(1).copied().flatten())?;
    let dimensions =
        if matches!(ty, PgType::Array(_)) { 0 } else { crate::lists::innermost(args.arg_fields[0].data_type()).1 };
    Ok(Some(Arc::new(Field::new(
        "value_text",
        (0..dimensions).fold(TEXT, |item, _| DataType::new_list(item, true)),
        true,
    ))))
}

fn printed(values: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    let Some(lists) = values.as_list_opt::<i32>().filter(|_| !matches!(ty, PgType::Array(_))) else {
        return to_text_as(values, ty, Zone::UTC);
    };
    let texts = printed(lists.values(), ty)?;
    let item = Arc::new(Field::new_list_field(texts.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, lists.offsets().clone(), texts, lists.nulls().cloned())?))
}

/// `(text, a NULL of the result's type, the name of that type)`.
fn like_second(types: &[DataType]) -> Option<Overload> {
    let [_, result, _] = types else { return None };
    Some(Overload::new([DataType::Utf8, result.clone(), DataType::Utf8], result.clone()))
}

fn cast_or_null(call: &Call) -> Result<ArrayRef> {
    let (texts, ty) = (call.array(0)?, described_type(call.scalar(2))?);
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
    let (values, ty) = (call.array(0)?, described_type(call.scalar(1))?);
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
