//! Values of `regclass` and the other object identifier types. A plan holds them as oids. Wherever one becomes text, or a text
//! becomes one, the coordinator looks the name up.

use super::{cast, rows};
use crate::lower::context::Context;
use crate::lower::host;
use crate::lower::value::Value;
use aggregates::{Kind, Property};
use datafusion::common::{Result, ScalarValue};
use functions::raise;
use proto::Error;
use std::borrow::Cow;
use tree::signatures::{Argument, CallForm, Signature, resolve_function};
use tree::{Coercion, ExprKind};
use types::PgType;

/// The scalar functions whose result has the text of their arguments, whatever their types.
const PRINTERS: &[&str] = &[
    "array_to_json",
    "array_to_string",
    "concat",
    "concat_ws",
    "format",
    "geojson_feature",
    "json_array",
    "json_build_array",
    "json_build_object",
    "json_object_without_nulls",
    "jsonb_build_array",
    "jsonb_build_object",
    "quote_literal",
    "quote_nullable",
    "row_to_json",
    "text_concat",
    "to_json",
    "to_jsonb",
];

/// The type with `text` in the place of each object identifier type; `None` if it has no such part.
pub(crate) fn named_type(ty: &PgType) -> Option<PgType> {
    match ty {
        PgType::Array(element) => Some(PgType::Array(Box::new(named_type(element)?))),
        PgType::Composite(fields) if fields.iter().any(|(_, ty)| named_type(ty).is_some()) => {
            let named = |(name, ty): &(String, PgType)| (name.clone(), named_type(ty).unwrap_or_else(|| ty.clone()));
            Some(PgType::Composite(fields.iter().map(named).collect()))
        }
        ty => ty.is_object().then_some(PgType::Text),
    }
}

/// As [`named_type`], but ranges of times become texts and rows are unpacked, because a function would print them as stored.
fn printed_type(ty: &PgType) -> Option<PgType> {
    match ty {
        PgType::Array(element) => Some(PgType::Array(Box::new(printed_type(element)?))),
        PgType::Row(_) => Some(ty.unpacked()),
        ty if ty.has_time_ranges() => Some(PgType::Text),
        ty => named_type(ty),
    }
}

/// The arguments of `function`, with texts for the objects and ranges that it would print.
pub(crate) fn printed_arguments<'a>(function: &Signature, args: &'a [tree::Expr]) -> Cow<'a, [tree::Expr]> {
    let is_printer = || {
        PRINTERS.contains(&function.name)
            || PRINTERS.contains(&function.implementation)
            || Kind::named(function.implementation).has(Property::Json)
    };
    // These two quote a cast to text, which for an address differs from its output.
    let casts = matches!(function.name, "quote_literal" | "quote_nullable");
    // These would take a shape or a vector for a `bytea`.
    let wanted = |ty: &PgType| match ty.innermost() {
        (PgType::Inet, 0) if casts => Some(PgType::Text),
        (own, _) if casts && own.canonical_bytes().is_some() => Some(PgType::Text),
        (own, dimensions) if function.name == "array_to_string" && own.canonical_bytes().is_some() => {
            Some((0..dimensions).fold(PgType::Text, |ty, _| PgType::Array(Box::new(ty))))
        }
        _ => printed_type(ty),
    };
    if args.iter().all(|arg| wanted(&arg.ty).is_none()) || !is_printer() {
        return Cow::Borrowed(args);
    }
    let named = |arg: &tree::Expr| match wanted(&arg.ty) {
        Some(ty) => tree::Expr::new(ty, ExprKind::Cast(Box::new(arg.clone()), Coercion::Explicit)),
        None => arg.clone(),
    };
    args.iter().map(named).collect()
}

/// A value of the type `ty` as one of `named`, which is its [`named_type`].
pub(crate) fn names(value: Value, ty: &PgType, named: &PgType, context: &Context) -> Result<Value> {
    if ty.has_fields() {
        return rows::cast(value, ty, named, Coercion::Explicit, context);
    }
    if let (PgType::Regtype, Some(ScalarValue::UInt32(Some(oid)))) = (ty, value.as_literal())
        && let Some(built_in) = built_in_type(*oid)
    {
        return Ok(Value::literal(built_in.to_string()));
    }
    looked_up("object_name", value, ty, ty.innermost().0, named)
}

/// The objects of the type `to` that a text names, or the texts of an array.
pub(super) fn oids(value: Value, from: &PgType, to: &PgType, context: &Context) -> Result<Value> {
    let texts = named_type(to).unwrap_or(PgType::Text);
    let value = cast::cast(value, from, &texts, Coercion::Explicit, context)?;
    looked_up("object_oid", value, &texts, to.innermost().0, to)
}

fn looked_up(function: &str, value: Value, ty: &PgType, object: &PgType, result: &PgType) -> Result<Value> {
    let arguments = [ty, &PgType::Oid].map(|ty| Argument { name: None, ty });
    let resolved = resolve_function(function, &arguments, CallForm::default());
    let resolved = resolved.map_err(|_| raise(Error::internal(format!("{function} takes no {ty}"))))?;
    Ok(host::call(resolved.function, vec![value, Value::literal(object.oid())], result)?.typed(result))
}

/// The name of an extension's type depends on the search path.
fn built_in_type(oid: u32) -> Option<PgType> {
    PgType::from_oid(oid).filter(|ty| ty.extension().is_none())
}

/// Whether a result column is always the same built-in type, as that of `pg_typeof` mostly is. Its name needs no lookup.
pub(crate) fn is_built_in_type(query: &tree::Query, position: usize) -> bool {
    let tree::Body::Select(select) = &query.body else { return false };
    match &select.outputs[position].value {
        tree::Expr { ty: PgType::Regtype, kind: ExprKind::Constant(tree::Constant::Text(oid)), .. } => {
            oid.parse().ok().and_then(built_in_type).is_some()
        }
        _ => false,
    }
}
