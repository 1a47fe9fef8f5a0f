//! Identifiers, constants and the names of types.

use super::Printer;
use crate::Constant;
use types::{Extension, PgType, UserType, quote_ident, split_array};

pub(super) fn quote_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The text of an earlier release, without the marks that it has for the server.
pub(super) fn unbound(text: &str) -> String {
    UserType::shown(text).replace('\0', "")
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
            // The type may have gained fields.
            Constant::Text(text)
                if let PgType::Row(own) = ty
                    && let Ok(fields) = own.field_texts(text) =>
            {
                quote_literal(&types::record_text(fields))
            }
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
        let (PgType::Array(_), Ok(elements)) = (ty, split_array(oids, ty)) else { return name(oids) };
        let element = |oid: Option<String>| match oid {
            Some(oid) => format!("\"{}\"", name(&oid).replace('\\', "\\\\").replace('"', "\\\"")),
            None => "NULL".to_owned(),
        };
        format!("{{{}}}", elements.into_iter().map(element).collect::<Vec<_>>().join(","))
    }

    /// The name, with the schema of its extension if it needs that.
    pub(super) fn of_extension(&self, extension: Option<Extension>, name: &str) -> String {
        let schema = extension.and_then(|own| self.names.extension_schema(own));
        schema.map_or_else(|| name.to_owned(), |schema| format!("{schema}.{name}"))
    }

    /// The same for an operator. Without the schema, PostgreSQL would compare a `citext` as a `text`.
    pub(super) fn symbol(&self, extension: Option<Extension>, symbol: &str) -> String {
        let qualified = self.of_extension(extension, symbol);
        if qualified == symbol { qualified } else { format!("OPERATOR({qualified})") }
    }

    /// The operator that compares values of this type. Those of arrays belong to no extension.
    pub(super) fn comparing(&self, ty: &PgType, op: crate::Comparison) -> String {
        self.symbol(ty.extension().filter(|_| ty.innermost().1 == 0), op.symbol())
    }

    pub(super) fn ty(&self, ty: &PgType) -> String {
        let (element, dimensions) = ty.innermost();
        let name = match element {
            PgType::Enum(own) | PgType::UserRange(own) | PgType::Row(own) => {
                self.names.object(&PgType::Regtype, own.oid).unwrap_or_else(|| quote_ident(&own.name))
            }
            // `character` has a length of one.
            PgType::Bpchar(None) => "bpchar".to_owned(),
            PgType::Bit(None) => element.in_sql(),
            other => self.of_extension(other.extension(), &other.external().to_string()),
        };
        if dimensions > 0 { name + "[]" } else { name }
    }
}
