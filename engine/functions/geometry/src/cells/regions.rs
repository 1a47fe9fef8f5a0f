//! Boxes in the coordinates of the grid that hold a shape and all that is near it, with room for every rounding.

use super::{Space, UNIT, WORLD};
use crate::sphere::{RADIAN_M_MIN, Spherical};
use crate::{Bounds, Position, Shape, srid};
use std::f64::consts::{FRAC_PI_2, PI, TAU};

/// The operators round both boxes outwards to single precision. That moves two ends by less than this part of their size.
const ROUNDING: f64 = 3e-7;
/// Beyond it, the error of a computed distance could exceed the finest cell.
const COORDINATE_MAX: f64 = 1e9;

pub(super) fn is_usual([x, y, _]: &Position) -> bool {
    x.abs() <= COORDINATE_MAX && y.abs() <= COORDINATE_MAX
}

/// There are none for an empty shape. `None` for a broken one, which may match what lies outside of its box.
pub(super) fn around(shape: Shape, space: Space, distance: f64) -> Option<Vec<Bounds>> {
    if shape.part.is_empty() {
        return Some(Vec::new());
    }
    // A hole counts too, because a distance is measured to it even if it lies outside.
    let (mut all, mut are_usual) = (None::<Bounds>, true);
    shape.part.each_path(|path| {
        are_usual &= path.iter().all(is_usual);
        Bounds::around(path).add_to(&mut all);
    });
    let bounds = all.filter(|_| are_usual && shape.part.check_complete().is_ok())?;
    if space == Space::Earth {
        let vectors = Spherical::new(srid::geographic(shape).ok()?).ok()?.bounds()?;
        return Some(on_earth(vectors.expanded([ROUNDING; 3]), distance / RADIAN_M_MIN));
    }
    let margin = |axis: usize| {
        let size = bounds.low[axis].abs().max(bounds.high[axis].abs()) + distance;
        distance + size * ROUNDING + UNIT
    };
    Some(vec![bounds.expanded([margin(0), margin(1), 0.0])])
}

/// The longitudes and latitudes within `reach` radians of a box of vectors. The 180th meridian cuts them in two.
fn on_earth(Bounds { low, high }: Bounds, reach: f64) -> Vec<Bounds> {
    let [south, north] = [low[2], high[2]].map(|z| z.clamp(-1.0, 1.0).asin());
    let highest = south.abs().max(north.abs());
    let [south, north] = [south - reach, north + reach].map(|angle| angle.to_degrees().clamp(-90.0, 90.0));
    let between = |west: f64, east: f64| Bounds { low: [west, south, 0.0], high: [east, north, 0.0] };
    let surrounds_axis = (0..2).all(|axis| low[axis] <= 0.0 && 0.0 <= high[axis]);
    if surrounds_axis || highest + reach >= FRAC_PI_2 {
        return vec![between(WORLD.low[0], WORLD.high[0])];
    }
    // Seen from the earth's axis, each corner is less than half a turn from the middle of the box.
    let middle = (low[1] + high[1]).atan2(low[0] + high[0]);
    let corners = [(low[0], low[1]), (low[0], high[1]), (high[0], low[1]), (high[0], high[1])];
    let turns = corners.map(|(x, y)| (y.atan2(x) - middle + PI).rem_euclid(TAU) - PI);
    let sideways = (reach.sin() / highest.cos()).min(1.0).asin();
    let west = (middle + turns.into_iter().fold(0.0, f64::min) - sideways).to_degrees();
    let east = (middle + turns.into_iter().fold(0.0, f64::max) + sideways).to_degrees();
    let pieces =
        [-360.0, 0.0, 360.0].map(|by: f64| between((west + by).max(WORLD.low[0]), (east + by).min(WORLD.high[0])));
    pieces.into_iter().filter(|piece| piece.low[0] <= piece.high[0]).collect()
}
