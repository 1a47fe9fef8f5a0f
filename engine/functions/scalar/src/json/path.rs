//! JSON paths: `jsonb_path_query` and its kin, `@?` and `@@`. `patterns::json_path` reads a path and follows it through a document.

use super::edit::flag;
use crate::columns::{LastParsed, text_at};
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{BOOL, TEXT, text_array};
use arrow::array::{ArrayRef, BooleanArray, ListArray, NullBufferBuilder};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use patterns::json_path::{Run, Stop, parse};
use proto::{Error, SqlState};
use std::rc::Rc;
use std::sync::Arc;
use types::{JsonValue, PgType};

/// What `jsonb_path_query` returns, as a list.
pub const FOUND: &str = "json_path_list";

/// By name.
type Variables = Rc<[(Rc<str>, JsonValue)]>;

pub fn functions() -> Vec<Function> {
    vec![
        of_path(FOUND, text_array(), list),
        of_path("jsonb_path_exists", BOOL, |call| truths(call, false, exists)).alias("jsonb_path_exists_tz"),
        of_path("jsonb_path_match", BOOL, |call| truths(call, false, matches)).alias("jsonb_path_match_tz"),
        of_path("jsonb_path_exists_opr", BOOL, |call| truths(call, true, exists)).operator("@?"),
        of_path("jsonb_path_match_opr", BOOL, |call| truths(call, true, matches)).operator("@@"),
        of_path("jsonb_path_query_array", TEXT, |call| texts(call, all))
            .alias("jsonb_path_query_array_tz")
            .returns(PgType::Jsonb),
        of_path("jsonb_path_query_first", TEXT, |call| texts(call, first))
            .alias("jsonb_path_query_first_tz")
            .returns(PgType::Jsonb),
    ]
}

/// `(document, path [, variables [, silent]])`.
fn of_path(name: &'static str, result: DataType, evaluate: fn(&Call) -> Result<ArrayRef>) -> Function {
    Function::fixed(name, [TEXT, TEXT, TEXT, BOOL], result, evaluate).optional(2)
}

/// What a path found, and why it ended before its end.
struct Found {
    values: Vec<JsonValue>,
    stopped: Option<Error>,
    is_strict: bool,
    silent: bool,
}

impl Found {
    /// The values, unless an error is to be raised.
    fn into_values(self) -> Result<Vec<JsonValue>, Error> {
        match self.stopped.filter(|_| !self.silent) {
            Some(error) => Err(error),
            None => Ok(self.values),
        }
    }
}

/// One row after the other; `None` has a NULL among its arguments. A path that is the same for all rows is read once.
/// Operators are always silent.
fn each(call: &Call, is_operator: bool, mut take: impl FnMut(Option<Found>) -> Result<()>) -> Result<()> {
    let (arrays, silent) = (call.arrays()?, flag(call, 3, is_operator)?);
    let mut last = LastParsed::new();
    for row in 0..call.rows {
        let texts = arrays.iter().take(3).map(|array| text_at(array, row)).collect::<Option<Vec<_>>>();

        let (Some(texts), Some(silent)) = (texts, silent(row)) else {
            take(None)?;
            continue;
        };
        let path = last.get(texts[1], parse)?;
        let document = JsonValue::parse(texts[0]).map_err(raise)?;
        let variables = texts.get(2).map_or(Ok(Rc::from([])), |text| variables(text)).map_err(raise)?;
        let mut values = Vec::new();
        let stopped = match Run::new(path, &document, &variables).find(&mut values) {
            Ok(()) => None,
            Err(Stop::Soft(error)) => Some(error),
            Err(Stop::Hard(error)) => return Err(raise(error)),
        };
        take(Some(Found { values, stopped, is_strict: path.tree.is_strict, silent }))?;
    }
    Ok(())
}

fn truths(call: &Call, is_operator: bool, truth: fn(Found) -> Result<Option<bool>, Error>) -> Result<ArrayRef> {
    let mut truths = Vec::with_capacity(call.rows);
    each(call, is_operator, |found| {
        truths.push(found.map_or(Ok(None), truth).map_err(raise)?);
        Ok(())
    })?;
    Ok(Arc::new(BooleanArray::from(truths)))
}

/// Lax mode looks no further than to the first value.
fn exists(found: Found) -> Result<Option<bool>, Error> {
    if !found.is_strict && !found.values.is_empty() {
        return Ok(Some(true));
    }
    match found.stopped {
        None => Ok(Some(!found.values.is_empty())),
        Some(_) if found.silent => Ok(None),
        Some(error) => Err(error),
    }
}

fn matches(found: Found) -> Result<Option<bool>, Error> {
    let silent = found.silent;
    match found.into_values()?.as_slice() {
        [JsonValue::Bool(truth)] => Ok(Some(*truth)),
        [JsonValue::Null] => Ok(None),
        _ if silent => Ok(None),
        _ => Err(Error::new(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, "single boolean result is expected")),
    }
}

fn texts(call: &Call, text: fn(Vec<JsonValue>) -> Option<JsonValue>) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    each(call, false, |found| {
        let value = found.map(Found::into_values).transpose().map_err(raise)?.and_then(text);
        match value {
            Some(value) => output.append_printed(&value)?,
            None => output.null(),
        }
        Ok(())
    })?;
    output.texts()
}

fn all(values: Vec<JsonValue>) -> Option<JsonValue> {
    Some(JsonValue::Array(values.into()))
}

fn first(values: Vec<JsonValue>) -> Option<JsonValue> {
    values.into_iter().next()
}

fn list(call: &Call) -> Result<ArrayRef> {
    let DataType::List(field) = call.result else {
        return Err(raise(Error::internal("a list that is no list")));
    };
    let (mut elements, mut lengths, mut nulls) = (Output::new(call), Vec::new(), NullBufferBuilder::new(call.rows));
    each(call, false, |found| {
        nulls.append(found.is_some());
        let values = found.map(Found::into_values).transpose().map_err(raise)?.unwrap_or_default();
        lengths.push(values.len());
        values.iter().try_for_each(|value| elements.append_printed(value))
    })?;
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok(Arc::new(ListArray::new(Arc::clone(field), offsets, elements.texts()?, nulls.finish())))
}

fn variables(text: &str) -> Result<Variables, Error> {
    match JsonValue::parse(text)? {
        JsonValue::Object(members) => Ok(members),
        _ => Err(invalid("\"vars\" argument is not an object")
            .detail("Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.")),
    }
}
