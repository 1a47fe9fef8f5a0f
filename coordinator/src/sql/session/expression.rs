//! What is to be known of an expression before it is copied, or written into another query: there it must mean the same.

use super::ddl::object_name;
use binder::returns_rows;
use datafusion::logical_expr::Volatility;
use engine::functions::{is_aggregate, volatility};
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArguments, Query, Visitor};
use std::ops::ControlFlow;
use syntax::walk::{Tree, visit, visit_expressions};

/// Whether the expression or a part of it is such a one.
pub(super) fn any_part(tree: &impl Tree, is_one: impl Fn(&Expr) -> bool) -> bool {
    visit_expressions(tree, |part| if is_one(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        .is_break()
}

pub(super) fn is_query(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. })
}

pub(super) fn has_query(expr: &Expr) -> bool {
    any_part(expr, is_query)
}

/// Whether each copy of it would have a value of its own.
pub(super) fn calls_volatile(tree: &impl Tree) -> bool {
    any_part(
        tree,
        |part| matches!(part, Expr::Function(call) if volatility(&object_name(&call.name).1) == Some(Volatility::Volatile)),
    )
}

/// Whether it aggregates, has a window or gives several rows: what it does depends on the query that it stands in.
pub(super) fn calls_over_rows(expr: &Expr) -> bool {
    struct Search {
        depth: usize,
    }
    impl Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }

        fn pre_visit_expr(&mut self, part: &Expr) -> ControlFlow<()> {
            let Expr::Function(call) = part else { return ControlFlow::Continue(()) };
            let aggregates = is_aggregate(&object_name(&call.name).1);
            match self.depth == 0 && (call.over.is_some() || aggregates || returns_rows(part)) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
    }
    visit(expr, &mut Search { depth: 0 }).is_break()
}

/// In `f(days => days)` the first is no name of a value, and is not to be visited as one.
pub(super) fn keep_argument_names(expr: &mut Expr) {
    let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = expr else { return };
    for given in &mut list.args {
        if let FunctionArg::ExprNamed { name: Expr::Identifier(name), arg, operator } = given {
            *given = FunctionArg::Named { name: name.clone(), arg: arg.clone(), operator: operator.clone() };
        }
    }
}
