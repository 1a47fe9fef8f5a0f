//! Where gap filling starts and finishes. That is known when the plan is made, or once its parameters and subqueries have values.

use super::{RANGE_HINT, invalid};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use functions::casts::cast::convert_scalar;
use functions::raise;
use functions::scalar::{session_now, session_zone};
use functions::types::{Class, class};
use proto::Error;
use std::sync::Arc;
use types::is_finite;

/// The tightest bound at each end counts.
#[derive(Debug, Clone)]
pub(super) struct Extent {
    pub start: Vec<Edge>,
    pub finish: Vec<Edge>,
    /// The type of the time column.
    pub ty: DataType,
}

/// A planned `Bound`.
#[derive(Debug, Clone)]
pub(super) struct Edge {
    pub value: Arc<dyn PhysicalExpr>,
    pub next: bool,
}

impl Extent {
    pub fn start_and_finish(&self, options: &ConfigOptions) -> Result<(i64, i64)> {
        let times = |edges: &[Edge], what| {
            edges.iter().map(|edge| time_of(edge, &self.ty, what, options)).collect::<Result<Vec<_>>>()
        };
        let start = times(&self.start, "start")?.into_iter().max();
        let finish = times(&self.finish, "finish")?.into_iter().min();
        let (Some(start), Some(finish)) = (start, finish) else {
            return Err(raise(Error::internal("a gap-filling query without a range")));
        };
        Ok((start, finish))
    }
}

/// In the units of the time column, as `>=` or `<` would have it.
fn time_of(bound: &Edge, ty: &DataType, what: &str, options: &ConfigOptions) -> Result<i64> {
    let value = evaluated(&bound.value)?;
    if value.is_null() {
        return Err(raise(invalid(format!("{what} cannot be NULL")).hint(RANGE_HINT)));
    }
    let value = match value.data_type() == *ty {
        true => value,
        false => convert_scalar(&value, ty, session_zone(options)?, session_now(options))?,
    };
    let time = match value {
        ScalarValue::Int16(Some(value)) => value.into(),
        ScalarValue::Int32(Some(value)) => value.into(),
        ScalarValue::Int64(Some(value)) => value,
        ScalarValue::Date32(Some(i32::MIN | i32::MAX)) => i64::MAX,
        ScalarValue::Date32(Some(days)) => days.into(),
        ScalarValue::TimestampMicrosecond(Some(us), _) => us,
        other => return Err(raise(Error::internal(format!("a time of type {}", other.data_type())))),
    };
    if class(ty) != Class::Integer && !is_finite(time) {
        return Err(raise(invalid(format!("{what} cannot be infinite"))));
    }
    Ok(if bound.next { time.saturating_add(1) } else { time })
}

pub(super) fn evaluated(expr: &Arc<dyn PhysicalExpr>) -> Result<ScalarValue> {
    let row = proto::batch_of(Arc::new(Schema::empty()), Vec::new(), 1)?;
    ScalarValue::try_from_array(&expr.evaluate(&row)?.to_array(1)?, 0)
}
