//! Distances and measures in the plane. Z is ignored.
//!
//! The library `geo` decides exactly where edges and points lie. The loops around it are ours, so that they can be cancelled.

use crate::{Bounds, Kind, Part, Position, Shape, invalid};
use geo::coordinate_position::CoordPos;
use geo::kernels::RobustKernel;
use geo::{Area, Coord, Geometry, Intersects, Kernel, Line, LineString, Orientation, Polygon};
use proto::Result;
use proto::budget::allowance;
use std::f64::consts::TAU;

/// The distance of edges that do not meet, even if it is rounded to 0.
const APART: f64 = f64::MIN_POSITIVE;
/// The products of larger coordinates overflow.
const COORDINATE_MAX: f64 = 1e100;

/// A shape that is ready to be compared with many others.
pub struct Planar {
    pub shape: Shape,
    /// `None` if it is empty.
    pub bounds: Option<Bounds>,
}

impl Planar {
    #[inline]
    pub fn new(shape: Shape) -> Planar {
        Planar { bounds: Bounds::of(&shape.part), shape }
    }

    /// `None` if either is empty.
    ///
    /// # Errors
    /// `22023` for different SRIDs, or a coordinate that is not finite.
    pub fn distance(&self, other: &Planar) -> Result<Option<f64>> {
        self.shape.check_srid(&other.shape)?;
        [self, other].iter().try_for_each(|own| check_finite(&own.shape.part))?;
        let distance = self.bounds.and(other.bounds).map(|_| self.distance_below(other, f64::INFINITY));
        Ok(distance.map(|distance| if distance == APART { 0.0 } else { distance }))
    }

    /// # Errors
    /// `22023` for different SRIDs or a negative distance.
    pub fn is_within(&self, other: &Planar, distance: f64) -> Result<bool> {
        if distance < 0.0 {
            return Err(invalid("Tolerance cannot be less than zero"));
        }
        self.shape.check_srid(&other.shape)?;
        let limit = (distance + APART).next_up();
        Ok(self.distance_below(other, limit) < limit)
    }

    pub(crate) fn intersects(&self, other: &Planar) -> bool {
        self.distance_below(other, APART) == 0.0
    }

    /// The distance, or the `limit` if that is less.
    fn distance_below(&self, other: &Planar, mut limit: f64) -> f64 {
        if !self.bounds.zip(other.bounds).is_some_and(|(own, other)| own.gap(&other) < limit) {
            return limit;
        }
        for (outer, inner) in [(self, other), (other, self)] {
            inner.shape.part.each_path(|path| {
                if limit > 0.0 && outer.locate(&path[0]) != CoordPos::Outside {
                    limit = 0.0;
                }
            });
        }
        self.shape.part.each_path(|own| {
            allowance::checkpoint();
            if limit > 0.0 {
                other.shape.part.each_path(|other| lower_to_distance(own, other, &mut limit));
            }
        });
        limit
    }

    /// Where the point lies with respect to the shape's polygons.
    pub(crate) fn locate(&self, point: &Position) -> CoordPos {
        let mut found = CoordPos::Outside;
        if self.bounds.is_some_and(|bounds| bounds.contains(&Bounds::at(*point))) {
            allowance::checkpoint();
            self.shape.part.each_leaf(&mut |leaf| {
                if let (Part::Polygon(rings), CoordPos::Outside) = (leaf, found) {
                    found = in_polygon(rings, point);
                }
            });
        }
        found
    }
}

fn in_polygon(rings: &[Vec<Position>], point: &Position) -> CoordPos {
    let mut holes = rings[1..].iter().map(|hole| in_ring(hole, point));
    match in_ring(&rings[0], point) {
        CoordPos::Inside => match holes.find(|place| *place != CoordPos::Outside) {
            Some(CoordPos::Inside) => CoordPos::Outside,
            place => place.unwrap_or(CoordPos::Inside),
        },
        place => place,
    }
}

/// Counts how often the ring winds around the point.
fn in_ring(ring: &[Position], point: &Position) -> CoordPos {
    let ([x, y, _], mut turns) = (*point, 0);
    for [start, end] in ring.array_windows() {
        if (start[1] < y && end[1] < y) || (start[1] > y && end[1] > y) {
            continue;
        }
        match RobustKernel::orient2d(coord(start), coord(end), coord(point)) {
            Orientation::Collinear if start[0].min(end[0]) <= x && x <= start[0].max(end[0]) => {
                return CoordPos::OnBoundary;
            }
            Orientation::CounterClockwise if y < end[1] => turns += 1,
            Orientation::Clockwise if y < start[1] => turns -= 1,
            _ => {}
        }
    }
    if turns == 0 { CoordPos::Outside } else { CoordPos::Inside }
}

/// Halves the longer path, and skips a half whose box is too far away to lower `least`.
fn lower_to_distance(a: &[Position], b: &[Position], least: &mut f64) {
    let (long, short) = if a.len() < b.len() { (b, a) } else { (a, b) };
    if long.len() <= 8 {
        return edges(a).for_each(|own| edges(b).for_each(|other| *least = least.min(edge_distance(own, other))));
    }
    allowance::checkpoint();
    let (middle, bounds) = (long.len() / 2, Bounds::around(short));
    let mut halves = [&long[..=middle], &long[middle..]].map(|half| (Bounds::around(half).gap(&bounds), half));
    halves.sort_by(|a, b| a.0.total_cmp(&b.0));
    for (gap, half) in halves {
        if gap < *least {
            lower_to_distance(half, short, least);
        }
    }
}

/// A single point has one edge without length.
pub(crate) fn edges(path: &[Position]) -> impl Iterator<Item = Line> {
    path.iter().zip(&path[usize::from(path.len() > 1)..]).map(|(start, end)| Line::new(coord(start), coord(end)))
}

/// It is NaN if a coordinate is.
fn edge_distance(a: Line, b: Line) -> f64 {
    let to_edge = |(point, edge): (Coord, Line)| {
        let (along, offset) = (edge.delta(), point - edge.start);
        let share = (offset.x * along.x + offset.y * along.y) / (along.x * along.x + along.y * along.y);
        let nearest = match share {
            1.0.. => edge.end,
            0.0.. => edge.start + along * share,
            _ => edge.start,
        };
        norm(point - nearest)
    };
    match [(a.start, b), (a.end, b), (b.start, a), (b.end, a)].map(to_edge) {
        all if all.iter().any(|distance| distance.is_nan()) => f64::NAN,
        _ if a.intersects(&b) => 0.0,
        all => all.into_iter().fold(f64::INFINITY, f64::min).max(APART),
    }
}

fn norm(offset: Coord) -> f64 {
    (offset.x * offset.x + offset.y * offset.y).sqrt()
}

pub fn length(shape: &Shape) -> f64 {
    shape.part.length(|start, end| norm(coord(&end) - coord(&start)))
}

pub fn area(shape: &Shape) -> f64 {
    shape.part.area(|ring| Polygon::new(line_string(ring), Vec::new()).unsigned_area())
}

/// In radians, clockwise from north. `None` if the points are equal.
pub fn azimuth(from: Position, to: Position) -> Option<f64> {
    (from[..2] != to[..2]).then(|| (TAU + TAU / 4.0 - (to[1] - from[1]).atan2(to[0] - from[0])) % TAU)
}

pub(crate) fn check_finite(part: &Part) -> Result<()> {
    let mut is_finite = true;
    part.each_path(|path| {
        is_finite &= path.iter().all(|[x, y, _]| x.abs() <= COORDINATE_MAX && y.abs() <= COORDINATE_MAX)
    });
    if is_finite { Ok(()) } else { Err(invalid("a shape has a coordinate that is NaN or too large")) }
}

pub(crate) fn coord(position: &Position) -> Coord {
    // The library tells -0 from 0 where it sorts.
    Coord { x: position[0] + 0.0, y: position[1] + 0.0 }
}

fn line_string(points: &[Position]) -> LineString {
    points.iter().map(coord).collect()
}

/// Empty members are left out.
pub(crate) fn to_geo(part: &Part) -> Geometry {
    let (mut points, mut lines, mut polygons) = (Vec::new(), Vec::new(), Vec::new());
    if let Part::Collection(Kind::GeometryCollection, members) = part {
        return Geometry::GeometryCollection(members.iter().map(to_geo).collect());
    }
    part.each_leaf(&mut |leaf| match leaf {
        Part::Point(point) => points.extend(point.iter().map(|at| geo::Point(coord(at)))),
        Part::Line(path) => lines.push(line_string(path)),
        Part::Polygon(rings) => polygons
            .push(Polygon::new(line_string(&rings[0]), rings[1..].iter().map(|hole| line_string(hole)).collect())),
        Part::Collection(..) => {}
    });
    match (lines.len(), polygons.len()) {
        (1.., _) => geo::MultiLineString(lines).into(),
        (_, 1..) => geo::MultiPolygon(polygons).into(),
        _ => geo::MultiPoint(points).into(),
    }
}
