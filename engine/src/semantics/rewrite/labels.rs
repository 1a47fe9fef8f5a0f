//! Names of computed columns. DataFusion finds aggregates, group keys and windows by their text, from which it leaves casts
//! out: `sum(v)` and `sum(v::int)` would be one. Where that matters a cast travels as `EXTRACT(labelled FROM v::int)`, and
//! `operators` gives it an alias that tells its type. Literals are told apart by their values.

use crate::functions::FUNCTIONS;
use sqlparser::ast::{
    DateTimeField, Expr, ExtractSyntax, Function, GroupByExpr, Ident, Query, Select, SetExpr, Statement, Value,
    ValueWithSpan, Visit, Visitor, VisitorMut,
};
use std::ops::ControlFlow;
use syntax::walk;

/// The field name that marks a cast.
pub const MARK: &str = "labelled";

pub fn label_casts(statement: &mut Statement) {
    let _ = walk::visit_mut(statement, &mut Selects);
}

struct Selects;

impl VisitorMut for Selects {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let SetExpr::Select(select) = query.body.as_ref()
            && computes_columns(select)
        {
            let _ = walk::visit_mut(&mut query.order_by, &mut Casts { query_depth: 0 });
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if computes_columns(select) {
            let mut casts = Casts { query_depth: 0 };
            let _ = walk::visit_mut(&mut select.projection, &mut casts);
            let _ = walk::visit_mut(&mut select.group_by, &mut casts);
            let _ = walk::visit_mut(&mut select.having, &mut casts);
            let _ = walk::visit_mut(&mut select.distinct, &mut casts);
            let _ = walk::visit_mut(&mut select.named_window, &mut casts);
        }
        ControlFlow::Continue(())
    }
}

/// Whether it has groups, aggregates or windows.
fn computes_columns(select: &Select) -> bool {
    let grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    grouped || Visit::visit(&select.projection, &mut Calls { query_depth: 0 }).is_break()
}

struct Calls {
    query_depth: usize,
}

impl Visitor for Calls {
    type Break = ();

    fn pre_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
        self.query_depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
        self.query_depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let Expr::Function(Function { name, over, .. }) = expr else { return ControlFlow::Continue(()) };
        let name = name.0.last().and_then(|name| name.as_ident()).map(|name| name.value.to_ascii_lowercase());
        let computes = over.is_some() || name.is_some_and(|name| FUNCTIONS.aggregate(&name).is_some());
        if computes && self.query_depth == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

struct Casts {
    query_depth: usize,
}

impl VisitorMut for Casts {
    type Break = ();

    fn pre_visit_query(&mut self, _query: &mut Query) -> ControlFlow<()> {
        self.query_depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<()> {
        self.query_depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.query_depth == 0
            && let Expr::Cast { expr: inner, .. } = expr
            && !matches!(inner.as_ref(), Expr::Value(_))
        {
            let cast = std::mem::replace(expr, Expr::Value(ValueWithSpan::from(Value::Null)));
            let field = DateTimeField::Custom(Ident::new(MARK));
            *expr = Expr::Extract { field, syntax: ExtractSyntax::From, expr: Box::new(cast) };
        }
        ControlFlow::Continue(())
    }
}
