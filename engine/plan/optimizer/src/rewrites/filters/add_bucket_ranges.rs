//! Adds what a comparison of `time_bucket` says about the time itself, because only conditions on bare columns exclude chunks.
//! ```text
//! SELECT … WHERE time_bucket('1 hour', t) = '2025-03-01 10:00'
//! Filter bucket = 10:00   =>   Filter bucket = 10:00 AND t >= 10:00 AND t < 11:00
//! ```
//! It is valid when the call has only a constant width and a time, and is compared with a constant. It is no shortcut, because gap filling
//! also takes its range from these conditions.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use functions::casts::cast::convert_scalar;
use functions::scalar::{session_now, session_zone};
use functions::time::bucket_ranges::{implied_range, plain_call};
use functions::{ScalarKind, ScalarProperty};
use semantics::plans::{PlanWalk, replace_up};
use types::Zone;

pub fn add_bucket_ranges(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    let (zone, now_us) = (session_zone(config)?, session_now(config));
    let mut with_ranges = |plan| {
        let LogicalPlan::Filter(mut filter) = plan else { return Ok(Transformed::no(plan)) };
        let conditions = split_conjunction(&filter.predicate).into_iter();
        let implied: Vec<Expr> = conditions.filter_map(|condition| implied(condition, zone, now_us)).collect();
        let changed = !implied.is_empty();
        filter.predicate = implied.into_iter().fold(filter.predicate, Expr::and);
        Ok(Transformed::new_transformed(LogicalPlan::Filter(filter), changed))
    };
    Ok(plan.change_nested_up(&mut with_ranges)?.data)
}

fn implied(condition: &Expr, zone: Zone, now_us: i64) -> Option<Expr> {
    let Expr::BinaryExpr(comparison) = condition else { return None };
    let is_bucket = |expr: &Expr| ScalarKind::called_by(expr) == ScalarKind::TimeBucket;
    let (bucket, op, bound) = match (comparison.left.as_ref(), comparison.right.as_ref()) {
        (bucket, bound) if is_bucket(bucket) => (bucket, comparison.op, bound),
        (bound, bucket) if is_bucket(bucket) => (bucket, comparison.op.swap()?, bound),
        _ => return None,
    };
    let (bucket, bound) = (with_casts_done(bucket, zone, now_us).ok()?, with_casts_done(bound, zone, now_us).ok()?);
    let (width, time) = plain_call(&bucket)?;
    implied_range(width, time, op, bound.as_literal()?)
}

/// The value of a parameter is a literal that may still be under a cast.
fn with_casts_done(expr: &Expr, zone: Zone, now_us: i64) -> Result<Expr> {
    let is_time_cast = |kind: ScalarKind| kind.has(ScalarProperty::CastsToTime) || kind == ScalarKind::CastInterval;
    replace_up(expr.clone(), |part| {
        let operand = match part {
            Expr::Cast(cast) => cast.expr.as_literal(),
            Expr::ScalarFunction(call) if is_time_cast(ScalarKind::of(&call.func)) => call.args[0].as_literal(),
            _ => None,
        };
        let Some(operand) = operand else { return Ok(None) };
        let value = convert_scalar(operand, &part.get_type(&DFSchema::empty())?, zone, now_us)?;
        Ok(Some(Expr::Literal(value, None)))
    })
}
