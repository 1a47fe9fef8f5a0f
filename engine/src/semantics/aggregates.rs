//! Calls of aggregates, before DataFusion plans them.

use crate::functions::{BETWEEN, FUNCTIONS, json_build};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::ExprSchemable;
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::planner::{PlannerResult, RawAggregateExpr};
use std::sync::Arc;

/// Aggregates whose result is the same in any order.
const IN_ANY_ORDER: &[&str] = &[
    "avg",
    "sum",
    "count",
    "min",
    "max",
    "stddev",
    "stddev_pop",
    "variance",
    "var_pop",
    "bool_and",
    "bool_or",
    "bit_and",
    "bit_or",
    "bit_xor",
    "corr",
    "covar_pop",
    "covar_samp",
    "histogram",
];

pub fn plan(mut raw: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
    if let Some(json) = json_build::planned(&mut raw)? {
        return Ok(PlannerResult::Planned(json));
    }
    // PostgreSQL sorts what it has to tell apart, and these two show the order.
    if raw.distinct
        && raw.order_by.is_empty()
        && matches!(raw.func.name(), "array_agg" | "string_agg")
        && let Some(value) = raw.args.first()
    {
        raw.order_by.push(value.clone().sort(true, false));
    }
    if matches!(raw.func.name(), "percentile_cont" | "percentile_disc")
        && let [_, fractions] = raw.args.as_mut_slice()
    {
        let is_list = matches!(fractions.get_type(&DFSchema::empty()), Ok(DataType::List(_)));
        let double = if is_list { DataType::new_list(DataType::Float64, true) } else { DataType::Float64 };
        *fractions = cast(std::mem::take(fractions), double);
        // DataFusion's interpolates in steps of a millionth.
        if raw.func.name() == "percentile_cont" {
            raw.func = Arc::clone(FUNCTIONS.aggregate(BETWEEN).expect("it is registered"));
        }
    }
    // DataFusion gives the sorted values to accumulators that know nothing of them.
    if IN_ANY_ORDER.contains(&raw.func.name()) || crate::is_hyperfunction(raw.func.name()) {
        raw.order_by.clear();
    }
    Ok(PlannerResult::Original(raw))
}
