//! From the logical node to the operator: constants are evaluated and checked, for every execution anew.

use super::exec::GapFillExec;
use super::extent::{Edge, Extent, evaluated};
use super::filling::Filling;
use super::grid::Grid;
use super::invalid;
use super::node::{Bound, GapFill};
use super::range::is_simple;
use crate::rules::order;
use arrow::datatypes::DataType;
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use functions::raise;
use functions::types::{Class, class};
use futures::future::{BoxFuture, ready};
use proto::Error;
use std::sync::Arc;
use types::bucket::Width;

pub struct GapFillPlanner;

impl ExtensionPlanner for GapFillPlanner {
    fn plan_extension<'a, 'b, 'c, 'd, 'e, 'f, 'g, 'h, 'future>(
        &'a self,
        planner: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _: &'d [&'e LogicalPlan],
        inputs: &'f [Arc<dyn ExecutionPlan>],
        session: &'g dyn Session,
        context: &'h PhysicalPlanningContext,
    ) -> BoxFuture<'future, Result<Option<Arc<dyn ExecutionPlan>>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
        'e: 'future,
        'f: 'future,
        'g: 'future,
        'h: 'future,
    {
        Box::pin(ready(Constants { planner, session, context }.operator(node, inputs)))
    }
}

struct Constants<'a> {
    planner: &'a dyn PhysicalPlanner,
    session: &'a dyn Session,
    context: &'a PhysicalPlanningContext,
}

impl Constants<'_> {
    fn operator(
        &self,
        node: &dyn UserDefinedLogicalNode,
        inputs: &[Arc<dyn ExecutionPlan>],
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(fill) = node.as_any().downcast_ref::<GapFill>() else { return Ok(order::physical(node, inputs)) };

        let ty = fill.input.schema().field(fill.time).data_type().clone();
        let zone = match &fill.zone {
            Some(zone) => match self.value(zone)? {
                ScalarValue::Utf8(Some(name)) => Some(name),
                _ => return Err(raise(invalid("timezone cannot be NULL"))),
            },
            None => None,
        };
        let grid = grid(&self.value(&fill.width)?, &ty, zone).map_err(raise)?;
        let edges = |bounds: &[Bound]| {
            let edges = bounds.iter().map(|bound| Ok(Edge { value: self.physical(&bound.value)?, next: bound.next }));
            edges.collect::<Result<Vec<_>>>()
        };
        let extent = Extent { start: edges(&fill.start)?, finish: edges(&fill.finish)?, ty };
        let waits = fill.start.iter().chain(&fill.finish).any(|bound| !is_simple(&bound.value));
        let (start, finish) =
            if waits { (0, 0) } else { extent.start_and_finish(&grid, self.session.config_options())? };
        let filling =
            Filling { time: fill.time, groups: fill.groups.clone(), grid, start, finish, fills: fill.fills.clone() };
        Ok(Some(Arc::new(GapFillExec::new(Arc::clone(&inputs[0]), filling)?.within(waits.then(|| Arc::new(extent))))))
    }

    fn value(&self, expr: &Expr) -> Result<ScalarValue> {
        evaluated(&self.physical(expr)?)
    }

    fn physical(&self, expr: &Expr) -> Result<Arc<dyn PhysicalExpr>> {
        self.planner.create_physical_expr(expr, &DFSchema::empty(), self.session, self.context)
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
