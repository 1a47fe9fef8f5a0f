//! Wraps every call over a window in a function of ours, for the reasons that `aggregates::windows::windowed` gives.
//! ```text
//! SELECT lag(v) OVER (ORDER BY t), sum(v) OVER (ORDER BY t RANGE '1 day' PRECEDING) FROM r
//! Window lag(v), sum(v)   =>   Window Windowed(lag)(v), Ranged(sum)(v) over a wider frame
//! ```
//! It is valid when the wider frame (`frames`) holds all rows of the written one. Running it twice changes nothing.

use super::frames;
use aggregates::Kind;
use aggregates::windows::excluded::is_excluding;
use aggregates::windows::ranged::{Ranged, RangedOptions};
use aggregates::windows::windowed::{WindowedAggregate, WindowedFunction};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::{NullTreatment, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{AggregateUDF, Expr, LogicalPlan, WindowFunctionDefinition, WindowUDF};
use semantics::plans::{PlanWalk, TreeWalk};
use std::sync::Arc;

pub fn wrap_window_calls(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    plan.change_nested_up(&mut |plan| node(plan, config)).data()
}

fn node(plan: LogicalPlan, config: &ConfigOptions) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Window(window) = &plan else { return Ok(Transformed::no(plan)) };
    let (schema, names) = (Arc::clone(window.input.schema()), NamePreserver::new(&plan));
    // DataFusion names a common key in another way within an alias, and then takes the keys of two calls for different.
    let needs_aliases = window.window_expr.len() > 1;
    plan.change_expressions(&mut |expr| {
        let expr = match expr {
            Expr::WindowFunction(_) if needs_aliases => {
                let name = expr.schema_name().to_string();
                expr.alias(name)
            }
            expr => expr,
        };
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|expr| match expr {
            Expr::WindowFunction(call) if !is_wrapped(&call.fun) => {
                Ok(Transformed::yes(Expr::from(wrapped(*call, &schema, config)?)))
            }
            other => Ok(Transformed::no(other)),
        })?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })
}

fn is_wrapped(function: &WindowFunctionDefinition) -> bool {
    match function {
        WindowFunctionDefinition::AggregateUDF(function) => function.inner().is::<WindowedAggregate>(),
        WindowFunctionDefinition::WindowUDF(function) => {
            function.inner().is::<WindowedFunction>() || function.inner().is::<Ranged>()
        }
    }
}

fn wrapped(call: WindowFunction, schema: &DFSchema, config: &ConfigOptions) -> Result<WindowFunction> {
    let WindowFunction { fun, mut params } = call;
    let ignore_nulls = params.null_treatment == Some(NullTreatment::IgnoreNulls);
    let mut by_distance = None;
    if let Some((frame, wider)) = frames::by_distance(&params, schema, config)? {
        params.window_frame = wider;
        by_distance = Some(frame).filter(|_| looks_at_frame(&fun));
    }
    let fun: WindowFunctionDefinition = match (fun, by_distance) {
        (function, Some(frame)) => {
            let options = RangedOptions { frame, distinct: params.distinct, ignore_nulls };
            Arc::new(WindowUDF::new_from_impl(Ranged { function, options })).into()
        }
        (WindowFunctionDefinition::AggregateUDF(function), None) => {
            Arc::new(AggregateUDF::new_from_impl(WindowedAggregate(function))).into()
        }
        (WindowFunctionDefinition::WindowUDF(function), None) => {
            Arc::new(WindowUDF::new_from_impl(WindowedFunction { function, ignore_nulls })).into()
        }
    };
    Ok(WindowFunction { fun, params })
}

/// `lag`, `rank` and their like do not.
fn looks_at_frame(function: &WindowFunctionDefinition) -> bool {
    match function {
        WindowFunctionDefinition::AggregateUDF(_) => true,
        WindowFunctionDefinition::WindowUDF(function) => {
            matches!(Kind::of_window(function), Kind::FirstValue | Kind::LastValue | Kind::NthValue)
                || is_excluding(function)
        }
    }
}
