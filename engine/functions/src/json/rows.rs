//! Documents as rows: the lists behind `json_array_elements`, `json_each` and their kin, which lowering unnests,
//! and the columns of `json_to_record`.

use crate::columns::text_at;
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{TEXT, text_array};
use arrow::array::{ArrayRef, ListArray, NullBufferBuilder};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{Step, json_member, json_members, json_text, json_typeof};

/// The elements of an array, the names and the values of an object, as JSON or as text.
pub const ELEMENTS: &str = "json_element_list";
pub const ELEMENT_TEXTS: &str = "json_element_text_list";
pub const NAMES: &str = "json_name_list";
pub const VALUES: &str = "json_value_list";
pub const VALUE_TEXTS: &str = "json_value_text_list";
/// A member as the text that becomes a column's value.
pub const FIELD: &str = "json_field";

pub fn functions() -> Vec<Function> {
    vec![
        // `(document, the function that somebody called)`.
        Function::fixed(ELEMENTS, [TEXT, TEXT], text_array(), |call| lists(call, "array", Part::Json)),
        Function::fixed(ELEMENT_TEXTS, [TEXT, TEXT], text_array(), |call| lists(call, "array", Part::Text)),
        Function::fixed(NAMES, [TEXT, TEXT], text_array(), |call| lists(call, "object", Part::Name)),
        Function::fixed(VALUES, [TEXT, TEXT], text_array(), |call| lists(call, "object", Part::Json)),
        Function::fixed(VALUE_TEXTS, [TEXT, TEXT], text_array(), |call| lists(call, "object", Part::Text)),
        // `(document, name, what the column's type is, the function that somebody called)`.
        Function::fixed(FIELD, [TEXT, TEXT, TEXT, TEXT], TEXT, fields),
    ]
}

#[derive(Clone, Copy)]
enum Part {
    Name,
    Json,
    Text,
}

/// PostgreSQL has words of its own for each function.
fn wrong_kind(function: &str, kind: &str) -> Error {
    let message = match (function.trim_end_matches("_text"), kind) {
        ("jsonb_array_elements", "object") => "cannot extract elements from an object".to_owned(),
        ("jsonb_array_elements", _) => "cannot extract elements from a scalar".to_owned(),
        ("json_array_elements", "object") => format!("cannot call {function} on a non-array"),
        ("json_each", "array") => "cannot deconstruct an array as an object".to_owned(),
        ("json_each", _) => "cannot deconstruct a scalar".to_owned(),
        ("jsonb_each", _) => format!("cannot call {function} on a non-object"),
        ("json_to_recordset" | "jsonb_to_recordset", _) => {
            format!("argument of {function} must be an array of objects")
        }
        (_, "array") => format!("cannot call {function} on an array"),
        _ => format!("cannot call {function} on a scalar"),
    };
    invalid(message)
}

/// Each document's members as a list; all of them must be of one `kind`.
fn lists(call: &Call, kind: &str, part: Part) -> Result<ArrayRef> {
    let DataType::List(field) = call.result else {
        return Err(raise(Error::internal("a list that is no list")));
    };
    let (documents, functions) = (call.array(0)?, call.array(1)?);
    let mut output = Output::new(call);
    let mut nulls = NullBufferBuilder::new(call.rows);
    let mut lengths = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        let Some(document) = text_at(&documents, row) else {
            lengths.push(0);
            nulls.append_null();
            continue;
        };
        let found = json_typeof(document);
        if found != kind {
            return Err(raise(wrong_kind(text_at(&functions, row).unwrap_or_default(), found)));
        }
        let members = json_members(document).map_err(raise)?;
        lengths.push(members.len());
        nulls.append_non_null();
        for (name, value) in members {
            match part {
                Part::Name => output.append_option(name)?,
                Part::Json => output.append_option(Some(value))?,
                Part::Text => output.append_option(json_text(value).map_err(raise)?)?,
            }
        }
    }
    let field = Arc::new(Field::new(field.name(), TEXT, true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), output.texts()?, nulls.finish())?))
}

fn fields(call: &Call) -> Result<ArrayRef> {
    let arrays = call.arrays()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let [document, name, ty, function] = [0, 1, 2, 3].map(|index| text_at(&arrays[index], row));
        let name = name.unwrap_or_default();
        let value = match document {
            None => None,
            Some(document) if json_typeof(document) != "object" => {
                return Err(raise(wrong_kind(function.unwrap_or_default(), json_typeof(document))));
            }
            Some(document) => json_member(document, Step::Name(name)).map_err(raise)?,
        };
        let text = match (value, ty) {
            (None | Some("null"), _) => None,
            (Some(value), Some("json")) => Some(value.to_owned()),
            (Some(value), Some("array")) if json_typeof(value) == "array" => Some(array_text(value).map_err(raise)?),
            (Some(value), Some("array")) if json_typeof(value) != "string" => {
                let error = Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "expected JSON array");
                return Err(raise(error.hint(format!("See the value of key \"{name}\"."))));
            }
            (Some(value), _) => json_text(value).map_err(raise)?,
        };
        output.append_option(text)?;
    }
    output.texts()
}

/// An array of JSON as PostgreSQL writes arrays.
fn array_text(value: &str) -> Result<String, Error> {
    let mut text = "{".to_owned();
    for (index, (_, element)) in json_members(value)?.into_iter().enumerate() {
        text.push_str(if index > 0 { "," } else { "" });
        match (json_typeof(element), json_text(element)?) {
            ("array", _) => text.push_str(&array_text(element)?),
            (_, None) => text.push_str("NULL"),
            (_, Some(element)) => {
                text.push('"');
                element.chars().for_each(|c| {
                    if matches!(c, '"' | '\\') {
                        text.push('\\');
                    }
                    text.push(c);
                });
                text.push('"');
            }
        }
    }
    text.push('}');
    Ok(text)
}
