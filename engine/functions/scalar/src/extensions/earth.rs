//! `earthdistance`. The earth is a sphere. An `earth` is a point in meters from its center, and a `point` is a longitude and a latitude.

use crate::extensions::cube::{distance, enlarged};
use crate::extensions::rows::by_row;
use crate::scalar::Function;
use crate::types::FLOAT8;
use arrow::array::Float64Array;
use std::f64::consts::{PI, TAU};
use std::sync::Arc;
use types::pg_type::cube::{Cube, EARTH_RADIUS_M};
use types::pg_type::point::Point;

const DIAMETER_M: f64 = 2.0 * EARTH_RADIUS_M;
const DIAMETER_MILES: f64 = 2.0 * 3_958.747_716;
const DEGREE: f64 = PI / 180.0;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        Function::fixed("earth", [], FLOAT8, |call| Ok(Arc::new(Float64Array::from_value(EARTH_RADIUS_M, call.rows)))),
        by_row!("sec_to_gc", |chord_m: f64| -> f64 { arc_of(*chord_m) }),
        by_row!("gc_to_sec", |arc_m: f64| -> f64 { chord_of(*arc_m) }),
        by_row!("ll_to_earth", |latitude: f64, longitude: f64| -> Cube {
            let (north, east) = (latitude * DEGREE, longitude * DEGREE);
            let from_axis = EARTH_RADIUS_M * north.cos();
            Cube::point(&[from_axis * east.cos(), from_axis * east.sin(), EARTH_RADIUS_M * north.sin()]).on_earth()?
        }),
        by_row!("latitude", |place: Cube| -> f64 {
            (place.bounds(2)[0] / EARTH_RADIUS_M).clamp(-1.0, 1.0).asin() / DEGREE
        }),
        by_row!("longitude", |place: Cube| -> f64 { place.bounds(1)[0].atan2(place.bounds(0)[0]) / DEGREE }),
        by_row!("earth_distance", |a: Cube, b: Cube| -> f64 { arc_of(distance(a, b)) }),
        by_row!("earth_box", |center: Cube, arc_m: f64| -> Cube { enlarged(center, chord_of(*arc_m), 3) }),
        by_row!("geo_distance", |a: Point, b: Point| -> f64 { miles_between(*a, *b) }),
    ]
}

/// NaN counts as the greatest length, as it does in SQL.
fn arc_of(chord_m: f64) -> f64 {
    if chord_m < 0.0 { 0.0 } else { DIAMETER_M * (chord_m / DIAMETER_M).min(1.0).asin() }
}

fn chord_of(arc_m: f64) -> f64 {
    if arc_m < 0.0 { 0.0 } else { DIAMETER_M * (arc_m / DIAMETER_M).min(PI / 2.0).sin() }
}

/// The haversine formula.
fn miles_between(a: Point, b: Point) -> f64 {
    let [a_east, a_north, b_east, b_north] = [a.x, a.y, b.x, b.y].map(|degrees| degrees / 360.0 * TAU);
    let apart = (a_east - b_east).abs();
    let [across, along] = [apart.min(TAU - apart), (a_north - b_north).abs()].map(|angle| (angle / 2.0).sin());
    let sine = (along * along + a_north.cos() * b_north.cos() * across * across).sqrt();
    DIAMETER_MILES * sine.clamp(0.0, 1.0).asin()
}
