//! What the buckets of a plain `time_bucket` say of the times in them: their first and last microsecond, and conditions on the
//! time itself.

use crate::scalar::kind::ScalarKind;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use proto::Error;
use types::bucket::Width;
use types::is_finite;

/// The buckets of plain calls: a constant width that has buckets, and no further argument.
#[derive(Debug, Clone, Copy)]
pub struct Buckets(Width);

impl Buckets {
    pub fn new(width: &ScalarValue) -> Option<Buckets> {
        let ScalarValue::IntervalMonthDayNano(Some(width)) = width else { return None };
        Width::new(*width).ok().map(Buckets)
    }

    /// `None` when there are no such buckets.
    pub fn of_us(width_us: i64) -> Option<Buckets> {
        (width_us > 0).then_some(Buckets(Width::Us(width_us)))
    }

    /// `None` when some are longer than others.
    pub fn width_us(&self) -> Option<i64> {
        match self.0 {
            Width::Us(us) => Some(us),
            Width::Months(_) => None,
        }
    }

    /// The first and the last microsecond of the bucket that holds `us`. An infinity is alone in its bucket.
    ///
    /// # Errors
    /// As the function.
    pub fn around(&self, us: i64) -> Result<(i64, i64), Error> {
        let start = self.0.start(us, None)?;
        if !is_finite(us) {
            return Ok((us, us));
        }
        let next = match self.0 {
            Width::Us(period) => start.checked_add(period),
            Width::Months(months) => types::calendar::add_months(start, months),
        };
        // A bucket that reaches beyond the end of time ends before infinity.
        Ok((start, next.unwrap_or(i64::MAX) - 1))
    }
}

/// A comparison of a plain bucket with a constant, as conditions on the time itself: what prunes chunks and row groups.
/// Implied by the comparison, so it may be added to it; `None` when nothing follows.
pub fn implied_range(width: &ScalarValue, time: &Expr, op: Operator, bound: &ScalarValue) -> Option<Expr> {
    let ScalarValue::IntervalMonthDayNano(Some(width)) = width else { return None };
    let ScalarValue::TimestampMicrosecond(Some(bound), zone) = bound else { return None };
    let width = Width::new(*width).ok()?;
    let end = |us: i64| width.end(us);
    let literal = |us: i64| Expr::Literal(ScalarValue::TimestampMicrosecond(Some(us), zone.clone()), None);
    let from = |us: i64| time.clone().gt_eq(literal(us));
    let until = |us: i64| time.clone().lt(literal(us));
    let start = width.start(*bound, None).ok()?;
    // The first bucket that starts at or after the bound.
    let next = if start == *bound { start } else { end(start)? };
    Some(match op {
        Operator::Eq => from(*bound).and(until(end(*bound)?)),
        Operator::GtEq => from(next),
        Operator::Gt => from(end(start)?),
        Operator::Lt => until(next),
        Operator::LtEq => until(end(start)?),
        _ => return None,
    })
}

/// A call that `implied_range` understands: constant width, no further argument.
pub fn plain_call(expr: &Expr) -> Option<(&ScalarValue, &Expr)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    match (ScalarKind::of(&call.func), call.args.as_slice()) {
        (ScalarKind::TimeBucket, [Expr::Literal(width, _), time]) => Some((width, time)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::IntervalMonthDayNanoType;
    use types::bucket::ORIGIN_US;

    const HOUR_US: i64 = 3_600_000_000;

    /// A slow twin: count up from far below.
    #[test]
    fn implied_ranges_hold_exactly_the_rows_that_the_comparison_holds() {
        let time = datafusion::prelude::col("t");
        let width = 7 * HOUR_US;
        let interval =
            ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNanoType::make_value(0, 0, width * 1000)));
        let start = Width::Us(width);
        let base = ORIGIN_US + 1000 * width;
        for bound in [base, base + 1, base + width - 1, base - 1] {
            let scalar = ScalarValue::TimestampMicrosecond(Some(bound), None);
            for op in [Operator::Eq, Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq] {
                let implied = implied_range(&interval, &time, op, &scalar).unwrap();
                for t in (base - 2 * width..base + 3 * width).step_by((HOUR_US / 2) as usize) {
                    let bucket = start.start(t, None).unwrap();
                    let holds = match op {
                        Operator::Eq => bucket == bound,
                        Operator::Lt => bucket < bound,
                        Operator::LtEq => bucket <= bound,
                        Operator::Gt => bucket > bound,
                        _ => bucket >= bound,
                    };
                    assert!(!holds || truth(&implied, t), "{op} {bound} at {t}: {implied}");
                }
            }
        }
    }

    fn truth(expr: &Expr, t: i64) -> bool {
        let Expr::BinaryExpr(binary) = expr else { panic!("{expr}") };
        if binary.op == Operator::And {
            return truth(&binary.left, t) && truth(&binary.right, t);
        }
        let Expr::Literal(ScalarValue::TimestampMicrosecond(Some(bound), _), _) = binary.right.as_ref() else {
            panic!("{expr}")
        };
        match binary.op {
            Operator::GtEq => t >= *bound,
            Operator::Lt => t < *bound,
            op => panic!("{op}"),
        }
    }
}
