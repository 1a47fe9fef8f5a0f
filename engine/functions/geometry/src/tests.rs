//! Fuzzes the readers, and compares the quick ways to a relation or a distance with the library's general ones.

use crate::plane::{Planar, to_geo};
use crate::relate::{self, Relation};
use crate::sphere::Spherical;
use crate::{DEPTH_MAX, POINTS_MAX, Part, Shape, construct, geojson, order_key, plane, sphere, srid, wkb, wkt};
use dice::Dice;
use geo::{Distance, Euclidean};

const SAMPLES: [&str; 6] = [
    "SRID=4326;POINT(10.5 60)",
    "LINESTRING Z (0 0 1,3 4 2,1e-9 -2 3)",
    "POLYGON((0 0,9 0,9 9,0 9,0 0),(2 2,4 2,4 4,2 2))",
    "MULTIPOINT(1 2,EMPTY,(3 4))",
    "MULTIPOLYGON(((0 0,1 0,1 1,0 0)),EMPTY,((5 5,6 5,6 6,5 5)))",
    "GEOMETRYCOLLECTION(POINT EMPTY,MULTILINESTRING((0 0,1 1),(179 80,-179 80)))",
];

fn damaged(dice: &Dice, mut bytes: Vec<u8>) -> Vec<u8> {
    for _ in 0..dice.below(4) {
        let (at, other) = (dice.below(bytes.len()), dice.below(bytes.len()));
        match dice.below(5) {
            0 => bytes[at] = dice.pick(&[0, 1, 2, 7, 0x7f, 0xf0, 0xff, b'e', b'"']),
            1 => bytes[at] = bytes[other],
            2 => drop(bytes.splice(at..at, bytes[other.min(at)..at].to_vec())),
            3 => drop(bytes.drain(at.min(other)..at)),
            _ => bytes[at] = dice.roll() as u8,
        }
    }
    bytes
}

#[test]
fn damaged_input_is_refused_or_gives_a_shape_that_every_function_takes() {
    let (dice, mut counts) = (Dice::from_environment(), [0; 2]);
    for _ in 0..10_000 * dice::rounds() {
        let text = dice.pick(&SAMPLES);
        let (sample, other) = (wkt::parse(text).unwrap(), wkt::parse(dice.pick(&SAMPLES[1..])).unwrap());
        let parsed = |text: String| wkt::parse(&String::from_utf8_lossy(&damaged(&dice, text.into_bytes())));
        let form = wkb::Form { is_extended: dice.one_in(2), is_big_endian: dice.one_in(2) };
        let read = match dice.below(3) {
            0 => parsed(text.to_owned()),
            1 => parsed(geojson::text(&sample, 9, 3).unwrap()),
            _ => wkb::decode(&damaged(&dice, wkb::encode_as(&sample, form))),
        };
        counts[usize::from(read.is_ok())] += 1;
        let Ok(shape) = read else { continue };
        let stored = wkb::encode(&shape);
        assert_eq!(wkb::encode(&wkb::decode(&stored).unwrap()), stored);
        drop((
            wkt::text(&shape, dice.below(30), true),
            geojson::text(&shape, 3, 1),
            order_key(&stored, dice.one_in(2)),
        ));
        drop((
            construct::centroid(&shape),
            construct::convex_hull(&shape),
            crate::is_valid(&shape.part),
            plane::area(&shape),
        ));
        let (a, b) = (Planar::new(shape.clone()), Planar::new(other));
        drop((a.distance(&b), Relation::Intersects.holds(&a, &b), Relation::Touches.holds(&a, &b)));
        if let Ok(own) = srid::geographic(shape).and_then(Spherical::new) {
            let point = Spherical::new(wkt::parse("POINT(3 3)").unwrap()).unwrap();
            drop((own.distance(&point, true), own.covers(&point), own.bounds(), sphere::area(&own.shape)));
        }
    }
    assert!(counts.iter().all(|count| *count > 1000), "{counts:?}");
}

#[test]
fn each_reader_stops_at_the_limits() {
    let code = |text: String| wkt::parse(&text).err().map(|error| error.code.as_str().to_owned());
    for [start, point, end] in [
        ["GEOMETRYCOLLECTION(", "POINT(1 2)", ")"],
        ["010700000001000000", "010200000000000000", ""],
        [r#"{"type":"GeometryCollection","geometries":["#, r#"{"type":"Point","coordinates":[1,2]}"#, "]}"],
    ] {
        let nested = |depth: usize| code([&start.repeat(depth), point, &end.repeat(depth)].concat());
        assert_eq!([DEPTH_MAX, DEPTH_MAX + 1, 100_000].map(nested), [None, Some("54001".into()), Some("54001".into())]);
    }
    assert_eq!(code(format!("MULTIPOINT({}EMPTY)", "EMPTY,".repeat(POINTS_MAX))).unwrap(), "54000");
    assert_eq!(code("0102000000FFFFFFFF".to_owned()).unwrap(), "22P03");
}

#[test]
fn quick_relations_and_distances_equal_the_general_ones() {
    let dice = Dice::from_environment();
    let shape = || {
        let (left, count) = (dice.below(12), dice.pick(&[1, 1, 2, 5, 20]));
        let points =
            (0..count).map(|_| [left + dice.below(7), dice.below(7), 0_i32].map(f64::from)).collect::<Vec<_>>();
        let line = Shape { srid: 0, has_z: false, part: Part::Line(points) };
        Planar::new(if count == 20 { line } else { construct::convex_hull(&line).unwrap() })
    };
    for _ in 0..1000 * dice::rounds() {
        let (a, b) = (shape(), shape());
        let (distance, pair) =
            (Euclidean.distance(&to_geo(&a.shape.part), &to_geo(&b.shape.part)), (&a.shape, &b.shape));
        assert!((a.distance(&b).unwrap().unwrap() - distance).abs() < 1e-12, "{pair:?}");
        assert_eq!(a.is_within(&b, 1.2345).unwrap(), distance <= 1.2345, "{pair:?}");
        let matrix = relate::computed(&a.shape, &b.shape).unwrap();
        for relation in [Relation::Intersects, Relation::Contains, Relation::Covers] {
            assert_eq!(relation.holds(&a, &b).unwrap(), relation.is_in(&matrix), "{relation:?} {pair:?}");
        }
    }
}

/// The matrices are those of PostGIS 3.6.
#[test]
fn a_crossing_of_three_edges_neither_makes_nor_loses_a_shared_piece() {
    let (start, end) = ("2.658820404355477 1.9429886110178896", "-0.9495243818304973 -0.17173350107850457");
    let across = "-0.2632360802353985 0.9305729542157478,1.8143744656083687 -1.22882173058735,0 0,-0.2632360802353985 0.9305729542157478";
    for [a, b, expected] in [
        ["MULTILINESTRING((0 3,-3 -1,3 -3,0 3),(0 -2,3 2,-1 1,3 0))", "POLYGON((-3 -3,3 2,3 1,-3 -3))", "101FF0212"],
        [&format!("LINESTRING({start},{end})"), &format!("MULTILINESTRING(({end},{start}),({across}))"), "1FFF0F1F2"],
        ["POLYGON((-2 -1,-2 0,3 0,3 -1,-2 -1))", "MULTILINESTRING((1 1,-1 -1),(-3 -3,3 3,0 0))", "1F2F01102"],
        ["LINESTRING(0 0,4 0)", "MULTILINESTRING((0 0,1 0),(4 0,2 0))", "101F0FFF2"],
    ] {
        assert_eq!(relate::matrix(&wkt::parse(a).unwrap(), &wkt::parse(b).unwrap()).unwrap(), expected, "{a}");
    }
}
