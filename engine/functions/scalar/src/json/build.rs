//! JSON out of values: `to_json`, `json_build_object`, `json_agg` and their `jsonb` forms. A `json` keeps the spacing that
//! PostgreSQL gives it; a `jsonb` is brought into its own order at the end.

use super::edit::flag;
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, TEXT, class};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use geometry::{DIGITS, geojson, wkt};
use proto::Error;
use types::{ColumnText, DateStyle, Formatter, PgType, Styles, json_members, json_quoted, normalize_jsonb};

/// In front of an element that begins on a line of its own. No JSON has this character.
const LINE: char = '\u{1}';

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("to_json", one, |call| values(call, Form::Json)).returns(PgType::Json).typed(),
        Function::new("to_jsonb", one, |call| values(call, Form::Jsonb)).returns(PgType::Jsonb).typed(),
        Function::new("json_build_object", any, |call| object(call, false, Nulls::Kept)).returns(PgType::Json).typed(),
        Function::new("jsonb_build_object", any, |call| object(call, true, Nulls::Kept)).returns(PgType::Jsonb).typed(),
        Function::new("json_build_array", any, |call| array(call, false, Nulls::Kept)).returns(PgType::Json).typed(),
        Function::new("jsonb_build_array", any, |call| array(call, true, Nulls::Kept)).returns(PgType::Jsonb).typed(),
        Function::new("json_array", any, |call| array(call, false, Nulls::Absent)).returns(PgType::Json).typed(),
        Function::new("json_object_without_nulls", any, |call| object(call, false, Nulls::Absent))
            .returns(PgType::Json)
            .typed(),
        Function::new("row_to_json", row_types, lines).returns(PgType::Json).typed(),
        Function::new("array_to_json", array_types, lines).returns(PgType::Json).typed(),
        // What aggregates are made of: one value, one pair, and the brackets around all of them.
        Function::new("json_element", one, |call| values(call, Form::Element)).typed(),
        Function::new("json_pair", any, pairs).typed(),
        Function::fixed("json_enclosed", [TEXT, TEXT, TEXT], TEXT, |call| enclosed(call, false)).returns(PgType::Json),
        Function::fixed("jsonb_enclosed", [TEXT, TEXT, TEXT], TEXT, |call| enclosed(call, true)).returns(PgType::Jsonb),
    ]
}

#[derive(Clone, Copy, PartialEq)]
enum Nulls {
    Kept,
    Absent,
}

fn one(types: &[DataType]) -> Option<Overload> {
    (types.len() == 1).then(|| any(types)).flatten()
}

fn any(types: &[DataType]) -> Option<Overload> {
    let known = |ty: &DataType| if ty.is_null() { TEXT } else { ty.clone() };
    Some(Overload::new(types.iter().map(known).collect::<Vec<_>>(), TEXT))
}

/// A row, and whether each member is to have its own line.
fn row_types(types: &[DataType]) -> Option<Overload> {
    let fits = matches!(types, [DataType::Struct(_)] | [DataType::Struct(_), _]);
    fits.then(|| Overload::new(&[types[0].clone(), DataType::Boolean][..types.len()], TEXT))
}

fn array_types(types: &[DataType]) -> Option<Overload> {
    let fits = (1..=2).contains(&types.len()) && class(&types[0]) == Class::List;
    fits.then(|| Overload::new(&[types[0].clone(), DataType::Boolean][..types.len()], TEXT))
}

/// A column whose values become JSON.
pub(crate) struct JsonWriter {
    nulls: Option<NullBuffer>,
    shape: Shape,
}

enum Shape {
    Scalar(PgType, Box<ColumnText>),
    /// Where each array's elements are, and the elements of all arrays.
    Array(OffsetBuffer<i32>, Box<JsonWriter>),
    Row(Vec<(String, JsonWriter)>),
}

impl JsonWriter {
    fn new(array: &ArrayRef, ty: &PgType, formatter: &Formatter) -> Result<JsonWriter> {
        let shape = match (array.data_type(), ty) {
            (DataType::Struct(_), PgType::Composite(fields)) => {
                let members = fields.iter().zip(array.as_struct().columns());
                let members =
                    members.map(|((name, ty), column)| Ok((name.clone(), JsonWriter::new(column, ty, formatter)?)));
                Shape::Row(members.collect::<Result<_>>()?)
            }
            (DataType::List(_), ty) => {
                let (lists, element) = (array.as_list::<i32>(), ty.vector_element().unwrap_or(ty.innermost().0));
                Shape::Array(lists.offsets().clone(), Box::new(JsonWriter::new(lists.values(), element, formatter)?))
            }
            (_, PgType::Row(_)) => {
                return JsonWriter::new(&crate::rows::unpacked(array, ty)?, &ty.unpacked(), formatter);
            }
            // The text of a record tells neither the names nor the types of its fields.
            (_, PgType::Record) => {
                return Err(raise(
                    Error::unsupported("JSON of a record whose fields are not known")
                        .hint("Name the fields with json_build_object, or cast the value to text."),
                ));
            }
            (_, ty) => {
                let ty = ty.external();
                let text = ColumnText::new(array.as_ref(), &ty, formatter).map_err(raise)?;
                Shape::Scalar(ty, Box::new(text))
            }
        };
        Ok(JsonWriter { nulls: array.logical_nulls(), shape })
    }

    pub fn of(call: &Call, index: usize) -> Result<JsonWriter> {
        // Dates are those of ISO 8601, whatever the session's style.
        let Formatter { zone, styles } = call.zone()?.formatter();
        let formatter = Formatter { zone, styles: Styles { date: DateStyle::Iso, ..styles } };
        JsonWriter::new(&call.array(index)?, &call.types[index], &formatter)
    }

    fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    pub fn write(&self, row: usize, out: &mut String) -> Result<()> {
        match &self.shape {
            _ if self.is_null(row) => out.push_str("null"),
            Shape::Scalar(PgType::Geometry(_), column) => {
                let shape = wkt::parse(&text_of(column, row)?);
                out.push_str(
                    &shape.and_then(|shape| geojson::text(&shape, DIGITS, geojson::SHORT_CRS)).map_err(raise)?,
                );
            }
            Shape::Scalar(ty, column) => write_scalar(ty, &text_of(column, row)?, out),
            Shape::Array(offsets, elements) => {
                out.push('[');
                for (index, place) in (offsets[row] as usize..offsets[row + 1] as usize).enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    elements.write(place, out)?;
                }
                out.push(']');
            }
            Shape::Row(members) => {
                out.push('{');
                for (index, (name, member)) in members.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    json_quoted(name, out);
                    out.push(':');
                    member.write(row, out)?;
                }
                out.push('}');
            }
        }
        Ok(())
    }
}

fn text_of(column: &ColumnText, row: usize) -> Result<String> {
    let mut text = Vec::new();
    column.write(row, &mut text);
    String::from_utf8(text).map_err(|error| raise(Error::internal(error.to_string())))
}

/// `text` is the value as PostgreSQL prints it.
fn write_scalar(ty: &PgType, text: &str, out: &mut String) {
    match ty.unlimited() {
        PgType::Bool => out.push_str(if text == "t" { "true" } else { "false" }),
        PgType::Json | PgType::Jsonb | PgType::Int2 | PgType::Int4 | PgType::Int8 => out.push_str(text),
        // NaN and the infinities are no numbers of JSON.
        PgType::Float4 | PgType::Float8 | PgType::Numeric(_) if text.ends_with(|c: char| c.is_ascii_digit()) => {
            out.push_str(text);
        }
        PgType::Timestamp => json_quoted(&text.replacen(' ', "T", 1), out),
        PgType::Timestamptz => {
            let mut text = text.replacen(' ', "T", 1);
            // An offset of whole hours has minutes here.
            let end = text.trim_end_matches(" BC").len();
            if end > 3 && matches!(text.as_bytes()[end - 3], b'+' | b'-') {
                text.insert_str(end, ":00");
            }
            json_quoted(&text, out);
        }
        _ => json_quoted(text, out),
    }
}

fn finished(text: String, is_jsonb: bool) -> Result<String> {
    if is_jsonb { normalize_jsonb(&text).map_err(raise) } else { Ok(text) }
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Json,
    Jsonb,
    /// Of an aggregate, where a NULL is `null`, and a row or an array has a line of its own.
    Element,
}

/// Each value as JSON; NULL stays NULL, unless it is to be an element.
fn values(call: &Call, form: Form) -> Result<ArrayRef> {
    let writer = JsonWriter::of(call, 0)?;
    let is_element = form == Form::Element;
    let has_line = is_element && !matches!(writer.shape, Shape::Scalar(..));
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let is_null = writer.is_null(row);
        if is_null && !is_element {
            output.null();
            continue;
        }
        let mut text = String::new();
        if has_line && !is_null {
            text.push(LINE);
        }
        writer.write(row, &mut text)?;
        output.append_option(Some(finished(text, form == Form::Jsonb)?))?;
    }
    output.texts()
}

/// A row or an array, with each member on a line of its own where the second argument says so.
fn lines(call: &Call) -> Result<ArrayRef> {
    let writer = JsonWriter::of(call, 0)?;
    let flag = flag(call, 1, false)?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let (false, Some(has_lines)) = (writer.is_null(row), flag(row)) else {
            output.null();
            continue;
        };
        let mut text = String::new();
        writer.write(row, &mut text)?;
        if has_lines {
            text = in_lines(&text).map_err(raise)?;
        }
        output.append_option(Some(text))?;
    }
    output.texts()
}

fn in_lines(text: &str) -> Result<String, Error> {
    let is_object = text.starts_with('{');
    let mut out = text[..1].to_owned();
    for (index, (name, value)) in json_members(text)?.into_iter().enumerate() {
        out.push_str(if index > 0 { ",\n " } else { "" });
        if let Some(name) = name {
            json_quoted(&name, &mut out);
            out.push(':');
        }
        out.push_str(value);
    }
    out.push(if is_object { '}' } else { ']' });
    Ok(out)
}

fn array(call: &Call, is_jsonb: bool, nulls: Nulls) -> Result<ArrayRef> {
    let writers = (0..call.args.len()).map(|index| JsonWriter::of(call, index)).collect::<Result<Vec<_>>>()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let mut text = "[".to_owned();
        for (index, writer) in writers.iter().filter(|writer| nulls == Nulls::Kept || !writer.is_null(row)).enumerate()
        {
            text.push_str(if index > 0 { ", " } else { "" });
            writer.write(row, &mut text)?;
        }
        text.push(']');
        output.append_option(Some(finished(text, is_jsonb)?))?;
    }
    output.texts()
}

fn object(call: &Call, is_jsonb: bool, nulls: Nulls) -> Result<ArrayRef> {
    if call.args.len() % 2 == 1 {
        let name = if is_jsonb { "jsonb_build_object" } else { "json_build_object" };
        let hint = format!("The arguments of {name}() must consist of alternating keys and values.");
        return Err(raise(invalid("argument list must have even number of elements").hint(hint)));
    }
    let writers = (0..call.args.len()).map(|index| JsonWriter::of(call, index)).collect::<Result<Vec<_>>>()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let mut text = "{".to_owned();
        for (index, pair) in writers.chunks(2).enumerate() {
            if pair[0].is_null(row) {
                let position = 2 * index + 1;
                return Err(raise(match is_jsonb {
                    true => invalid(format!("argument {position}: key must not be null")),
                    false => invalid(format!("argument {position} cannot be null")).hint("Object keys should be text."),
                }));
            }
            if nulls == Nulls::Kept || !pair[1].is_null(row) {
                text.push_str(if text.len() > 1 { ", " } else { "" });
                pair_text(pair, row, &mut text)?;
            }
        }
        text.push('}');
        output.append_option(Some(finished(text, is_jsonb)?))?;
    }
    output.texts()
}

fn pair_text(pair: &[JsonWriter], row: usize, text: &mut String) -> Result<()> {
    match &pair[0].shape {
        Shape::Scalar(ty, keys) if !matches!(ty, PgType::Json | PgType::Jsonb) => {
            let start = text.len();
            write_scalar(ty, &text_of(keys, row)?, text);
            // A number or a boolean has no quotes yet, and no character that needs an escape.
            if !text[start..].starts_with('"') {
                text.insert(start, '"');
                text.push('"');
            }
        }
        _ => return Err(raise(invalid("key value must be scalar, not array, composite, or json"))),
    }
    text.push_str(" : ");
    pair[1].write(row, text)
}

fn pairs(call: &Call) -> Result<ArrayRef> {
    let pair = [JsonWriter::of(call, 0)?, JsonWriter::of(call, 1)?];
    let mut output = Output::new(call);
    for row in 0..call.rows {
        if pair[0].is_null(row) {
            return Err(raise(invalid("field name must not be null")));
        }
        let mut text = String::new();
        pair_text(&pair, row, &mut text)?;
        output.append_option(Some(text))?;
    }
    output.texts()
}

/// `(text, what stands before it, what behind)`.
fn enclosed(call: &Call, is_jsonb: bool) -> Result<ArrayRef> {
    let arrays = [call.array(0)?, call.array(1)?, call.array(2)?];
    let [texts, before, after] = arrays.each_ref().map(|array| array.as_string::<i32>());
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let text = texts.is_valid(row).then(|| {
            let elements = texts.value(row);
            let elements = elements.strip_prefix(LINE).unwrap_or(elements).replace(LINE, "\n ");
            [before.value(row), &elements, after.value(row)].concat()
        });
        output.append_option(text.map(|text| finished(text, is_jsonb)).transpose()?)?;
    }
    output.texts()
}
