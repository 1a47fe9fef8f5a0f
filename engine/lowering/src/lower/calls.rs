//! Calls of scalar functions. Most are calls of the registered function that their signature names; this file has the others,
//! apart from those of `array_calls`, `conditionals` and `timescale`.

use super::casts::convert;
use super::value::{Value, holds};
use super::{Context, array_calls, conditionals, host, routines, timescale};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{ScalarUDF, TypeSignature};
use functions::escapes::{LIKE_ESCAPE, SIMILAR, like_text};
use functions::scalar::{no_function, raise, types_argument};
use functions::types::{NUMERIC, TIME, TIMESTAMP};
use functions::{FUNCTIONS, variadic};
use proto::Error;
use std::sync::Arc;

use types::PgType;

/// `args` are the lowered arguments of `call`, and `ty` is its type.
pub(super) fn function(call: &tree::Call, mut args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    if let Some(target) = routines::target(call) {
        return host::value(target, args, ty);
    }
    if let Some(value) = timescale::function(call, &args, ty, context)? {
        return Ok(value);
    }
    let name = call.function.implementation;
    let types: Vec<&PgType> = call.args.iter().map(|arg| &arg.ty).collect();
    if call.variadic {
        return with_variadic_array(name, args, &types, ty, context);
    }
    match (name, types.as_slice()) {
        ("coalesce", _) => return conditionals::coalesce(args, ty, context),
        ("greatest" | "least", _) => return conditionals::extreme(name, args, ty, context),
        ("enum_first" | "enum_last" | "enum_range", [own @ PgType::Enum(enumeration)]) => {
            let label = |label: &String| Value::literal(label.as_str()).typed(own);
            let mut labels = enumeration.labels.iter().map(label);
            return match name {
                "enum_range" => super::arrays::array(labels.collect(), ty),
                "enum_first" => labels.next().map_or_else(|| Value::null(ty), Ok),
                _ => labels.next_back().map_or_else(|| Value::null(ty), Ok),
            };
        }
        ("cast_or_null", _) => {
            args = vec![
                args.swap_remove(0),
                Value::literal(ScalarValue::try_from(&ty.arrow())?),
                Value::literal(ty.spelled()),
            ]
        }
        (samples::conditions::KEY_OF | samples::conditions::IS_KEY, _) => {
            return Ok(super::prometheus::key(name, args, ty));
        }
        ("nullif", _) => return conditionals::nullif(args, ty, context),
        ("extract" | "date_part", [_, time]) if *time.unlimited() == PgType::Timetz => {
            return timetz_field(name, &args[0], &args[1], ty, context);
        }
        ("extract", _) if context.extracts_decimals() && !args[1].as_literal().is_some_and(is_infinite) => {
            if let Some(decimal) =
                text_literal(&args[0]).and_then(|field| functions::finite_field_type(field, args[1].data_type()))
            {
                return convert(called(name, args, context)?, &decimal, context);
            }
        }
        // Unlike `extract`, it knows the hour of a date.
        ("date_part", [_, PgType::Date]) => args[1] = convert(args[1].clone(), &TIMESTAMP, context)?,
        // The scale of a rounded decimal is part of its type, so it must not change when the digits become known.
        ("round" | "trunc", [_, _]) if args[1].as_literal().is_none() => {
            args[0] = convert(args[0].clone(), &NUMERIC, context)?;
        }
        ("octet_length" | "array_to_string", [from, ..]) => {
            args[0] = args[0].clone().with_blanks_of(from, &PgType::Bpchar(None))
        }
        ("length" | "character_length", [from]) => args[0] = args[0].clone().with_blanks_of(from, &PgType::Text),
        ("regexp_group", [_, _, _]) => {
            let pattern = called(SIMILAR, args.split_off(1), context)?;
            args.push(pattern);
        }
        ("set_masklen", [PgType::Cidr, _]) => {
            return registered("network", vec![called(name, args, context)?], ty, context);
        }
        // A scan can only use a pattern that is a literal.
        (LIKE_ESCAPE, _) => {
            if let (Some(pattern), Some(escape)) = (text_literal(&args[0]), text_literal(&args[1])) {
                return like_text(pattern, escape).map(Value::literal).map_err(raise);
            }
        }
        _ => {}
    }
    array_calls::function(name, args, &types, ty, context)
}

/// Adds the binder's `types` of the arguments, if the registered function `name` needs them.
pub(super) fn with_types<'a>(
    name: &str,
    mut args: Vec<Value>,
    types: impl IntoIterator<Item = &'a PgType>,
) -> Vec<Value> {
    args.extend(FUNCTIONS.scalar(name).and_then(|function| types_argument(function, types)).map(Value::literal));
    args
}

/// Calls a registered function. Its arguments are converted to the Arrow types that it takes, and its result to that of `ty`.
pub(super) fn registered(name: &str, args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    let value = called(name, args, context)?;
    if holds(value.data_type(), ty) { Ok(value) } else { convert(value, &ty.arrow(), context) }
}

/// As [`registered`], but the result has the type that the function gives it.
pub(super) fn called(name: &str, args: Vec<Value>, context: &Context) -> Result<Value> {
    let missing = || raise(Error::internal(format!("function {name} has no implementation")));
    let function = FUNCTIONS.scalar(name).ok_or_else(missing)?;
    let wanted = argument_types(function, &args)?;
    let args = args.into_iter().zip(&wanted).map(|(arg, ty)| convert(arg, ty, context));
    Value::call(name, args.collect::<Result<_>>()?)
}

fn argument_types(function: &ScalarUDF, args: &[Value]) -> Result<Vec<DataType>> {
    let types: Vec<DataType> = args.iter().map(|arg| arg.data_type().clone()).collect();
    // DataFusion would refuse conversions that only our casts know, such as a decimal's to a numeric.
    let wanted = if function.signature().type_signature == TypeSignature::UserDefined {
        function.coerce_types(&types)
    } else {
        let fields: Vec<_> = args.iter().map(|arg| Arc::clone(&arg.field)).collect();
        fields_with_udf(&fields, function).map(|fields| fields.iter().map(|field| field.data_type().clone()).collect())
    };
    let wanted = wanted.ok().filter(|wanted| wanted.len() == types.len());
    wanted.ok_or_else(|| raise(no_function(function.name(), &types)))
}

fn text_literal(value: &Value) -> Option<&str> {
    value.as_literal()?.try_as_str()?
}

/// `f(…, VARIADIC array)`.
fn with_variadic_array(
    name: &str,
    mut args: Vec<Value>,
    types: &[&PgType],
    ty: &PgType,
    context: &Context,
) -> Result<Value> {
    if variadic::result_of(name).is_none() {
        return Err(raise(
            Error::unsupported(format_args!("VARIADIC in a call of {name}"))
                .hint("Pass the elements as separate arguments."),
        ));
    }
    args.insert(0, Value::literal(name));
    let types = std::iter::once(&PgType::Text).chain(types.iter().copied());
    registered(variadic::CALL, with_types(variadic::CALL, args, types), ty, context)
}

/// `extract` or `date_part` of a `timetz`.
fn timetz_field(name: &str, unit: &Value, time: &Value, ty: &PgType, context: &Context) -> Result<Value> {
    let Some(field) = unit.as_literal() else {
        return Err(raise(
            Error::unsupported(format_args!("{name} of a time with time zone and a computed unit"))
                .hint("Write the unit as a constant, and choose among the results with CASE."),
        ));
    };
    let local = || registered(name, vec![unit.clone(), convert(time.clone(), &TIME, context)?], ty, context);
    let east_s = called("timetz_east", vec![time.clone()], context)?;
    let by = |operator, value, number: i64| called(operator, vec![value, Value::literal(number)], context);
    let whole = match field.try_as_str().flatten().unwrap_or_default().to_ascii_lowercase().as_str() {
        "timezone" => east_s,
        "timezone_h" | "timezone_hour" => by("int_div", east_s, 3600)?,
        "timezone_m" | "timezone_minute" => by("int_mod", by("int_div", east_s, 60)?, 60)?,
        "epoch" => {
            let minus = if *ty == PgType::Float8 { "float_sub" } else { "numeric_sub" };
            return registered(minus, vec![local()?, convert(east_s, &ty.arrow(), context)?], ty, context);
        }
        _ => return local(),
    };
    convert(whole, &ty.arrow(), context)
}

fn is_infinite(time: &ScalarValue) -> bool {
    use ScalarValue::{Date32, TimestampMicrosecond};
    matches!(time, Date32(Some(i32::MIN | i32::MAX)) | TimestampMicrosecond(Some(i64::MIN | i64::MAX), _))
}

#[cfg(test)]
mod tests;
