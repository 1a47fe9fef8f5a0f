//! Which rows of an operator are wanted by the filters above it. Sub-queries are lifted before the optimizer moves these conditions
//! down, and must not fail for an outer row that they drop.

use crate::rewrites::subqueries::columns::reads_only;
use crate::rewrites::subqueries::expression::has_subquery;
use crate::rewrites::subqueries::tables::Tables;
use crate::rewrites::subqueries::unnest::exchanged;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::effects::{Rewrite, may};
use semantics::plans::effects::node_may;
use semantics::plans::{TreeWalk, filtered};

/// Only the rows of `node` that pass all of `wanted` matter. Returns such conditions for its input number `at`.
pub fn of_input(node: &LogicalPlan, wanted: &[Expr], at: usize) -> Vec<Expr> {
    let input = node.inputs()[at].schema();
    let with_own = |own: Option<&Expr>| {
        let is_plain =
            |part: &&Expr| !has_subquery(part) && !part.contains_outer() && may(Rewrite::Repeat, part, input);
        let own = own.into_iter().flat_map(split_conjunction).filter(is_plain);
        own.chain(wanted).filter(|condition| reads_only(condition, input)).cloned().collect()
    };
    let renamed = |below: &dyn Fn(usize) -> Option<Column>| {
        let below = |column: &Column| below(node.schema().maybe_index_of_column(column)?);
        let passing = wanted.iter().filter(|it| it.column_refs().into_iter().all(|column| below(column).is_some()));
        passing.filter_map(|it| exchanged(it.clone(), |column| Ok(below(column).expect("it passes"))).ok()).collect()
    };
    match node {
        LogicalPlan::Filter(filter) => with_own(Some(&filter.predicate)),
        LogicalPlan::Join(join) if semantics::as_of::is_marked(join) => Vec::new(),
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner => with_own(join.filter.as_ref()),
        LogicalPlan::Join(join) if join.join_type == JoinType::Left && at == 0 => with_own(None),
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => with_own(None),
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            renamed(&|at| Some(Column::from(input.qualified_field(at))))
        }
        LogicalPlan::Projection(projection) if !wanted.is_empty() && node_may(Rewrite::Drop, node) => {
            renamed(&|at| projection.expr[at].clone().unalias().try_as_col().cloned())
        }
        LogicalPlan::Aggregate(aggregate) => renamed(&|at| aggregate.group_expr.get(at)?.try_as_col().cloned()),
        _ => Vec::new(),
    }
}

/// `plan` with a condition about outer columns below what can fail in it, such as a cast in a view. `None`: it passes nothing of the kind.
pub fn sunk(plan: &LogicalPlan, condition: &Expr, tables: &Tables) -> Option<LogicalPlan> {
    let passed =
        |at: usize| Some((at, of_input(plan, std::slice::from_ref(condition), at).pop().filter(Expr::contains_outer)?));
    let (at, condition) = (0..plan.inputs().len())
        .find_map(passed)
        .filter(|_| !matches!(plan, LogicalPlan::Union(_)) && !tables.is_stored(plan))?;
    let input = plan.inputs()[at];
    let input = match (sunk(input, &condition, tables), input) {
        (Some(deeper), _) => deeper,
        (None, _) if node_may(Rewrite::Move, plan) => return None,
        (None, LogicalPlan::Filter(own)) => {
            filtered(LogicalPlan::clone(&own.input), vec![own.predicate.clone(), condition]).ok()?
        }
        (None, _) => filtered(input.clone(), vec![condition]).ok()?,
    };
    let mut places = 0..;
    let exchange = |own| Ok(Transformed::yes(if places.next() == Some(at) { input.clone() } else { own }));
    plan.clone().map_children(exchange).data().ok()
}
