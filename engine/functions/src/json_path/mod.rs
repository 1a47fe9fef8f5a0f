//! JSON paths: `jsonb_path_query` and its kin, `@?` and `@@`. `tokens` and `parse` read a path, `run` follows it through a document.

use super::json::jsonb;
use super::output::Output;
use super::scalar::{Call, Function, Overload, raise};
use super::text::text_at;
use super::types::{Class, class, is_textual};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, NullBufferBuilder};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use patterns::json_path::{Path, Run, Stop, parse};
use proto::{Error, SqlState};
use std::rc::Rc;
use std::sync::Arc;
use types::{JsonValue, PgType};

/// What `jsonb_path_query` returns, as a list.
pub const FOUND: &str = "json_path_list";

/// By name.
type Variables = Rc<[(Rc<str>, JsonValue)]>;

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    let queries = ["jsonb_path_query_array", "jsonb_path_query_first"];
    let mut functions = vec![
        Function::new(FOUND, list_types, list).udf(),
        Function::new("jsonb_path_exists", truth_types, |call| truths(call, false, exists))
            .alias("jsonb_path_exists_tz")
            .udf(),
        Function::new("jsonb_path_match", truth_types, |call| truths(call, false, matches))
            .alias("jsonb_path_match_tz")
            .udf(),
        Function::new("jsonb_path_exists_opr", truth_types, |call| truths(call, true, exists)).operator("@?").udf(),
        Function::new("jsonb_path_match_opr", truth_types, |call| truths(call, true, matches)).operator("@@").udf(),
    ];
    let texts: [fn(&Call) -> Result<ArrayRef>; 2] = [|call| texts(call, all), |call| texts(call, first)];
    functions.extend(queries.into_iter().zip(texts).map(|(name, evaluate)| {
        Function::new(name, text_types, evaluate).alias(&format!("{name}_tz")).field(jsonb).udf()
    }));
    functions
}

/// `(document, path [, variables [, silent]])`.
fn types(types: &[DataType], result: DataType) -> Option<Overload> {
    let texts = types.iter().take(3).all(is_textual);
    let silent = types.get(3).is_none_or(|ty| matches!(class(ty), Class::Bool | Class::Unknown));
    let mut args = vec![DataType::Utf8; types.len()];
    if let Some(silent) = args.get_mut(3) {
        *silent = DataType::Boolean;
    }
    ((2..=4).contains(&types.len()) && texts && silent).then(|| Overload::new(args, result))
}

fn truth_types(given: &[DataType]) -> Option<Overload> {
    types(given, DataType::Boolean)
}

fn text_types(given: &[DataType]) -> Option<Overload> {
    types(given, DataType::Utf8)
}

fn list_types(given: &[DataType]) -> Option<Overload> {
    types(given, PgType::Array(Box::new(PgType::Text)).arrow())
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
    let arrays = (0..call.args.len()).map(|place| call.array(place)).collect::<Result<Vec<_>>>()?;
    let mut known: Option<(String, Path)> = None;
    for row in 0..call.rows {
        let texts = arrays.iter().take(3).map(|array| text_at(array, row)).collect::<Option<Vec<_>>>();
        let silent = match arrays.get(3).map(|array| array.as_boolean()) {
            None => Some(is_operator),
            Some(silent) => silent.is_valid(row).then(|| silent.value(row)),
        };
        let (Some(texts), Some(silent)) = (texts, silent) else {
            take(None)?;
            continue;
        };
        if known.as_ref().is_none_or(|(text, _)| text != texts[1]) {
            known = Some((texts[1].to_owned(), parse(texts[1]).map_err(raise)?));
        }
        let Some((_, path)) = &known else { continue };
        let document = JsonValue::parse(texts[0]).map_err(raise)?;
        let variables = texts.get(2).map_or(Ok(Rc::from([])), |text| variables(text)).map_err(raise)?;
        let mut values = Vec::new();
        let stopped = match Run::new(path, &document, &variables).find(&mut values) {
            Ok(()) => None,
            Err(Stop::Soft(error)) => Some(error),
            Err(Stop::Hard(error)) => return Err(raise(error)),
        };
        take(Some(Found { values, stopped, is_strict: path.is_strict, silent }))?;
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
        _ => Err(Error::new(SqlState::new("22038"), "single boolean result is expected")),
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
        _ => Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "\"vars\" argument is not an object")
            .detail("Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.")),
    }
}
