//! Lowers casts. [`cast`] converts between PostgreSQL types, and [`convert`] between the Arrow types that hold them.
//!
//! Arrow's own cast is used where it means what PostgreSQL's does, because the optimizer sees through it. A cast of a literal
//! becomes a literal, except from a text to a time: the text may be `'now'`, and plans are cached.

use super::{objects, rows};
use crate::lower::context::Context;
use crate::lower::value::Value;
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs};
use functions::casts::cast::{cast_call, convert_scalar};
use functions::casts::typed_text::CHECK_LENGTH;
use functions::lists::innermost;
use functions::numbers::money;
use functions::scalar::{session_zone, type_name};
use functions::types::{Class, NUMERIC, as_decimal, as_records, class, is_plain_text};
use functions::{RECORD_INPUT, json, raise, unreadable_record};
use proto::{Error, SqlState};
use semantics::casts::differs_from_arrow;
use std::sync::Arc;
use tree::Coercion;
use types::range::RangeType;
use types::{PgType, Zone};

/// Casts `value`, which is of the type `from`.
pub(crate) fn cast(value: Value, from: &PgType, to: &PgType, coercion: Coercion, context: &Context) -> Result<Value> {
    if from == to && *to != PgType::Numeric(None) {
        return Ok(value);
    }
    if value.is_null_literal() {
        return Value::null(to);
    }
    if let Some(element) = from.vector_element() {
        return match to {
            PgType::Array(_) => {
                let array = PgType::Array(Box::new(element.clone()));
                cast(value.typed(&array), &array, to, coercion, context)
            }
            _ => {
                let text = computed("array_to_string", vec![value, Value::literal(" ")], context)?;
                cast(text, &PgType::Text, to, coercion, context)
            }
        };
    }
    if let Some(named) = objects::named_type(from).filter(|_| is_text_form(to)) {
        return cast(objects::names(value, from, &named, context)?, &named, to, coercion, context);
    }
    if to.innermost().0.is_object() && is_text_form(from) {
        return objects::oids(value, from, to, context);
    }
    if from.innermost().0.canonical_bytes().is_some() && is_text_form(to) {
        let (printed, dimensions) = if matches!(to, PgType::Array(_)) { from.innermost() } else { (from, 0) };
        let texts = (0..dimensions).fold(PgType::Text, |ty, _| PgType::Array(Box::new(ty)));
        return cast(computed("value_text", vec![value, name_of(printed)], context)?, &texts, to, coercion, context);
    }
    // First the type, then its limits.
    if let Some(plain) = to.without_limits() {
        let value = convert(cast(value, from, &plain, coercion, context)?, &plain.arrow(), context)?;
        return computed("limited_time", vec![value, name_of(to)], context);
    }
    let value = match (from.innermost().0, to.innermost().0) {
        (PgType::Row(_), PgType::Row(_)) if from.same_as(to) => convert(value, &to.arrow(), context)?,
        (PgType::Row(_), _) => return cast(rows::unpacked(value, from)?, &from.unpacked(), to, coercion, context),
        (_, PgType::Row(_)) => return rows::packed(value, from, to, coercion, context),
        (PgType::Composite(_), PgType::Composite(_)) => return rows::cast(value, from, to, coercion, context),
        (PgType::Composite(_), PgType::Record) => return Ok(rows::as_record(value)),
        // A record variable has no fields while it is NULL.
        _ if let (PgType::Text | PgType::Record, PgType::Composite(fields)) = (from, to) => {
            let nulls = fields.iter().map(|(_, ty)| Value::null(ty)).collect::<Result<_>>()?;
            return rows::row(nulls, Some(Value::call(RECORD_INPUT, vec![value])?), to);
        }
        (_, PgType::Composite(_)) | (PgType::Text | PgType::Varchar(_) | PgType::Unknown, PgType::Record) => {
            return Err(raise(unreadable_record()));
        }
        (PgType::Composite(_), _) => cast(rows::as_record(value), &from.external(), to, coercion, context)?,
        _ if matches!(to, PgType::Array(_)) => to_array(value.with_blanks_of(from, to), from, to, coercion, context)?,
        _ if matches!(from, PgType::Array(_)) => to_scalar(value, from, to, coercion, context)?,
        _ => to_scalar(value.with_blanks_of(from, to), from.unlimited(), to, coercion, context)?,
    };
    Ok(value.typed(to))
}

/// Whether a cast to the type, or from it, goes by the text of a value.
fn is_text_form(ty: &PgType) -> bool {
    let ty = ty.innermost().0;
    is_plain_text(ty) || matches!(ty, PgType::Bpchar(_) | PgType::Record | PgType::Citext)
}

fn to_scalar(value: Value, from: &PgType, to: &PgType, coercion: Coercion, context: &Context) -> Result<Value> {
    let wanted = to.arrow();
    let through_text = |text: Value| to_scalar(text, &PgType::Text, to, coercion, context);
    match (from, to) {
        (PgType::Char, PgType::Int2 | PgType::Int4 | PgType::Int8)
        | (PgType::Int2 | PgType::Int4 | PgType::Int8, PgType::Char) => Err(raise(
            Error::unsupported("a cast between integer and \"char\"")
                .hint("Convert through text with ascii() or chr()."),
        )),
        (PgType::Money, PgType::Numeric(_)) => through_text(computed(money::DIGITS, vec![value], context)?),
        (PgType::Jsonb, _)
            if matches!(class(&wanted), Class::Bool | Class::Integer | Class::Numeric | Class::Float) =>
        {
            let text = computed(json::edit::SCALAR, vec![value, Value::literal(type_name(&wanted))], context)?;
            // A fraction is rounded.
            match class(&wanted) {
                Class::Integer => convert(convert(text, &NUMERIC, context)?, &wanted, context),
                _ => through_text(text),
            }
        }
        // The full number of a transaction is a text here, and an `xid` is its lower half.
        (PgType::Text, PgType::Xid) => {
            let operands = vec![convert(value, &DataType::Int64, context)?, Value::literal(1_i64 << 32)];
            convert(computed("int_mod", operands, context)?, &wanted, context)
        }
        (PgType::Int4 | PgType::Int8, PgType::Bit(length)) => {
            let length = Value::literal(i64::from(length.unwrap_or(1)));
            computed("bits_of_integer", vec![convert(value, &DataType::Int64, context)?, length], context)
        }
        (PgType::Array(element), PgType::Vector(_)) if **element != PgType::Float4 => {
            if from.innermost().1 > 1 {
                return Err(raise(Error::new(SqlState::DATA_EXCEPTION, "array must be 1-D")));
            }
            let floats = PgType::Array(Box::new(PgType::Float4));
            to_scalar(cast(value, from, &floats, coercion, context)?, &floats, to, coercion, context)
        }
        _ if let Some(function) = tree::signatures::cast_function(from, to) => Value::call(function, vec![value]),
        _ if let Some(range) = from.as_multirange().filter(|range| range.has_times()) => {
            through_text(range_call("multirange_out", vec![value], range)?)
        }
        _ if let Some(range) = from.as_range().filter(|range| range.has_times()) => {
            through_text(range_call("range_out", vec![value], range)?)
        }
        _ if let Some(range) = to.as_multirange().filter(|range| range.has_times()) => {
            range_call("multirange_in", vec![value], range)
        }
        _ if let Some(range) = to.as_range().filter(|range| range.has_times()) => {
            range_call("range_in", vec![value], range)
        }
        // A network loses the host. A cast to text adds the length of the network, unless it is the implicit one that
        // PostgreSQL lacks.
        (PgType::Inet, PgType::Cidr) => computed("network", vec![value], context),
        (PgType::Inet | PgType::Cidr, _) if *to != PgType::Inet && coercion != Coercion::Implicit => {
            through_text(computed("inet_text", vec![value], context)?)
        }
        // Where an operator or a function asks for it, an exact number stays a decimal, because its scale is known.
        (_, PgType::Numeric(None)) if coercion == Coercion::Implicit => {
            let held_as = as_decimal(value.data_type()).unwrap_or(NUMERIC);
            convert(value, &held_as, context)
        }
        _ if wanted == DataType::Utf8 || (to.canonical_bytes().is_some() && !from.same_as(to)) => {
            to_text(value, from, to, coercion, context)
        }
        _ => convert(value, &wanted, context),
    }
}

/// Casts to any of the types that Arrow holds as text, or through text to one with bytes of its own.
fn to_text(value: Value, from: &PgType, to: &PgType, coercion: Coercion, context: &Context) -> Result<Value> {
    let is_as_it_is = keeps_text(from, to);
    if is_as_it_is && value.data_type().is_string() {
        return Ok(value);
    }
    let text = convert(value, &DataType::Utf8, context)?;
    match is_as_it_is {
        true => Ok(text),
        false => computed("typed_text", vec![length_checked(text, to, coercion, context)?, name_of(to)], context),
    }
}

/// Whether the text of every value of `from` is the text of the same value of `to`.
fn keeps_text(from: &PgType, to: &PgType) -> bool {
    match (from, to) {
        (_, PgType::Text | PgType::Varchar(None) | PgType::Unknown) | (PgType::Bpchar(_), PgType::Bpchar(None)) => true,
        (PgType::Bit(_) | PgType::Varbit(_), _) => matches!(to, PgType::Bit(None) | PgType::Varbit(None)),
        (_, PgType::Citext) | (PgType::Earth, PgType::Cube) => true,
        (PgType::Varchar(Some(short)), PgType::Varchar(Some(long))) => short <= long,
        (PgType::Enum(from), PgType::Enum(to)) => from.oid == to.oid,
        _ => false,
    }
}

/// Only an explicit cast cuts a text that is too long for `to`. The others fail with 22001.
fn length_checked(texts: Value, to: &PgType, coercion: Coercion, context: &Context) -> Result<Value> {
    match to.innermost().0 {
        limited if limited.has_length() && coercion != Coercion::Explicit => {
            computed(CHECK_LENGTH, vec![texts, name_of(limited)], context)
        }
        _ => Ok(texts),
    }
}

fn to_array(value: Value, from: &PgType, to: &PgType, coercion: Coercion, context: &Context) -> Result<Value> {
    let PgType::Array(element) = to else { unreachable!("the caller has looked at the type") };
    let (given, leaf) = (from.innermost().0.unlimited(), to.innermost().0);
    if let Some(function) = tree::signatures::cast_function(from, to) {
        return Value::call(function, vec![value]);
    }
    let is_list = class(value.data_type()) == Class::List;
    if is_list && has_own_cast(given, leaf) {
        let message = format!("a cast of an array from {given} to {leaf}");
        return Err(raise(
            Error::unsupported(message)
                .hint("Cast each element: ARRAY(SELECT element::type FROM unnest(array) AS element)."),
        ));
    }
    // The text of the whole array shows its ranges as the session does.
    if from.has_time_ranges() && given != leaf {
        return to_array(convert(value, &DataType::Utf8, context)?, &PgType::Text, to, coercion, context);
    }
    let is_text = leaf.arrow() == DataType::Utf8;
    if is_list && (!is_text || keeps_text(given, leaf)) {
        return convert(value, &to.arrow(), context);
    }
    let value = match leaf {
        _ if leaf.has_length() && coercion != Coercion::Explicit => {
            let texts = (0..to.innermost().1).fold(PgType::Text, |ty, _| PgType::Array(Box::new(ty)));
            length_checked(convert(value, &texts.arrow(), context)?, to, coercion, context)?
        }
        _ => value,
    };
    match is_time(&leaf.arrow()) {
        true => Value::call("cast_array", vec![value, name_of(element)]),
        false => computed("cast_array", vec![value, name_of(element)], context),
    }
}

/// Whether the cast is more than reading a value's text as the other type, which is all that `cast_array` does with texts.
fn has_own_cast(from: &PgType, to: &PgType) -> bool {
    match (from, to) {
        (PgType::Money, PgType::Numeric(_)) => true,
        _ if tree::signatures::cast_function(from, to).is_some() => true,
        (PgType::Inet | PgType::Cidr, to) => is_plain_text(to),
        (PgType::Char, to) => to.arrow().is_integer(),
        (from, PgType::Char) => from.arrow().is_integer(),
        _ => false,
    }
}

/// Converts a value to another Arrow type, as PostgreSQL casts between the types that these hold.
pub(crate) fn convert(value: Value, to: &DataType, context: &Context) -> Result<Value> {
    match value.data_type() == to {
        true => Ok(value),
        false => convert_in(value, to, session_zone(context.config)?),
    }
}

/// [`convert`] between Arrow types that hold one PostgreSQL type, or numbers. The session does not matter to these.
pub(crate) fn reshape(value: Value, to: &DataType) -> Result<Value> {
    match value.data_type() == to {
        true => Ok(value),
        false => convert_in(value, to, Zone::UTC),
    }
}

fn convert_in(value: Value, to: &DataType, zone: Zone) -> Result<Value> {
    if value.is_null_literal() {
        return Ok(Value::literal(ScalarValue::try_from(to)?));
    }
    let from = value.data_type().clone();
    match (as_records(&from).is_some(), as_records(to).is_some()) {
        (true, true) => return rows::convert(value, to),
        (true, false) => return convert_in(rows::as_record(value), to, zone),
        _ if from == *to => return Ok(value),
        _ => {}
    }
    if let DataType::List(item) = to {
        return match is_cast_by_element(&from, to, zone) {
            true => Value::call("cast_array", vec![value, name_of(&element_type(item, &from)?)]),
            false => Ok(value.arrow_cast(to)),
        };
    }
    if let Some(literal) = value.as_literal().filter(|_| !(from.is_string() && is_time(to))) {
        return Ok(Value::literal(convert_scalar(literal, to, zone, 0)?.cast_to(to)?));
    }
    if !differs_from_arrow(&from, to, zone) {
        return Ok(value.arrow_cast(to));
    }
    match cast_call(Expr::default(), to) {
        Some(Expr::ScalarFunction(mut call)) => {
            call.args[0] = value.expr;
            Ok(Value::of_type(Expr::ScalarFunction(call), to.clone()))
        }
        _ => Ok(value.arrow_cast(to)),
    }
}

/// Whether Arrow would cast the elements of an array differently, or take the inner arrays of one for elements.
fn is_cast_by_element(from: &DataType, to: &DataType, zone: Zone) -> bool {
    let ((from, from_dimensions), (to, to_dimensions)) = (innermost(from), innermost(to));
    !from.is_null() && (from_dimensions != to_dimensions || differs_from_arrow(from, to, zone))
}

fn element_type(item: &Field, from: &DataType) -> Result<PgType> {
    let message = || format!("cannot cast type {} to an array of {}", type_name(from), type_name(item.data_type()));
    PgType::from_field(item).ok_or_else(|| raise(Error::new(SqlState::CANNOT_COERCE, message())))
}

fn is_time(ty: &DataType) -> bool {
    matches!(class(ty), Class::Date | Class::Time | Class::Timestamp | Class::Timestamptz)
}

fn name_of(ty: &PgType) -> Value {
    Value::literal(ty.spelled())
}

/// A call of one of our immutable functions, or its result if all arguments are literals of the types that it takes.
fn computed(name: &str, args: Vec<Value>, context: &Context) -> Result<Value> {
    let literals = args.iter().map(|arg| arg.as_literal().cloned().map(ColumnarValue::Scalar));
    let literals = literals.collect::<Option<Vec<_>>>();
    let arg_fields = args.iter().map(|arg| Arc::clone(&arg.field)).collect();
    let value = Value::call(name, args)?;
    let (Some(args), Expr::ScalarFunction(call)) = (literals, &value.expr) else { return Ok(value) };
    let (return_field, config_options) = (Arc::clone(&value.field), Arc::clone(context.config));
    let args = ScalarFunctionArgs { args, arg_fields, number_rows: 1, return_field, config_options };
    Ok(Value::literal(ScalarValue::try_from_array(&call.func.invoke_with_args(args)?.into_array(1)?, 0)?))
}

/// Calls one of `functions::ranges`.
pub(crate) fn range_call(name: &str, mut args: Vec<Value>, range: RangeType) -> Result<Value> {
    args.extend(range_arguments(range)?);
    Value::call(name, args)
}

/// The last arguments of such a call.
pub(crate) fn range_arguments(range: RangeType) -> Result<Vec<Value>> {
    Ok(vec![Value::literal(range.code()), Value::null(range.subtype())?])
}
