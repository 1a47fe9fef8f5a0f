//! Relations and distances of two shapes.

use super::shapes::two_points;
use crate::extensions::rows::by_row;
use crate::scalar::Function;
use geometry::plane::{self, Planar};
use geometry::relate::{self, Relation};
use geometry::sphere::{self, Spherical};
use geometry::{Bounds, Shape};

pub(super) fn functions() -> Vec<Function> {
    [in_plane(), on_earth()].concat()
}

fn in_plane() -> Vec<Function> {
    vec![
        by_row!("boxes_overlap", |a: Planar, b: Planar| -> bool { boxes(a.bounds, b.bounds, |a, b| a.overlaps(b, 2)) }),
        by_row!("box_contains_box", |a: Planar, b: Planar| -> bool { boxes(a.bounds, b.bounds, Bounds::contains) }),
        by_row!("boxes_are_same", |a: Planar, b: Planar| -> bool {
            a.bounds == b.bounds || boxes(a.bounds, b.bounds, |a, b| a.contains(b) && b.contains(a))
        }),
        by_row!("st_intersects", |a: Planar, b: Planar| -> bool { Relation::Intersects.holds(a, b)? }),
        by_row!("st_disjoint", |a: Planar, b: Planar| -> bool { !Relation::Intersects.holds(a, b)? }),
        by_row!("st_contains", |a: Planar, b: Planar| -> bool { Relation::Contains.holds(a, b)? }),
        by_row!("st_within", |a: Planar, b: Planar| -> bool { Relation::Contains.holds(b, a)? }),
        by_row!("st_covers", |a: Planar, b: Planar| -> bool { Relation::Covers.holds(a, b)? }),
        by_row!("st_coveredby", |a: Planar, b: Planar| -> bool { Relation::Covers.holds(b, a)? }),
        by_row!("st_equals", |a: Planar, b: Planar| -> bool { Relation::Equals.holds(a, b)? }),
        by_row!("st_touches", |a: Planar, b: Planar| -> bool { Relation::Touches.holds(a, b)? }),
        by_row!("st_crosses", |a: Planar, b: Planar| -> bool { Relation::Crosses.holds(a, b)? }),
        by_row!("st_overlaps", |a: Planar, b: Planar| -> bool { Relation::Overlaps.holds(a, b)? }),
        by_row!("st_relate", |a: Shape, b: Shape| -> String { relate::matrix(a, b)? }),
        by_row!("st_relate_matches", |a: Shape, b: Shape, pattern: String| -> bool { relate::matches(a, b, pattern)? }),
        by_row!("st_distance", |a: Planar, b: Planar| -> Option<f64> { a.distance(b)? }),
        by_row!("st_dwithin", |a: Planar, b: Planar, distance: f64| -> bool { a.is_within(b, *distance)? }),
        by_row!("st_azimuth", |a: Shape, b: Shape| -> Option<f64> {
            two_points("ST_Azimuth", a, b).map(|[a, b]| plane::azimuth(a, b))?
        }),
    ]
}

fn on_earth() -> Vec<Function> {
    vec![
        by_row!("geography_overlaps", |a: Spherical, b: Spherical| -> bool {
            boxes(a.bounds(), b.bounds(), |a, b| a.overlaps(b, 3))
        }),
        by_row!("geography_intersects", |a: Spherical, b: Spherical| -> bool { a.is_within(b, 0.0, false)? }),
        by_row!("geography_covers", |a: Spherical, b: Spherical| -> bool { a.covers(b)? }),
        by_row!("geography_coveredby", |a: Spherical, b: Spherical| -> bool { b.covers(a)? }),
        by_row!("geography_distance", |a: Spherical, b: Spherical, on_spheroid: bool| -> Option<f64> {
            a.distance(b, *on_spheroid)?.map(rounded)
        }),
        by_row!("geography_nearness", |a: Spherical, b: Spherical| -> Option<f64> { a.distance(b, false)? }),
        by_row!("st_distancesphere", |a: Spherical, b: Spherical| -> Option<f64> {
            a.distance(b, false)?.map(rounded)
        }),
        by_row!("geography_dwithin", |a: Spherical, b: Spherical, distance_m: f64, on_spheroid: bool| -> bool {
            a.is_within(b, *distance_m, *on_spheroid)?
        }),
        by_row!("geography_azimuth", |a: Shape, b: Shape| -> Option<f64> {
            two_points("ST_Azimuth", a, b).map(|[a, b]| sphere::azimuth(a, b))?
        }),
    ]
}

fn boxes(a: Option<Bounds>, b: Option<Bounds>, test: impl Fn(&Bounds, &Bounds) -> bool) -> bool {
    a.zip(b).is_some_and(|(a, b)| test(&a.in_single_precision(), &b.in_single_precision()))
}

/// PostGIS shows eight decimal places of a meter.
fn rounded(distance_m: f64) -> f64 {
    (distance_m * 1e8).round() / 1e8
}
