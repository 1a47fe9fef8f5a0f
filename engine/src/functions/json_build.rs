//! JSON out of values: `to_json`, `json_build_object`, `json_agg` and their `jsonb` forms. A `json` keeps the spacing that
//! PostgreSQL gives it; a `jsonb` is brought into its own order at the end.

use super::json::{json, jsonb};
use super::output::Output;
use super::scalar::{Call, Function, Overload, no_function, raise};
use super::types::{Class, class, is_textual};
use crate::PgType;
use crate::functions::{FUNCTIONS, call};
use crate::semantics::Zone;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::planner::RawAggregateExpr;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, ScalarUDF, Signature, Volatility, lit,
};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{ColumnText, DateStyle, Formatter, Styles, json_members, json_quoted, normalize_jsonb};

const TEXT: DataType = DataType::Utf8;

/// `(there, name, value, name, value, …)`: a row as a document, which the binder makes of a relation's name; NULL where `there`
/// is.
pub const ROW: &str = "json_row";
/// `row_to_json(row[, pretty])`, once its first argument is such a document.
pub const ROW_LINES: &str = "json_row_lines";

/// In front of an element that begins on a line of its own. No JSON has this character.
const LINE: char = '\u{1}';

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("to_json", one, |call| values(call, Form::Json)).field(json).udf(),
        Function::new("to_jsonb", one, |call| values(call, Form::Jsonb)).field(jsonb).udf(),
        Function::new("json_build_object", any, |call| object(call, false)).field(json).udf(),
        Function::new("jsonb_build_object", any, |call| object(call, true)).field(jsonb).udf(),
        Function::new("json_build_array", any, |call| array(call, false)).field(json).udf(),
        Function::new("jsonb_build_array", any, |call| array(call, true)).field(jsonb).udf(),
        Function::new(ROW, any, row).field(json).udf(),
        Function::new(ROW_LINES, row_types, lines).field(json).udf(),
        Function::new("array_to_json", array_types, lines).field(json).udf(),
        // What aggregates are made of: one value, one pair, and the brackets around all of them.
        Function::new("json_element", one, |call| values(call, Form::Element)).udf(),
        Function::new("json_line", one, |call| values(call, Form::Line)).udf(),
        Function::new("json_pair", any, pairs).udf(),
        Function::new("json_enclosed", three_texts, |call| enclosed(call, false)).field(json).udf(),
        Function::new("jsonb_enclosed", three_texts, |call| enclosed(call, true)).field(jsonb).udf(),
    ]
}

fn one(types: &[DataType]) -> Option<Overload> {
    (types.len() == 1).then(|| any(types)).flatten()
}

fn any(types: &[DataType]) -> Option<Overload> {
    let known = |ty: &DataType| if ty.is_null() { TEXT } else { ty.clone() };
    Some(Overload::new(types.iter().map(known).collect::<Vec<_>>(), TEXT))
}

/// A row is a document by then; whether each member is to have its line may follow.
fn row_types(types: &[DataType]) -> Option<Overload> {
    ((1..=2).contains(&types.len()) && is_textual(&types[0]))
        .then(|| Overload::new(&[TEXT, DataType::Boolean][..types.len()], TEXT))
}

fn array_types(types: &[DataType]) -> Option<Overload> {
    let fits = (1..=2).contains(&types.len()) && class(&types[0]) == Class::List;
    fits.then(|| Overload::new(&[types[0].clone(), DataType::Boolean][..types.len()], TEXT))
}

fn three_texts(types: &[DataType]) -> Option<Overload> {
    (types.len() == 3).then(|| Overload::new([TEXT, TEXT, TEXT], TEXT))
}

/// A column whose values become JSON.
struct Source {
    ty: PgType,
    array: ArrayRef,
    text: ColumnText,
    zone: Zone,
}

impl Source {
    fn new(array: ArrayRef, ty: PgType, zone: Zone) -> Result<Source> {
        // Dates are those of ISO 8601, whatever the session's style.
        let Formatter { zone: time_zone, styles } = zone.formatter();
        let formatter = Formatter { zone: time_zone, styles: Styles { date: DateStyle::Iso, ..styles } };
        let text = ColumnText::new(array.as_ref(), &ty, &formatter).map_err(raise)?;
        Ok(Source { ty, array, text, zone })
    }

    fn of(call: &Call, index: usize) -> Result<Source> {
        let field = &call.fields[index];
        let ty = PgType::from_field(field);
        let ty = ty.ok_or_else(|| raise(Error::unsupported(format_args!("{} as JSON", field.data_type()))))?;
        Source::new(call.array(index)?, ty, call.zone()?)
    }

    fn text(&self, row: usize) -> Result<String> {
        let mut text = Vec::new();
        self.text.write(row, &mut text);
        String::from_utf8(text).map_err(|error| raise(Error::internal(error.to_string())))
    }

    fn write(&self, row: usize, out: &mut String) -> Result<()> {
        if self.text.is_null(row) {
            out.push_str("null");
            return Ok(());
        }
        if let PgType::Array(element) = &self.ty
            && let DataType::List(_) = self.array.data_type()
        {
            let elements = Source::new(self.array.as_list::<i32>().value(row), element.as_ref().clone(), self.zone)?;
            out.push('[');
            for index in 0..elements.array.len() {
                if index > 0 {
                    out.push(',');
                }
                elements.write(index, out)?;
            }
            out.push(']');
            return Ok(());
        }
        let text = self.text(row)?;
        match self.ty.unlimited() {
            PgType::Bool => out.push_str(if text == "t" { "true" } else { "false" }),
            PgType::Json | PgType::Jsonb | PgType::Int2 | PgType::Int4 | PgType::Int8 => out.push_str(&text),
            // NaN and the infinities are no numbers of JSON.
            PgType::Float4 | PgType::Float8 | PgType::Numeric(_) if text.ends_with(|c: char| c.is_ascii_digit()) => {
                out.push_str(&text);
            }
            PgType::Timestamp => json_quoted(&text.replacen(' ', "T", 1), out),
            PgType::Timestamptz => {
                let mut text = text.replacen(' ', "T", 1);
                // An offset of whole hours has minutes here.
                if text.len() > 3 && matches!(text.as_bytes()[text.len() - 3], b'+' | b'-') {
                    text.push_str(":00");
                }
                json_quoted(&text, out);
            }
            _ => json_quoted(&text, out),
        }
        Ok(())
    }
}

fn finished(text: String, is_jsonb: bool) -> Result<String> {
    if is_jsonb { normalize_jsonb(&text).map_err(raise) } else { Ok(text) }
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Json,
    Jsonb,
    /// Of an aggregate, where a NULL is `null`.
    Element,
    /// The same for a row, which has a line of its own. So has an array.
    Line,
}

/// Each value as JSON; NULL stays NULL, unless it is to be an element.
fn values(call: &Call, form: Form) -> Result<ArrayRef> {
    let source = Source::of(call, 0)?;
    let is_element = matches!(form, Form::Element | Form::Line);
    let has_line = form == Form::Line || (is_element && matches!(source.ty, PgType::Array(_)));
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let is_null = source.text.is_null(row);
        if is_null && !is_element {
            output.null();
            continue;
        }
        let mut text = String::new();
        if has_line && !is_null {
            text.push(LINE);
        }
        source.write(row, &mut text)?;
        output.append_option(Some(finished(text, form == Form::Jsonb)?))?;
    }
    output.texts()
}

fn row(call: &Call) -> Result<ArrayRef> {
    let there = call.array(0)?;
    let sources = (1..call.args.len()).map(|index| Source::of(call, index)).collect::<Result<Vec<_>>>()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        if there.is_null(row) {
            output.null();
            continue;
        }
        let mut text = "{".to_owned();
        for (index, pair) in sources.chunks(2).enumerate() {
            text.push_str(if index > 0 { "," } else { "" });
            json_quoted(&pair[0].text(row)?, &mut text);
            text.push(':');
            pair[1].write(row, &mut text)?;
        }
        text.push('}');
        output.append_option(Some(text))?;
    }
    output.texts()
}

/// A row or an array, with each member on a line of its own where the second argument says so.
fn lines(call: &Call) -> Result<ArrayRef> {
    let source = Source::of(call, 0)?;
    let flags = if call.args.len() > 1 { Some(call.array(1)?) } else { None };
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let flag = flags.as_ref().map_or(Some(false), |flags| {
            let flags = flags.as_boolean();
            flags.is_valid(row).then(|| flags.value(row))
        });
        let (false, Some(has_lines)) = (source.text.is_null(row), flag) else {
            output.null();
            continue;
        };
        let mut text = String::new();
        source.write(row, &mut text)?;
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

fn array(call: &Call, is_jsonb: bool) -> Result<ArrayRef> {
    let sources = (0..call.args.len()).map(|index| Source::of(call, index)).collect::<Result<Vec<_>>>()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let mut text = "[".to_owned();
        for (index, source) in sources.iter().enumerate() {
            text.push_str(if index > 0 { ", " } else { "" });
            source.write(row, &mut text)?;
        }
        text.push(']');
        output.append_option(Some(finished(text, is_jsonb)?))?;
    }
    output.texts()
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn object(call: &Call, is_jsonb: bool) -> Result<ArrayRef> {
    if call.args.len() % 2 == 1 {
        let name = if is_jsonb { "jsonb_build_object" } else { "json_build_object" };
        let hint = format!("The arguments of {name}() must consist of alternating keys and values.");
        return Err(raise(invalid("argument list must have even number of elements").hint(hint)));
    }
    let sources = (0..call.args.len()).map(|index| Source::of(call, index)).collect::<Result<Vec<_>>>()?;
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let mut text = "{".to_owned();
        for (index, pair) in sources.chunks(2).enumerate() {
            if pair[0].text.is_null(row) {
                let position = 2 * index + 1;
                return Err(raise(match is_jsonb {
                    true => invalid(format!("argument {position}: key must not be null")),
                    false => invalid(format!("argument {position} cannot be null")).hint("Object keys should be text."),
                }));
            }
            text.push_str(if index > 0 { ", " } else { "" });
            pair_text(pair, row, &mut text)?;
        }
        text.push('}');
        output.append_option(Some(finished(text, is_jsonb)?))?;
    }
    output.texts()
}

fn pair_text(pair: &[Source], row: usize, text: &mut String) -> Result<()> {
    if matches!(pair[0].ty, PgType::Json | PgType::Jsonb | PgType::Array(_) | PgType::Record) {
        return Err(raise(invalid("key value must be scalar, not array, composite, or json")));
    }
    json_quoted(&pair[0].text(row)?, text);
    text.push_str(" : ");
    pair[1].write(row, text)
}

fn pairs(call: &Call) -> Result<ArrayRef> {
    let pair = [Source::of(call, 0)?, Source::of(call, 1)?];
    let mut output = Output::new(call);
    for row in 0..call.rows {
        if pair[0].text.is_null(row) {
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

/// The aggregates that `planned` replaces: they have names, and no accumulators.
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    let named = |name| {
        Arc::new(AggregateUDF::new_from_impl(Named { name, signature: Signature::variadic_any(Volatility::Immutable) }))
    };
    ["json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg"].map(named).into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Named {
    name: &'static str,
    signature: Signature,
}

impl AggregateUDFImpl for Named {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(TEXT)
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Err(raise(Error::unsupported(format_args!("{} in this place", self.name))))
    }
}

/// Whether this is a row's document, or a query that gives one.
fn is_row(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => call.func.name() == ROW,
        Expr::Alias(alias) => is_row(&alias.expr),
        Expr::ScalarSubquery(query) => match query.subquery.as_ref() {
            LogicalPlan::Projection(projection) => projection.expr.first().is_some_and(is_row),
            _ => false,
        },
        _ => false,
    }
}

/// `json_agg(x ORDER BY y)` is the `string_agg` of its elements, in brackets.
pub fn planned(raw: &mut RawAggregateExpr) -> Result<Option<Expr>> {
    let name = raw.func.name().to_owned();
    let (element, before, after, count) = match name.as_str() {
        "json_agg" | "jsonb_agg" => ("json_element", "[", "]", 1),
        "json_object_agg" | "jsonb_object_agg" => ("json_pair", "{ ", " }", 2),
        _ => return Ok(None),
    };
    if raw.args.len() != count {
        return Err(raise(no_function(&name, &[])));
    }
    let is_row = raw.args.first().is_some_and(is_row);
    let element = if is_row && count == 1 { "json_line" } else { element };
    let element = call(element, std::mem::take(&mut raw.args));
    let mut order_by = std::mem::take(&mut raw.order_by);
    if raw.distinct {
        order_by = vec![element.clone().sort(true, false)];
    }
    let params = AggregateFunctionParams {
        args: vec![element, lit(", ")],
        distinct: raw.distinct,
        filter: raw.filter.take(),
        order_by,
        null_treatment: None,
    };
    let func = Arc::clone(FUNCTIONS.aggregate("string_agg").expect("it is registered"));
    let joined = Expr::AggregateFunction(AggregateFunction { func, params });
    let enclosed = if name.starts_with("jsonb") { "jsonb_enclosed" } else { "json_enclosed" };
    Ok(Some(call(enclosed, vec![joined, lit(before), lit(after)])))
}
