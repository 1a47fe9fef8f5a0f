//! From the logical node to the operator: constants are evaluated and checked. A range that is not known yet waits for the run.

use super::exec::GapFillExec;
use super::extent::{Edge, Extent, evaluated};
use super::filling::Filling;
use super::grid::Grid;
use super::invalid;
use super::node::{Bound, GapFill};
use crate::plans::Plan;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, UserDefinedLogicalNode};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use functions::raise;
use functions::types::{Class, class};
use proto::Error;
use std::sync::Arc;
use types::bucket::Width;

/// Makes the physical form of an expression without columns.
type Compile<'a> = &'a dyn Fn(&Expr) -> Result<Arc<dyn PhysicalExpr>>;

/// The operator of `node`, if it fills gaps.
pub fn physical(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Plan],
    compile: Compile<'_>,
    config: &ConfigOptions,
) -> Option<Result<Plan>> {
    node.as_any().downcast_ref().map(|fill| operator(fill, &inputs[0], compile, config))
}

fn operator(fill: &GapFill, input: &Plan, compile: Compile<'_>, config: &ConfigOptions) -> Result<Plan> {
    let ty = fill.input.schema().field(fill.time).data_type().clone();
    let zone = match &fill.zone {
        Some(zone) => match evaluated(&compile(zone)?)? {
            ScalarValue::Utf8(Some(name)) => Some(name),
            _ => return Err(raise(invalid("timezone cannot be NULL"))),
        },
        None => None,
    };
    let grid = grid(&evaluated(&compile(&fill.width)?)?, &ty, zone).map_err(raise)?;
    let edges = |bounds: &[Bound]| {
        let edges = bounds.iter().map(|bound| Ok(Edge { value: compile(&bound.value)?, next: bound.next }));
        edges.collect::<Result<Vec<_>>>()
    };
    let extent = Extent { start: edges(&fill.start)?, finish: edges(&fill.finish)?, ty };
    let waits = extent.start.iter().chain(&extent.finish).any(|edge| !edge.value.is::<Literal>());
    let (start, finish) = if waits { (0, 0) } else { extent.start_and_finish(config)? };
    let (groups, labels, fills) = (fill.groups.clone(), fill.labels.clone(), fill.fills.clone());
    let filling = Filling { time: fill.time, groups, labels, grid, start, finish, fills };
    Ok(Arc::new(GapFillExec::new(Arc::clone(input), filling)?.within(waits.then(|| Arc::new(extent)))))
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
