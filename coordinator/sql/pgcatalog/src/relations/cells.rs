//! Values that the rows of many relations have.

use crate::system::SystemCatalog;
use crate::value::Value;
use crate::{lookups, oids, schema};
use tree::Coercion;
use types::PgType;

pub(super) fn int(n: impl Into<i64>) -> Value {
    Value::Int(n.into())
}

pub(super) fn char(c: char) -> Value {
    Value::text(c.to_string())
}

pub(super) fn relation_oid(name: &str) -> Value {
    int(schema::find(None, name).map_or(0, |def| def.oid))
}

pub(super) fn rule_oid(view: u32) -> Value {
    int(oids::rule(view))
}

pub(super) fn default_oid(relation: u32, number: i64) -> Value {
    int(oids::default(relation, number as u32))
}

pub(super) fn cast_context(context: Coercion) -> Value {
    char(match context {
        Coercion::Implicit => 'i',
        Coercion::Assignment => 'a',
        Coercion::Explicit => 'e',
    })
}

pub(super) fn yes_or_no(yes: bool) -> Value {
    Value::text(if yes { "YES" } else { "NO" })
}

/// How the standard's views name a type.
pub(super) fn data_type(ty: &PgType) -> String {
    match ty {
        PgType::Array(_) => "ARRAY".to_owned(),
        PgType::Enum(_) | PgType::UserRange(_) | PgType::Row(_) => "USER-DEFINED".to_owned(),
        ty if ty.extension().is_some() => "USER-DEFINED".to_owned(),
        ty => ty.without_modifiers().to_string(),
    }
}

/// The schema of a type, which for an array is that of its elements.
pub(super) fn type_schema(catalog: &dyn SystemCatalog, ty: &PgType) -> Value {
    let Some(own) = ty.innermost().0.as_user_type() else {
        return Value::text(crate::extensions::home_of(ty.extension(), catalog).as_deref().unwrap_or("pg_catalog"));
    };
    let selection = lookups::by_oid(catalog, own.oid);
    let declared = selection.user_types(catalog).into_iter().map(|def| (def.ty.oid, def.schema.clone()));
    let of_relations = selection.row_types(catalog).into_iter().map(|ty| (ty.oid, ty.schema));
    Value::opt_text(declared.chain(of_relations).find(|(oid, _)| *oid == own.oid).map(|(_, schema)| schema))
}

/// A domain has the modifiers of its base type itself. As in [`PgType::typmod`], further dimensions count downwards.
pub(super) fn oid_and_modifier(ty: &PgType, domain: Option<types::DomainRef>) -> (u32, i32) {
    domain.map_or((ty.oid(), ty.typmod()), |domain| (domain.type_oid(), -(domain.dimensions.max(1) as i32)))
}

/// The name and the limits of a type in the standard's views.
pub(super) fn described(ty: &PgType) -> [(&'static str, Value); 7] {
    let optional = |n: Option<i64>| n.map_or(Value::Null, Value::Int);
    let (precision, radix, scale) = match ty {
        PgType::Int2 => (Some(16), Some(2), Some(0)),
        PgType::Int4 => (Some(32), Some(2), Some(0)),
        PgType::Int8 => (Some(64), Some(2), Some(0)),
        PgType::Float4 => (Some(24), Some(2), None),
        PgType::Float8 => (Some(53), Some(2), None),
        PgType::Numeric(None) => (None, Some(10), None),
        PgType::Numeric(Some((precision, scale))) => (Some(*precision as i64), Some(10), Some(*scale as i64)),
        _ => (None, None, None),
    };
    let (length, octets) = match ty {
        PgType::Varchar(Some(n)) | PgType::Bpchar(Some(n)) => (Some(*n as i64), Some(*n as i64 * 4)),
        PgType::Bit(Some(n)) | PgType::Varbit(Some(n)) => (Some(*n as i64), None),
        PgType::Text | PgType::Varchar(None) => (None, Some(1 << 30)),
        _ => (None, None),
    };
    let fraction = match ty {
        PgType::Limited(_, limits) => Some(limits.precision.map_or(6, i64::from)),
        PgType::Timestamptz | PgType::Timestamp | PgType::Time | PgType::Interval => Some(6),
        PgType::Date => Some(0),
        _ => None,
    };
    [
        ("data_type", Value::text(data_type(ty))),
        ("character_maximum_length", optional(length)),
        ("character_octet_length", optional(octets)),
        ("numeric_precision", optional(precision)),
        ("numeric_precision_radix", optional(radix)),
        ("numeric_scale", optional(scale)),
        ("datetime_precision", optional(fraction)),
    ]
}
