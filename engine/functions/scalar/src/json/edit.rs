//! Functions that change a document: `jsonb_set`, `jsonb_insert`, `#-`, `jsonb_strip_nulls`, `jsonb_pretty`, assignments;
//! `json_object`, which makes one of texts; and what casts take out of one.

use crate::columns::text_at;
use crate::error::invalid;
use crate::lists::{extents, flattened, innermost};
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{BOOL, TEXT, is_textual, text_array};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{
    Edit, PgType, json_quoted, json_typeof, json_without_nulls, jsonb_assigned, jsonb_edited, jsonb_indented,
    normalize_jsonb,
};

/// `(document, name of a type)`: the number or the boolean that a cast to the type reads.
pub const SCALAR: &str = "jsonb_scalar";

pub fn functions() -> Vec<Function> {
    vec![
        // `(document, path, new value[, flag])`.
        Function::fixed("jsonb_set", [TEXT, text_array(), TEXT, BOOL], TEXT, set).optional(1).returns(PgType::Jsonb),
        Function::fixed("jsonb_set_lax", [TEXT, text_array(), TEXT, BOOL, TEXT], TEXT, set_lax)
            .optional(2)
            .returns(PgType::Jsonb),
        Function::new("jsonb_put", put_types, put).returns(PgType::Jsonb),
        Function::fixed(SCALAR, [TEXT, TEXT], TEXT, scalar),
        Function::fixed("jsonb_insert", [TEXT, text_array(), TEXT, BOOL], TEXT, insert)
            .optional(1)
            .returns(PgType::Jsonb),
        Function::fixed("jsonb_delete_path", [TEXT, text_array()], TEXT, delete_path)
            .returns(PgType::Jsonb)
            .operator("#-"),
        Function::fixed("json_strip_nulls", [TEXT], TEXT, |call| strip_nulls(call, false)).returns(PgType::Json),
        Function::fixed("jsonb_strip_nulls", [TEXT], TEXT, |call| strip_nulls(call, true)).returns(PgType::Jsonb),
        Function::fixed("jsonb_pretty", [TEXT], TEXT, pretty),
        Function::new("json_object", lists_types, |call| object(call, false)).returns(PgType::Json),
        Function::new("jsonb_object", lists_types, |call| object(call, true)).returns(PgType::Jsonb),
    ]
}

/// Names and values in turn or in pairs, or names and then values.
fn lists_types(types: &[DataType]) -> Option<Overload> {
    let wanted = |ty: &DataType| if matches!(innermost(ty), (&TEXT, 2..)) { ty.clone() } else { text_array() };
    (1..=2).contains(&types.len()).then(|| Overload::new(types.iter().map(wanted).collect::<Vec<_>>(), TEXT))
}

fn scalar(call: &Call) -> Result<ArrayRef> {
    let (documents, types) = (call.array(0)?, call.array(1)?);
    for (document, ty) in documents.as_string::<i32>().iter().zip(types.as_string::<i32>().iter().flatten()) {
        let wanted = if ty == "boolean" { ty } else { "number" };
        if let Some(found) = document.map(json_typeof).filter(|found| *found != wanted) {
            let text = format!("cannot cast jsonb {} to type {ty}", found.replace("number", "numeric"));
            return Err(raise(invalid(text)));
        }
    }
    Ok(documents)
}

/// `(document, new value, subscripts …)`; these are texts or whole numbers.
fn put_types(types: &[DataType]) -> Option<Overload> {
    let wanted = |ty: &DataType| if ty.is_integer() { Some(ty.clone()) } else { is_textual(ty).then_some(TEXT) };
    Some(Overload::new(types.iter().map(wanted).collect::<Option<Vec<_>>>().filter(|args| args.len() > 2)?, TEXT))
}

fn put(call: &Call) -> Result<ArrayRef> {
    let args = (0..call.args.len()).map(|index| Ok(cast(&call.array(index)?, &TEXT)?)).collect::<Result<Vec<_>>>()?;
    let empty = if call.args[2].data_type().is_integer() { "[]" } else { "{}" };
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let path = args[2..].iter().map(|steps| text_at(steps, row)).collect::<Option<Vec<_>>>();
        let null =
            || raise(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "jsonb subscript in assignment must not be null"));
        let (document, new) = (text_at(&args[0], row).unwrap_or(empty), text_at(&args[1], row).unwrap_or("null"));
        output.append_option(Some(jsonb_assigned(document, &path.ok_or_else(null)?, new).map_err(raise)?))?;
    }
    output.texts()
}

/// The elements of one row's array; `None` when it is NULL.
fn elements(lists: &ArrayRef, row: usize) -> Option<Vec<Option<String>>> {
    let lists = lists.as_list::<i32>();
    let list = lists.is_valid(row).then(|| lists.value(row))?;
    Some(list.as_string::<i32>().iter().map(|text| text.map(str::to_owned)).collect())
}

/// A boolean argument that may be left out; `None` when it is NULL.
pub(super) fn flag(call: &Call, index: usize, default: bool) -> Result<impl Fn(usize) -> Option<bool>> {
    let flags = if index < call.args.len() { Some(call.array(index)?) } else { None };
    Ok(move |row: usize| match &flags {
        None => Some(default),
        Some(flags) => {
            let flags = flags.as_boolean();
            flags.is_valid(row).then(|| flags.value(row))
        }
    })
}

fn edited(call: &Call, default: bool, edit: fn(bool) -> Edit) -> Result<ArrayRef> {
    let (documents, paths, values) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let flag = flag(call, 3, default)?;
    let changed = |row| {
        Some(jsonb_edited(text_at(&documents, row)?, &elements(&paths, row)?, text_at(&values, row)?, edit(flag(row)?)))
    };
    Output::try_of(call, (0..call.rows).map(changed))?.texts()
}

fn set(call: &Call) -> Result<ArrayRef> {
    edited(call, true, |create| Edit::Set { create })
}

fn insert(call: &Call) -> Result<ArrayRef> {
    edited(call, false, |after| Edit::Insert { after })
}

fn delete_path(call: &Call) -> Result<ArrayRef> {
    let (documents, paths) = (call.array(0)?, call.array(1)?);
    let changed = |row| Some(jsonb_edited(text_at(&documents, row)?, &elements(&paths, row)?, "null", Edit::Delete));
    Output::try_of(call, (0..call.rows).map(changed))?.texts()
}

/// As `set`; the last argument says what becomes of a new value that is NULL.
fn set_lax(call: &Call) -> Result<ArrayRef> {
    let (documents, paths, values) = (call.array(0)?, call.array(1)?, call.array(2)?);
    let create = flag(call, 3, true)?;
    let treatments = if call.args.len() > 4 { Some(call.array(4)?) } else { None };
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let (Some(document), Some(path), Some(create)) = (text_at(&documents, row), elements(&paths, row), create(row))
        else {
            output.null();
            continue;
        };
        let treatment = treatments.as_ref().map_or(Some("use_json_null"), |treatments| text_at(treatments, row));
        let set = Edit::Set { create };
        let changed = match (text_at(&values, row), treatment) {
            (Some(new), Some(_)) => jsonb_edited(document, &path, new, set),
            (None, Some("use_json_null")) => jsonb_edited(document, &path, "null", set),
            (None, Some("delete_key")) => jsonb_edited(document, &path, "null", Edit::Delete),
            (None, Some("return_target")) => Ok(document.to_owned()),
            (None, Some("raise_exception")) => Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "JSON value must not be null",
            )
            .detail("Exception was raised because null_value_treatment is \"raise_exception\".")
            .hint(
                "To avoid, either change the null_value_treatment argument or ensure that an SQL NULL is not passed.",
            )),
            _ => Err(invalid(
                "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \"raise_exception\"",
            )),
        };
        output.append_option(Some(changed.map_err(raise)?))?;
    }
    output.texts()
}

fn strip_nulls(call: &Call, is_jsonb: bool) -> Result<ArrayRef> {
    let strip = |document: &str| json_without_nulls(document, is_jsonb);
    Output::try_of(call, call.array(0)?.as_string::<i32>().iter().map(|document| document.map(strip)))?.texts()
}

fn pretty(call: &Call) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    let mut output = Output::new(call);
    for document in documents.as_string::<i32>() {
        let Some(document) = document else {
            output.null();
            continue;
        };
        let mut written = Ok(());
        let mut put = |piece: &str| {
            if written.is_ok() {
                written = output.push(piece);
            }
        };
        jsonb_indented(document, &mut put).map_err(raise)?;
        written?;
        output.end();
    }
    output.texts()
}

fn object(call: &Call, is_jsonb: bool) -> Result<ArrayRef> {
    let subscripts = |message: &str| raise(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    let given = call.arrays()?;
    let lists = given.iter().map(|list| Ok(Arc::new(flattened(list.as_list())?) as ArrayRef));
    let lists = lists.collect::<Result<Vec<_>>>()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        for extents in given.iter().filter_map(|list| extents(list, row)) {
            match (&extents[..], given.len()) {
                ([_], _) | ([_, 2], 1) => {}
                ([_, _], 1) => return Err(subscripts("array must have two columns")),
                _ => return Err(subscripts("wrong number of array subscripts")),
            }
        }
        let Some(mut parts) = lists.iter().map(|list| elements(list, row)).collect::<Option<Vec<_>>>() else {
            output.null();
            continue;
        };
        let (names, values): (Vec<_>, Vec<_>) = match (parts.pop(), parts.pop()) {
            (Some(values), Some(names)) if names.len() == values.len() => (names, values),
            (Some(_), Some(_)) => return Err(subscripts("mismatched array dimensions")),
            (Some(all), None) if all.len() % 2 == 0 => {
                let (names, values) = all.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).unzip();
                (names, values)
            }
            _ => return Err(subscripts("array must have even number of elements")),
        };
        let mut text = "{".to_owned();
        for (index, (name, value)) in names.iter().zip(&values).enumerate() {
            let Some(name) = name else {
                return Err(raise(Error::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "null value not allowed for object key",
                )));
            };
            text.push_str(if index > 0 { ", " } else { "" });
            json_quoted(name, &mut text);
            text.push_str(" : ");
            match value {
                Some(value) => json_quoted(value, &mut text),
                None => text.push_str("null"),
            }
        }
        text.push('}');
        output.append_option(Some(if is_jsonb { normalize_jsonb(&text).map_err(raise)? } else { text }))?;
    }
    output.texts()
}
