//! Calls of scalar functions. Most are calls of the registered function that their signature names; this file has the others,
//! apart from those of `array_calls`, `conditionals` and `timescale`.

use super::registered::{called, registered, with_types};
use super::{array_calls, conditionals, postgres18, routines, timescale};
use crate::lower::casts::cast::convert;
use crate::lower::context::Context;
use crate::lower::host;
use crate::lower::value::Value;
use datafusion::common::{Result, ScalarValue};
use functions::arrays::variadic;
use functions::raise;
use functions::text::escapes::{LIKE_ESCAPE, SIMILAR, like_text};
use functions::types::{NUMERIC, TIME, TIMESTAMP, described};
use proto::Error;
use types::PgType;

/// `args` are the lowered arguments of `call`, and `ty` is its type.
pub(crate) fn function(call: &tree::Call, mut args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    // An aggregate of release 0.4.0 was laid out with `now()` for both.
    if matches!(call.function.implementation, "clock_timestamp" | "statement_timestamp") && context.defines_aggregate()
    {
        return registered("now", args, ty, context);
    }
    if let Some(target) = routines::target(call) {
        return host::value(target, args, ty);
    }
    if let Some(value) = postgres18::function(call, &args, context)? {
        return Ok(value);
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
        (tree::COLLATE, _) => return Ok(args.swap_remove(0)),
        (tree::COLLATION_KEY | tree::COLLATION_TEXT, _) => {
            args.push(Value::literal(described(ty)));
            args.extend((name == tree::COLLATION_TEXT).then(|| Value::literal("")));
            return Value::call(name, args);
        }
        ("coalesce", _) => return conditionals::coalesce(args, ty, context),
        ("greatest" | "least", _) => return conditionals::extreme(name, args, ty, context),
        ("enum_first" | "enum_last" | "enum_range", [own @ PgType::Enum(enumeration)]) => {
            let label = |label: &String| Value::literal(label.as_str()).typed(own);
            let mut labels = enumeration.labels.iter().map(label);
            return match name {
                "enum_range" => array_calls::array(labels.collect(), ty),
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
            return Ok(series_key(name, args, ty));
        }
        ("json_populate_record" | "jsonb_populate_record", _) => {
            return crate::lower::casts::rows::populated(name, args, ty, context);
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
        ("cube_of_corner" | "cube_of_corners" | "cube_subset", _) => {
            for (arg, _) in args.iter_mut().zip(&types).filter(|(_, ty)| ty.innermost().1 > 1) {
                *arg = Value::call(functions::arrays::access::FLATTEN, vec![arg.clone()])?;
            }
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

/// A call of `prometheus_series` or `is_prometheus_series`.
fn series_key(name: &str, args: Vec<Value>, ty: &PgType) -> Value {
    let function = samples::conditions::function(name).expect("the name is that of one of its functions");
    Value::of_type(function.call(args.into_iter().map(|arg| arg.expr).collect()), ty.arrow())
}
