//! Spatial indexes. The terms of a shape are its cells (`geometry::cells`), and a search asks for those near some constant shapes, or
//! near the shapes that a join holds.

use super::matching::Inputs;
use super::recipe::Recipe;
use super::search::known_value;
use crate::conditions::Expr;
use crate::nearness::Nearness;
use arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, ListBuilder};
use arrow::datatypes::Float64Type;
use functions::{ScalarKind, physical_call};
use geometry::cells::{Key, Search, Space, add_keys};
use proto::{IndexCondition, PredicateKind, Scalar};
use std::sync::Arc;

/// A shape is covered by at most so many cells, and the shapes of a join by about the second number together.
const CELLS_MAX: usize = 32;
const ALL_CELLS: usize = 16 << 10;

/// A list of cells for each shape.
pub(super) fn cells(shapes: &ArrayRef, space: Space) -> Option<ArrayRef> {
    let (mut lists, mut keys) = (ListBuilder::new(BinaryBuilder::new()), Vec::new());
    for shape in shapes.as_binary_opt::<i32>()? {
        if shape.is_some_and(|shape| add_keys(shape, space, &mut keys).is_none()) {
            lists.values().append_null();
        }
        keys.drain(..).for_each(|key| lists.values().append_value(key));
        lists.append(true);
    }
    Some(Arc::new(lists.finish()))
}

/// What holds for the cells of `recipe`, which lie in `keyed`, in each row for which `term` is true.
pub(super) fn required(keyed: Space, term: &Expr, recipe: &Recipe, scanned: Inputs<'_>) -> Option<IndexCondition> {
    let Nearness { call, distance, space } = Nearness::of(term)?;
    let known = |expr: &Expr| known_value(scanned.bare(expr))?.to_array().ok();
    [0, 1].into_iter().find_map(|at| {
        let search = search_for(keyed, recipe, &call.args()[at], space, scanned)?;
        near(search, recipe, &known(&call.args()[1 - at])?, &known(&distance)?)
    })
}

/// `None` unless the cells of `recipe` tell where `value` lies in `measured`.
pub(super) fn search_for(
    keyed: Space,
    recipe: &Recipe,
    value: &Expr,
    measured: Space,
    scanned: Inputs<'_>,
) -> Option<Search> {
    let is_cast = matches!(
        physical_call(scanned.bare(value)),
        Some((ScalarKind::Geography, [shape])) if measured == Space::Earth && recipe.is_value(shape, scanned)
    );
    Search::new(keyed, measured).filter(|_| is_cast || recipe.is_value(value, scanned))
}

/// The cells within the distance of any of the shapes. Nothing is near NULL.
pub(super) fn near(
    mut search: Search,
    recipe: &Recipe,
    shapes: &ArrayRef,
    distances: &ArrayRef,
) -> Option<IndexCondition> {
    let cells_max = CELLS_MAX.min(ALL_CELLS / shapes.len().max(1));
    for (shape, distance) in shapes.as_binary_opt::<i32>()?.iter().zip(distances.as_primitive_opt::<Float64Type>()?) {
        if let Some((shape, distance)) = shape.zip(distance) {
            search.add(shape, distance, cells_max)?;
        }
    }
    let ((ranges, keys), scalar) = (search.finish(), |key: &Key| Scalar::Bytes(key.to_vec()));
    let ranges = ranges
        .iter()
        .map(|keys| PredicateKind::Range { min: Some(scalar(keys.start())), max: Some(scalar(keys.end())) });
    let kinds = ranges.chain((!keys.is_empty()).then(|| PredicateKind::one_of(keys.iter().map(scalar))));
    Some(IndexCondition::Any(kinds.map(|kind| IndexCondition::Is(recipe.part.clone(), kind)).collect()))
}
