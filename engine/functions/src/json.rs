//! `json` and `jsonb`: what their operators do, and the functions that look into a document.

use super::output::Output;
use super::scalar::{Call, Function, Overload, raise};
use super::text::text_at;
use super::types::{Class, class, is_textual};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array};
use arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{
    PG_TYPE, PgType, Step, json_array_length, json_at_path, json_member, json_text, json_typeof, jsonb_concat,
    jsonb_contains, jsonb_delete, jsonb_has_name, jsonb_key,
};

const TEXT: DataType = DataType::Utf8;

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("jsonb_key", document, key).udf(),
        Function::new("jsonb_concat", two_texts, concat).field(jsonb).operator("||").udf(),
        Function::new("json_get", step_types, |call| at_step(call, false)).field(same_type).operator("->").udf(),
        Function::new("json_get_text", step_types, |call| at_step(call, true)).operator("->>").udf(),
        Function::new("json_get_path", path_types, |call| at_path(call, false)).field(same_type).operator("#>").udf(),
        Function::new("json_get_path_text", path_types, |call| at_path(call, true)).operator("#>>").udf(),
        Function::new("json_extract_path", names_types, |call| at_names(call, false)).field(json).udf(),
        Function::new("jsonb_extract_path", names_types, |call| at_names(call, false)).field(jsonb).udf(),
        Function::new("json_extract_path_text", names_types, |call| at_names(call, true)).udf(),
        Function::new("jsonb_extract_path_text", names_types, |call| at_names(call, true)).udf(),
        Function::new("jsonb_exists", is_types, |call| has(call, Iterator::any)).operator("?").udf(),
        Function::new("jsonb_exists_any", list_is_types, |call| has(call, Iterator::any)).operator("?|").udf(),
        Function::new("jsonb_exists_all", list_is_types, |call| has(call, Iterator::all)).operator("?&").udf(),
        Function::new("jsonb_contains", is_types, |call| contains(call, 0, 1)).operator("@>").udf(),
        Function::new("jsonb_contained", is_types, |call| contains(call, 1, 0)).operator("<@").udf(),
        Function::new("jsonb_delete", delete_types, delete).field(jsonb).operator("-").udf(),
        Function::new("json_typeof", one_text, type_of).udf(),
        Function::new("jsonb_typeof", one_text, type_of).udf(),
        Function::new("json_array_length", length_types, array_length).udf(),
        Function::new("jsonb_array_length", length_types, array_length).udf(),
    ]
}

fn texts(types: &[DataType], count: usize, result: DataType) -> Option<Overload> {
    let fits = types.len() == count && types.iter().all(is_textual);
    fits.then(|| Overload::new(vec![TEXT; count], result))
}

fn document(types: &[DataType]) -> Option<Overload> {
    texts(types, 1, DataType::Binary)
}

fn one_text(types: &[DataType]) -> Option<Overload> {
    texts(types, 1, TEXT)
}

fn length_types(types: &[DataType]) -> Option<Overload> {
    texts(types, 1, DataType::Int32)
}

fn two_texts(types: &[DataType]) -> Option<Overload> {
    texts(types, 2, TEXT)
}

fn is_types(types: &[DataType]) -> Option<Overload> {
    texts(types, 2, DataType::Boolean)
}

fn names_types(types: &[DataType]) -> Option<Overload> {
    (!types.is_empty()).then(|| texts(types, types.len(), TEXT)).flatten()
}

/// A name, or an index.
fn step_types(types: &[DataType]) -> Option<Overload> {
    let [document, step] = types else { return None };
    let step = if class(step) == Class::Integer { DataType::Int64 } else { TEXT };
    is_textual(document).then(|| Overload::new([TEXT, step], TEXT))
}

fn names() -> DataType {
    PgType::Array(Box::new(PgType::Text)).arrow()
}

fn path_types(types: &[DataType]) -> Option<Overload> {
    let [document, _] = types else { return None };
    is_textual(document).then(|| Overload::new([TEXT, names()], TEXT))
}

fn list_is_types(types: &[DataType]) -> Option<Overload> {
    path_types(types).map(|overload| Overload::new(overload.args, DataType::Boolean))
}

/// A name, names, or an index.
fn delete_types(types: &[DataType]) -> Option<Overload> {
    match types {
        [_, names] if class(names) == Class::List => path_types(types),
        types => step_types(types),
    }
}

pub(super) fn json(_: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    Ok(Some(Arc::new(PgType::Json.field("json", true))))
}

pub(super) fn jsonb(_: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    Ok(Some(Arc::new(PgType::Jsonb.field("jsonb", true))))
}

/// A part of a `json` is one, and a part of a `jsonb` is one.
fn same_type(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let name = args.arg_fields.first().and_then(|field| field.metadata().get(PG_TYPE).cloned());
    Ok(name.map(|name| Arc::new(Field::new("json", TEXT, true).with_metadata([(PG_TYPE.to_owned(), name)]))))
}

fn key(call: &Call) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    let mut output = Output::new(call);
    for document in documents.as_string::<i32>() {
        output.append_option(document.map(jsonb_key).transpose().map_err(raise)?)?;
    }
    output.binaries()
}

fn concat(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    for (left, right) in left.as_string::<i32>().iter().zip(right.as_string::<i32>()) {
        let joined = left.zip(right).map(|(left, right)| jsonb_concat(left, right));
        output.append_option(joined.transpose().map_err(raise)?)?;
    }
    output.texts()
}

/// The parts of each row's document that `find` leads to, as JSON or as text.
fn parts<'a>(
    call: &Call,
    documents: &'a ArrayRef,
    as_text: bool,
    find: impl Fn(&'a str, usize) -> Result<Option<&'a str>, Error>,
) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let found = text_at(documents, row).map_or(Ok(None), |document| find(document, row)).map_err(raise)?;
        match (found, as_text) {
            (Some(found), true) => output.append_option(json_text(found).map_err(raise)?)?,
            (found, _) => output.append_option(found)?,
        }
    }
    output.texts()
}

fn at_step(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let (documents, steps) = (call.array(0)?, call.array(1)?);
    let step = |row: usize| match steps.data_type() {
        _ if steps.is_null(row) => None,
        DataType::Int64 => Some(Step::Index(steps.as_primitive::<Int64Type>().value(row))),
        _ => text_at(&steps, row).map(Step::Name),
    };
    parts(call, &documents, as_text, |document, row| step(row).map_or(Ok(None), |step| json_member(document, step)))
}

/// The texts of one row's array; `None` when it is NULL or has one.
fn names_at(lists: &ArrayRef, row: usize) -> Option<Vec<String>> {
    let lists = lists.as_list::<i32>();
    let names = lists.is_valid(row).then(|| lists.value(row))?;
    names.as_string::<i32>().iter().map(|name| name.map(str::to_owned)).collect()
}

fn at_path(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let (documents, paths) = (call.array(0)?, call.array(1)?);
    parts(call, &documents, as_text, |document, row| match names_at(&paths, row) {
        Some(path) => json_at_path(document, &path.iter().map(String::as_str).collect::<Vec<_>>()),
        None => Ok(None),
    })
}

fn at_names(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    let names = (1..call.args.len()).map(|index| call.array(index)).collect::<Result<Vec<_>>>()?;
    parts(call, &documents, as_text, |document, row| {
        let path: Option<Vec<&str>> = names.iter().map(|name| text_at(name, row)).collect();
        path.map_or(Ok(None), |path| json_at_path(document, &path))
    })
}

type Quantifier = fn(&mut std::vec::IntoIter<bool>, fn(bool) -> bool) -> bool;

fn has(call: &Call, quantifier: Quantifier) -> Result<ArrayRef> {
    let (documents, names) = (call.array(0)?, call.array(1)?);
    let is = |row: usize| -> Result<Option<bool>, Error> {
        let names = match names.data_type() {
            DataType::List(_) => names_at(&names, row),
            _ => text_at(&names, row).map(|name| vec![name.to_owned()]),
        };
        let Some((document, names)) = text_at(&documents, row).zip(names) else { return Ok(None) };
        let found = names.iter().map(|name| jsonb_has_name(document, name)).collect::<Result<Vec<bool>, Error>>()?;
        Ok(Some(quantifier(&mut found.into_iter(), |found| found)))
    };
    Ok(Arc::new((0..call.rows).map(is).collect::<Result<BooleanArray, Error>>().map_err(raise)?))
}

/// `whole` and `part` are the positions of these arguments.
fn contains(call: &Call, whole: usize, part: usize) -> Result<ArrayRef> {
    let (wholes, parts) = (call.array(whole)?, call.array(part)?);
    let pairs = wholes.as_string::<i32>().iter().zip(parts.as_string::<i32>());
    let contained =
        pairs.map(|(whole, part)| whole.zip(part).map(|(whole, part)| jsonb_contains(whole, part)).transpose());
    Ok(Arc::new(contained.collect::<Result<BooleanArray, Error>>().map_err(raise)?))
}

fn delete(call: &Call) -> Result<ArrayRef> {
    let (documents, steps) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let names = match steps.data_type() {
            DataType::List(_) => names_at(&steps, row),
            _ => text_at_any(&steps, row).map(|name| vec![name]),
        };
        let index = match steps.data_type() {
            DataType::Int64 if steps.is_valid(row) => Some(steps.as_primitive::<Int64Type>().value(row)),
            _ => None,
        };
        let left = match (text_at(&documents, row), names, index) {
            (Some(document), _, Some(index)) => Some(jsonb_delete(document, &[Step::Index(index)])),
            (Some(document), Some(names), None) => {
                let steps: Vec<Step<'_>> = names.iter().map(|name| Step::Name(name)).collect();
                Some(jsonb_delete(document, &steps))
            }
            _ => None,
        };
        output.append_option(left.transpose().map_err(raise)?)?;
    }
    output.texts()
}

fn text_at_any(array: &ArrayRef, row: usize) -> Option<String> {
    (*array.data_type() == TEXT).then(|| text_at(array, row).map(str::to_owned)).flatten()
}

fn type_of(call: &Call) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    let mut output = Output::new(call);
    for document in documents.as_string::<i32>() {
        output.append_option(document.map(json_typeof))?;
    }
    output.texts()
}

fn array_length(call: &Call) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    let length = |document: Option<&str>| -> Result<Option<i32>, Error> {
        let Some(document) = document else { return Ok(None) };
        match json_array_length(document)? {
            Some(length) => Ok(Some(length as i32)),
            None => Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                match json_typeof(document) {
                    "object" => "cannot get array length of a non-array",
                    _ => "cannot get array length of a scalar",
                },
            )),
        }
    };
    let lengths = documents.as_string::<i32>().iter().map(length).collect::<Result<Int32Array, Error>>();
    Ok(Arc::new(lengths.map_err(raise)?))
}
