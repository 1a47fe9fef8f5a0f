//! Operators of types that are text in Arrow and no text in PostgreSQL: `uuid`, `jsonb` and `character(n)` are compared,
//! joined and matched by their own rules, and an untyped literal beside one is read as one.

use super::array_types;
use super::equality::{key_function, key_of, orders_only};
use super::numerics::{comparable, constant_number, numeric_key};
use super::operands::{Pair, Planned, is_unknown, operand_type, same_time_type};
use crate::PgType;
use crate::functions::arrays::{FLATTEN, innermost};
use crate::functions::canonical::CANONICAL;
use crate::functions::element_keys::{JSONB_KEYS, NUMERIC_KEYS};
use crate::functions::types::{Class, class};
use crate::functions::{call, raise};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Cast, Placeholder};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, lit};
use proto::Error;
use sqlparser::ast::BinaryOperator;
use std::sync::Arc;

/// The type of an expression that is text in Arrow only.
pub fn own_text(expr: &Expr, schema: &DFSchema) -> Option<PgType> {
    if is_unknown(expr) {
        return None;
    }
    let (_, field) = expr.to_field(schema).ok()?;
    match PgType::from_field(&field) {
        Some(ty @ PgType::Bpchar(_)) => Some(ty),
        Some(ty) => (ty.has_own_text() && ty != PgType::Json).then_some(ty),
        None => None,
    }
}

/// `expr` as a value of `ty`.
pub fn read_as(expr: Expr, ty: &PgType) -> Expr {
    match expr {
        Expr::Placeholder(Placeholder { id, field: None }) => {
            let field = ty.field(&id, true);
            Expr::Placeholder(Placeholder { id, field: Some(Arc::new(field)) })
        }
        other => Expr::Cast(Cast::new_from_field(Box::new(other), Arc::new(ty.field("", true)))),
    }
}

/// The type that operands meet in, when one of them is text in Arrow only.
fn common_text(pair: &Pair, schema: &DFSchema) -> Option<PgType> {
    let textual = |ty: &DataType| matches!(class(ty), Class::Text | Class::Unknown);
    if !textual(&pair.left_type) || !textual(&pair.right_type) {
        return None;
    }
    match (own_text(&pair.left, schema), own_text(&pair.right, schema)) {
        // Beside real text a `character(n)` is text without its padding, which is how it is kept.
        (Some(PgType::Bpchar(_)), None) => is_unknown(&pair.right).then_some(PgType::Bpchar(None)),
        (None, Some(PgType::Bpchar(_))) => is_unknown(&pair.left).then_some(PgType::Bpchar(None)),
        (Some(PgType::Bpchar(_)), Some(PgType::Bpchar(_))) => None,
        (Some(PgType::Inet), _) | (_, Some(PgType::Inet)) => Some(PgType::Inet),
        // Of the same type, before and after it got another label.
        (Some(PgType::Enum(left)), Some(PgType::Enum(right))) if left.oid == right.oid => {
            Some(PgType::Enum(if left.labels.len() < right.labels.len() { right } else { left }))
        }
        (Some(ty), _) | (_, Some(ty)) => Some(ty),
        (None, None) => None,
    }
}

/// Both as `ty`; what is of that type already stays as it is.
fn both_as(pair: Pair, ty: &PgType, schema: &DFSchema) -> Pair {
    let read = |expr: Expr| match own_text(&expr, schema) {
        Some(own) if own == *ty || matches!(own, PgType::Bpchar(_)) => expr,
        _ => read_as(expr, ty),
    };
    let (left, right) = (read(pair.left), read(pair.right));
    Pair { left, right, left_type: ty.arrow(), right_type: ty.arrow() }
}

pub(super) fn compare(mut pair: Pair, op: Operator, schema: &DFSchema) -> Result<Planned> {
    if matches!(pair.classes(), (Class::Text, Class::Time) | (Class::Time, Class::Text))
        && [&pair.left, &pair.right].iter().any(|side| own_text(side, schema) == Some(PgType::Timetz))
    {
        pair = both_as(pair, &PgType::Timetz, schema);
    }
    if let Some(ty) = common_text(&pair, schema) {
        let by_value = matches!(op, Operator::Eq | Operator::NotEq);
        let key = key_function(&ty).filter(|key| !(by_value && orders_only(key)));
        return Ok(by_key(both_as(pair, &ty, schema), key, &ty, op));
    }
    let pair = match pair.classes() {
        (Class::Unknown, Class::Unknown) => return Ok(Planned::AsBefore(pair)),
        (Class::Unknown, _) => {
            let ty = literal_type(&pair.right_type);
            pair.with_left(ty)
        }
        (_, Class::Unknown) => {
            let ty = literal_type(&pair.left_type);
            pair.with_right(ty)
        }
        _ => pair,
    };
    let (left, left_type) = constant_number(pair.left, pair.left_type);
    let (right, right_type) = constant_number(pair.right, pair.right_type);
    let pair = Pair { left, right, left_type, right_type };
    let number = |class| matches!(class, Class::Integer | Class::Numeric | Class::Float);
    let time = |class| matches!(class, Class::Date | Class::Timestamp | Class::Timestamptz);
    let (left, right) = pair.classes();
    Ok(match (left, right) {
        (Class::Interval, Class::Interval) => by_key(pair, key_function(&PgType::Interval), &PgType::Interval, op),
        (Class::Float, Class::Integer | Class::Numeric) | (Class::Integer | Class::Numeric, Class::Float) => {
            pair.both(DataType::Float64).native(op)
        }
        (Class::Numeric, Class::Integer | Class::Numeric) | (Class::Integer, Class::Numeric)
            if !comparable(&[&pair.left_type, &pair.right_type]) =>
        {
            Pair { left: numeric_key(pair.left), right: numeric_key(pair.right), ..pair }.native(op)
        }
        (Class::List, Class::List) => by_element_keys(pair, schema).native(op),
        (left, right) if left == right => pair.native(op),
        (left, right) if number(left) && number(right) => pair.native(op),
        (left, right) if time(left) && time(right) => same_time_type(pair).native(op),
        (Class::Other, _) | (_, Class::Other) => Planned::AsBefore(pair),
        _ => return Err(pair.error(&op.to_string().replace("!=", "<>"))),
    })
}

/// The type of an untyped literal beside a value of `ty`. An array of numerics is not rounded to the other array's scale.
fn literal_type(ty: &DataType) -> DataType {
    match (ty, PgType::from_arrow(ty)) {
        (DataType::List(_), Some(array)) if matches!(array.innermost().0, PgType::Numeric(_)) => {
            array.without_modifiers().arrow()
        }
        _ => ty.clone(),
    }
}

fn type_of(expr: &Expr, schema: &DFSchema) -> Option<PgType> {
    match is_unknown(expr) {
        true => None,
        false => expr.to_field(schema).ok().and_then(|(_, field)| PgType::from_field(&field)),
    }
}

/// The function that gives comparable keys to two operands, each of which is an array or an element. `None` if Arrow compares
/// their elements as PostgreSQL does.
fn element_key(left: &Expr, right: &Expr, schema: &DFSchema) -> Option<&'static str> {
    let (left, right) = (type_of(left, schema)?, type_of(right, schema)?);
    let elements = [left.innermost().0, right.innermost().0];
    match elements.map(|element| class(&element.arrow())) {
        [Class::Text, Class::Text] if elements.contains(&&PgType::Jsonb) => Some(JSONB_KEYS),
        [Class::Numeric, Class::Numeric | Class::Integer] | [Class::Integer, Class::Numeric] => Some(NUMERIC_KEYS),
        [Class::Interval, Class::Interval] | [Class::Float, Class::Float] => Some(CANONICAL),
        _ => None,
    }
}

/// Replaces both operands by their keys, if they need keys.
fn put_element_keys(left: &mut Expr, right: &mut Expr, schema: &DFSchema) {
    if let Some(key) = element_key(left, right, schema) {
        for operand in [left, right] {
            *operand = call(key, vec![std::mem::take(operand)]);
        }
    }
}

fn by_element_keys(mut pair: Pair, schema: &DFSchema) -> Pair {
    put_element_keys(&mut pair.left, &mut pair.right, schema);
    pair
}

fn by_key(pair: Pair, key: Option<&str>, ty: &PgType, op: Operator) -> Planned {
    match key {
        None => pair.native(op),
        Some(key) => {
            let (left, right) = (key_of(pair.left, key, ty), key_of(pair.right, key, ty));
            Pair { left, right, left_type: DataType::Null, right_type: DataType::Null }.native(op)
        }
    }
}

pub(super) fn concat(pair: Pair, schema: &DFSchema) -> Result<Planned> {
    if common_text(&pair, schema) == Some(PgType::Jsonb) {
        return Ok(both_as(pair, &PgType::Jsonb, schema).call("jsonb_concat"));
    }
    // As a cast to text gives them: an address with the length of its network.
    let shown = |expr: Expr| match own_text(&expr, schema) {
        Some(PgType::Inet | PgType::Cidr) => call("inet_text", vec![expr]),
        _ => expr,
    };
    let pair = Pair { left: shown(pair.left), right: shown(pair.right), ..pair };
    match pair.classes() {
        (Class::List, _) | (_, Class::List) => array_types::concat(pair, schema),
        (Class::Bytes, Class::Bytes | Class::Unknown) | (Class::Unknown, Class::Bytes) => {
            Ok(pair.both(DataType::Binary).call("bytea_concat"))
        }
        (Class::Text | Class::Unknown, _) | (_, Class::Text | Class::Unknown) => {
            Ok(pair.both(DataType::Utf8).call("text_concat"))
        }
        _ => Err(pair.error("||")),
    }
}

/// The regular expression operators: `~`, `~*`, `!~`, `!~*`.
pub(super) fn matches(pair: Pair, symbol: &str, schema: &DFSchema) -> Result<Planned> {
    let (Class::Text | Class::Unknown, Class::Text | Class::Unknown) = pair.classes() else {
        return Err(pair.error(symbol));
    };
    let function = if symbol.ends_with('*') { "regexp_imatch" } else { "regexp_is_match" };
    let left = padded(pair.left, schema);
    let found = call(function, vec![left, pair.right]);
    Ok(Planned::Expr(if symbol.starts_with('!') { Expr::Not(Box::new(found)) } else { found }))
}

/// Patterns see the blanks of a `character(n)`, which are not kept.
pub fn padded(expr: Expr, schema: &DFSchema) -> Expr {
    match own_text(&expr, schema) {
        Some(PgType::Bpchar(Some(length))) => call("rpad", vec![expr, lit(i64::from(length))]),
        _ => expr,
    }
}

/// `@>`, `<@` and `&&`, between arrays.
pub(super) fn arrays(op: &BinaryOperator, pair: Pair, schema: &DFSchema) -> Result<Planned> {
    let (left, right) = (flat(pair.left, schema), flat(pair.right, schema));
    let pair = Pair { left_type: operand_type(&left, schema)?, right_type: operand_type(&right, schema)?, left, right };
    let pair = match pair.classes() {
        (Class::List, Class::Unknown) => {
            let ty = literal_type(&pair.left_type);
            pair.with_right(ty)
        }
        (Class::Unknown, Class::List) => {
            let ty = literal_type(&pair.right_type);
            pair.with_left(ty)
        }
        (Class::List, Class::List) => pair,
        _ => return Ok(Planned::AsBefore(pair)),
    };
    let pair = by_element_keys(pair, schema);
    Ok(match op {
        BinaryOperator::AtArrow => pair.call("array_contains"),
        BinaryOperator::ArrowAt => pair.swapped_call("array_contains"),
        _ => pair.call("array_overlaps"),
    })
}

/// The arguments of `array_position` and `array_positions`: the array and the value become their keys.
pub fn searched(args: &mut [Expr], schema: &DFSchema) {
    let Some(operands) = args.first_chunk_mut::<2>() else { return };
    array_types::with_common_element(operands, schema);
    let [array, value] = operands;
    put_element_keys(array, value, schema);
}

/// The arguments of ANY and ALL. An untyped array or value has the type of the other side, without its length or scale.
///
/// # Errors
/// 0A000 for `<` and its like between values that are not sorted as their texts are.
pub fn quantified(args: &mut [Expr], schema: &DFSchema) -> Result<()> {
    let [value, array, operator] = args else { return Ok(()) };
    *array = flat(std::mem::take(array), schema);
    let is_pattern = ["~~", "!~~", "~~*", "!~~*"].map(lit).contains(operator);
    if is_pattern {
        *value = padded(std::mem::take(value), schema);
    }
    let unpadded = PgType::Bpchar(None);
    match (type_of(value, schema), type_of(array, schema)) {
        (Some(ty), None) => *array = read_as(array.clone(), &PgType::Array(Box::new(ty.without_modifiers()))),
        (None, Some(PgType::Array(element))) => *value = read_as(value.clone(), &element.without_modifiers()),
        (Some(ty), Some(PgType::Array(element))) if !is_pattern => match (ty, *element) {
            (PgType::Float4 | PgType::Float8, PgType::Numeric(_)) => {
                *array = call("cast_array", vec![array.clone(), lit(PgType::Float8.spelled())]);
            }
            // A `character(n)` and a `varchar` are compared without trailing blanks.
            (PgType::Bpchar(_), PgType::Varchar(_)) => {
                *array = call("cast_array", vec![array.clone(), lit(unpadded.spelled())]);
            }
            (PgType::Varchar(_), PgType::Bpchar(_)) => *value = read_as(value.clone(), &unpadded),
            _ => {}
        },
        _ => {}
    }
    let ty = type_of(value, schema);
    if ty.as_ref().and_then(key_function).is_some_and(orders_only) && ["<", "<=", ">", ">="].map(lit).contains(operator)
    {
        return Err(raise(Error::unsupported("an order comparison of this type with ANY or ALL of an array")));
    }
    // The comparison itself treats -0 as 0, and a scan can use a list only if the column is not wrapped in a call.
    if !matches!(ty, Some(PgType::Float4 | PgType::Float8)) {
        put_element_keys(value, array, schema);
    }
    Ok(())
}

/// With one dimension, where only the elements count.
fn flat(array: Expr, schema: &DFSchema) -> Expr {
    match array.get_type(schema).is_ok_and(|ty| innermost(&ty).1 > 1) {
        true => call(FLATTEN, vec![array]),
        false => array,
    }
}

/// An untyped first argument is a `bytea`: these functions take nothing else.
pub fn bytes_first(args: &mut [Expr]) {
    if let Some(first) = args.first_mut()
        && is_unknown(first)
    {
        *first = read_as(first.clone(), &PgType::Bytea);
    }
}
