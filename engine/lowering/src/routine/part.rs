//! Expressions that read only a part of a variable, such as `a[i]`, `cardinality(a)` and `j -> i ->> 'id'`.
//!
//! A read has no effect and reports no error. Where the function would fail, it gives up, and the evaluator decides.

use super::slot::Slot;
use arrow::array::{Array, AsArray};
use datafusion::common::ScalarValue;
use proto::jsonb;
use std::borrow::Cow;
use tree::{Constant, Expr, ExprKind, Test};
use types::{PgType, jsonb_has_name};

/// Its keys are subscripts, names and paths, from the outside in.
#[derive(Debug, Clone, Copy)]
pub(super) struct Part {
    pub slot: usize,
    access: Access,
}

#[derive(Debug, Clone, Copy)]
enum Access {
    IsNull {
        negated: bool,
    },
    Element,
    Length {
        if_empty: Option<i32>,
    },
    /// Of the value to which the keys lead in a `jsonb`.
    Document(Wanted),
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Wanted {
    Value,
    Text,
    Length,
    /// Whether it has the name that is the last key.
    Name,
}

impl Part {
    /// The part and its keys, if the expression is such a read.
    pub fn of(expr: &Expr) -> Option<(Part, Vec<&Expr>)> {
        let (variable, access, keys): (&Expr, _, _) = match &expr.kind {
            ExprKind::Is { value, test: Test::Null, negated }
                if matches!(value.ty, PgType::Text | PgType::Jsonb) || element_type(&value.ty).is_some() =>
            {
                (value.as_ref(), Access::IsNull { negated: *negated }, Vec::new())
            }
            ExprKind::Element { array, subscripts }
                if subscripts.len() == 1 && element_type(&array.ty).is_some_and(|ty| ty.arrow() == expr.ty.arrow()) =>
            {
                (array.as_ref(), Access::Element, vec![&subscripts[0]])
            }
            _ => match builtin_call(expr)? {
                ("cardinality", [array]) if element_type(&array.ty).is_some() => {
                    (array, Access::Length { if_empty: Some(0) }, Vec::new())
                }
                ("array_length", [array, dimension])
                    if element_type(&array.ty).is_some() && dimension.as_constant() == Some(&Constant::Integer(1)) =>
                {
                    (array, Access::Length { if_empty: None }, Vec::new())
                }
                ("jsonb_get" | "jsonb_get_path", [value, key]) => in_document(value, Some(key), Wanted::Value)?,
                ("jsonb_get_text" | "jsonb_get_path_text", [value, key]) => {
                    in_document(value, Some(key), Wanted::Text)?
                }
                ("jsonb_exists", [value, key]) => in_document(value, Some(key), Wanted::Name)?,
                ("jsonb_array_length", [value]) => in_document(value, None, Wanted::Length)?,
                _ => return None,
            },
        };
        let ExprKind::Parameter(slot) = variable.kind else { return None };
        Some((Part { slot, access }, keys))
    }

    pub fn is_of_document(self) -> bool {
        matches!(self.access, Access::Document(_))
    }

    /// `None` if it gives up, if a key is `None`, or if the slot differs from row to row.
    pub fn read(self, slots: &[Slot], mut keys: impl Iterator<Item = Option<ScalarValue>>) -> Option<ScalarValue> {
        let slot = &slots[self.slot];
        let is_null = slot.is_null()?;
        match self.access {
            Access::IsNull { negated } => Some(ScalarValue::Boolean(Some(is_null != negated))),
            Access::Element => {
                let position = integer(&keys.next()??)?.and_then(|at| usize::try_from(at).ok()?.checked_sub(1));
                slot.element(position.unwrap_or(usize::MAX))
            }
            Access::Length { .. } if is_null => Some(ScalarValue::Int32(None)),
            Access::Length { if_empty } => Some(ScalarValue::Int32(match slot.length()? {
                0 => if_empty,
                length => Some(i32::try_from(length).ok()?),
            })),
            Access::Document(wanted) => of_document(slot, &keys.collect::<Option<Vec<_>>>()?, wanted),
        }
    }
}

/// The name of the implementation and the arguments, if the expression is a plain call of a built-in function.
pub(super) fn builtin_call(expr: &Expr) -> Option<(&'static str, &[Expr])> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    let is_plain = call.function.routine().is_none() && !call.function.is_swapped && !call.variadic;
    is_plain.then_some((call.function.implementation, &call.args[..]))
}

/// That of an array with one dimension, unless its elements have parts themselves.
pub(super) fn element_type(ty: &PgType) -> Option<&PgType> {
    let PgType::Array(element) = ty else { return None };
    (!element.arrow().is_nested()).then_some(element.as_ref())
}

/// The outer `None` is for a value of another type.
pub(super) fn integer(value: &ScalarValue) -> Option<Option<i64>> {
    match *value {
        ScalarValue::Int32(value) => Some(value.map(i64::from)),
        ScalarValue::Int64(value) => Some(value),
        _ => None,
    }
}

/// Follows `->` and `#>` inwards from `value`, to the document that they begin with.
fn in_document<'a>(
    mut value: &'a Expr,
    last_key: Option<&'a Expr>,
    wanted: Wanted,
) -> Option<(&'a Expr, Access, Vec<&'a Expr>)> {
    let mut keys = Vec::from_iter(last_key);
    while let Some(("jsonb_get" | "jsonb_get_path", [inner, key])) = builtin_call(value) {
        keys.push(key);
        value = inner;
    }
    keys.reverse();
    (value.ty == PgType::Jsonb).then_some((value, Access::Document(wanted), keys))
}

fn of_document(slot: &Slot, keys: &[ScalarValue], wanted: Wanted) -> Option<ScalarValue> {
    let (document, outline) = slot.text()?;
    let (steps, name) = match keys.split_last() {
        Some((name, steps)) if wanted == Wanted::Name => (steps, name.try_as_str()?),
        _ => (keys, None),
    };
    let mut found = Some(document);
    for step in steps {
        let Some(value) = found else { break };
        found = match step {
            _ if step.is_null() => None,
            ScalarValue::Utf8(Some(name)) => outline.member(document, value, name),
            ScalarValue::List(path) => {
                let path = path.value(0);
                path.as_string_opt::<i32>().filter(|path| path.null_count() == 0)?.iter().flatten().try_fold(
                    value,
                    |value, step| match value.starts_with('[') {
                        true => outline.element(document, value, step.parse().ok()?),
                        false => outline.member(document, value, step),
                    },
                )
            }
            // The operator takes a scalar for an array of one element.
            _ if !value.starts_with(['[', '{']) => return None,
            index => outline.element(document, value, integer(index)??),
        };
    }
    Some(match wanted {
        Wanted::Value => ScalarValue::Utf8(found.map(str::to_owned)),
        Wanted::Text => ScalarValue::Utf8(found.and_then(jsonb::text).map(Cow::into_owned)),
        Wanted::Length if found.is_some_and(|value| !value.starts_with('[')) => return None,
        Wanted::Length => ScalarValue::Int32(found.map(|value| outline.elements_count(document, value) as i32)),
        Wanted::Name => ScalarValue::Boolean(found.zip(name).map(|(value, name)| match value.starts_with('{') {
            true => outline.member(document, value, name).is_some(),
            false => jsonb_has_name(value, name),
        })),
    })
}
