//! A search against the conditions that it stands for.

use super::{Key, Search, Space, add_keys};
use crate::plane::Planar;
use crate::relate::Relation;
use crate::sphere::Spherical;
use crate::{Bounds, Kind, Part, Position, Shape, srid, wkb, wkt};
use dice::Dice;

/// The origin, the 180th meridian, the poles, beyond them, meters of a projection, and the rim of the grid.
const PLACES: [[f64; 2]; 10] = [
    [0.0, 0.0],
    [10.75, 59.91],
    [180.0, 0.0],
    [-180.0, -66.0],
    [30.0, 90.0],
    [-120.0, -89.99],
    [90.0, 45.0],
    [370.0, 100.0],
    [598_000.0, 6_643_000.0],
    [-134_217_728.0, 999_999_990.0],
];

fn is_found(row: &Shape, keyed: Space, search: &(Vec<std::ops::RangeInclusive<Key>>, Vec<Key>)) -> bool {
    let mut keys = Vec::new();
    add_keys(&wkb::encode(row), keyed, &mut keys).is_none()
        || keys.iter().any(|key| search.0.iter().any(|range| range.contains(key)) || search.1.contains(key))
}

fn shape_near(dice: &Dice, [x, y]: [f64; 2], step: f64) -> Shape {
    let point = || -> Position {
        let offset = || step * f64::from(dice.between(-4..5_i32)) * dice.pick(&[1.0, 1.0, 1.0 + 1e-9, 0.37]);
        [x + offset(), y + offset(), 0.0]
    };
    let ring = || {
        let first = point();
        vec![first, point(), point(), point(), first]
    };
    let part = match dice.below(12) {
        0 => Part::Point(None),
        1 => Part::Line(vec![point(), point(), point()]),
        2 | 3 => Part::Polygon(vec![ring()]),
        4 => Part::Polygon(vec![ring(), ring()]),
        5 => Part::Collection(Kind::MultiPoint, vec![Part::Point(Some(point())), Part::Point(Some(point()))]),
        _ => Part::Point(Some(point())),
    };
    Shape { srid: 0, has_z: false, part }
}

fn boxes_overlap(a: Option<Bounds>, b: Option<Bounds>, dimensions: usize) -> bool {
    a.zip(b).is_some_and(|(a, b)| a.in_single_precision().overlaps(&b.in_single_precision(), dimensions))
}

fn holds(row: &Shape, wanted: &Shape, space: Space, distance: f64) -> bool {
    if space == Space::Plane {
        let (a, b) = (Planar::new(row.clone()), Planar::new(wanted.clone()));
        return boxes_overlap(a.bounds, b.bounds, 2)
            || matches!(Relation::Intersects.holds(&a, &b), Ok(true))
            || matches!(a.is_within(&b, distance), Ok(true))
            || matches!(a.distance(&b), Ok(Some(found)) if found <= distance);
    }
    let [Ok(a), Ok(b)] = [row, wanted].map(|shape| srid::geographic(shape.clone()).and_then(Spherical::new)) else {
        return false;
    };
    let answers = [a.covers(&b), b.covers(&a), a.is_within(&b, distance, true), a.is_within(&b, distance, false)];
    boxes_overlap(a.bounds(), b.bounds(), 3) || answers.iter().any(|answer| matches!(answer, Ok(true)))
}

#[test]
fn a_search_finds_every_shape_for_which_a_condition_holds() {
    use Space::{Earth, Plane};
    let (dice, mut counts) = (Dice::from_environment(), [0; 2]);
    for _ in 0..600 * dice::rounds() {
        let (place, step) = (dice.pick(&PLACES), dice.pick(&[1e-7, 1e-5, 0.004, 1.0, 22.5]));
        let (keyed, measured) = dice.pick(&[(Plane, Plane), (Plane, Earth), (Earth, Earth)]);
        let distance = dice.pick(&[0.0, 0.0, 1.0, 3.0]) * step * if measured == Earth { 111_000.0 } else { 1.0 };
        let wanted = Vec::from_iter((0..dice.between(1..3_usize)).map(|_| shape_near(&dice, place, step)));
        let (mut search, cells_max) = (Search::new(keyed, measured).unwrap(), dice.pick(&[4, 32]));
        if wanted.iter().any(|shape| search.add(&wkb::encode(shape), distance, cells_max).is_none()) {
            continue;
        }
        let search = search.finish();
        assert!(search.0.is_sorted_by(|last, next| last.end() < next.start()));
        for row in (0..12).map(|_| shape_near(&dice, place, step)) {
            let is_match = wanted.iter().any(|shape| holds(&row, shape, measured, distance));
            assert!(!is_match || is_found(&row, keyed, &search), "{measured:?} {distance}: {row:?} {wanted:?}");
            counts[usize::from(is_match)] += 1;
        }
    }
    assert!(counts.iter().all(|count| *count > 800), "{counts:?}");
}

#[test]
fn a_search_finds_little_else_even_across_the_meridians_and_at_a_pole() {
    use Space::{Earth, Plane};
    let point = |x: f64, y: f64| Shape { srid: 0, has_z: false, part: Part::Point(Some([x, y, 0.0])) };
    let fence = wkt::parse("POLYGON((10.8 59.9,10.81 59.9,10.81 59.91,10.8 59.9))").unwrap();
    for (keyed, measured, center, distance, near, far) in [
        (Plane, Plane, point(0.0, 51.5), 0.005, point(-0.004, 51.5), point(0.0, 51.52)),
        (Plane, Plane, point(598e3, 6643e3), 500.0, point(598.4e3, 6643e3), point(600e3, 6643e3)),
        (Plane, Earth, point(10.75, 59.91), 500.0, point(10.758, 59.91), point(10.75, 59.93)),
        (Earth, Earth, point(10.75, 59.91), 500.0, point(10.758, 59.91), fence),
        (Earth, Earth, point(179.999, 0.0), 500.0, point(-179.999, 0.0), point(-179.98, 0.0)),
        (Earth, Earth, point(0.0, 90.0), 500.0, point(135.0, 89.999), point(135.0, 60.0)),
    ] {
        let mut search = Search::new(keyed, measured).unwrap();
        search.add(&wkb::encode(&center), distance, 32).unwrap();
        let search = search.finish();
        assert!(is_found(&near, keyed, &search) && !is_found(&far, keyed, &search), "{center:?}");
    }
}

#[test]
fn a_shape_without_a_reliable_place_is_left_to_the_filter() {
    let shape = |part| wkb::encode(&Shape { srid: 0, has_z: false, part });
    let open_ring = Part::Polygon(vec![vec![[0.0; 3], [1.0, 0.0, 0.0], [1.0, 1.0, 0.0], [0.0, 1.0, 0.0]]]);
    for stored in [shape(Part::Point(Some([f64::NAN, 1.0, 0.0]))), shape(open_ring), vec![7]] {
        for space in [Space::Plane, Space::Earth] {
            assert_eq!(add_keys(&stored, space, &mut Vec::new()), None);
            assert_eq!(Search::new(space, space).unwrap().add(&stored, 0.0, 4), None);
        }
    }
    let mut search = Search::new(Space::Plane, Space::Plane).unwrap();
    assert_eq!(search.add(&shape(Part::Point(None)), 0.0, 4), None);
    assert_eq!(search.add(&shape(Part::Point(Some([0.0; 3]))), -1.0, 4), None);
    assert!(Search::new(Space::Earth, Space::Plane).is_none());
}
