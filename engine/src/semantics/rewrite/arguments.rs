//! Arguments by name become arguments by position, and functions that only have another name get ours.

use super::syntax::{cast, function, is_text, take, text, with_dimensions};
use crate::functions::{gapfill, variadic};
use proto::{Error, SqlState};
use sqlparser::ast::{
    Array, ArrayElemTypeDef, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ObjectName, ObjectNamePart, Value, ValueWithSpan,
};

/// PostgreSQL's name, ours.
const RENAMED: &[(&str, &str)] = &[("array_upper", "array_length")];

const INTERVAL_PARTS: &[&str] = &["years", "months", "weeks", "days", "hours", "mins", "secs"];

const LOCF_ARGS: &[&str] = &["value", "prev", "treat_null_as_missing"];
const INTERPOLATE_ARGS: &[&str] = &["value", "prev", "next"];
const GAPFILL_ARGS: &[&str] = &["bucket_width", "ts", "timezone", "start", "finish"];
const GAPFILL_WITHIN_ARGS: &[&str] = &["bucket_width", "ts", "start", "finish"];

/// # Errors
/// 42883 for a name that the function has not.
pub fn position(call: &mut Function) -> Result<(), Error> {
    let Some(name) = plain_name(&call.name) else { return Ok(()) };
    if let Some((_, ours)) = RENAMED.iter().find(|row| row.0 == name) {
        call.name = ObjectName::from(vec![Ident::new(*ours)]);
    }
    let FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    if list.args.last().is_some_and(is_variadic) {
        if variadic::result_of(&name).is_none() {
            return Err(Error::unsupported(format!("VARIADIC in a call of {name}")));
        }
        let values = std::mem::take(&mut list.args).into_iter().filter_map(parts).map(|(_, value)| value);
        list.args = std::iter::once(text(name)).chain(values).map(unnamed).collect();
        call.name = ObjectName::from(vec![Ident::new(variadic::CALL)]);
        return Ok(());
    }
    let named = list.args.iter().any(|arg| !matches!(arg, FunctionArg::Unnamed(_)));
    match (name.as_str(), named) {
        ("make_interval", true) => list.args = interval_parts(std::mem::take(&mut list.args))?,
        ("time_bucket", true) => {
            let (ours, args) = bucket(std::mem::take(&mut list.args))?;
            list.args = args;
            call.name = ObjectName::from(vec![Ident::new(ours)]);
        }
        (gapfill::BUCKET, true) => {
            let (ours, args) = gapfill_bucket(std::mem::take(&mut list.args))?;
            list.args = args;
            call.name = ObjectName::from(vec![Ident::new(ours)]);
        }
        ("jsonb_set" | "jsonb_set_lax" | "jsonb_insert", true) => {
            list.args = of_json_edit(&name, std::mem::take(&mut list.args))?;
        }
        ("json_object" | "jsonb_object", false) => list.args.iter_mut().for_each(as_texts),
        ("array_fill", false) => by_dimension(&mut list.args),
        (name, _) if name.starts_with("jsonb_path_") => of_json_path(&mut list.args),
        (gapfill::LOCF, true) => list.args = in_order(gapfill::LOCF, LOCF_ARGS, std::mem::take(&mut list.args))?,
        (gapfill::INTERPOLATE, true) => {
            list.args = in_order(gapfill::INTERPOLATE, INTERPOLATE_ARGS, std::mem::take(&mut list.args))?;
        }
        _ => {}
    }
    Ok(())
}

fn is_variadic(arg: &FunctionArg) -> bool {
    matches!(arg, FunctionArg::Named { name, .. } | FunctionArg::ExprNamed { name: Expr::Identifier(name), .. }
        if name.value == variadic::ARGUMENT)
}

fn of_json_edit(function: &str, args: Vec<FunctionArg>) -> Result<Vec<FunctionArg>, Error> {
    let flag = |is_set: bool| Expr::value(Value::Boolean(is_set));
    let mut all = vec![("jsonb_in", null()), ("path", null()), ("replacement", null())];
    all.push(if function == "jsonb_insert" {
        ("insert_after", flag(false))
    } else {
        ("create_if_missing", flag(true))
    });
    if function == "jsonb_set_lax" {
        all.push(("null_value_treatment", text("use_json_null")));
    }
    with_defaults(function, all, args)
}

/// An untyped literal is an array of texts, with as many dimensions as it has.
fn as_texts(arg: &mut FunctionArg) {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = arg
        && is_text(value)
    {
        let mut ty = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(DataType::Text), None));
        with_dimensions(&mut ty, value);
        *value = cast(take(value), ty);
    }
}

/// `array_fill(x, ARRAY[2, 3])` is `array_fill(array_fill(x, ARRAY[3]), ARRAY[2])`.
fn by_dimension(args: &mut [FunctionArg]) {
    let [
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)),
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Array(all))),
    ] = args
    else {
        return;
    };
    if all.elem.len() > 1 {
        for length in all.elem.split_off(1).into_iter().rev() {
            *value = function("array_fill", vec![take(value), Expr::Array(Array { elem: vec![length], named: true })]);
        }
    }
}

/// `jsonb_path_exists(document, path, silent => true)`; a path may be written with its type.
pub(super) fn of_json_path(args: &mut Vec<FunctionArg>) {
    const NAMES: [&str; 4] = ["target", "path", "vars", "silent"];
    let mut found: [Option<Expr>; 4] = [const { None }; 4];
    for (place, arg) in args.iter().enumerate() {
        let Some((name, value)) = parts(arg.clone()) else { return };
        let place = name.map_or(Some(place), |name| NAMES.iter().position(|other| *other == name));
        match place.and_then(|place| found.get_mut(place)) {
            Some(free @ None) => *free = Some(value),
            _ => return,
        }
    }
    if found[3].is_some() && found[2].is_none() {
        found[2] = Some(text("{}"));
    }
    if let Some(Expr::Cast { expr, data_type, .. }) = &mut found[1]
        && data_type.to_string().eq_ignore_ascii_case("jsonpath")
    {
        found[1] = Some(take(expr));
    }
    *args = found.into_iter().flatten().map(unnamed).collect();
}

fn plain_name(name: &ObjectName) -> Option<String> {
    match name.0.as_slice() {
        [ObjectNamePart::Identifier(name)] => Some(name.value.to_ascii_lowercase()),
        _ => None,
    }
}

/// `(name, value)`, the name lower-case; `None` for an argument by position.
fn parts(arg: FunctionArg) -> Option<(Option<String>, Expr)> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some((None, value)),
        FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => {
            Some((Some(name.value.to_ascii_lowercase()), value))
        }
        FunctionArg::ExprNamed { name: Expr::Identifier(name), arg: FunctionArgExpr::Expr(value), .. } => {
            Some((Some(name.value.to_ascii_lowercase()), value))
        }
        _ => None,
    }
}

fn no_argument(function: &str) -> Error {
    Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {function} has no argument of that name"))
}

fn unnamed(value: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(value))
}

fn interval_parts(args: Vec<FunctionArg>) -> Result<Vec<FunctionArg>, Error> {
    let zero = || Expr::Value(ValueWithSpan::from(Value::Number("0".to_owned(), false)));
    with_defaults("make_interval", INTERVAL_PARTS.iter().map(|part| (*part, zero())).collect(), args)
}

/// Arguments in the order of `names`; NULL for those left out.
fn in_order(function: &str, names: &[&str], args: Vec<FunctionArg>) -> Result<Vec<FunctionArg>, Error> {
    with_defaults(function, names.iter().map(|name| (*name, null())).collect(), args)
}

fn with_defaults(
    function: &str,
    mut all: Vec<(&str, Expr)>,
    args: Vec<FunctionArg>,
) -> Result<Vec<FunctionArg>, Error> {
    for (index, arg) in args.into_iter().enumerate() {
        let (name, value) = parts(arg).ok_or_else(|| no_argument(function))?;
        let place = name.map_or(Some(index), |name| all.iter().position(|(known, _)| *known == name));
        place.and_then(|place| all.get_mut(place)).ok_or_else(|| no_argument(function))?.1 = value;
    }
    Ok(all.into_iter().map(|(_, value)| unnamed(value)).collect())
}

fn null() -> Expr {
    Expr::Value(ValueWithSpan::from(Value::Null))
}

/// Without a zone, `start` and `finish` have a function of their own: an untyped literal in third place would be read as
/// a zone.
fn gapfill_bucket(args: Vec<FunctionArg>) -> Result<(&'static str, Vec<FunctionArg>), Error> {
    let by_position = args.iter().take_while(|arg| matches!(arg, FunctionArg::Unnamed(_))).count();
    let has = |wanted: &str| {
        let name_of = |arg: &FunctionArg| parts(arg.clone()).and_then(|(name, _)| name);
        args.iter().any(|arg| name_of(arg).as_deref() == Some(wanted))
    };
    let literal = |arg: &FunctionArg| match parts(arg.clone()) {
        Some((None, Expr::Value(value))) => matches!(value.value, Value::SingleQuotedString(_)),
        _ => false,
    };
    let zoned = has("timezone") || by_position > 3 || (by_position == 3 && (has("start") || literal(&args[2])));
    let (function, names) = match zoned {
        true => (gapfill::BUCKET, GAPFILL_ARGS),
        false => (gapfill::BUCKET_WITHIN, GAPFILL_WITHIN_ARGS),
    };
    Ok((function, in_order(function, names, args)?))
}

/// `origin`, `offset` and `timezone` of `time_bucket`; the first two have functions of their own, so that an untyped literal
/// is read as what it was named.
fn bucket(args: Vec<FunctionArg>) -> Result<(&'static str, Vec<FunctionArg>), Error> {
    let mut values = Vec::new();
    let (mut zone, mut origin, mut offset) = (None, None, None);
    for arg in args {
        let (name, value) = parts(arg).ok_or_else(|| no_argument("time_bucket"))?;
        match name.as_deref() {
            None | Some("bucket_width" | "ts") => values.push(value),
            Some("timezone") => zone = Some(value),
            Some("origin") => origin = Some(value),
            Some("offset") => offset = Some(value),
            Some(_) => return Err(no_argument("time_bucket")),
        }
    }
    // A zone by position is the third.
    if zone.is_none() && values.len() > 2 {
        zone = Some(values.remove(2));
    }
    let function = match (zone, origin, offset) {
        (Some(zone), origin, offset) => {
            values.extend([zone, origin.unwrap_or_else(null), offset.unwrap_or_else(null)]);
            "time_bucket"
        }
        (None, Some(origin), None) => {
            values.push(origin);
            "time_bucket_origin"
        }
        (None, None, Some(offset)) => {
            values.push(offset);
            "time_bucket_offset"
        }
        (None, None, None) => "time_bucket",
        (None, Some(_), Some(_)) => return Err(no_argument("time_bucket")),
    };
    Ok((function, values.into_iter().map(unnamed).collect()))
}
