//! `json` and `jsonb`: what their operators do, and the functions that look into a document.

use crate::columns::text_at;
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{BOOL, BYTEA, Class, INT4, TEXT, class, is_textual, text_array};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, StringArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use proto::Error;
use proto::budget::allowance;
use std::sync::Arc;
use types::{
    JsonbPart, PgType, Step, json_array_length, json_at_path, json_member, json_text, json_typeof, jsonb_concat,
    jsonb_delete, jsonb_has_name, jsonb_key,
};

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("jsonb_key", [TEXT], BYTEA, key),
        Function::fixed("jsonb_concat", [TEXT, TEXT], TEXT, concat).returns(PgType::Jsonb).operator("||"),
        Function::new("json_get", step_types, |call| at_step::<false>(call, false))
            .returns(PgType::Json)
            .operator("->"),
        Function::new("json_get_text", step_types, |call| at_step::<false>(call, true)).operator("->>"),
        Function::new("json_get_path", path_types, |call| at_path::<false>(call, false))
            .returns(PgType::Json)
            .operator("#>"),
        Function::new("json_get_path_text", path_types, |call| at_path::<false>(call, true)).operator("#>>"),
        Function::new("json_extract_path", names_types, |call| at_names::<false>(call, false)).returns(PgType::Json),
        Function::new("json_extract_path_text", names_types, |call| at_names::<false>(call, true)),
        Function::new("jsonb_get", step_types, |call| at_step::<true>(call, false))
            .returns(PgType::Jsonb)
            .operator("->"),
        Function::new("jsonb_get_text", step_types, |call| at_step::<true>(call, true)).operator("->>"),
        Function::new("jsonb_get_path", path_types, |call| at_path::<true>(call, false))
            .returns(PgType::Jsonb)
            .operator("#>"),
        Function::new("jsonb_get_path_text", path_types, |call| at_path::<true>(call, true)).operator("#>>"),
        Function::new("jsonb_extract_path", names_types, |call| at_names::<true>(call, false)).returns(PgType::Jsonb),
        Function::new("jsonb_extract_path_text", names_types, |call| at_names::<true>(call, true)),
        Function::fixed("jsonb_exists", [TEXT, TEXT], BOOL, |call| has(call, false)).operator("?"),
        Function::fixed("jsonb_exists_any", [TEXT, text_array()], BOOL, |call| has(call, false)).operator("?|"),
        Function::fixed("jsonb_exists_all", [TEXT, text_array()], BOOL, |call| has(call, true)).operator("?&"),
        Function::fixed("jsonb_contains", [TEXT, TEXT], BOOL, |call| contains(call, 0, 1)).operator("@>"),
        Function::fixed("jsonb_contained", [TEXT, TEXT], BOOL, |call| contains(call, 1, 0)).operator("<@"),
        Function::new("jsonb_delete", delete_types, delete).returns(PgType::Jsonb).operator("-"),
        Function::fixed("json_typeof", [TEXT], TEXT, type_of),
        Function::fixed("jsonb_typeof", [TEXT], TEXT, type_of),
        Function::fixed("json_array_length", [TEXT], INT4, array_length),
        Function::fixed("jsonb_array_length", [TEXT], INT4, array_length),
    ]
}

fn names_types(types: &[DataType]) -> Option<Overload> {
    (!types.is_empty() && types.iter().all(is_textual)).then(|| Overload::new(vec![TEXT; types.len()], TEXT))
}

/// A name, or an index.
fn step_types(types: &[DataType]) -> Option<Overload> {
    let [document, step] = types else { return None };
    let step = if class(step) == Class::Integer { DataType::Int64 } else { TEXT };
    is_textual(document).then(|| Overload::new([TEXT, step], TEXT))
}

fn path_types(types: &[DataType]) -> Option<Overload> {
    let [document, _] = types else { return None };
    is_textual(document).then(|| Overload::new([TEXT, text_array()], TEXT))
}

/// A name, names, or an index.
fn delete_types(types: &[DataType]) -> Option<Overload> {
    match types {
        [_, names] if class(names) == Class::List => path_types(types),
        types => step_types(types),
    }
}

fn key(call: &Call) -> Result<ArrayRef> {
    Output::try_of(call, call.array(0)?.as_string::<i32>().iter().map(|document| document.map(jsonb_key)))?.binaries()
}

fn concat(call: &Call) -> Result<ArrayRef> {
    let (left, right) = (call.array(0)?, call.array(1)?);
    let pairs = left.as_string::<i32>().iter().zip(right.as_string::<i32>());
    Output::try_of(call, pairs.map(|(left, right)| Some(jsonb_concat(left?, right?))))?.texts()
}

/// An argument whose constant is not repeated for each row.
struct Argument {
    values: ArrayRef,
    is_constant: bool,
}

impl Argument {
    fn new(call: &Call, index: usize) -> Result<Argument> {
        Ok(match call.scalar(index) {
            Some(value) => Argument { values: value.to_array()?, is_constant: true },
            None => Argument { values: call.array(index)?, is_constant: false },
        })
    }

    /// Where the value of a row is among `values`.
    fn place(&self, row: usize) -> usize {
        if self.is_constant { 0 } else { row }
    }

    /// The texts of each value, which is an array of texts or a single one.
    fn names(&self) -> Vec<Option<Vec<Option<&str>>>> {
        let Some(lists) = self.values.as_list_opt::<i32>() else {
            return self.values.as_string::<i32>().iter().map(|name| name.map(|name| vec![Some(name)])).collect();
        };
        let offsets = lists.value_offsets();
        let names = |row: usize| (offsets[row]..offsets[row + 1]).map(|at| text_at(lists.values(), at as usize));
        (0..lists.len()).map(|row| lists.is_valid(row).then(|| names(row).collect())).collect()
    }
}

/// The parts of each row's document that `find` leads to, as JSON or as text.
fn parts<'a>(
    call: &Call,
    documents: &'a ArrayRef,
    as_text: bool,
    find: impl Fn(&'a str, usize) -> Result<Option<&'a str>, Error>,
) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    for (row, document) in documents.as_string::<i32>().iter().enumerate() {
        let found = document.map_or(Ok(None), |document| find(document, row)).map_err(raise)?;
        match found {
            Some(found) if as_text => match found.as_bytes() {
                [b'"', text @ .., b'"'] if !text.contains(&b'\\') => output.append_option(Some(text))?,
                [b'"', ..] | b"null" => output.append_option(json_text(found).map_err(raise)?)?,
                written => output.append_option(Some(written))?,
            },
            found => output.append_option(found.map(str::as_bytes))?,
        }
    }
    output.texts()
}

/// Unlike a `jsonb`, a `json` may repeat a name or have a bad escape, and is read to its end.
fn at_step<const IS_JSONB: bool>(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let (documents, argument) = (call.array(0)?, Argument::new(call, 1)?);
    let steps: Vec<Option<Step<'_>>> = match argument.values.as_primitive_opt::<Int64Type>() {
        Some(indexes) => indexes.iter().map(|index| index.map(Step::Index)).collect(),
        None => argument.values.as_string::<i32>().iter().map(|name| name.map(Step::Name)).collect(),
    };
    parts(call, &documents, as_text, |document, row| match steps[argument.place(row)] {
        Some(Step::Name(name)) if IS_JSONB => Ok(proto::jsonb::member(document, name)),
        // PostgreSQL stores a scalar as an array of one element, and this operator shows it.
        Some(Step::Index(0 | -1)) if IS_JSONB && !document.starts_with(['[', '{']) => Ok(Some(document)),
        Some(Step::Index(index)) if IS_JSONB => Ok(proto::jsonb::element(document, index)),
        Some(step) => json_member(document, step),
        None => Ok(None),
    })
}

fn at_path<const IS_JSONB: bool>(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let argument = Argument::new(call, 1)?;
    let paths: Vec<Option<Vec<&str>>> = argument.names().into_iter().map(|path| path?.into_iter().collect()).collect();
    at_paths::<IS_JSONB>(call, &paths, as_text)
}

fn at_names<const IS_JSONB: bool>(call: &Call, as_text: bool) -> Result<ArrayRef> {
    let names = (1..call.args.len()).map(|index| Argument::new(call, index)).collect::<Result<Vec<_>>>()?;
    let count = if names.iter().all(|name| name.is_constant) { 1 } else { call.rows };
    let paths: Vec<Option<Vec<&str>>> =
        (0..count).map(|row| names.iter().map(|name| text_at(&name.values, name.place(row))).collect()).collect();
    at_paths::<IS_JSONB>(call, &paths, as_text)
}

/// There is a path for each row, or one for all.
fn at_paths<const IS_JSONB: bool>(call: &Call, paths: &[Option<Vec<&str>>], as_text: bool) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    parts(call, &documents, as_text, |document, row| match &paths[row.min(paths.len() - 1)] {
        Some(path) if IS_JSONB => Ok(proto::jsonb::at_path(document, path)),
        Some(path) => json_at_path(document, path),
        None => Ok(None),
    })
}

/// NULLs in an array of names are ignored.
fn has(call: &Call, needs_all: bool) -> Result<ArrayRef> {
    let (documents, argument) = (call.array(0)?, Argument::new(call, 1)?);
    let names = argument.names();
    let results = documents.as_string::<i32>().iter().enumerate().map(|(row, document)| {
        let (document, mut names) = (document?, names[argument.place(row)].as_ref()?.iter().flatten());
        let has = |name: &&str| {
            allowance::checkpoint();
            jsonb_has_name(document, name)
        };
        Some(if needs_all { names.all(has) } else { names.any(has) })
    });
    Ok(Arc::new(results.collect::<BooleanArray>()))
}

/// `whole` and `part` are the positions of these arguments.
fn contains(call: &Call, whole: usize, part: usize) -> Result<ArrayRef> {
    let (wholes, argument) = (call.array(whole)?, Argument::new(call, part)?);
    let (wholes, parts): (&StringArray, &StringArray) = (wholes.as_string(), argument.values.as_string());
    let mut parts = parts.iter().map(|part| part.map(JsonbPart::new));
    let results: BooleanArray = if argument.is_constant {
        let part = parts.next().flatten();
        wholes.iter().map(|whole| Some(part.as_ref()?.is_in(whole?))).collect()
    } else {
        wholes.iter().zip(parts).map(|(whole, part)| Some(part?.is_in(whole?))).collect()
    };
    Ok(Arc::new(results))
}

/// NULLs in an array of names are ignored.
fn delete(call: &Call) -> Result<ArrayRef> {
    let (documents, argument) = (call.array(0)?, Argument::new(call, 1)?);
    let steps: Vec<Option<Vec<Step<'_>>>> = match argument.values.as_primitive_opt::<Int64Type>() {
        Some(indexes) => indexes.iter().map(|index| Some(vec![Step::Index(index?)])).collect(),
        None => argument
            .names()
            .into_iter()
            .map(|names| Some(names?.into_iter().flatten().map(Step::Name).collect()))
            .collect(),
    };
    let left = |row| Some(jsonb_delete(text_at(&documents, row)?, steps[argument.place(row)].as_ref()?));
    Output::try_of(call, (0..call.rows).map(left))?.texts()
}

fn type_of(call: &Call) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    Output::of(call, documents.as_string::<i32>().iter().map(|document| document.map(json_typeof)))?.texts()
}

fn array_length(call: &Call) -> Result<ArrayRef> {
    let documents = call.array(0)?;
    let length = |document: Option<&str>| -> Result<Option<i32>, Error> {
        let Some(document) = document else { return Ok(None) };
        match json_array_length(document) {
            Some(length) => Ok(Some(length as i32)),
            None => Err(invalid(match json_typeof(document) {
                "object" => "cannot get array length of a non-array",
                _ => "cannot get array length of a scalar",
            })),
        }
    };
    let lengths = documents.as_string::<i32>().iter().map(length).collect::<Result<Int32Array, Error>>();
    Ok(Arc::new(lengths.map_err(raise)?))
}
