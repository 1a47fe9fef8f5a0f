//! Shapes on the earth. Edges are arcs of great circles, and a ring encloses the smaller of its two sides.
//!
//! Nearest points and containment are found on the unit sphere, where the poles and the 180th meridian need no special cases.
//! `geographiclib` then measures on the spheroid.

use crate::srid::EQUATOR_RADIUS_M;
use crate::{Bounds, Kind, Part, Position, Shape, invalid};
use geographiclib_rs::{Geodesic, InverseGeodesic, PolygonArea, Winding};
use proto::budget::allowance;
use proto::{Error, Result};
use std::array::from_fn;
use std::f64::consts::{PI, TAU};
use std::sync::LazyLock;

const POLE_RADIUS_M: f64 = 6_356_752.314_245_179;
const MEAN_RADIUS_M: f64 = (2.0 * EQUATOR_RADIUS_M + POLE_RADIUS_M) / 3.0;
/// A radian is never shorter on the spheroid than this, and never longer than the other.
pub const RADIAN_M_MIN: f64 = 6_335_000.0;
const RADIAN_M_MAX: f64 = 6_400_000.0;
/// Points that are closer are the same. It is a third of a micrometer.
const SAME_RADIANS: f64 = 5e-14;

static SPHEROID: LazyLock<Geodesic> = LazyLock::new(Geodesic::wgs84);

/// A vector from the center of the earth.
type Vector = [f64; 3];

/// A shape that is ready to be compared with many others.
pub struct Spherical {
    pub shape: Shape,
    /// The same with a unit vector for each position.
    vectors: Part,
}

impl Spherical {
    /// # Errors
    /// `22023` for an edge between antipodes, which has no direction.
    pub fn new(shape: Shape) -> Result<Spherical> {
        let (mut vectors, mut has_antipodes) = (shape.part.clone(), false);
        vectors.move_points(&mut |position| *position = vector(*position));
        vectors.each_path(|path| has_antipodes |= path.array_windows().any(|[a, b]| norm(plus(*a, *b)) < SAME_RADIANS));
        if has_antipodes {
            Err(invalid("Antipodal (180 degrees long) edge detected!"))
        } else {
            Ok(Spherical { shape, vectors })
        }
    }

    /// In meters. `None` if either is empty.
    ///
    /// # Errors
    /// `0A000` unless one is a point or a multipoint.
    pub fn distance(&self, other: &Spherical, on_spheroid: bool) -> Result<Option<f64>> {
        Ok(self.nearest(other)?.map(|pair| self.measured(other, pair, on_spheroid)))
    }

    /// # Errors
    /// As [`Spherical::distance`].
    pub fn is_within(&self, other: &Spherical, distance_m: f64, on_spheroid: bool) -> Result<bool> {
        // The sphere decides all but the close calls.
        Ok(self.nearest(other)?.is_some_and(|pair| match angle(pair[0], pair[1]) {
            radians if radians * RADIAN_M_MAX < distance_m => true,
            radians if (radians - SAME_RADIANS) * RADIAN_M_MIN > distance_m => false,
            _ => self.measured(other, pair, on_spheroid) <= distance_m,
        }))
    }

    /// As in PostGIS, the rim of a hole is not covered, and points are compared by their coordinates.
    ///
    /// # Errors
    /// As [`Spherical::distance`].
    pub fn covers(&self, other: &Spherical) -> Result<bool> {
        if self.vectors.is_empty() || other.vectors.is_empty() {
            return Ok(false);
        }
        if !other.is_points() {
            return if self.is_points() { Ok(false) } else { Err(needs_point()) };
        }
        let mut covers_all = true;
        other.shape.part.each_path(|path| {
            allowance::checkpoint();
            let (point, mut is_covered) = (vector(path[0]), false);
            let is_on = |path: &[Vector]| norm(minus(nearest_on_path(path, point), point)) <= SAME_RADIANS;
            self.shape.part.each_leaf(&mut |leaf| {
                is_covered |= matches!(leaf, Part::Point(Some(own)) if own[..2] == path[0][..2])
            });
            self.vectors.each_leaf(&mut |leaf| match leaf {
                Part::Line(path) => is_covered |= is_on(path),
                Part::Polygon(rings) => is_covered |= is_in_polygon(rings, |ring| encloses(ring, point) || is_on(ring)),
                _ => {}
            });
            covers_all &= is_covered;
        });
        Ok(covers_all)
    }

    /// The box around its unit vectors, with the bulge of its edges and areas. `None` if it is empty.
    pub fn bounds(&self) -> Option<Bounds> {
        let mut all = None;
        self.vectors.each_leaf(&mut |leaf| {
            let Some(mut own) = Bounds::of(leaf) else { return };
            for axis in (0..3).rev().filter(|_| leaf.kind() != Kind::Point) {
                for pole in poles(axis) {
                    leaf.each_path(|path| own = own.union(&Bounds::at(nearest_on_path(path, pole))));
                }
            }
            if let Part::Polygon(rings) = leaf {
                for axis in (0..3).rev() {
                    // `&&` takes any box around an axis to reach that axis' pole.
                    let surrounds =
                        (0..3).all(|other| other == axis || (own.low[other] < 0.0 && own.high[other] > 0.0));
                    let [has_low, has_high] = poles(axis).map(|pole| encloses(&rings[0], pole));
                    if has_low || (surrounds && own.low[axis] <= 0.0) {
                        own.low[axis] = -1.0;
                    }
                    if has_high || (surrounds && own.high[axis] >= 0.0) {
                        own.high[axis] = 1.0;
                    }
                }
            }
            own.add_to(&mut all);
        });
        all
    }

    /// # Errors
    /// `0A000` unless it is a point or a multipoint.
    pub fn centroid(&self) -> Result<Shape> {
        let mut sum = [0.0; 3];
        self.vectors.each_path(|path| sum = plus(sum, path[0]));
        let part = match self.shape.part {
            _ if self.vectors.is_empty() => Part::empty(Kind::GeometryCollection),
            Part::Point(_) => return Ok(self.shape.clone()),
            Part::Collection(Kind::MultiPoint, _) => Part::Point(Some(position(sum))),
            _ => {
                return Err(Error::unsupported("the centroid of a geography with lines or polygons")
                    .hint("Cast it to geometry for its centroid in the plane."));
            }
        };
        Ok(Shape { has_z: false, ..self.shape.with(part) })
    }

    fn is_points(&self) -> bool {
        matches!(self.vectors.kind(), Kind::Point | Kind::MultiPoint)
    }

    /// The closest two of their points.
    fn nearest(&self, other: &Spherical) -> Result<Option<[Vector; 2]>> {
        let (points, shape) = match (&self.vectors, &other.vectors) {
            (Part::Point(Some(a)), Part::Point(Some(b))) => return Ok(Some([*a, *b])),
            (a, b) if a.is_empty() || b.is_empty() => return Ok(None),
            (a, b) if self.is_points() => (a, b),
            (a, b) if other.is_points() => (b, a),
            _ => return Err(needs_point()),
        };
        let mut best: Option<[Vector; 2]> = None;
        points.each_path(|path| {
            allowance::checkpoint();
            let point = path[0];
            let mut consider = |near: Vector| {
                if best.is_none_or(|[a, b]| norm(minus(point, near)) < norm(minus(a, b))) {
                    best = Some([point, near]);
                }
            };
            shape.each_leaf(&mut |leaf| match leaf {
                Part::Polygon(rings) if is_in_polygon(rings, |ring| encloses(ring, point)) => consider(point),
                _ => leaf.each_path(|path| consider(nearest_on_path(path, point))),
            });
        });
        Ok(best)
    }

    fn measured(&self, other: &Spherical, [a, b]: [Vector; 2], on_spheroid: bool) -> f64 {
        match (&self.shape.part, &other.shape.part) {
            _ if norm(minus(a, b)) <= SAME_RADIANS => 0.0,
            (Part::Point(Some(a)), Part::Point(Some(b))) => meters(*a, *b, on_spheroid),
            _ => meters(position(a), position(b), on_spheroid),
        }
    }
}

/// In meters. Unlike a distance, it includes differences of Z. As in PostGIS, rings count only in a GEOMETRYCOLLECTION.
pub fn length(shape: &Shape, on_spheroid: bool) -> f64 {
    let mut sum = 0.0;
    if !matches!(shape.part.kind(), Kind::Polygon | Kind::MultiPolygon) {
        shape.part.each_path(|path| {
            sum += path
                .array_windows()
                .map(|[start, end]| meters(*start, *end, on_spheroid).hypot(end[2] - start[2]))
                .sum::<f64>()
        });
    }
    sum
}

/// In square meters on the spheroid.
pub fn area(shape: &Shape) -> f64 {
    shape.part.area(|ring| {
        let mut polygon = PolygonArea::new(&SPHEROID, Winding::CounterClockwise);
        ring[..ring.len().saturating_sub(1)].iter().for_each(|[x, y, _]| polygon.add_point(*y, *x));
        polygon.compute(true).1.abs()
    })
}

/// In radians, clockwise from north. `None` if the points are equal.
pub fn azimuth(from: Position, to: Position) -> Option<f64> {
    let (degrees, _, _): (f64, f64, f64) = SPHEROID.inverse(from[1], from[0], to[1], to[0]);
    (from[..2] != to[..2]).then(|| degrees.to_radians().rem_euclid(TAU))
}

fn meters(from: Position, to: Position, on_spheroid: bool) -> f64 {
    if on_spheroid {
        SPHEROID.inverse(from[1], from[0], to[1], to[0])
    } else {
        MEAN_RADIUS_M * angle(vector(from), vector(to))
    }
}

fn needs_point() -> Error {
    Error::unsupported("comparing two geographies of which neither is a point")
        .hint("Compare the positions instead of their track, or cast both to geometry for an answer in the plane.")
}

fn is_in_polygon(rings: &[Vec<Vector>], is_in_ring: impl Fn(&[Vector]) -> bool) -> bool {
    is_in_ring(&rings[0]) && !rings[1..].iter().any(|hole| !hole.is_empty() && is_in_ring(hole))
}

/// The triangles from the point's antipode to the edges add up to the side of the ring that lacks the point. Each angle is half
/// a triangle's area, by the formula of Van Oosterom and Strackee.
fn encloses(ring: &[Vector], point: Vector) -> bool {
    let offsets = ring.array_windows().map(|[a, b]| (minus(*a, point), minus(*b, point)));
    offsets.map(|(a, b)| dot(point, cross(a, b)).atan2(dot(a, b))).sum::<f64>().abs() > PI
}

fn nearest_on_path(path: &[Vector], point: Vector) -> Vector {
    let within_edges = path.array_windows().filter_map(|&[start, end]| {
        // The differences keep their precision for short edges.
        let normal = unit(cross(plus(start, end), minus(end, start)));
        let is_beside =
            dot(minus(point, start), cross(normal, start)) > 0.0 && dot(minus(point, end), cross(normal, end)) < 0.0;
        is_beside.then(|| unit(cross(normal, cross(point, normal))))
    });
    let all = path.iter().copied().chain(within_edges).map(|near| (norm(minus(near, point)), near));
    all.fold((f64::INFINITY, path[0]), |best, next| if next.0 < best.0 { next } else { best }).1
}

fn poles(axis: usize) -> [Vector; 2] {
    [-1.0, 1.0].map(|end| from_fn(|other| if other == axis { end } else { 0.0 }))
}

fn vector([x, y, _]: Position) -> Vector {
    let [(sin_x, cos_x), (sin_y, cos_y)] = [x, y].map(|degrees| (PI * degrees / 180.0).sin_cos());
    [cos_y * cos_x, cos_y * sin_x, sin_y]
}

pub(crate) fn position([x, y, z]: Vector) -> Position {
    [y.atan2(x).to_degrees(), z.atan2(x.hypot(y)).to_degrees(), 0.0]
}

fn angle(a: Vector, b: Vector) -> f64 {
    2.0 * norm(minus(a, b)).atan2(norm(plus(a, b)))
}

fn plus(a: Vector, b: Vector) -> Vector {
    [a[0] + b[0], a[1] + b[1], a[2] + b[2]]
}

fn minus(a: Vector, b: Vector) -> Vector {
    [a[0] - b[0], a[1] - b[1], a[2] - b[2]]
}

fn dot(a: Vector, b: Vector) -> f64 {
    a[0] * b[0] + a[1] * b[1] + a[2] * b[2]
}

fn cross(a: Vector, b: Vector) -> Vector {
    [a[1] * b[2] - a[2] * b[1], a[2] * b[0] - a[0] * b[2], a[0] * b[1] - a[1] * b[0]]
}

fn norm(a: Vector) -> f64 {
    dot(a, a).sqrt()
}

fn unit(a: Vector) -> Vector {
    let length = norm(a);
    a.map(|value| value / length)
}
