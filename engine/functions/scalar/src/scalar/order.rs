//! When a function of time keeps the order of its argument, so that DataFusion may leave out a sort.
//!
//! Only elapsed time keeps it. Adding a month takes 30 January 23:00 and 31 January 01:00 to the same day, and a zone may set its clock back,
//! even across midnight. The session's zone is not known here.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};

/// What a function does to its time.
#[derive(Debug, Clone, Copy)]
pub enum Order {
    /// `(time, interval)`.
    Shift,
    /// `(unit, time, …)`, on the local clock.
    Truncation,
    /// `(width, time, …)`, in UTC unless a further argument is a zone or an offset.
    Bucket,
}

impl Order {
    pub(super) fn of_result(self, args: &[ExprProperties]) -> SortProperties {
        let is_constant = |arg: &ExprProperties| arg.sort_properties == SortProperties::Singleton;
        let (time, rest) = match (self, args) {
            (Order::Shift, [time, rest @ ..]) => (time, rest),
            (Order::Truncation, [unit, time, rest @ ..]) if is_constant(unit) && has_no_zone(time) => (time, rest),
            (Order::Bucket, [width, time, rest @ ..]) if is_constant(width) => (time, rest),
            _ => return SortProperties::Unordered,
        };
        let keeps_order = |arg: &ExprProperties| match arg.range.lower() {
            value @ ScalarValue::IntervalMonthDayNano(Some(by)) => {
                value == arg.range.upper() && by.months == 0 && (by.days == 0 || has_no_zone(time))
            }
            ScalarValue::TimestampMicrosecond(..) | ScalarValue::Date32(_) => true,
            other => other.data_type().is_integer(),
        };
        match rest.iter().all(|arg| is_constant(arg) && keeps_order(arg)) {
            true => time.sort_properties,
            false => SortProperties::Unordered,
        }
    }
}

fn has_no_zone(time: &ExprProperties) -> bool {
    matches!(time.range.data_type(), DataType::Timestamp(_, None) | DataType::Date32)
}
