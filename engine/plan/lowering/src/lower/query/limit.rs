//! LIMIT and OFFSET. Counts that are computed from rows, and WITH TIES, take two steps: the first leaves out the rows at the end, and the
//! second skips. The calls of the select list come in between, because no rewrite would move such a limit below them.

use crate::lower::context::{Around, Columns, Context};
use crate::lower::expression::folding;
use crate::lower::names::Names;
use crate::lower::nodes;
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, SortExpr, cast, lit, when};
use functions::internal::rows_needed::{ROWS_NEEDED, rows_needed};
use functions::{call, raise};
use proto::Error;
use std::sync::Arc;
use tree::{ExprKind, Volatility};

pub(super) fn takes_two_steps(query: &tree::Query) -> bool {
    let mut reads_rows = false;
    for count in query.limit.iter().chain(&query.offset) {
        count.visit(&mut |part| reads_rows |= matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
    }
    reads_rows || query.with_ties
}

/// The counts that have not been applied yet.
pub(super) struct Counts {
    limit: Option<Expr>,
    offset: Option<Expr>,
}

impl Counts {
    pub(super) fn of(query: &tree::Query, plan: &LogicalPlan, around: Around) -> Result<Counts> {
        let no_columns = Columns::new();
        let context = around.over_columns(plan.schema(), &no_columns);
        let offset = query.offset.as_ref().map(|offset| count(offset, &context)).transpose()?;
        let limit = query.limit.as_ref().map(|limit| count(limit, &context)).transpose()?;
        rows_needed(constant(limit.as_ref()), constant(offset.as_ref()))?;
        Ok(Counts { limit, offset })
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
            return Ok(Counts { limit: Some(needed), offset: None }.applied(nodes::sorted(plan, keys)));
        }
        let name = Names::beside(plan.schema(), around).unique(Kind::Rank.name());
        // The keys that only DISTINCT ON sorts by do not break ties.
        let tie_keys = keys[..keys.len().min(query.order_by.len())].to_vec();
        let ranked = nodes::numbered(plan, Kind::Rank, Vec::new(), tie_keys, &name)?;
        let rank = cast(Expr::Column(Column::new_unqualified(name)), DataType::Int64);
        let is_needed = when(limit.is_null(), lit(true)).otherwise(rank.lt_eq(needed))?;
        Ok(nodes::sorted(nodes::filtered(ranked, is_needed)?, keys))
    }

    pub(super) fn applied(self, plan: LogicalPlan) -> LogicalPlan {
        match (self.offset.map(Box::new), self.limit.map(Box::new)) {
            (None, None) => plan,
            (skip, fetch) => LogicalPlan::Limit(Limit { skip, fetch, input: Arc::new(plan) }),
        }
    }
}

fn count(count: &tree::Expr, context: &Context) -> Result<Expr> {
    if count.volatility() == Volatility::Volatile {
        return Err(raise(
            Error::unsupported("a volatile function in LIMIT or OFFSET")
                .hint("Compute the number first, and pass it as a constant or a parameter."),
        ));
    }
    match folding::constant_value(count, context)? {
        Some(value) => Ok(lit(value)),
        None => context.expr(count),
    }
}

fn constant(count: Option<&Expr>) -> Option<i64> {
    if let Some(Expr::Literal(ScalarValue::Int64(value), _)) = count { *value } else { None }
}
