//! Syntax that DataFusion plans with another meaning, or not at all, becomes calls of our functions.

use super::{INTEGER_LITERAL, arguments, calls, intervals, numbers, quantifiers, set_returning, subscripts};
use crate::Settings;
use crate::functions::escapes::SIMILAR;
use proto::{Error, SqlState};
use sqlparser::ast::{
    AccessExpr, ArrayElemTypeDef, BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArgumentList, FunctionArguments, Ident, ObjectName, ObjectNamePart, TimezoneInfo, TrimWhereField,
    UnaryOperator, Value, ValueWithSpan,
};
use types::{DIMENSIONS_MAX, dimensions_of};

/// Schemas whose functions are found without a prefix.
const FUNCTION_SCHEMAS: &[&str] =
    &["pg_catalog", "public", "_timescaledb_functions", "_timescaledb_internal", "toolkit_experimental"];

pub fn text(value: impl Into<String>) -> Expr {
    Expr::Value(ValueWithSpan::from(Value::SingleQuotedString(value.into())))
}

pub fn function(name: &str, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).collect();
    Expr::Function(Function {
        name: ObjectName(vec![ObjectNamePart::Identifier(Ident::new(name))]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

pub fn cast(expr: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, format: None }
}

pub fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::Value(ValueWithSpan::from(Value::Null)))
}

/// Rewrites one expression whose parts are rewritten already.
pub fn expression(expr: &mut Expr, settings: &Settings) -> Result<(), Error> {
    match expr {
        Expr::Interval(interval) => *expr = intervals::cast(interval, settings)?,
        Expr::Value(ValueWithSpan { value: Value::UnicodeStringLiteral(escaped), .. }) => {
            *expr = text(std::mem::take(escaped));
        }
        Expr::Value(ValueWithSpan { value: Value::HexStringLiteral(digits), span }) => {
            // `0x1F` is one character shorter than `X'1F'`, a bit string.
            let hex_number = span.end.column - span.start.column == digits.chars().count() as u64 + 2;
            return Err(match hex_number {
                true => Error::new(
                    SqlState::SYNTAX_ERROR,
                    format!("trailing junk after numeric literal at or near \"0x{digits}\""),
                ),
                false => Error::unsupported("a bit string"),
            });
        }
        Expr::Cast { expr: literal, data_type: ty @ DataType::Array(_), .. } => with_dimensions(ty, literal),
        Expr::AtTimeZone { timestamp, time_zone } => {
            *expr = function("timezone", vec![take(time_zone), take(timestamp)]);
        }
        Expr::Extract { field, expr: from, .. } if field.to_string() != INTEGER_LITERAL => {
            let field = field.to_string().trim_matches('\'').to_ascii_lowercase();
            *expr = function("extract", vec![text(field), take(from)]);
        }
        Expr::Position { expr: part, r#in } => *expr = function("strpos", vec![take(r#in), take(part)]),
        Expr::Overlay { expr: value, overlay_what, overlay_from, overlay_for } => {
            let mut args = vec![take(value), take(overlay_what), take(overlay_from)];
            args.extend(overlay_for.as_mut().map(|count| take(count)));
            *expr = function("overlay", args);
        }
        Expr::Collate { expr: inner, collation } => {
            check_collation(collation)?;
            *expr = take(inner);
        }
        Expr::UnaryOp { op: UnaryOperator::PGSquareRoot, expr: inner } => *expr = function("sqrt", vec![take(inner)]),
        Expr::UnaryOp { op: UnaryOperator::PGCubeRoot, expr: inner } => *expr = function("cbrt", vec![take(inner)]),
        Expr::UnaryOp { op: UnaryOperator::BitwiseNot, expr: inner } => *expr = function("int_not", vec![take(inner)]),
        Expr::Substring { expr: value, substring_from: Some(from), substring_for: None, .. } if is_text(from) => {
            *expr = function("regexp_group", vec![take(value), take(from)]);
        }
        Expr::BinaryOp { left, op: BinaryOperator::Overlaps, right } => {
            if let (Expr::Tuple(first), Expr::Tuple(second)) = (left.as_mut(), right.as_mut())
                && first.len() == 2
                && second.len() == 2
            {
                *expr = function("overlaps", first.drain(..).chain(second.drain(..)).collect());
            }
        }
        Expr::CompoundFieldAccess { root, access_chain } => match column_of_row(root, access_chain) {
            Some(column) => *expr = column,
            None => subscripts::rewrite(expr),
        },
        Expr::AnyOp { .. } | Expr::AllOp { .. } => quantifiers::rewrite(expr)?,
        Expr::Like { pattern, escape_char: escape @ Some(_), .. }
        | Expr::ILike { pattern, escape_char: escape @ Some(_), .. } => own_escape(pattern, escape)?,
        Expr::UnaryOp { op: UnaryOperator::PGAbs, expr: inner } => *expr = function("abs", vec![take(inner)]),
        Expr::SimilarTo { negated, expr: value, pattern, escape_char } => {
            let op = if *negated { BinaryOperator::PGRegexNotMatch } else { BinaryOperator::PGRegexMatch };
            let args = std::iter::once(take(pattern)).chain(escape_char.as_deref_mut().map(take)).collect();
            *expr = Expr::BinaryOp { left: Box::new(take(value)), op, right: Box::new(function(SIMILAR, args)) };
        }
        Expr::Substring { expr: value, substring_from: Some(from), substring_for: Some(escape), .. }
            if is_text(escape)
                || is_text(from) && matches!(&**escape, Expr::Value(null) if null.value == Value::Null) =>
        {
            *expr = function("regexp_group", vec![take(value), function(SIMILAR, vec![take(from), take(escape)])]);
        }
        // The planner's own call would not know `bytea`.
        Expr::Trim { expr: value, trim_where, trim_what: Some(what), trim_characters: None } => {
            let name = match trim_where {
                Some(TrimWhereField::Leading) => "ltrim",
                Some(TrimWhereField::Trailing) => "rtrim",
                Some(TrimWhereField::Both) | None => "btrim",
            };
            *expr = function(name, vec![take(value), take(what)]);
        }
        // PostgreSQL reserves the word, so it cannot be a column.
        Expr::Identifier(ident)
            if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("current_schema") =>
        {
            *expr = session_name(settings.search_path.first().map_or("public", String::as_str));
        }
        Expr::Function(call) => {
            unqualify(&mut call.name);
            arguments::position(call)?;
            calls::check(call)?;
            if let FunctionArguments::List(list) = &mut call.args
                && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(array))] = list.args.as_mut_slice()
                && call.name.to_string() == "unnest"
            {
                set_returning::flattened(array);
            }
            if let Some(value) = session_value(call, settings).or_else(|| calls::undefined(call)) {
                *expr = value;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Text is sorted by its bytes, and there is no other way.
///
/// # Errors
/// 42704 for a collation that would sort otherwise.
fn check_collation(collation: &ObjectName) -> Result<(), Error> {
    let name = collation.0.last().and_then(ObjectNamePart::as_ident).map_or("", |name| &name.value);
    match name.to_ascii_lowercase().as_str() {
        "c" | "posix" | "ucs_basic" | "default" | "c.utf-8" | "c.utf8" => Ok(()),
        _ => {
            let text = format!("collation \"{name}\" for encoding \"UTF8\" does not exist");
            Err(Error::new(SqlState::UNDEFINED_OBJECT, text)
                .hint("Text is sorted by its bytes, as with COLLATE \"C\"."))
        }
    }
}

/// `(t).x` is the column `t.x`.
fn column_of_row(root: &Expr, access_chain: &[AccessExpr]) -> Option<Expr> {
    let Expr::Nested(row) = root else { return None };
    match (row.as_ref(), access_chain) {
        (Expr::Identifier(table), [AccessExpr::Dot(Expr::Identifier(column))]) => {
            Some(Expr::CompoundIdentifier(vec![table.clone(), column.clone()]))
        }
        _ => None,
    }
}

pub fn is_text(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(_), .. }))
}

/// LIKE … ESCAPE 'x' with a backslash for the escape.
fn own_escape(pattern: &mut Expr, escape: &mut Option<Box<Expr>>) -> Result<(), Error> {
    let escape_char = match escape.as_deref() {
        Some(Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. })) => text.clone(),
        _ => return Err(Error::unsupported("ESCAPE that is not a literal")),
    };
    let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(like), .. }) = pattern else {
        return match escape_char.as_str() {
            "\\" => Ok(()),
            _ => Err(Error::unsupported("LIKE … ESCAPE with a pattern that is not a literal")),
        };
    };
    let mut translated = String::new();
    let mut characters = like.chars();
    while let Some(c) = characters.next() {
        if escape_char.starts_with(c) {
            translated.push('\\');
            translated.extend(characters.next());
        } else if c == '\\' {
            translated.push_str("\\\\");
        } else {
            translated.push(c);
        }
    }
    *like = translated;
    *escape = None;
    Ok(())
}

/// A literal says how many dimensions it has, and not its type.
pub fn with_dimensions(ty: &mut DataType, literal: &Expr) {
    let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) = literal else { return };
    if !text.contains(|c: char| !matches!(c, '{' | '}' | ' ')) {
        return;
    }
    while let DataType::Array(ArrayElemTypeDef::SquareBracket(inner, _)) = ty
        && matches!(**inner, DataType::Array(_))
    {
        *ty = (**inner).clone();
    }
    for _ in 1..dimensions_of(text).min(DIMENSIONS_MAX) {
        *ty = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(ty.clone()), None));
    }
}

pub fn unqualify(name: &mut ObjectName) {
    if let [ObjectNamePart::Identifier(schema), _] = name.0.as_slice()
        && FUNCTION_SCHEMAS.contains(&schema.value.to_ascii_lowercase().as_str())
    {
        name.0.remove(0);
    }
}

/// Values of the session that SQL spells as functions, some without brackets.
fn session_value(call: &Function, settings: &Settings) -> Option<Expr> {
    let no_args = match &call.args {
        FunctionArguments::None => true,
        FunctionArguments::List(list) => list.args.is_empty(),
        FunctionArguments::Subquery(_) => false,
    };
    let [ObjectNamePart::Identifier(name)] = call.name.0.as_slice() else { return None };
    let name = name.value.to_ascii_lowercase();
    let local = |ty: DataType| Some(cast(function("now", Vec::new()), ty));
    // `current_timestamp(3)`
    let digits = match &call.args {
        FunctionArguments::List(list) => match list.args.as_slice() {
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(digits))] => Some(numbers::whole(digits)?),
            [] => None,
            _ => return None,
        },
        _ => None,
    };
    match name.as_str() {
        "current_timestamp" if digits.is_some() => local(DataType::Timestamp(digits, TimezoneInfo::WithTimeZone)),
        "current_timestamp" => Some(function("now", Vec::new())),
        "localtimestamp" => local(DataType::Timestamp(digits, TimezoneInfo::None)),
        "localtime" => local(DataType::Time(digits, TimezoneInfo::None)),
        "current_time" => {
            let moment = local(DataType::Timestamp(digits, TimezoneInfo::WithTimeZone))?;
            Some(cast(moment, DataType::Time(None, TimezoneInfo::WithTimeZone)))
        }
        "current_date" if no_args => local(DataType::Date),
        "current_user" | "current_role" | "session_user" | "user" if no_args => Some(session_name(&settings.user)),
        "current_database" | "current_catalog" if no_args => Some(session_name(&settings.database)),
        "current_schema" if no_args => {
            Some(session_name(settings.search_path.first().map_or("public", String::as_str)))
        }
        _ => None,
    }
}

fn session_name(value: &str) -> Expr {
    cast(text(value), DataType::Custom(ObjectName::from(vec![Ident::new("name")]), Vec::new()))
}
