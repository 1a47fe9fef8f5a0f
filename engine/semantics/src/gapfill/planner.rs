//! From the logical node to the operator: constants are evaluated and checked. Buckets that are not known yet wait for the run.

use super::exec::GapFillExec;
use super::extent::{Edge, Extent};
use super::filling::Filling;
use super::grid::Grid;
use super::node::{Bound, GapFill};
use crate::plans::Plan;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, UserDefinedLogicalNode};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use std::sync::Arc;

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
    let edges = |bounds: &[Bound]| {
        let edges = bounds.iter().map(|bound| Ok(Edge { value: compile(&bound.value)?, next: bound.next }));
        edges.collect::<Result<Vec<_>>>()
    };
    let extent = Extent {
        width: compile(&fill.width)?,
        zone: fill.zone.as_ref().map(compile).transpose()?,
        start: edges(&fill.start)?,
        finish: edges(&fill.finish)?,
        ty: fill.input.schema().field(fill.time).data_type().clone(),
    };
    let waits = extent.values().any(|value| !value.is::<Literal>());
    let (grid, start, finish) = if waits { (Grid::Integers { period: 1 }, 0, 0) } else { extent.buckets(config)? };
    let (groups, labels, fills) = (fill.groups.clone(), fill.labels.clone(), fill.fills.clone());
    let filling = Filling { time: fill.time, groups, labels, grid, start, finish, fills };
    Ok(Arc::new(GapFillExec::new(Arc::clone(input), filling)?.within(waits.then(|| Arc::new(extent)))))
}
