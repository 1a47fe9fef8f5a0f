//! FROM: sources under their names, and joins.

use super::{clauses, function_rows};
use crate::lower::context::{Around, Input, counted};
use crate::lower::names::{self, Names};
use crate::lower::nodes::{self, joined};
use datafusion::common::{DFSchema, JoinType, Result, TableReference};
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, TableType, lit};
use functions::raise;
use proto::Error;
use semantics::as_of;
use semantics::plans::all_columns;
use semantics::plans::size::plan_bytes;
use std::borrow::Cow;
use std::sync::Arc;
use tree::stack::with_large_stack;
use tree::{FromItem, JoinKind, Rows};

pub(super) fn item(item: &FromItem, around: Around) -> Result<Input> {
    match item {
        FromItem::Source(own) => counted(|| source(own, around), |input| plan_bytes(&input.plan)),
        FromItem::Join(own) => with_large_stack(|| join(own, around)),
    }
}

fn source(source: &tree::FromEntry, around: Around) -> Result<Input> {
    let as_it_is = |plan: LogicalPlan| (all_columns(&plan), plan);
    let (mut exprs, mut plan) = match &source.rows {
        Rows::Relation(name) => as_it_is(around.statement.relations.plan(name)?),
        Rows::Stored { .. } => return Err(raise(Error::internal("a stored definition was not instantiated"))),
        Rows::Query(rows) => as_it_is(clauses::query(rows, around)?),
        Rows::Cte(id) => {
            let plan = around.statement.ctes.borrow().get(id).map(|(_, plan)| plan.clone());
            as_it_is(plan.ok_or_else(|| raise(Error::internal("a query of WITH is read before it is defined")))?)
        }
        Rows::Functions { calls, ordinality } => function_rows::source(calls, *ordinality, around)?,
    };
    if exprs.len() != source.columns.len() {
        return Err(raise(Error::internal(format!("\"{}\" has other columns than it was bound with", source.name))));
    }
    let mut columns = Cow::Borrowed(source.columns.as_slice());
    if matches!(source.rows, Rows::Relation(_)) && is_catalog_plan(&plan) {
        let is_read = |at: &usize| around.statement.reads(source.columns[*at].id);
        let mut positions = (0..source.columns.len()).filter(is_read).collect::<Vec<_>>();
        if positions.is_empty() {
            positions.push(0);
        }
        columns = Cow::Owned(positions.iter().map(|at| source.columns[*at].clone()).collect());
        (exprs, plan) = as_it_is(narrowed_catalog_plan(plan, positions)?);
    }
    let mut names = Names::new(around);
    let mut wanted = names.of_columns(&columns[..]);
    if source.presence.is_some() {
        exprs.push(lit(true));
        wanted.push(names.unique("row"));
    }
    let (plan, qualifier) = (nodes::renamed(plan, exprs, &wanted)?, names::qualifier(&source.name, around));
    let plan = if has_qualifier(&plan, &qualifier) { plan } else { nodes::qualified(plan, qualifier)? };
    let ids = columns.iter().map(|column| column.id).chain(source.presence);
    Ok(Input { columns: ids.zip(all_columns(&plan)).collect(), plan })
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

/// Whether the plan reads a catalog. Only these tables call themselves views, and one that is always empty has no scan.
fn is_catalog_plan(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => scan.source.table_type() == TableType::View,
        plan => matches!(plan, LogicalPlan::EmptyRelation(_)),
    }
}

/// Such a plan with only the columns at these positions. Catalogs are wide, and each pass over a plan pays for each column.
fn narrowed_catalog_plan(plan: LogicalPlan, positions: Vec<usize>) -> Result<LogicalPlan> {
    if let LogicalPlan::TableScan(scan) = plan {
        return LogicalPlanBuilder::scan(scan.table_name, scan.source, Some(positions))?.build();
    }
    let fields = positions.into_iter().map(|position| plan.schema().qualified_field(position));
    let fields = fields.map(|(qualifier, field)| (qualifier.cloned(), Arc::clone(field))).collect();
    let schema = Arc::new(DFSchema::new_with_metadata(fields, plan.schema().metadata().clone())?);
    Ok(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema }))
}
