//! Identifiers, constants and the names of types.

use super::Printer;
use crate::Constant;
use types::{Enumeration, PgType, split_array};

/// Words that PostgreSQL quotes although they look like plain names.
#[rustfmt::skip]
const RESERVED: &[&str] = &[
    "all", "analyse", "analyze", "and", "any", "array", "as", "asc", "asymmetric", "authorization", "between", "bigint",
    "binary", "bit", "boolean", "both", "case", "cast", "char", "character", "check", "coalesce", "collate",
    "collation", "column", "concurrently", "constraint", "create", "cross", "current_catalog", "current_date",
    "current_role", "current_schema", "current_time", "current_timestamp", "current_user", "dec", "decimal", "default",
    "deferrable", "desc", "distinct", "do", "else", "end", "except", "exists", "extract", "false", "fetch", "float",
    "for", "foreign", "freeze", "from", "full", "grant", "greatest", "group", "grouping", "having", "ilike", "in",
    "initially", "inner", "inout", "int", "integer", "intersect", "interval", "into", "is", "isnull", "join", "lateral",
    "leading", "least", "left", "like", "limit", "localtime", "localtimestamp", "national", "natural", "nchar", "none",
    "normalize", "not", "notnull", "null", "nullif", "numeric", "offset", "on", "only", "or", "order", "out", "outer",
    "overlaps", "overlay", "placing", "position", "precision", "primary", "real", "references", "returning", "right",
    "row", "select", "session_user", "setof", "similar", "smallint", "some", "substring", "symmetric", "table",
    "tablesample", "then", "time", "timestamp", "to", "trailing", "treat", "trim", "true", "union", "unique", "user",
    "using", "values", "varchar", "variadic", "verbose", "when", "where", "window", "with", "xmlattributes",
    "xmlconcat", "xmlelement", "xmlexists", "xmlforest", "xmlnamespaces", "xmlparse", "xmlpi", "xmlroot",
    "xmlserialize", "xmltable",
];

/// The name as SQL, in quotes if it needs them.
pub fn quote_ident(name: &str) -> String {
    let first = |c: char| c.is_ascii_lowercase() || c == '_';
    let other = |c: char| first(c) || c.is_ascii_digit();
    let plain = name.chars().next().is_some_and(first) && name.chars().all(other) && !RESERVED.contains(&name);
    if plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

pub(super) fn quote_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The text of an earlier release, without the marks that it has for the server.
pub(super) fn unbound(text: &str) -> String {
    Enumeration::shown(text).replace('\0', "")
}

impl Printer<'_> {
    /// With its type, unless the literal has that by itself.
    pub(super) fn constant(&self, constant: &Constant, ty: &PgType) -> String {
        let is_decimal = |text: &str| text.starts_with(|c: char| c.is_ascii_digit()) && text.contains('.');
        let literal = match constant {
            Constant::Null if ty.has_fields() => return "NULL".to_owned(),
            Constant::Null => "NULL".to_owned(),
            Constant::Bool(value) => return value.to_string(),
            Constant::Integer(value @ 0..) if *ty == PgType::Int4 => return value.to_string(),
            Constant::Integer(value) => format!("'{value}'"),
            Constant::Text(text) if *ty == PgType::Numeric(None) && is_decimal(text) => return text.clone(),
            Constant::Text(text) if ty.innermost().0.is_object() => quote_literal(&self.objects(text, ty)),
            Constant::Text(text) => quote_literal(text),
        };
        format!("{literal}::{}", self.ty(ty))
    }

    /// The names for an oid, or for an array of them. Oids differ between databases, and names do not.
    fn objects(&self, oids: &str, ty: &PgType) -> String {
        let name = |oid: &str| {
            let name = oid.parse().ok().and_then(|oid| self.names.object(ty.innermost().0, oid));
            name.unwrap_or_else(|| oid.to_owned())
        };
        let (PgType::Array(_), Ok(elements)) = (ty, split_array(oids)) else { return name(oids) };
        let element = |oid: Option<String>| match oid {
            Some(oid) => format!("\"{}\"", name(&oid).replace('\\', "\\\\").replace('"', "\\\"")),
            None => "NULL".to_owned(),
        };
        format!("{{{}}}", elements.into_iter().map(element).collect::<Vec<_>>().join(","))
    }

    pub(super) fn ty(&self, ty: &PgType) -> String {
        let (element, dimensions) = ty.innermost();
        let name = match element {
            PgType::Enum(own) => self.names.object(&PgType::Regtype, own.oid).unwrap_or_else(|| quote_ident(&own.name)),
            // `character` has a length of one.
            PgType::Bpchar(None) => "bpchar".to_owned(),
            other => other.external().to_string(),
        };
        if dimensions > 0 { name + "[]" } else { name }
    }
}
