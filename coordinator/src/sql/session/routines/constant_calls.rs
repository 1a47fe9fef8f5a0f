//! Calls of functions that are no query, in statements about rows, where one run is enough: a function that is not volatile
//! and gets no column, as in `WHERE tenant = current_tenant()`, and any that is a value of `INSERT … VALUES`. They run before
//! the statement, whose parameters their values become.

use super::arguments::find;
use super::run::{Call, Parameters, called, innermost};
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use catalog::CatalogState;
use datafusion::logical_expr::Volatility;
use engine::functions::volatility;
use sqlparser::ast::{
    Expr, Function, FunctionArguments, Ident, Select, SelectItem, SetExpr, Statement, Value, VisitorMut,
};
use std::collections::HashMap;
use std::ops::ControlFlow;
use syntax::walk::{visit_expressions, visit_mut};

/// Puts the parameters behind `params` in their places. They are to run in this order.
pub(super) fn take(
    session: &Session,
    catalog: &CatalogState,
    statement: &mut Statement,
    params: &Parameters,
) -> Vec<Call> {
    let mut calls =
        ConstantCalls { session, catalog, first: params.len() + 1, taken: Vec::new(), known: HashMap::new() };
    if let Statement::Insert(insert) = statement
        && let Some(SetExpr::Values(values)) = insert.source.as_mut().map(|source| source.body.as_mut())
    {
        for cell in values.rows.iter_mut().flat_map(|row| &mut row.content) {
            calls.replace(cell, true);
        }
    }
    if super::is_about_rows(statement) {
        let _ = visit_mut(statement, &mut calls);
    }
    calls.taken
}

struct ConstantCalls<'a> {
    session: &'a Session,
    catalog: &'a CatalogState,
    /// The number of the first one's parameter.
    first: usize,
    taken: Vec<Call>,
    /// Places among those taken. Equal calls have one value, so that one in GROUP BY is known again.
    known: HashMap<Expr, usize>,
}

impl ConstantCalls<'_> {
    /// `runs_once`: its value is asked for once, whatever the rows are.
    fn replace(&mut self, expr: &mut Expr, runs_once: bool) {
        let Some(def) = called(self.session, self.catalog, expr).filter(|def| !def.returns_set) else { return };
        let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = &*expr else { return };
        let is_constant = self.is_constant(expr);
        if !is_constant && !runs_once {
            return;
        }
        let next = self.taken.len();
        let place = if is_constant { *self.known.entry(expr.clone()).or_insert(next) } else { next };
        if place == next {
            self.taken.push(Call { def, args: list.args.clone(), expr: expr.clone() });
        }
        *expr = Expr::value(Value::Placeholder(format!("${}", self.first + place)));
    }

    fn is_constant(&self, expr: &Expr) -> bool {
        let varies = |part: &Expr| match part {
            Expr::Function(Function { name, args: FunctionArguments::List(list), over: None, .. }) => {
                match find(self.session, self.catalog, name, list.args.len()) {
                    Ok(Some(def)) => def.volatility == 'v' || def.returns_set,
                    _ => volatility(&object_name(name).1).is_none_or(|found| found == Volatility::Volatile),
                }
            }
            Expr::Function(call) => call.args != FunctionArguments::None,
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::QualifiedWildcard(..) => true,
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => true,
            _ => false,
        };
        visit_expressions(expr, |part| if varies(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            .is_continue()
    }
}

impl VisitorMut for ConstantCalls<'_> {
    type Break = ();

    /// A column keeps the name of its function.
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && let Some(def) = called(self.session, self.catalog, innermost(expr))
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', &def.name) };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.replace(expr, false);
        ControlFlow::Continue(())
    }
}
