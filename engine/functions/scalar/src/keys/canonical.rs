//! One form for all values that PostgreSQL holds equal and Arrow tells apart: `-0` and `0`, or `1 day` and `24:00:00`, also as
//! elements of arrays. Arrow sorts the canonical forms as PostgreSQL sorts the values. The type stays what it is.

use crate::scalar::kind::ScalarKind;
use crate::scalar::{Function, like_first};
use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::datatypes::{DataType, Field, FieldRef, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::common::Result;
use datafusion::common::float_semantics::normalize_floats;
use datafusion::logical_expr::ReturnFieldArgs;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use std::sync::Arc;
use types::calendar::US_PER_DAY;

pub const CANONICAL: &str = "canonical_form";

pub(super) fn function() -> Function {
    Function::new(CANONICAL, like_first, |call| Ok(canonical(&call.array(0)?))).field(field)
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let value = args.arg_fields.first();
    Ok(value.map(|value| Arc::new(Field::new(CANONICAL, value.data_type().clone(), value.is_nullable()))))
}

/// The value of which `key` is the canonical form; `key` itself if it is none.
pub fn original(key: &Arc<dyn PhysicalExpr>) -> &Arc<dyn PhysicalExpr> {
    let call =
        key.downcast_ref::<ScalarFunctionExpr>().filter(|call| ScalarKind::of(call.fun()) == ScalarKind::CanonicalForm);
    call.and_then(|call| call.args().first()).unwrap_or(key)
}

/// Whether it is `interval`, or an array of intervals.
pub fn has_intervals(ty: &DataType) -> bool {
    match ty {
        DataType::List(item) => has_intervals(item.data_type()),
        ty => matches!(ty, DataType::Interval(IntervalUnit::MonthDayNano)),
    }
}

/// Costs nothing for other types.
pub fn canonical(values: &ArrayRef) -> ArrayRef {
    match values.data_type() {
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            Arc::new(values.as_primitive::<IntervalMonthDayNanoType>().unary::<_, IntervalMonthDayNanoType>(interval))
        }
        DataType::List(item) if has_intervals(item.data_type()) => {
            let lists = values.as_list::<i32>();
            let (offsets, elements) = (lists.offsets().clone(), canonical(lists.values()));
            Arc::new(ListArray::new(Arc::clone(item), offsets, elements, lists.nulls().cloned()))
        }
        _ => normalize_floats(values),
    }
}

/// As many months of 30 days as fit, then as many days of 24 hours.
fn interval(value: IntervalMonthDayNano) -> IntervalMonthDayNano {
    let day = i128::from(US_PER_DAY) * 1000;
    let mut rest = (i128::from(value.months) * 30 + i128::from(value.days)) * day + i128::from(value.nanoseconds);
    let [months, days] = [30 * day, day].map(|unit| {
        let count = rest.div_euclid(unit).clamp(i128::from(i32::MIN), i128::from(i32::MAX));
        rest -= count * unit;
        count as i32
    });
    // A rest of more than a day is left only by the largest months and days, and is then no more than the time that was given.
    IntervalMonthDayNano::new(months, days, rest as i64)
}
