//! Moves the operands that an aggregate's operator or a sort would compute for too many rows into a projection below it.
//! ```text
//! SELECT bool_or(x <> 0 AND 1 / x > 0) FROM t
//! Aggregate bool_or(x <> 0 AND 1 / x > 0)   =>   Aggregate bool_or(operand)
//!                                                  Projection x <> 0 AND 1 / x > 0 AS operand
//! ```
//! It is valid when the call's FILTER goes along as a CASE. It is needed where AND or OR guards something that can fail, and for sort keys
//! that FILTER guards, because the sort comes before the filter.

use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::AggregateFunctionParams;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, ident, when};
use datafusion::optimizer::OptimizerConfig;
use functions::effects::{Rewrite, may};
use functions::internal::column_type::typed_like;
use semantics::plans::{PlanWalk, TreeWalk, all_columns, any_expr, has_part, projected};
use std::sync::Arc;

pub fn guard_operands(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let schema = match &plan {
        LogicalPlan::Aggregate(aggregate) => Arc::clone(aggregate.input.schema()),
        LogicalPlan::Sort(sort) => Arc::clone(sort.input.schema()),
        _ => return Ok(Transformed::no(plan)),
    };
    if !any_expr(&plan, |expr| has_guard(expr, &schema)) {
        return Ok(Transformed::no(plan));
    }
    let (columns, names) = (all_columns(&plan), NamePreserver::new(&plan));
    let mut moved = Moved { schema: &schema, aliases: config.alias_generator(), operands: Vec::new() };
    let plan = plan.change_expressions(&mut |expr| {
        let name = names.save(&expr);
        Ok(moved.within(expr)?.update_data(|expr| name.restore(expr)))
    })?;
    let operands = moved.operands.into_iter().map(|(operand, name)| operand.alias(name));
    let exprs = schema.columns().into_iter().map(Expr::Column).chain(operands).collect::<Vec<_>>();
    match plan.data.map_children(|input| projected(input, exprs.clone()).map(Transformed::yes))?.data {
        // A sort passes the operands on.
        sort @ LogicalPlan::Sort(_) => projected(sort, columns).map(Transformed::yes),
        aggregate => Ok(Transformed::yes(aggregate)),
    }
}

fn can_fail(expr: &Expr, schema: &DFSchema) -> bool {
    !may(Rewrite::Move, expr, schema)
}

fn has_guard(expr: &Expr, schema: &DFSchema) -> bool {
    let guards = |part: &Expr| match part {
        Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, right, .. }) => can_fail(right, schema),
        Expr::AggregateFunction(call) => guards_keys(&call.params, schema),
        _ => false,
    };
    has_part(expr, guards)
}

fn guards_keys(call: &AggregateFunctionParams, schema: &DFSchema) -> bool {
    call.filter.is_some() && call.order_by.iter().any(|key| can_fail(&key.expr, schema))
}

/// The operands that have been replaced by columns.
struct Moved<'a> {
    schema: &'a DFSchema,
    aliases: &'a AliasGenerator,
    operands: Vec<(Expr, String)>,
}

impl Moved<'_> {
    /// `expr` is a key or a call.
    fn within(&mut self, mut expr: Expr) -> Result<Transformed<Expr>> {
        let schema = self.schema;
        if !has_guard(&expr, schema) {
            return Ok(Transformed::no(expr));
        }
        match &mut expr {
            Expr::Alias(_) | Expr::GroupingSet(_) => return expr.map_children(|part| self.within(part)),
            Expr::AggregateFunction(call) => {
                let AggregateFunctionParams { args, order_by, filter, .. } = &mut call.params;
                let keys = order_by.iter().map(|key| key.expr.clone()).filter(|key| can_fail(key, schema));
                let keys = keys.collect::<Vec<_>>();
                let operands = args.iter_mut().chain(order_by.iter_mut().map(|key| &mut key.expr));
                for operand in operands.filter(|operand| keys.contains(operand) || has_guard(operand, schema)) {
                    if let Some(filter) = filter.as_deref() {
                        let (_, field) = operand.to_field(schema)?;
                        *operand = typed_like(when(filter.clone(), operand.clone()).end()?, &field);
                    }
                    self.take(operand);
                }
                if let Some(filter) = filter.as_deref_mut().filter(|filter| has_guard(filter, schema)) {
                    self.take(filter);
                }
            }
            key => self.take(key),
        }
        Ok(Transformed::yes(expr))
    }

    fn take(&mut self, operand: &mut Expr) {
        let at = self.operands.iter().position(|(known, _)| *known == *operand).unwrap_or_else(|| {
            self.operands.push((operand.clone(), self.aliases.next("__operand")));
            self.operands.len() - 1
        });
        *operand = ident(&self.operands[at].1);
    }
}
