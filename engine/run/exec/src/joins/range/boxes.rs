//! Joins of shapes. A relation or a distance implies that the boxes of both sides overlap. From south to north, that gives the index
//! two inequalities to search by. It compares the other axes before any pair of shapes is copied.

use super::operand::of_one_side;
use crate::joins::definition::{Expr, JoinDef, LEFT, RIGHT};
use crate::nearness::Nearness;
use arrow::array::{ArrayRef, AsArray, Float32Array};
use arrow::datatypes::Float32Type;
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{ScalarFunctionExpr, split_conjunction};
use datafusion::physical_plan::joins::utils::JoinFilter;
use functions::ScalarKind;
use functions::extensions::postgis::bounds::Ends;
use geometry::cells::Space;
use lowering::in_turn::unguarded;
use semantics::registry::FUNCTIONS;
use std::sync::Arc;

/// In each pair that matches, the shape of the right row is near that of the left one.
pub struct NearShapes {
    /// Of a left and of a right row.
    pub shapes: [Expr; 2],
    /// Of a left row.
    pub distance: Expr,
    pub space: Space,
}

impl NearShapes {
    pub fn of(join: &JoinDef) -> Option<NearShapes> {
        let filter = join.filter.as_ref()?;
        let of_side = |expr: &Expr, side: usize| Some(of_one_side(expr, filter).filter(|(own, _)| *own == side)?.1);
        split_conjunction(filter.expression()).into_iter().find_map(|part| {
            let Nearness { call, distance, space } = Nearness::of(unguarded(part))?;
            let sides = |at: usize| Some([of_side(&call.args()[at], LEFT)?, of_side(&call.args()[1 - at], RIGHT)?]);
            let distance = if collect_columns(&distance).is_empty() { distance } else { of_side(&distance, LEFT)? };
            Some(NearShapes { shapes: sides(0).or_else(|| sides(1))?, distance, space })
        })
    }
}

/// The boxes of a left and of a right row, which overlap if `part` of the condition is true.
pub(super) fn implied(part: &Expr, filter: &JoinFilter) -> Option<[Expr; 2]> {
    let (Nearness { call, distance, space }, zero) = (Nearness::of(part)?, lit(0.0_f64));
    let box_function = if space == Space::Earth { ScalarKind::SphericalBox } else { ScalarKind::PlanarBox };
    let around = |at: usize, margin: &Expr| {
        let (args, config) =
            (vec![Arc::clone(&call.args()[at]), Arc::clone(margin)], Arc::new(call.config_options().clone()));
        let function = Arc::clone(FUNCTIONS.scalar(box_function.name())?);
        let ends = ScalarFunctionExpr::try_new(function, args, filter.schema(), config);
        of_one_side(&(Arc::new(ends.ok()?) as Expr), filter)
    };
    // The distance may be a column of either side.
    [0, 1].into_iter().find_map(|widened| {
        let ((side, own), (other_side, other)) = (around(widened, &distance)?, around(1 - widened, &zero)?);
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
