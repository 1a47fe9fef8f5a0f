//! How many expressions a statement has once planning has spelled it out. Planning copies some operands and every query of a
//! WITH, so a short statement that nests them can grow exponentially.

use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Query, Statement, Visitor,
};
use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::ptr;
use syntax::walk::visit;

/// DataFusion turns a list of up to this many items into comparisons.
const SPELLED_ITEMS_MAX: usize = 3;

pub(super) fn expressions_count(statement: &Statement) -> usize {
    let mut counter = Counter::default();
    let _ = visit(statement, &mut counter);
    counter.count
}

/// Nodes are known by their addresses, since a visitor does not learn which child it has come to.
#[derive(Default)]
struct Counter {
    count: usize,
    /// How often each expression on the path from the root occurs.
    occurrences: Vec<usize>,
    /// Operands that are copied, and how often.
    copied: HashMap<*const Expr, usize>,
    /// The name of each query of a WITH, and the count at its start.
    named: HashMap<*const Query, (String, usize)>,
    /// The size of each query of a WITH, by its name.
    sizes: HashMap<String, usize>,
}

impl Counter {
    fn add(&mut self, count: usize) {
        self.count = self.count.saturating_add(count.saturating_mul(*self.occurrences.last().unwrap_or(&1)));
    }
}

impl Visitor for Counter {
    type Break = Infallible;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        let copies = self.copied.remove(&ptr::from_ref(expr)).unwrap_or(1);
        self.occurrences.push(copies.saturating_mul(*self.occurrences.last().unwrap_or(&1)));
        self.add(generated_count(expr).saturating_add(1));
        let (operands, copies) = copied_operands(expr);
        self.copied.extend(operands.into_iter().map(|operand| (ptr::from_ref(operand), copies)));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<Infallible> {
        self.occurrences.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        if let Some((_, start)) = self.named.get_mut(&ptr::from_ref(query)) {
            *start = self.count;
        }
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        self.named.extend(tables.map(|table| (ptr::from_ref(&*table.query), (table.alias.name.value.clone(), 0))));
        self.add(1);
        ControlFlow::Continue(())
    }

    /// A query of a WITH counts where it is used, not where it is defined.
    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        if let Some((name, start)) = self.named.remove(&ptr::from_ref(query)) {
            self.sizes.insert(name.to_lowercase(), self.count - start);
            self.count = start;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<Infallible> {
        let size = last_name(name).and_then(|name| self.sizes.get(&name).copied());
        self.add(size.unwrap_or(1));
        ControlFlow::Continue(())
    }
}

fn last_name(name: &ObjectName) -> Option<String> {
    Some(name.0.last()?.as_ident()?.value.to_lowercase())
}

/// The operands of which planning makes copies, and how many.
fn copied_operands(expr: &Expr) -> (Vec<&Expr>, usize) {
    match expr {
        Expr::Between { expr, .. } => (vec![expr], 2),
        Expr::InList { expr, list, .. } if list.len() <= SPELLED_ITEMS_MAX => (vec![expr], list.len()),
        Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }
            if !matches!(compare_op, BinaryOperator::Eq | BinaryOperator::NotEq) =>
        {
            let written = if let Expr::Array(array) = right.as_ref() { array.elem.len() } else { 1 };
            (vec![left], written.max(generated_count(expr)))
        }
        // These become a CASE that tests a value and then gives it.
        Expr::Function(call) if last_name(&call.name).is_some_and(|name| name == "coalesce" || name == "nullif") => {
            let FunctionArguments::List(list) = &call.args else { return (Vec::new(), 1) };
            let tested = list.args.iter().rev().skip(1).filter_map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
                _ => None,
            });
            (tested.collect(), 2)
        }
        _ => (Vec::new(), 1),
    }
}

/// Expressions that are not in the tree: the elements of the text in `x = ANY ('{1,2}')`, and the grouping sets of a CUBE.
fn generated_count(expr: &Expr) -> usize {
    match expr {
        Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => {
            let mut array = right.as_ref();
            while let Expr::Nested(inner) | Expr::Cast { expr: inner, .. } = array {
                array = inner;
            }
            let Expr::Value(value) = array else { return 0 };
            value.value.clone().into_string().map_or(0, |text| text.matches(',').count())
        }
        Expr::Cube(keys) => 2_usize.saturating_pow(keys.len() as u32),
        _ => 0,
    }
}
