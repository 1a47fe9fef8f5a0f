//! UNION, INTERSECT and EXCEPT. The last two are semi and anti joins by all columns.
//!
//! With ALL, each row gets its number among its equals, on both sides, and rows meet by that number too. Of `l` and `r` equal rows,
//! EXCEPT ALL then leaves `l - r`, and INTERSECT ALL the lesser count.

use super::{clauses, values};
use crate::lower::casts::common_type;
use crate::lower::context::Around;
use crate::lower::names::{self, Names};
use crate::lower::nodes;
use aggregates::Kind;
use datafusion::common::{JoinConstraint, JoinType, NullEquality, Result};
use datafusion::logical_expr::{Distinct, Join, LogicalPlan, Union, lit};
use functions::call;
use functions::internal::identity::IDENTITY;
use semantics::plans::{all_columns, projected};
use std::sync::Arc;
use tree::{Body, ExprKind, SetOperation, SetOperator, Volatility};

pub(super) fn set_operation(operation: &SetOperation, columns: &[tree::Column], around: Around) -> Result<LogicalPlan> {
    let sides = sides(operation);
    // DataFusion runs the sides at once. Rows that are written out should keep their order, as they do in PostgreSQL.
    if operation.operator == SetOperator::Union
        && !columns.is_empty()
        && let Some(rows) = sides.iter().copied().map(constant_row).collect::<Option<Vec<_>>>()
    {
        let rows = values::values(&rows, columns, around)?;
        return Ok(if operation.all { rows } else { distinct(rows) });
    }
    let sides = sides.into_iter().map(|side| clauses::query(side, around)).collect::<Result<_>>()?;
    let mut sides = alike(sides, columns)?;
    let kind = match operation.operator {
        SetOperator::Intersect => JoinType::LeftSemi,
        SetOperator::Except => JoinType::LeftAnti,
        SetOperator::Union => {
            let union = LogicalPlan::Union(Union::try_new_with_loose_types(sides.into_iter().map(Arc::new).collect())?);
            return Ok(if operation.all { union } else { distinct(union) });
        }
    };
    let (right, left) = (sides.swap_remove(1), sides.swap_remove(0));
    let side = |plan: LogicalPlan, name: &str| {
        let plan = match operation.all {
            true => numbered_among_equals(plan)?,
            // Rows without columns are all equal, and the join needs something to compare.
            false if columns.is_empty() => projected(plan, vec![lit(true).alias("equal")])?,
            false => plan,
        };
        nodes::qualified(plan, names::qualifier(name, around))
    };
    let (left, right) = (side(left, "left")?, side(right, "right")?);
    let mut on = Vec::new();
    for (at, (left, right)) in nodes::values_of(&left).into_iter().zip(nodes::values_of(&right)).enumerate() {
        let mut pair = match columns.get(at) {
            Some(column) => common_type::comparable(vec![left, right], &column.ty, false)?,
            None => vec![left, right],
        };
        on.push((pair.swap_remove(0).expr, pair.swap_remove(0).expr));
    }
    let left = Arc::new(if operation.all { left } else { distinct(left) });
    let equality = NullEquality::NullEqualsNull;
    let join = Join::try_new(left, Arc::new(right), on, None, kind, JoinConstraint::On, equality, false)?;
    nodes::narrowed(LogicalPlan::Join(join), columns.len())
}

/// The two sides, or all queries of a chain of UNIONs that is as good as one.
fn sides(operation: &SetOperation) -> Vec<&tree::Query> {
    let (mut sides, mut waiting) = (Vec::new(), vec![&operation.right, &operation.left]);
    while let Some(side) = waiting.pop() {
        match &side.body {
            Body::SetOperation(inner)
                if is_bare(side)
                    && [operation.operator, inner.operator] == [SetOperator::Union; 2]
                    && (inner.all || !operation.all) =>
            {
                waiting.extend([&inner.right, &inner.left]);
            }
            _ => sides.push(side),
        }
    }
    sides
}

fn is_bare(query: &tree::Query) -> bool {
    query.with.is_empty() && query.order_by.is_empty() && query.limit.is_none() && query.offset.is_none()
}

/// The select list of a query that has nothing else, if it can be computed before the statement runs.
fn constant_row(query: &tree::Query) -> Option<Vec<tree::Expr>> {
    let Body::Select(select) = &query.body else { return None };
    let is_list = is_bare(query)
        && select.from.is_none()
        && select.grouping.is_none()
        && select.windows.is_empty()
        && select.sets.is_empty()
        && [&select.filter, &select.having, &select.qualify].iter().all(|condition| condition.is_none());
    if !is_list {
        return None;
    }
    let (row, mut is_constant) = (select.outputs[..query.columns.len()].iter().map(|output| &output.value), true);
    for cell in row.clone() {
        is_constant &= cell.volatility() != Volatility::Volatile;
        cell.visit(&mut |part| is_constant &= !matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
    }
    is_constant.then(|| row.cloned().collect())
}

/// The sides with equal Arrow types, under the names of `columns`.
fn alike(sides: Vec<LogicalPlan>, columns: &[tree::Column]) -> Result<Vec<LogicalPlan>> {
    let mut own = sides.iter().map(|side| nodes::values_of(side).into_iter()).collect::<Vec<_>>();
    let mut lists = vec![Vec::new(); sides.len()];
    for tree::Column { ty, .. } in columns {
        let column = values::of_one_column(own.iter_mut().filter_map(Iterator::next).collect(), ty)?;
        lists.iter_mut().zip(column).for_each(|(list, value)| list.push(value.expr));
    }
    let names = Names::default().of_columns(columns);
    let side =
        |(at, (side, list))| if at == 0 { nodes::renamed(side, list, &names) } else { nodes::replaced(side, list) };
    sides.into_iter().zip(lists).enumerate().map(side).collect()
}

fn numbered_among_equals(plan: LogicalPlan) -> Result<LogicalPlan> {
    // A node that numbers the rows of another node does not know which columns are equal, so the plan must not know it either.
    let apart = (0_i64..).zip(all_columns(&plan)).map(|(at, column)| call(IDENTITY, vec![column, lit(at)]));
    let plan = nodes::replaced(plan, apart.collect())?;
    let mut names = Names::default();
    plan.schema().columns().iter().for_each(|column| names.reserve(column));
    let columns = all_columns(&plan);
    nodes::numbered(plan, Kind::RowNumber, columns, Vec::new(), &names.unique("number"))
}

fn distinct(plan: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Distinct(Distinct::All(Arc::new(plan)))
}
