//! Columns of the queries around an inner plan. What the plan uses of them is found, and replaced by scalar sub-queries
//! over a relation of one row, [`OuterRow`], whose values [`OuterRows`] has for each run.

use crate::rewrites::order::visibility::has_one_row;
use crate::rewrites::subqueries::columns::MARK;
use crate::rewrites::subqueries::node::{Apply, Kind, Parts};
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ExprSchema, Result, Spans};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Subquery, TableScan, TableType};
use datafusion::physical_plan::execution_plan::SchedulingType;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use datafusion::prelude::SessionConfig;
use functions::effects::Rewrite;
use functions::internal::column_type::typed_like;
use functions::internal::subquery::OUTCOME;
use functions::raise;
use proto::Error;
use semantics::plans::effects::{all_nodes, node_may};
use semantics::plans::{Plan, PlanWalk, TreeWalk, any_node, replace_up, unordered};
use semantics::{local_operator, operator_methods};
use std::collections::HashMap;
use std::sync::Arc;

/// Columns of `outer` that `plan` uses, in the order in which it names them first.
pub fn used(plan: &LogicalPlan, outer: &DFSchema) -> Result<Vec<Column>> {
    let mut found = Vec::new();
    plan.visit_nested(&mut |node| {
        node.visit_expressions(&mut |expr| {
            expr.apply(|part| {
                if let Expr::OuterReferenceColumn(_, column) = part
                    && outer.has_column(column)
                    && !found.contains(column)
                {
                    found.push(column.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(found)
}

/// Whether `expr`, or a sub-query in it, uses columns of `outer`.
pub fn refers(expr: &Expr, outer: &DFSchema) -> Result<bool> {
    expr.exists(|part| {
        let subquery = match part {
            Expr::OuterReferenceColumn(_, column) => return Ok(outer.has_column(column)),
            Expr::ScalarSubquery(subquery) => subquery,
            Expr::Exists(exists) => &exists.subquery,
            Expr::InSubquery(within) => &within.subquery,
            Expr::SetComparison(comparison) => &comparison.subquery,
            _ => return Ok(false),
        };
        Ok(!used(&subquery.subquery, outer)?.is_empty())
    })
}

/// Whether a sub-query within `exprs` uses columns of `outer`. Only an `Apply` can give it their values; a join cannot.
pub fn has_nested_use<'a>(exprs: impl IntoIterator<Item = &'a Expr>, outer: &DFSchema) -> Result<bool> {
    for expr in exprs {
        if expr.exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_)) && refers(part, outer)?))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// An expression over `outer` as an inner plan spells it.
pub fn from_inside(expr: Expr, outer: &DFSchema) -> Result<Expr> {
    replace_up(expr, |part| {
        let Some(column) = part.try_as_col().filter(|column| outer.has_column(column)) else { return Ok(None) };
        let field = Arc::clone(outer.field_from_column(column)?);
        Ok(Some(Expr::OuterReferenceColumn(field, column.clone())))
    })
}

/// The other way: as `outer` itself spells it.
pub fn from_outside(expr: Expr, outer: &DFSchema) -> Result<Expr> {
    replace_up(expr, |part| match part {
        Expr::OuterReferenceColumn(_, column) if outer.has_column(column) => Ok(Some(Expr::Column(column.clone()))),
        _ => Ok(None),
    })
}

/// Makes an expression of a plan with one value. DataFusion runs it once for the whole statement.
pub fn as_scalar_subquery(plan: LogicalPlan) -> Expr {
    let outer_ref_columns = plan.all_out_ref_exprs();
    Expr::ScalarSubquery(Subquery { subquery: Arc::new(plan), outer_ref_columns, spans: Spans::new() })
}

/// The same, but it fails only where its value is read. It is still a constant, which goes to the nodes and excludes chunks.
pub fn once_if_read(inner: LogicalPlan, number: usize) -> Result<Expr> {
    let is_safe = |node: &LogicalPlan| match node {
        LogicalPlan::Subquery(nested) => has_one_row(&nested.subquery),
        node => node_may(Rewrite::Speculate, node),
    };
    if has_one_row(&inner) && all_nodes(&inner, is_safe) {
        return Ok(as_scalar_subquery(inner));
    }
    let field = Arc::clone(inner.schema().field(0));
    let apply = Apply::new(Parts {
        outer: LogicalPlanBuilder::empty(true).build()?,
        inner,
        kind: Kind::Outcome,
        number,
        keys: Vec::new(),
        row: Arc::new(Schema::empty()),
        guard: None,
        repeatable: true,
        why: "the sub-query may fail only if its value is needed",
    })?;
    Ok(typed_like(functions::call(OUTCOME, vec![as_scalar_subquery(apply.node())]), &field))
}

/// `plan` with the values of `keys`, columns of a query around it, in the place of their names. They will be in a row of
/// `schema`; `number` is that of the `Apply`.
pub fn bound(plan: LogicalPlan, keys: &[Column], schema: SchemaRef, number: usize) -> Result<LogicalPlan> {
    let source = provider_as_source(Arc::new(OuterRow { number, offset: 0, schema }));
    let value = |part: Expr| match &part {
        Expr::OuterReferenceColumn(_, column) => match keys.iter().position(|key| key == column) {
            Some(at) => {
                let name = format!("{MARK}outer{number}");
                let row = LogicalPlanBuilder::scan(name, Arc::clone(&source), Some(vec![at]))?.build()?;
                Ok(Transformed::yes(as_scalar_subquery(row)))
            }
            None => Ok(Transformed::no(part)),
        },
        _ => Ok(Transformed::no(part)),
    };
    let bound = plan.change_nested_up(&mut |node| {
        if let LogicalPlan::Subquery(subquery) = node {
            // Of what it refers to, less is outside of it now.
            let outer_ref_columns = subquery.subquery.all_out_ref_exprs();
            return Ok(Transformed::yes(LogicalPlan::Subquery(Subquery { outer_ref_columns, ..subquery })));
        }
        let names = NamePreserver::new(&node);
        let changed = node.change_expressions(&mut |expr| {
            let name = names.save(&expr);
            let changed = expr.transform_up(value)?;
            Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
        })?;
        changed.map_data(LogicalPlan::recompute_schema)
    });
    Ok(bound?.data)
}

/// The outer rows that inner plans are run for, by the numbers of their `Apply`s. An extension of the task's config.
#[derive(Clone, Default)]
pub struct OuterRows(HashMap<usize, Arc<RecordBatch>>);

impl OuterRows {
    pub fn of(config: &SessionConfig) -> Option<Arc<OuterRows>> {
        config.get_extension()
    }

    /// `context` for a run with this row. Every task of the run, also in a nested `Apply`, holds the row through its context.
    pub fn with(context: &TaskContext, number: usize, row: Arc<RecordBatch>) -> Arc<TaskContext> {
        let mut config = context.session_config().clone();
        let mut rows = OuterRows::of(&config).map_or_else(OuterRows::default, |rows| rows.as_ref().clone());
        rows.0.insert(number, row);
        config.set_extension(Arc::new(rows));
        let (scalar, higher) = (context.scalar_functions().clone(), context.higher_order_functions().clone());
        let (aggregate, window) = (context.aggregate_functions().clone(), context.window_functions().clone());
        let (task, session) = (context.task_id(), context.session_id());
        Arc::new(TaskContext::new(task, session, config, scalar, higher, aggregate, window, context.runtime_env()))
    }
}

/// The number of the `Apply` whose outer row `scan` reads.
pub fn outer_row_number(scan: &TableScan) -> Option<usize> {
    outer_row(scan).map(|row| row.number)
}

fn outer_row(scan: &TableScan) -> Option<OuterRow> {
    source_as_provider(&scan.source).ok()?.downcast_ref::<OuterRow>().cloned()
}

/// Which value of an outer row the sub-query `plan` stands for.
pub fn outer_position(plan: &LogicalPlan) -> Option<usize> {
    let LogicalPlan::TableScan(scan) = plan else { return None };
    Some(outer_row(scan)?.offset + scan.projection.as_ref()?.first()?)
}

/// Whether `plan`, or a sealed plan within it, reads the outer row of this `Apply`.
pub fn reads_row(plan: &LogicalPlan, number: usize) -> bool {
    any_node(plan, |node| match node {
        LogicalPlan::TableScan(scan) => outer_row_number(scan) == Some(number),
        _ => Apply::of(node).is_some_and(|nested| reads_row(&nested.inner, number)),
    })
}

/// Makes `plan` find the outer row of the `Apply` `from` in that of `to`, behind `offset` other values.
pub fn moved_to(plan: LogicalPlan, from: usize, to: usize, offset: usize) -> Result<LogicalPlan> {
    let moved = plan.change_nested_up(&mut |mut node| {
        if let LogicalPlan::TableScan(scan) = &mut node
            && let Some(row) = outer_row(scan).filter(|row| row.number == from)
        {
            scan.source = provider_as_source(Arc::new(OuterRow { number: to, offset: offset + row.offset, ..row }));
        } else if let Some(mut nested) = Apply::of(&node).cloned() {
            nested.inner = Arc::new(moved_to(Arc::unwrap_or_clone(nested.inner), from, to, offset)?);
            node = nested.node();
        }
        Ok(Transformed::yes(node))
    });
    Ok(moved?.data)
}

/// One row: what an inner plan uses of the query around it.
#[derive(Debug, Clone)]
struct OuterRow {
    number: usize,
    /// Where its columns begin in the row of that `Apply`.
    offset: usize,
    schema: SchemaRef,
}

#[async_trait]
impl TableProvider for OuterRow {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(&self, _: &dyn Session, projection: Option<&[usize]>, _: &[Expr], _: Option<usize>) -> Result<Plan> {
        let columns = projection.map_or_else(|| (0..self.schema.fields().len()).collect(), <[usize]>::to_vec);
        let schema = Arc::new(self.schema.project(&columns)?);
        let properties = unordered(schema, 1).with_scheduling_type(SchedulingType::Cooperative);
        let columns = columns.into_iter().map(|column| self.offset + column).collect();
        Ok(Arc::new(OuterRowExec { number: self.number, columns, properties: Arc::new(properties) }))
    }
}

#[derive(Debug)]
pub struct OuterRowExec {
    number: usize,
    columns: Vec<usize>,
    properties: Arc<PlanProperties>,
}

local_operator!(OuterRowExec: [Copyable]);

impl ExecutionPlan for OuterRowExec {
    operator_methods!(name("OuterRowExec"), properties, leaf, no_expressions);

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = OuterRows::of(context.session_config());
        let row = rows.as_ref().and_then(|rows| rows.0.get(&self.number));
        let row = row.ok_or_else(|| raise(Error::internal("an inner plan was run without an outer row")))?;
        let row = RecordBatch::try_new(self.schema(), row.project(&self.columns)?.columns().to_vec())?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), futures::stream::iter([Ok(row)]))))
    }
}
