//! Which buckets gap filling makes, and where it starts and finishes. That is known when the plan is made, or once its parameters and subqueries have values.

use super::grid::Grid;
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
use types::bucket::Width;
use types::is_finite;

/// The tightest bound at each end counts.
#[derive(Debug, Clone)]
pub(super) struct Extent {
    pub width: Arc<dyn PhysicalExpr>,
    pub zone: Option<Arc<dyn PhysicalExpr>>,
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
    pub fn values(&self) -> impl Iterator<Item = &Arc<dyn PhysicalExpr>> {
        let edges = self.start.iter().chain(&self.finish).map(|edge| &edge.value);
        std::iter::once(&self.width).chain(&self.zone).chain(edges)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Arc<dyn PhysicalExpr>> {
        let edges = self.start.iter_mut().chain(&mut self.finish).map(|edge| &mut edge.value);
        std::iter::once(&mut self.width).chain(&mut self.zone).chain(edges)
    }

    /// The grid, the start and the finish.
    pub fn buckets(&self, options: &ConfigOptions) -> Result<(Grid, i64, i64)> {
        let zone = match self.zone.as_ref().map(evaluated).transpose()? {
            Some(ScalarValue::Utf8(Some(name))) => Some(name),
            Some(_) => return Err(raise(invalid("timezone cannot be NULL"))),
            None => None,
        };
        let grid = grid(&evaluated(&self.width)?, &self.ty, zone).map_err(raise)?;
        let times = |edges: &[Edge], what| {
            edges.iter().map(|edge| time_of(edge, &self.ty, what, options)).collect::<Result<Vec<_>>>()
        };
        let start = times(&self.start, "start")?.into_iter().max();
        let finish = times(&self.finish, "finish")?.into_iter().min();
        let (Some(start), Some(finish)) = (start, finish) else {
            return Err(raise(Error::internal("a gap-filling query without a range")));
        };
        Ok((grid, start, finish))
    }
}

fn grid(width: &ScalarValue, time: &DataType, zone: Option<String>) -> Result<Grid, Error> {
    if width.is_null() {
        return Err(invalid("bucket_width cannot be NULL"));
    }
    let period = match width {
        ScalarValue::Int16(Some(period)) => i64::from(*period),
        ScalarValue::Int32(Some(period)) => i64::from(*period),
        ScalarValue::Int64(Some(period)) => *period,
        ScalarValue::IntervalMonthDayNano(Some(interval)) => {
            if interval.months <= 0 && interval.days <= 0 && interval.nanoseconds <= 0 {
                return Err(invalid("bucket_width must be greater than 0"));
            }
            let width = Width::new(*interval)?;
            return Ok(match class(time) {
                Class::Date => Grid::Days { width },
                _ => Grid::Times { width, zone },
            });
        }
        other => return Err(Error::internal(format!("a bucket width of type {}", other.data_type()))),
    };
    Ok(Grid::Integers { period })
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

fn evaluated(expr: &Arc<dyn PhysicalExpr>) -> Result<ScalarValue> {
    let row = proto::batch_of(Arc::new(Schema::empty()), Vec::new(), 1)?;
    ScalarValue::try_from_array(&expr.evaluate(&row)?.to_array(1)?, 0)
}
