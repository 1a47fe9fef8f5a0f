//! LIMIT and OFFSET. DataFusion's operator wants counts that are known when the plan is made. For other counts, and for WITH
//! TIES, the rows are numbered and filtered.

use crate::lower::context::{Around, Columns, Context};
use crate::lower::expression::folding;
use crate::lower::names::Names;
use crate::lower::nodes;
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, SortExpr, cast, lit, when};
use functions::{RAISE_ERROR, call, raise};
use proto::{Error, SqlState};
use std::sync::Arc;
use tree::{ExprKind, Volatility};

/// The SQLSTATE and the message of an error.
type Refusal = (SqlState, &'static str);

const NEGATIVE_LIMIT: Refusal = (SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative");
const NEGATIVE_OFFSET: Refusal = (SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET must not be negative");
const NULL_WITH_TIES: Refusal =
    (SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "row count cannot be null in FETCH FIRST ... WITH TIES clause");

pub(super) fn needs_row_numbers(query: &tree::Query) -> bool {
    let mut reads_rows = false;
    for count in query.limit.iter().chain(&query.offset) {
        count.visit(&mut |part| reads_rows |= matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
    }
    reads_rows || query.with_ties
}

/// `plan` is sorted already.
pub(super) fn by_counts(plan: LogicalPlan, query: &tree::Query, around: Around) -> Result<LogicalPlan> {
    let no_columns = Columns::new();
    let context = around.over_columns(plan.schema(), &no_columns);
    let skip = count(query.offset.as_ref(), NEGATIVE_OFFSET, &context)?.map(Box::new);
    let fetch = count(query.limit.as_ref(), NEGATIVE_LIMIT, &context)?.map(Box::new);
    Ok(match (&skip, &fetch) {
        (None, None) => plan,
        _ => LogicalPlan::Limit(Limit { skip, fetch, input: Arc::new(plan) }),
    })
}

/// The rows that the limit admits, with further columns and not yet sorted.
pub(super) fn by_row_numbers(
    mut plan: LogicalPlan,
    keys: &[SortExpr],
    query: &tree::Query,
    around: Around,
) -> Result<LogicalPlan> {
    let (schema, no_columns) = (Arc::clone(plan.schema()), Columns::new());
    let (context, mut names) = (around.over_columns(&schema, &no_columns), Names::beside(&schema, around));
    let offset = count(query.offset.as_ref(), NEGATIVE_OFFSET, &context)?;
    let limit = count(query.limit.as_ref(), NEGATIVE_LIMIT, &context)?;
    let mut keep = |kind: Kind, admits: &dyn Fn(Expr) -> Result<Expr>| -> Result<()> {
        let name = names.unique(kind.name());
        // The keys that only DISTINCT ON sorts by do not break ties.
        let keys = if kind == Kind::Rank { &keys[..keys.len().min(query.order_by.len())] } else { keys };
        let rows = nodes::numbered(std::mem::take(&mut plan), kind, Vec::new(), keys.to_vec(), &name)?;
        let number = cast(Expr::Column(Column::new_unqualified(name)), DataType::Int64);
        plan = nodes::filtered(rows, admits(number)?)?;
        Ok(())
    };
    // The limit leaves out only rows at the end, so it does not change the numbers that the offset goes by.
    if let Some(limit) = &limit {
        keep(if query.with_ties { Kind::Rank } else { Kind::RowNumber }, &|number| {
            let place = match &offset {
                Some(offset) => number - or_zero(offset)?,
                None => number,
            };
            when(limit.clone().is_null(), if query.with_ties { failure(NULL_WITH_TIES) } else { lit(true) })
                .when(limit.clone().lt(lit(0_i64)), failure(NEGATIVE_LIMIT))
                .otherwise(place.lt_eq(limit.clone()).and(limit.clone().gt(lit(0_i64))))
        })?;
    }
    if let Some(offset) = &offset {
        keep(Kind::RowNumber, &|number| {
            when(offset.clone().lt(lit(0_i64)), failure(NEGATIVE_OFFSET)).otherwise(number.gt(or_zero(offset)?))
        })?;
    }
    Ok(plan)
}

fn count(count: Option<&tree::Expr>, negative: Refusal, context: &Context) -> Result<Option<Expr>> {
    let Some(count) = count else { return Ok(None) };
    if count.volatility() == Volatility::Volatile {
        return Err(raise(
            Error::unsupported("a volatile function in LIMIT or OFFSET")
                .hint("Compute the number first, and pass it as a constant or a parameter."),
        ));
    }
    match folding::constant_value(count, context)? {
        Some(ScalarValue::Int64(Some(..0))) => Err(raise(Error::new(negative.0, negative.1))),
        Some(value) => Ok(Some(lit(value))),
        None => context.expr(count).map(Some),
    }
}

fn or_zero(offset: &Expr) -> Result<Expr> {
    when(offset.clone().is_null(), lit(0_i64)).otherwise(offset.clone())
}

/// A condition that fails for any row that asks it.
fn failure((code, message): Refusal) -> Expr {
    call(RAISE_ERROR, vec![lit(code.as_str()), lit(message)]).is_null()
}
