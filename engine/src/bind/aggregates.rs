//! Aggregates and window functions over sub-queries. The planner calls every sub-query by the same name, and so two calls that
//! differ in nothing else.

use super::scope::relation_name;
use crate::functions::FUNCTIONS;
use crate::functions::identity::IDENTITY;
use crate::semantics::rewrite::call;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, OrderByExpr, Query, Select, Value, Visitor,
    VisitorMut,
};
use std::ops::ControlFlow;
use syntax::walk;
use syntax::walk::Tree;

/// Gives such calls names of their own, the same call the same one everywhere.
pub(super) fn tell_apart(select: &mut Select, order: &mut [OrderByExpr]) {
    let mut calls = Calls { seen: Vec::new(), query_depth: 0 };
    for item in &mut select.projection {
        let _ = walk::visit_mut(item, &mut calls);
    }
    if let Some(having) = &mut select.having {
        let _ = walk::visit_mut(having, &mut calls);
    }
    for key in order {
        let _ = walk::visit_mut(&mut key.expr, &mut calls);
    }
}

struct Calls {
    seen: Vec<Function>,
    query_depth: usize,
}

impl VisitorMut for Calls {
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
        let Expr::Function(function) = expr else { return ControlFlow::Continue(()) };
        let aggregates = || relation_name(&function.name).is_some_and(|(_, name)| FUNCTIONS.aggregate(&name).is_some());
        if self.query_depth > 0 || !aggregates() {
            return ControlFlow::Continue(());
        }
        let Some(place) = first_query(function) else { return ControlFlow::Continue(()) };
        let known = self.seen.iter().position(|seen| seen == function);
        let number = known.unwrap_or(self.seen.len());
        if known.is_none() {
            self.seen.push(function.clone());
        }
        if number > 0
            && let Some(part) = part_mut(function, place)
        {
            let number = Expr::value(Value::Number(number.to_string(), false));
            *part = call(IDENTITY, vec![part.clone(), number]);
        }
        ControlFlow::Continue(())
    }
}

enum Place {
    Filter,
    Argument(usize),
}

/// The part of a call that has a sub-query.
fn first_query(function: &Function) -> Option<Place> {
    if function.filter.as_ref().is_some_and(|filter| asks(filter.as_ref())) {
        return Some(Place::Filter);
    }
    let FunctionArguments::List(list) = &function.args else { return None };
    let with_query = |arg: &FunctionArg| matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) if asks(expr));
    list.args.iter().position(with_query).map(Place::Argument)
}

fn part_mut(function: &mut Function, place: Place) -> Option<&mut Expr> {
    match (place, &mut function.args) {
        (Place::Filter, _) => function.filter.as_deref_mut(),
        (Place::Argument(at), FunctionArguments::List(list)) => match &mut list.args[at] {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
            _ => None,
        },
        _ => None,
    }
}

fn asks(part: &impl Tree) -> bool {
    struct Queries;
    impl Visitor for Queries {
        type Break = ();

        fn pre_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
            ControlFlow::Break(())
        }
    }
    walk::visit(part, &mut Queries).is_break()
}
