//! FROM: sources under their names, and joins.

use super::context::{Around, Input};
use super::names::{self, Names};
use super::{function_rows, nodes, query};
use crate::as_of;
use crate::functions::raise;
use crate::resources::stack::roomy;
use datafusion::common::{JoinConstraint, JoinType, NullEquality, Result, TableReference};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, lit};
use proto::Error;
use std::sync::Arc;
use tree::{FromItem, JoinKind, Rows};

pub(super) fn item(item: &FromItem, around: Around) -> Result<Input> {
    match item {
        FromItem::Source(own) => source(own, around),
        FromItem::Join(own) => roomy(|| join(own, around)),
    }
}

fn source(source: &tree::Source, around: Around) -> Result<Input> {
    let as_it_is = |plan: LogicalPlan| (nodes::columns_of(&plan), plan);
    let (mut exprs, plan) = match &source.rows {
        Rows::Relation(name) => as_it_is(around.statement.relations.plan(name)?),
        Rows::Query(rows) => as_it_is(query::query(rows, around)?),
        Rows::Cte(id) => {
            let plan = around.statement.ctes.borrow().get(id).map(|(_, plan)| plan.clone());
            as_it_is(plan.ok_or_else(|| raise(Error::internal("a query of WITH is read before it is defined")))?)
        }
        Rows::Functions { calls, ordinality } => function_rows::source(calls, *ordinality, around)?,
    };
    if exprs.len() != source.columns.len() {
        return Err(raise(Error::internal(format!("\"{}\" has other columns than it was bound with", source.name))));
    }
    let mut names = Names::new(around);
    let mut wanted = names.of_columns(&source.columns);
    if source.presence.is_some() {
        exprs.push(lit(true));
        wanted.push(names.unique("row"));
    }
    let (plan, qualifier) = (nodes::renamed(plan, exprs, &wanted)?, names::qualifier(&source.name, around));
    let plan = if has_qualifier(&plan, &qualifier) { plan } else { nodes::qualified(plan, qualifier)? };
    let ids = source.columns.iter().map(|column| column.id).chain(source.presence);
    Ok(Input { columns: ids.zip(nodes::columns_of(&plan)).collect(), plan })
}

fn has_qualifier(plan: &LogicalPlan, qualifier: &TableReference) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => scan.table_name.table() == qualifier.table(),
        LogicalPlan::SubqueryAlias(named) => named.alias.table() == qualifier.table(),
        _ => false,
    }
}

fn join(join: &tree::Join, around: Around) -> Result<Input> {
    let left = item(&join.left, around)?;
    let beside = around.over(&left);
    let mut right = item(&join.right, beside.inside())?;
    if beside.is_read_inside() {
        // This is how the analyzer knows a LATERAL side.
        right.plan = LogicalPlan::Subquery(nodes::subquery(right.plan));
    }
    let schema = left.plan.schema().join(right.plan.schema())?;
    let mut columns = left.columns;
    columns.extend(right.columns);
    let context = around.over_columns(&schema, &columns);
    let mut condition = join.condition.as_ref().map(|condition| context.expr(condition)).transpose()?;
    let kind = match &join.kind {
        JoinKind::Inner => JoinType::Inner,
        JoinKind::Left => JoinType::Left,
        JoinKind::Right => JoinType::Right,
        JoinKind::Full => JoinType::Full,
        JoinKind::AsOf(nearest) => {
            condition = Some(condition.into_iter().fold(as_of::marker(context.expr(nearest)?), Expr::and));
            JoinType::Left
        }
    };
    Ok(Input { plan: joined(left.plan, right.plan, kind, condition)?, columns })
}

/// The optimizer finds the equations in `condition`.
pub(super) fn joined(
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan> {
    let condition = condition.or_else(|| (kind != JoinType::Inner).then(|| lit(true)));
    let (left, right, equality) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
    Join::try_new(left, right, Vec::new(), condition, kind, JoinConstraint::On, equality, false).map(LogicalPlan::Join)
}
