//! LIMIT and OFFSET. Counts that are computed from rows, and WITH TIES, take two steps: the first leaves out the rows at the end, and the
//! second skips. The calls of the select list come in between, because no rewrite would move such a limit below them.
//! Both steps read the offset, so volatile counts are computed once, as a shared row.

use crate::lower::context::{Around, Columns, Context};
use crate::lower::expression::folding;
use crate::lower::expression::once::is_volatile;
use crate::lower::names::{Names, named};
use crate::lower::nodes;
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, Result, ScalarValue, TableReference};
use datafusion::logical_expr::logical_plan::MaterializedCtePlan;
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, SortExpr, cast, lit, when};
use functions::internal::rows_needed::{ROWS_NEEDED, rows_needed};
use functions::{call, raise};
use proto::Error;
use semantics::plans::shared_rows::{SharedRows, VOLATILE_COUNTS};
use semantics::plans::{all_columns, projected};
use std::sync::Arc;
use tree::ExprKind;

pub(super) fn takes_two_steps(query: &tree::Query) -> bool {
    let mut reads_rows = false;
    for count in query.limit.iter().chain(&query.offset) {
        count.visit(&mut |part| reads_rows |= matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
    }
    reads_rows || query.with_ties || has_volatile_count(query)
}

fn has_volatile_count(query: &tree::Query) -> bool {
    query.limit.iter().chain(&query.offset).any(is_volatile)
}

/// Refuses volatile counts that each step of a recursion would have to compute again. A correlated subquery does that by itself.
pub(super) fn check_recursive_term(term: &LogicalPlan) -> Result<()> {
    match term {
        LogicalPlan::Subquery(_) => Ok(()),
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(shared)) if shared.name == VOLATILE_COUNTS => Err(raise(
            Error::unsupported("a volatile LIMIT or OFFSET in a recursive term")
                .hint("Move it into a subquery that reads a column of the recursion."),
        )),
        _ => term.inputs().into_iter().try_for_each(check_recursive_term),
    }
}

/// The counts that have not been applied yet.
pub(super) struct Counts {
    limit: Option<Expr>,
    offset: Option<Expr>,
    shared: Option<SharedRows>,
}

impl Counts {
    pub(super) fn of(query: &tree::Query, plan: &LogicalPlan, around: Around) -> Result<Counts> {
        let no_columns = Columns::new();
        let context = around.over_columns(plan.schema(), &no_columns);
        let mut offset = query.offset.as_ref().map(|offset| count(offset, &context)).transpose()?;
        let mut limit = query.limit.as_ref().map(|limit| count(limit, &context)).transpose()?;
        rows_needed(constant(limit.as_ref()), constant(offset.as_ref()))?;
        let shared = if has_volatile_count(query) { Some(computed_once([&mut offset, &mut limit])?) } else { None };
        Ok(Counts { limit, offset, shared })
    }

    /// Sorts the rows, and takes the first of two steps. The result may have a further column.
    pub(super) fn sorted(
        &mut self,
        plan: LogicalPlan,
        keys: Vec<SortExpr>,
        query: &tree::Query,
        around: Around,
    ) -> Result<LogicalPlan> {
        if !takes_two_steps(query) {
            return Ok(nodes::sorted(plan, keys));
        }
        let [limit, offset] =
            [self.limit.take(), self.offset.clone()].map(|it| it.unwrap_or_else(|| lit(ScalarValue::Int64(None))));
        let needed = call(ROWS_NEEDED, vec![limit.clone(), offset]);
        if !query.with_ties {
            return Ok(limited(nodes::sorted(plan, keys), None, Some(needed)));
        }
        let name = Names::beside(plan.schema(), around).unique(Kind::Rank.name());
        // The keys that only DISTINCT ON sorts by do not break ties.
        let tie_keys = keys[..keys.len().min(query.order_by.len())].to_vec();
        let ranked = nodes::numbered(plan, Kind::Rank, Vec::new(), tie_keys, &name)?;
        let rank = cast(Expr::Column(Column::new_unqualified(name)), DataType::Int64);
        let is_needed = when(limit.is_null(), lit(true)).otherwise(rank.lt_eq(needed))?;
        Ok(nodes::sorted(nodes::filtered(ranked, is_needed)?, keys))
    }

    pub(super) fn applied(self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let plan = limited(plan, self.offset, self.limit);
        match self.shared {
            Some(shared) => shared.around(plan),
            None => Ok(plan),
        }
    }
}

fn limited(plan: LogicalPlan, offset: Option<Expr>, limit: Option<Expr>) -> LogicalPlan {
    match (offset.map(Box::new), limit.map(Box::new)) {
        (None, None) => plan,
        (skip, fetch) => LogicalPlan::Limit(Limit { skip, fetch, input: Arc::new(plan) }),
    }
}

fn count(count: &tree::Expr, context: &Context) -> Result<Expr> {
    let known = if is_volatile(count) { None } else { folding::constant_value(count, context)? };
    known.map_or_else(|| context.expr(count), |value| Ok(lit(value)))
}

/// Moves the counts that are not constant into one row, and leaves subqueries that read it.
fn computed_once(counts: [&mut Option<Expr>; 2]) -> Result<SharedRows> {
    let (mut values, mut places) = (Vec::new(), Vec::new());
    for (count, name) in counts.into_iter().zip(["offset", "limit"]) {
        if let Some(count) = count.as_mut().filter(|count| count.as_literal().is_none()) {
            values.push(named(count.clone(), name));
            places.push(count);
        }
    }
    let row = nodes::qualified(projected(nodes::one_row(), values)?, TableReference::bare(VOLATILE_COUNTS))?;
    let shared = SharedRows::new(VOLATILE_COUNTS, row);
    for (count, column) in places.into_iter().zip(all_columns(&shared.scan())) {
        *count = Expr::ScalarSubquery(nodes::subquery(projected(shared.scan(), vec![column])?));
    }
    Ok(shared)
}

fn constant(count: Option<&Expr>) -> Option<i64> {
    if let Some(Expr::Literal(ScalarValue::Int64(value), _)) = count { *value } else { None }
}
