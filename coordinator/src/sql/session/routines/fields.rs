//! `(f.a).b`, where function `f` in FROM gives rows of a table as its argument `a`: it is there as the column `a.b`.

use super::arguments::find;
use crate::sql::session::Session;
use crate::sql::session::parse::fold;
use catalog::CatalogState;
use sqlparser::ast::{AccessExpr, Expr, Ident, Select, SelectItem, Statement, TableFactor, VisitorMut};
use std::ops::ControlFlow;
use syntax::walk::{visit, visit_mut};

/// Whether there were any.
pub(super) fn spell_fields(session: &Session, catalog: &CatalogState, statement: &mut Statement) -> bool {
    struct Search<'a>(&'a Session, &'a CatalogState, Vec<String>);
    impl sqlparser::ast::Visitor for Search<'_> {
        type Break = ();

        fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
            let called = match factor {
                TableFactor::Table { name, args: Some(args), .. } => Some((name, args.args.len())),
                TableFactor::Function { name, args, .. } => Some((name, args.len())),
                _ => None,
            };
            if let Some((name, count)) = called
                && let Ok(Some(def)) = find(self.0, self.1, name, count)
            {
                self.2.extend(def.columns.iter().map(|(name, _)| name.clone()).filter(|name| name.contains('.')));
            }
            ControlFlow::Continue(())
        }
    }
    let mut search = Search(session, catalog, Vec::new());
    let _ = visit(statement, &mut search);
    let fields = search.2;
    if !fields.is_empty() {
        let _ = visit_mut(statement, &mut Fields(&fields));
    }
    !fields.is_empty()
}

struct Fields<'a>(&'a [String]);

impl Fields<'_> {
    /// The column, and the name of the field.
    fn column(&self, expr: &Expr) -> Option<(Expr, Ident)> {
        let Expr::CompoundFieldAccess { root, access_chain } = expr else { return None };
        let [AccessExpr::Dot(Expr::Identifier(field))] = &access_chain[..] else { return None };
        let mut root = &**root;
        while let Expr::Nested(inner) = root {
            root = inner;
        }
        let (mut path, last) = match root {
            Expr::Identifier(name) => (Vec::new(), name),
            Expr::CompoundIdentifier(parts) => (parts[..parts.len() - 1].to_vec(), parts.last()?),
            _ => return None,
        };
        let name = format!("{}.{}", fold(last), fold(field));
        if !self.0.contains(&name) {
            return None;
        }
        path.push(Ident::with_quote('"', name));
        let column = if path.len() == 1 { Expr::Identifier(path.remove(0)) } else { Expr::CompoundIdentifier(path) };
        Some((column, field.clone()))
    }
}

impl VisitorMut for Fields<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && let Some((expr, alias)) = self.column(expr)
            {
                *item = SelectItem::ExprWithAlias { expr, alias };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Some((column, _)) = self.column(expr) {
            *expr = column;
        }
        ControlFlow::Continue(())
    }
}
