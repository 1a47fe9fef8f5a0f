//! Documents as rows: the lists behind `json_array_elements`, `json_each` and their kin, which lowering unnests,
//! the columns of `json_to_record`, and the rows of `json_populate_record`.

use crate::columns::text_at;
use crate::error::invalid;
use crate::raise;
use crate::rows::{described_field, packed};
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload, session_now};
use crate::types::{TEXT, described_type, text_array};
use arrow::array::{ArrayRef, ListArray, NullBufferBuilder};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{PgType, Step, UserType, json_member, json_members, json_text, json_typeof, record_text};

/// The elements of an array, the names and the values of an object, as JSON or as text.
pub const ELEMENTS: &str = "json_element_list";
pub const ELEMENT_TEXTS: &str = "json_element_text_list";
pub const NAMES: &str = "json_name_list";
pub const VALUES: &str = "json_value_list";
pub const VALUE_TEXTS: &str = "json_value_text_list";
/// A member as the text that becomes a column's value.
pub const FIELD: &str = "json_field";
/// `(packed row, the result's type, document, the function that somebody called)`. An array has a row for each element.
pub const POPULATED: &str = "json_populated";

pub fn functions() -> Vec<Function> {
    vec![
        // `(document, the function that somebody called)`.
        Function::fixed(ELEMENTS, [TEXT, TEXT], text_array(), |call| lists(call, "array", Part::Json)),
        Function::fixed(ELEMENT_TEXTS, [TEXT, TEXT], text_array(), |call| lists(call, "array", Part::Text)),
        Function::fixed(NAMES, [TEXT, TEXT], text_array(), |call| lists(call, "object", Part::Name)),
        Function::fixed(VALUES, [TEXT, TEXT], text_array(), |call| lists(call, "object", Part::Json)),
        Function::fixed(VALUE_TEXTS, [TEXT, TEXT], text_array(), |call| lists(call, "object", Part::Text)),
        // `(document, name, the column's type, the function that somebody called)`.
        Function::fixed(FIELD, [TEXT, TEXT, TEXT, TEXT], TEXT, fields),
        Function::new(POPULATED, |_| Some(Overload::new([TEXT; 4], DataType::Null)), populated)
            .field(described_field)
            .stable(),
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
        _ if function.ends_with("_recordset") => {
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
    let (arrays, ty) = (call.arrays()?, described_type(call.scalar(2))?);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let [name, function] = [1, 3].map(|index| text_at(&arrays[index], row).unwrap_or_default());
        let member = |document| json_member(of_kind(document, "object", function)?, Step::Name(name));
        let value = text_at(&arrays[0], row).map(member).transpose().map_err(raise)?.flatten();
        output.append_option(input_text(value.unwrap_or("null"), &ty, name, None).map_err(raise)?)?;
    }
    output.texts()
}

fn of_kind<'a>(document: &'a str, kind: &str, function: &str) -> Result<&'a str, Error> {
    match json_typeof(document) {
        found if found == kind => Ok(document),
        found => Err(wrong_kind(function, found)),
    }
}

fn populated(call: &Call) -> Result<ArrayRef> {
    let (arrays, ty) = ([call.array(0)?, call.array(2)?, call.array(3)?], described_type(call.scalar(1))?);
    let (PgType::Row(own), dimensions) = ty.innermost() else {
        return Err(raise(Error::internal("only rows are populated")));
    };
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let [base, document, function] = arrays.each_ref().map(|array| text_at(array, row));
        let function = function.unwrap_or_default();
        let one = |object: &str| row_text(of_kind(object, "object", function)?, own, base).map(Some);
        let text = match (document, dimensions) {
            (None, _) => Ok(base.filter(|_| dimensions == 0).map(str::to_owned)),
            (Some(object), 0) => one(object),
            (Some(array), _) => {
                of_kind(array, "array", function).and_then(|array| array_text(array, false, &one)).map(Some)
            }
        };
        output.append_option(text.map_err(raise)?)?;
    }
    packed(&output.texts()?, &ty, call.zone()?, session_now(call.config))
}

/// The fields that the object lacks are those of `base`.
fn row_text(object: &str, own: &UserType, base: Option<&str>) -> Result<String, Error> {
    let mut fields = base.map_or_else(|| Ok(vec![None; own.attributes().len()]), |base| own.field_texts(base))?;
    for (field, (name, ty)) in fields.iter_mut().zip(own.attributes()) {
        if let Some(value) = json_member(object, Step::Name(name))? {
            *field = input_text(value, ty, name, field.as_deref())?;
        }
    }
    Ok(record_text(fields))
}

/// The text that `ty` reads for the value of the member `name`.
fn input_text(value: &str, ty: &PgType, name: &str, base: Option<&str>) -> Result<Option<String>, Error> {
    match (json_typeof(value), ty) {
        ("null", _) => Ok(None),
        (_, PgType::Json | PgType::Jsonb) => Ok(Some(value.to_owned())),
        ("array", PgType::Array(_)) => {
            array_text(value, true, &|element| input_text(element, ty.innermost().0, name, None)).map(Some)
        }
        (kind, PgType::Array(_)) if kind != "string" => {
            let error = Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "expected JSON array");
            Err(error.hint(format!("See the value of key \"{name}\".")))
        }
        (kind, PgType::Row(own)) if kind != "string" => {
            row_text(of_kind(value, "object", "populate_composite")?, own, base).map(Some)
        }
        _ => json_text(value),
    }
}

type ElementText<'a> = &'a dyn Fn(&str) -> Result<Option<String>, Error>;

/// An array of JSON as PostgreSQL writes arrays. With `nests`, an array as its first element is a further dimension.
fn array_text(value: &str, nests: bool, text_of: ElementText) -> Result<String, Error> {
    let quoted = |text: String| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let members = json_members(value)?;
    let nests = nests && members.first().is_some_and(|(_, first)| json_typeof(first) == "array");
    let elements = members.into_iter().map(|(_, element)| match json_typeof(element) {
        "array" if nests => array_text(element, nests, text_of),
        _ => Ok(text_of(element)?.map_or_else(|| "NULL".to_owned(), quoted)),
    });
    Ok(format!("{{{}}}", elements.collect::<Result<Vec<_>, Error>>()?.join(",")))
}
