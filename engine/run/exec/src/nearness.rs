//! Recognizes the conditions that hold only for two shapes that are near each other. Range joins and spatial indexes serve the same ones.

use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::{ScalarKind, ScalarProperty};
use geometry::cells::Space;
use lowering::lazy::original;
use std::sync::Arc;

/// If the condition is true, the boxes of the call's first two arguments are at most `distance` apart.
pub(crate) struct Nearness<'a> {
    pub call: &'a ScalarFunctionExpr,
    pub distance: Arc<dyn PhysicalExpr>,
    pub space: Space,
}

impl<'a> Nearness<'a> {
    pub fn of(condition: &'a Arc<dyn PhysicalExpr>) -> Option<Nearness<'a>> {
        let (call, limit) = match original(condition).downcast_ref::<BinaryExpr>() {
            Some(both) if matches!(both.op(), Operator::Lt | Operator::LtEq) => (both.left(), Some(both.right())),
            Some(both) if matches!(both.op(), Operator::Gt | Operator::GtEq) => (both.right(), Some(both.left())),
            _ => (condition, None),
        };
        let call = call.downcast_ref::<ScalarFunctionExpr>()?;
        let kind = ScalarKind::of(call.fun());
        let distance = match limit {
            None if kind.has(ScalarProperty::BoxesOverlap) => lit(0.0_f64),
            None if kind.has(ScalarProperty::WithinDistance) => Arc::clone(&call.args()[2]),
            Some(limit) if kind.has(ScalarProperty::Distance) => Arc::clone(limit),
            _ => return None,
        };
        let space = if kind.has(ScalarProperty::OnEarth) { Space::Earth } else { Space::Plane };
        Some(Nearness { call, distance, space })
    }
}
