//! The types that SQL's names of types mean.

use crate::Binder;
use proto::{Error, Result, SqlState};
use syntax::ast::{QualifiedName, TypeName};
use types::pg_type::bits;
use types::{DomainRef, PgType, TimeLimits};

/// The names of built-in types that `pg_type` does not list. Without quotes, no user's type can hide them.
const TYPE_KEYWORDS: &[&str] = &[
    "bigint",
    "boolean",
    "char",
    "character",
    "dec",
    "decimal",
    "double",
    "float",
    "int",
    "integer",
    "nvarchar",
    "real",
    "smallint",
    "string",
];

/// A modifier of these is an error. As an extension, that of another type which takes none is ignored, as in `integer(11)`.
const UNMODIFIABLE: &[&str] =
    &["bool", "boolean", "bytea", "date", "float4", "float8", "json", "jsonb", "real", "regclass", "uuid"];

impl Binder<'_> {
    /// As [`crate::bind_type`].
    pub(crate) fn declared_type(&self, written: &TypeName) -> Result<(PgType, Option<DomainRef>)> {
        Ok(match self.domain(written)? {
            Some(domain) => (domain.base_type(), Some(domain.reference())),
            None => (self.data_type(written)?, None),
        })
    }

    /// A user-defined or built-in type.
    pub(crate) fn data_type(&self, written: &TypeName) -> Result<PgType> {
        let Some(name) = user_type_name(written) else { return builtin_type(written) };
        let (schema, name) = self.object_name(name, |schema, name| self.environment.user_type(schema, name))?;
        let found = self.environment.user_type(schema.as_deref(), &name)?;
        let found = found.or_else(|| catalog_type(schema.as_deref(), &name));
        found.map_or_else(
            || builtin_type(written),
            |element| Ok(array_of(&element.modified_by(&written.modifiers)?, written.dimensions)),
        )
    }
}

/// The name of a type, or of its elements, if that may be user-defined. The types of `pg_catalog` come before every search path.
pub fn user_type_name(written: &TypeName) -> Option<&QualifiedName> {
    let is_listed = |name: &str| {
        PgType::parse(name)
            .is_some_and(|ty| ty.as_user_type().is_none() && !ty.yields_name() && ty.internal_name() == name)
    };
    let is_keyword = written.keyword().is_some_and(|word| TYPE_KEYWORDS.contains(&word));
    (!is_keyword && !written.is_of_column && !written.name.unqualified().is_some_and(is_listed))
        .then_some(&written.name)
}

/// The type that stands in for one of which only the catalogs have values. No table can have a column of it.
fn catalog_type(schema: Option<&str>, name: &str) -> Option<PgType> {
    Some(match (schema.unwrap_or("pg_catalog"), name) {
        ("pg_catalog", "aclitem" | "cstring" | "pg_node_tree" | "regdictionary" | "xid8") => PgType::Text,
        ("pg_catalog", "cid") => PgType::Xid,
        ("pg_catalog", "regcollation" | "regoper" | "regoperator") => PgType::Oid,
        ("information_schema", "sql_identifier") => PgType::Name,
        ("information_schema", "cardinal_number") => PgType::Int4,
        ("information_schema", "character_data") => PgType::Varchar(None),
        ("information_schema", "yes_or_no") => PgType::Varchar(Some(3)),
        ("information_schema", "time_stamp") => PgType::Timestamptz,
        _ => return None,
    })
}

/// The built-in type that SQL spells this way.
///
/// # Errors
/// 42704 for unknown names.
pub fn builtin_type(written: &TypeName) -> Result<PgType> {
    if let Some(name) = written.keyword().filter(|name| !written.modifiers.is_empty() && UNMODIFIABLE.contains(name)) {
        return Err(crate::errors::syntax(format!("type modifier is not allowed for type \"{name}\"")));
    }
    let numbers = written.modifiers.iter().map(|text| text.parse::<i64>().ok()).collect::<Option<Vec<_>>>();
    let element = match written.keyword().zip(numbers.as_deref()) {
        Some((name, digits @ ([] | [0..=i64::MAX])))
            if let Some(ty) = PgType::named(name).filter(PgType::has_precision) =>
        {
            let limits =
                digits.first().map_or(TimeLimits::default(), |digits| TimeLimits::precision(digits.cast_unsigned()));
            ty.declared_with(TimeLimits { fields: written.interval_fields, ..limits })
        }
        Some(("float", [0..=24])) => PgType::Float4,
        Some(("numeric" | "decimal" | "dec", [])) => PgType::Numeric(None),
        Some(("numeric" | "decimal" | "dec", [precision])) => numeric(*precision, 0)?,
        Some(("numeric" | "decimal" | "dec", [precision, scale])) => numeric(*precision, *scale)?,
        Some(("bit", [])) => PgType::Bit(Some(1)),
        _ => named(written)?,
    };
    if let PgType::Bit(Some(length)) | PgType::Varbit(Some(length)) = element
        && !(1..=bits::LENGTH_MAX).contains(&length)
    {
        let limit =
            if length == 0 { "must be at least 1".to_owned() } else { format!("cannot exceed {}", bits::LENGTH_MAX) };
        let message = format!("length for type {} {limit}", element.internal_name());
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(array_of(&element, written.dimensions))
}

fn numeric(precision: i64, scale: i64) -> Result<PgType> {
    let bound = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    if !(1..=1000).contains(&precision) {
        return Err(bound(format!("NUMERIC precision {precision} must be between 1 and 1000")));
    }
    if !(-1000..=1000).contains(&scale) {
        return Err(bound(format!("NUMERIC scale {scale} must be between -1000 and 1000")));
    }
    Ok(PgType::Numeric(Some((precision as u16, scale as i16))))
}

fn named(written: &TypeName) -> Result<PgType> {
    let name = TypeName::named(written.name.clone()).to_string().to_ascii_lowercase();
    let lower = if written.modifiers.is_empty() { name } else { format!("{name}({})", written.modifiers.join(", ")) };
    let bare = lower.split_once(".pg_catalog.").map_or(lower.trim_start_matches("pg_catalog."), |(_, name)| name);
    let plain = match bare {
        "nvarchar" => "varchar",
        other => other,
    };
    let unquoted = if plain == "\"char\"" { plain.to_owned() } else { plain.replace('"', "") };
    PgType::parse(&unquoted)
        .filter(|ty| !ty.is_polymorphic() && ty.extension().is_none())
        .ok_or_else(|| crate::no_type(bare))
}

/// A type may be written with any number of bounds, but no value has more dimensions than the limit.
pub(crate) fn array_of(element: &PgType, dimensions: usize) -> PgType {
    (0..dimensions.min(types::DIMENSIONS_MAX)).fold(element.clone(), |ty, _| PgType::Array(Box::new(ty)))
}
