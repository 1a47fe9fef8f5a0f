//! Joins of the rows of each number. A side is numbered if it depends on the outer row, or if the join keeps its rows without a match.
//! Where both are, rows match only if their numbers are equal.

use super::declined;
use super::numbered::{Numbered, Rewriter, named};
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, Join, JoinConstraint, LogicalPlan, when};
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use optimizer::rewrites::subqueries::columns::extended;
use std::sync::Arc;

impl Rewriter<'_> {
    pub(super) fn join(&mut self, join: &Join) -> Result<Numbered> {
        use JoinType::{Full, Inner, Left, LeftAnti, LeftSemi, Right, RightAnti, RightMark, RightSemi};
        let (left_keys, right_keys): (Vec<_>, Vec<_>) = join.on.iter().cloned().unzip();
        let is_left_correlated = self.is_correlated(&join.left) || left_keys.iter().any(Expr::contains_outer);
        let is_right_correlated = self.is_correlated(&join.right) || right_keys.iter().any(Expr::contains_outer);
        let is_right_numbered = is_right_correlated || join.join_type == Full;
        match (join.join_type, is_left_correlated, is_right_correlated) {
            // In the join for NOT IN, one NULL on the right would count for all numbers.
            _ if join.null_aware && (is_right_numbered || join.filter.is_some()) => {
                let (LeftAnti, [(value, listed)]) = (join.join_type, &join.on[..]) else {
                    return Err(declined("this join"));
                };
                let filter = conjunction(
                    [value.clone().eq(listed.clone()).is_not_false()].into_iter().chain(join.filter.clone()),
                );
                return self.join(&Join { on: Vec::new(), filter, null_aware: false, ..join.clone() });
            }
            (Inner, false, false) => {
                let conditions = join.filter.clone().into_iter().flat_map(split_conjunction_owned);
                let (outer, own): (Vec<_>, Vec<_>) = conditions.partition(Expr::contains_outer);
                return self.paired(&LogicalPlan::Join(Join { filter: conjunction(own), ..join.clone() }), outer);
            }
            (Inner, false, true) | (Right | RightSemi | RightAnti | RightMark, ..) => {
                let (sides, on) = ([&join.right, &join.left].map(Arc::clone), [right_keys, left_keys]);
                return self.join(&rebuilt(join, join.join_type.swap(), sides, on, join.filter.clone())?);
            }
            (LeftSemi, false, true) if let Some(inner) = self.with_distinct_keys(join)? => return self.join(&inner),
            _ => {}
        }
        let (mut left, mut left_keys) =
            self.input(&join.left, [left_keys, Vec::from_iter(join.filter.clone())].concat())?;
        let filter = left_keys.split_off(join.on.len()).pop();
        let (right, order, right_keys) = if is_right_numbered {
            let (right, mut keys) = self.input(&join.right, right_keys)?;
            left_keys.push(left.number());
            keys.push(right.number());
            (right.plan, right.order, keys)
        } else {
            let (right, order) = self.with_own_order(&join.right)?;
            (right, order, right_keys)
        };
        if matches!(join.join_type, Inner | Left | Full) {
            left.order.extend(order);
        }
        let (left_number, right_number) =
            (left.number(), right_keys.last().filter(|_| join.join_type == Full).cloned());
        let sides = [left.plan, right].map(Arc::new);
        let plan = LogicalPlan::Join(rebuilt(join, join.join_type, sides, [left_keys, right_keys], filter)?);
        let Some(right_number) = right_number else { return Ok(Numbered { plan, ..left }) };
        let (either, number) = (when(left_number.clone().is_null(), right_number).otherwise(left_number)?, self.name());
        Ok(Numbered { plan: extended(plan, [either.alias(&number.name)])?, number, values: Vec::new(), ..left })
    }

    /// A semi join as an inner join with the distinct keys of its right side, so that its left side needs no copy for each number.
    fn with_distinct_keys(&mut self, join: &Join) -> Result<Option<Join>> {
        let (left_keys, keys): (Vec<_>, Vec<_>) = join.on.iter().cloned().unzip();
        let is_exact =
            |key: &Expr| key.get_type(join.right.schema()).is_ok_and(|ty| !ty.is_floating() && !ty.is_nested());
        if join.filter.is_some() || keys.is_empty() || !keys.iter().all(is_exact) {
            return Ok(None);
        }
        let names = self.names(keys.len());
        let keys = keys.into_iter().zip(names.clone()).map(named).collect();
        let right = Arc::new(LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(&join.right), keys, Vec::new())?));
        let on = [left_keys, names.into_iter().map(Expr::Column).collect()];
        rebuilt(join, JoinType::Inner, [Arc::clone(&join.left), right], on, None).map(Some)
    }

    /// A new join. The equations among its conditions become its keys.
    pub(super) fn joined(
        &self,
        left: LogicalPlan,
        right: LogicalPlan,
        kind: JoinType,
        conditions: Vec<Expr>,
    ) -> Result<LogicalPlan> {
        let (left, right, equality) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
        let filter = conjunction(conditions);
        let join = Join::try_new(left, right, Vec::new(), filter, kind, JoinConstraint::On, equality, false)?;
        Ok(ExtractEquijoinPredicate::new().rewrite(LogicalPlan::Join(join), self.state)?.data)
    }
}

/// A join that treats NULL as `like` does.
fn rebuilt(
    like: &Join,
    kind: JoinType,
    [left, right]: [Arc<LogicalPlan>; 2],
    [left_keys, right_keys]: [Vec<Expr>; 2],
    filter: Option<Expr>,
) -> Result<Join> {
    let on = left_keys.into_iter().zip(right_keys).collect();
    let join = Join::try_new(left, right, on, filter, kind, JoinConstraint::On, like.null_equality, like.null_aware)?;
    Ok(join.with_null_aware_value_keys(like.null_aware_value_keys))
}
