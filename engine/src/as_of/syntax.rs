//! `ASOF JOIN r MATCH_CONDITION (m) ON c` as `LEFT JOIN r ON marker(m) AND c`, so that its conditions are planned as any other's.

use super::logical::MARKER;
use crate::semantics::rewrite::syntax::function;
use proto::{Error, Result};
use sqlparser::ast::{BinaryOperator, Expr, JoinConstraint, JoinOperator, TableFactor, TableWithJoins};

/// Behind the binding of names, which has spelled USING out.
///
/// # Errors
/// `0A000` where it could not.
pub fn mark_joins(from: &mut TableWithJoins) -> Result<()> {
    for relation in from.joins.iter_mut().map(|join| &mut join.relation).chain([&mut from.relation]) {
        if let TableFactor::NestedJoin { table_with_joins, .. } = relation {
            mark_joins(table_with_joins)?;
        }
    }
    for join in &mut from.joins {
        let JoinOperator::AsOf { match_condition, constraint } = &join.join_operator else { continue };
        let marker = function(MARKER, vec![match_condition.clone()]);
        join.join_operator = JoinOperator::Left(JoinConstraint::On(match constraint {
            JoinConstraint::None => marker,
            JoinConstraint::On(keys) => Expr::BinaryOp {
                left: marker.into(),
                op: BinaryOperator::And,
                right: Expr::Nested(keys.clone().into()).into(),
            },
            _ => return Err(Error::unsupported("USING in this ASOF JOIN").hint("Write ON.")),
        }));
    }
    Ok(())
}
