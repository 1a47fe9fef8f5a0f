//! Joins of shapes. A relation or a distance implies that the boxes of both sides overlap. From south to north, that gives the index
//! two inequalities to search by. It compares the other axes before any pair of shapes is copied.

use super::operand::of_one_side;
use crate::joins::definition::{Expr, LEFT};
use arrow::array::{ArrayRef, AsArray, Float32Array};
use arrow::datatypes::Float32Type;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, lit};
use datafusion::physical_plan::joins::utils::JoinFilter;
use functions::extensions::postgis::bounds::Ends;
use functions::{ScalarKind, ScalarProperty};
use semantics::registry::FUNCTIONS;
use std::sync::Arc;

/// The boxes of a left and of a right row, which overlap if `part` of the condition is true.
pub(super) fn implied(part: &Expr, filter: &JoinFilter) -> Option<[Expr; 2]> {
    let (call, limit) = match lowering::lazy::original(part).downcast_ref::<BinaryExpr>() {
        Some(both) if matches!(both.op(), Operator::Lt | Operator::LtEq) => (both.left(), Some(both.right())),
        Some(both) if matches!(both.op(), Operator::Gt | Operator::GtEq) => (both.right(), Some(both.left())),
        _ => (part, None),
    };
    let (call, zero) = (call.downcast_ref::<ScalarFunctionExpr>()?, lit(0.0_f64));
    let kind = ScalarKind::of(call.fun());
    let margin = match limit {
        None if kind.has(ScalarProperty::BoxesOverlap) => &zero,
        None if kind.has(ScalarProperty::WithinDistance) => &call.args()[2],
        Some(limit) if kind.has(ScalarProperty::Distance) => limit,
        _ => return None,
    };
    let box_function = if kind.has(ScalarProperty::OnEarth) { ScalarKind::SphericalBox } else { ScalarKind::PlanarBox };
    let around = |at: usize, margin: &Expr| {
        let (args, config) =
            (vec![Arc::clone(&call.args()[at]), Arc::clone(margin)], Arc::new(call.config_options().clone()));
        let function = Arc::clone(FUNCTIONS.scalar(box_function.name())?);
        let ends = ScalarFunctionExpr::try_new(function, args, filter.schema(), config);
        of_one_side(&(Arc::new(ends.ok()?) as Expr), filter)
    };
    // The distance may be a column of either side.
    [0, 1].into_iter().find_map(|widened| {
        let ((side, own), (other_side, other)) = (around(widened, margin)?, around(1 - widened, &zero)?);
        (side != other_side).then_some(if side == LEFT { [own, other] } else { [other, own] })
    })
}

pub(super) fn all(boxes: &ArrayRef) -> &[Ends] {
    boxes.as_fixed_size_list().values().as_primitive::<Float32Type>().values().as_chunks().0
}

pub(super) fn edges(boxes: &ArrayRef, is_southern: bool) -> ArrayRef {
    Arc::new(Float32Array::from_iter_values(all(boxes).iter().map(|ends| if is_southern { ends[2] } else { ends[5] })))
}

#[inline]
pub(super) fn overlap(a: &Ends, b: &Ends) -> bool {
    (0..3).fold(true, |all, axis| all & (a[axis] <= b[axis + 3]) & (b[axis] <= a[axis + 3]))
}
