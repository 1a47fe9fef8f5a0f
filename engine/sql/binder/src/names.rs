//! Qualified names, and the names that PostgreSQL gives to result columns.

use crate::{Binder, errors};
use proto::Result;
use syntax::ast::{Expr, ExprKind, SelectClause, Selector, SubLinkKind, TypeName};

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
        match &expr.kind {
            ExprKind::ColumnRef(name) | ExprKind::Star(Some(name)) => strong(&name.last().value),
            ExprKind::Indirection { arg, path } => match path.iter().rfind(|step| matches!(step, Selector::Field(_))) {
                Some(Selector::Field(name)) => strong(&name.value),
                _ => self.name_of(arg),
            },
            ExprKind::CollateClause { arg, .. } => self.name_of(arg),
            ExprKind::FuncCall(call) => strong(&call.name.last().value),
            ExprKind::SqlValueFunction(name) => strong(name),
            ExprKind::TypeCast { arg, type_name, .. } => strong_of(arg).or_else(|| weak(&self.name_of_type(type_name))),
            ExprKind::CaseExpr { otherwise, .. } => otherwise.as_deref().and_then(strong_of).or_else(|| weak("case")),
            ExprKind::Overlaps { .. } => strong("overlaps"),
            ExprKind::SetToDefault => strong("default"),
            ExprKind::RowExpr { .. } => strong("row"),
            ExprKind::ArrayExpr(_) | ExprKind::SubLink { kind: SubLinkKind::Array, .. } => strong("array"),
            ExprKind::SubLink { kind: SubLinkKind::Exists, .. } => strong("exists"),
            ExprKind::SubLink { kind: SubLinkKind::Scalar, query } => {
                let SelectClause::Select(select) = &query.body else { return None };
                let first = select.targets.first().filter(|first| !matches!(first.value.kind, ExprKind::Star(_)))?;
                strong(&first.name.as_ref().map_or_else(|| self.column_name(&first.value), |name| name.value.clone()))
            }
            _ => None,
        }
    }

    /// `int4` for `integer`, and the element's name for an array.
    fn name_of_type(&self, written: &TypeName) -> String {
        if let Ok(Some(found)) = self.domain(written) {
            return found.domain.name;
        }
        match self.data_type(written) {
            Ok(ty) => ty.innermost().0.internal_name(),
            _ => written.name.last().value.clone(),
        }
    }
}
