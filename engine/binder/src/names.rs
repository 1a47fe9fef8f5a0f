//! Identifiers as PostgreSQL reads them, and the names that it gives to result columns.

use crate::{Binder, builtin_type, errors};
use proto::Result;
use sqlparser::ast::{
    AccessExpr, BinaryOperator, DataType, Expr, Ident, ObjectName, SelectItem, SetExpr, TrimWhereField,
};

/// Lower case, unless it is quoted.
pub(crate) fn folded(ident: &Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_ascii_lowercase(),
    }
}

pub(crate) fn parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect()
}

/// Without the parentheses around it.
pub(crate) fn bare(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

struct Name {
    text: String,
    /// A type's name and `case` give way to the name of a cast around them.
    is_weak: bool,
}

impl Binder<'_> {
    /// The schema and the name of an object. A database before them must be the current one.
    pub(crate) fn qualified(&self, mut parts: Vec<String>) -> Result<(Option<String>, String)> {
        match parts.len() {
            3 if parts[0] != self.environment.database => {
                Err(errors::not_allowed(format!("cross-database references are not implemented: {}", parts.join(".")))
                    .hint("Connect to the other database, or keep the tables in two schemas of one database."))
            }
            1..=3 => {
                let name = parts.pop().unwrap_or_default();
                Ok((parts.pop(), name))
            }
            _ => Err(errors::syntax(format!("improper qualified name (too many dotted names): {}", parts.join(".")))),
        }
    }

    /// The name of a result column that has no alias.
    pub(crate) fn column_name(&self, expr: &Expr) -> String {
        self.name_of(expr).map_or_else(|| "?column?".to_owned(), |name| name.text)
    }

    fn name_of(&self, expr: &Expr) -> Option<Name> {
        let strong = |text: &str| Some(Name { text: text.to_owned(), is_weak: false });
        let weak = |text: &str| Some(Name { text: text.to_owned(), is_weak: true });
        let strong_of = |expr: &Expr| self.name_of(expr).filter(|name| !name.is_weak);
        match expr {
            Expr::Identifier(ident) => strong(&folded(ident)),
            Expr::CompoundIdentifier(parts) => strong(&folded(parts.last()?)),
            Expr::CompoundFieldAccess { root, access_chain } => {
                let field = access_chain.iter().rev().find_map(|access| match access {
                    AccessExpr::Dot(field) => Some(field),
                    AccessExpr::Subscript(_) => None,
                });
                self.name_of(field.unwrap_or(root))
            }
            Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => self.name_of(inner),
            Expr::Function(function) => strong(parts(&function.name).last()?),
            Expr::QualifiedWildcard(name, _) => strong(parts(name).last()?),
            Expr::Cast { expr, data_type, .. } => strong_of(expr).or_else(|| weak(&self.name_of_type(data_type))),
            Expr::TypedString(typed) => weak(&self.name_of_type(&typed.data_type)),
            Expr::Interval(_) => weak("interval"),
            Expr::Case { else_result, .. } => else_result.as_deref().and_then(strong_of).or_else(|| weak("case")),
            Expr::Extract { .. } => strong("extract"),
            Expr::AtTimeZone { .. } => strong("timezone"),
            Expr::Position { .. } => strong("position"),
            Expr::Substring { shorthand, .. } => strong(if *shorthand { "substr" } else { "substring" }),
            Expr::Overlay { .. } => strong("overlay"),
            Expr::Trim { trim_where, .. } => strong(trim_function(trim_where.as_ref())),
            Expr::BinaryOp { op: BinaryOperator::Overlaps, .. } => strong("overlaps"),
            Expr::Exists { negated: false, .. } => strong("exists"),
            Expr::Array(_) => strong("array"),
            Expr::Tuple(_) => strong("row"),
            Expr::Subquery(query) => match query.body.as_ref() {
                SetExpr::Select(select) => match select.projection.first()? {
                    SelectItem::UnnamedExpr(expr) => strong(&self.column_name(expr)),
                    SelectItem::ExprWithAlias { alias, .. } => strong(&folded(alias)),
                    _ => None,
                },
                _ => None,
            },
            _ => None,
        }
    }

    /// `int4` for `integer`, and the element's name for an array.
    fn name_of_type(&self, written: &DataType) -> String {
        if let Ok(Some(found)) = self.domain(written) {
            return found.domain.name;
        }
        match (written, builtin_type(written), self.data_type(written)) {
            (DataType::Custom(name, _), Ok(_), _) if name.to_string().eq_ignore_ascii_case("jsonpath") => {
                "jsonpath".to_owned()
            }
            (_, _, Ok(ty)) => ty.innermost().0.internal_name(),
            (_, _, Err(_)) => written.to_string().to_ascii_lowercase(),
        }
    }
}

pub(crate) fn trim_function(side: Option<&TrimWhereField>) -> &'static str {
    match side {
        Some(TrimWhereField::Leading) => "ltrim",
        Some(TrimWhereField::Trailing) => "rtrim",
        Some(TrimWhereField::Both) | None => "btrim",
    }
}
