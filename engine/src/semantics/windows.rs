//! The analyzer rule that wraps every call over a window; `functions::windowed` says why. Running it twice changes nothing.

use crate::functions::windowed::{WindowedAggregate, WindowedFunction};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::{NullTreatment, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{AggregateUDF, Expr, LogicalPlan, WindowFunctionDefinition, WindowUDF};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

#[derive(Debug)]
pub struct WindowCalls;

impl AnalyzerRule for WindowCalls {
    fn name(&self) -> &str {
        "window_calls"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(node).data()
    }
}

fn node(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !matches!(plan, LogicalPlan::Window(_)) {
        return Ok(Transformed::no(plan));
    }
    let names = NamePreserver::new(&plan);
    plan.map_expressions(|expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|expr| match expr {
            Expr::WindowFunction(call) if !is_wrapped(&call.fun) => Ok(Transformed::yes(Expr::from(wrapped(*call)))),
            other => Ok(Transformed::no(other)),
        })?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })
}

fn is_wrapped(function: &WindowFunctionDefinition) -> bool {
    match function {
        WindowFunctionDefinition::AggregateUDF(function) => function.inner().is::<WindowedAggregate>(),
        WindowFunctionDefinition::WindowUDF(function) => function.inner().is::<WindowedFunction>(),
    }
}

fn wrapped(call: WindowFunction) -> WindowFunction {
    let WindowFunction { fun, params } = call;
    let ignore_nulls = params.null_treatment == Some(NullTreatment::IgnoreNulls);
    let fun = match fun {
        WindowFunctionDefinition::AggregateUDF(function) => {
            Arc::new(AggregateUDF::new_from_impl(WindowedAggregate(function))).into()
        }
        WindowFunctionDefinition::WindowUDF(function) => {
            Arc::new(WindowUDF::new_from_impl(WindowedFunction { function, ignore_nulls })).into()
        }
    };
    WindowFunction { fun, params }
}
