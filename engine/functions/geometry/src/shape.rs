//! A shape in memory, and the limits of its size.

use proto::{Error, Result, SqlState};

/// Each ring and each member of a collection counts as a point too, if it has none.
pub const POINTS_MAX: usize = 1_000_000;
pub const DEPTH_MAX: usize = 32;

/// X, Y and Z. Z is 0 in a shape that has none.
pub type Position = [f64; 3];

/// The numbers are those of WKB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Point = 1,
    LineString,
    Polygon,
    MultiPoint,
    MultiLineString,
    MultiPolygon,
    GeometryCollection,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Part {
    Point(Option<Position>),
    Line(Vec<Position>),
    /// The outer ring, and then the holes.
    Polygon(Vec<Vec<Position>>),
    Collection(Kind, Vec<Part>),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Shape {
    /// The number of its coordinate system, or 0 if that is unknown.
    pub srid: i32,
    pub has_z: bool,
    pub part: Part,
}

impl Kind {
    const NAMES: [(Kind, &str); 7] = [
        (Kind::Point, "Point"),
        (Kind::LineString, "LineString"),
        (Kind::Polygon, "Polygon"),
        (Kind::MultiPoint, "MultiPoint"),
        (Kind::MultiLineString, "MultiLineString"),
        (Kind::MultiPolygon, "MultiPolygon"),
        (Kind::GeometryCollection, "GeometryCollection"),
    ];

    pub fn name(self) -> &'static str {
        Kind::NAMES[self as usize - 1].1
    }

    pub(crate) fn named(name: &str) -> Option<Kind> {
        Kind::NAMES.iter().find(|(_, own)| own.eq_ignore_ascii_case(name)).map(|(kind, _)| *kind)
    }

    pub(crate) fn numbered(number: u32) -> Option<Kind> {
        Some(Kind::NAMES.get(number.checked_sub(1)? as usize)?.0)
    }

    /// The kind that all its members must have.
    pub(crate) fn member(self) -> Option<Kind> {
        Kind::numbered((self as u32).checked_sub(3).filter(|number| *number <= 3)?)
    }

    /// The narrowest collection that can hold it.
    pub(crate) fn collection(self) -> Kind {
        Kind::numbered(self as u32 + 3).unwrap_or(Kind::GeometryCollection)
    }
}

impl Part {
    pub(crate) fn empty(kind: Kind) -> Part {
        match kind {
            Kind::Point => Part::Point(None),
            Kind::LineString => Part::Line(Vec::new()),
            Kind::Polygon => Part::Polygon(Vec::new()),
            kind => Part::Collection(kind, Vec::new()),
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Part::Point(_) => Kind::Point,
            Part::Line(_) => Kind::LineString,
            Part::Polygon(_) => Kind::Polygon,
            Part::Collection(kind, _) => *kind,
        }
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Part::Point(point) => point.is_none(),
            Part::Line(points) => points.is_empty(),
            Part::Polygon(rings) => rings.first().is_none_or(Vec::is_empty),
            Part::Collection(_, members) => members.iter().all(Part::is_empty),
        }
    }

    /// The members of a collection, or else the part itself.
    pub fn members(&self) -> &[Part] {
        if let Part::Collection(_, members) = self { members } else { std::slice::from_ref(self) }
    }

    /// Visits the points, lines and polygons that are not empty.
    pub(crate) fn each_leaf<'a>(&'a self, visit: &mut impl FnMut(&'a Part)) {
        match self {
            Part::Collection(_, members) => members.iter().for_each(|member| member.each_leaf(visit)),
            leaf if leaf.is_empty() => {}
            leaf => visit(leaf),
        }
    }

    /// Visits each line and ring, and each point as a path of its own. None is empty.
    pub(crate) fn each_path<'a>(&'a self, mut visit: impl FnMut(&'a [Position])) {
        self.each_leaf(&mut |leaf| match leaf {
            Part::Point(point) => visit(point.as_slice()),
            Part::Line(points) => visit(points),
            Part::Polygon(rings) => rings.iter().filter(|ring| !ring.is_empty()).for_each(|ring| visit(ring)),
            Part::Collection(..) => {}
        });
    }

    pub(crate) fn move_points(&mut self, change: &mut impl FnMut(&mut Position)) {
        match self {
            Part::Point(point) => point.iter_mut().for_each(change),
            Part::Line(points) => points.iter_mut().for_each(change),
            Part::Polygon(rings) => rings.iter_mut().flatten().for_each(change),
            Part::Collection(_, members) => members.iter_mut().for_each(|member| member.move_points(change)),
        }
    }

    pub fn points_count(&self) -> usize {
        let mut count = 0;
        self.each_path(|path| count += path.len());
        count
    }

    pub fn is_finite(&self) -> bool {
        let mut is_finite = true;
        self.each_path(|path| is_finite &= path.iter().all(|[x, y, _]| x.is_finite() && y.is_finite()));
        is_finite
    }

    /// The sum of `measure` over its lines. Rings do not count.
    pub(crate) fn length(&self, measure: impl Fn(Position, Position) -> f64) -> f64 {
        let mut sum = 0.0;
        self.each_leaf(&mut |leaf| {
            if let Part::Line(points) = leaf {
                sum += points.windows(2).map(|ends| measure(ends[0], ends[1])).sum::<f64>();
            }
        });
        sum
    }

    /// The sum of `measure` over its outer rings, less that over its holes.
    pub(crate) fn area(&self, measure: impl Fn(&[Position]) -> f64) -> f64 {
        let mut sum = 0.0;
        self.each_leaf(&mut |leaf| {
            if let Part::Polygon(rings) = leaf {
                sum += rings[1..].iter().fold(measure(&rings[0]), |area, hole| area - measure(hole));
            }
        });
        sum
    }

    /// # Errors
    /// `22023` for a line of one point, and for a ring that is too short or open.
    pub fn check_complete(&self) -> Result<()> {
        let is_open = |ring: &Vec<Position>| ring[0][..2] != ring[ring.len() - 1][..2];
        match self {
            Part::Line(points) if points.len() == 1 => Err(invalid("geometry requires more points")),
            Part::Polygon(rings) if rings.iter().any(|ring| ring.len() < 4) => {
                Err(invalid("geometry requires more points"))
            }
            Part::Polygon(rings) if rings.iter().any(is_open) => Err(invalid("geometry contains non-closed rings")),
            Part::Collection(_, members) => members.iter().try_for_each(Part::check_complete),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_size(&self, size: &mut Size, depth: usize) -> Result<()> {
        check_depth(depth)?;
        match self {
            Part::Line(points) => size.add(points.len()),
            Part::Polygon(rings) if !rings.is_empty() => rings.iter().try_for_each(|ring| size.add(ring.len())),
            Part::Collection(_, members) if !members.is_empty() => {
                members.iter().try_for_each(|member| member.check_size(size, depth + 1))
            }
            _ => size.add(1),
        }
    }
}

impl Shape {
    /// Another part in the same coordinate system and dimensions.
    pub fn with(&self, part: Part) -> Shape {
        Shape { srid: self.srid, has_z: self.has_z, part }
    }

    /// `None` for an empty point.
    ///
    /// # Errors
    /// `22023` for any other kind of shape.
    pub fn point(&self, function: &str) -> Result<Option<Position>> {
        match self.part {
            Part::Point(point) => Ok(point),
            _ => Err(invalid(format!("Argument to {function}() must have type POINT"))),
        }
    }

    /// # Errors
    /// `22023` if the two have different coordinate systems.
    pub fn check_srid(&self, other: &Shape) -> Result<()> {
        if self.srid == other.srid {
            return Ok(());
        }
        let [own, other] = [self, other].map(|shape| format!("({}, {})", shape.part.kind().name(), shape.srid));
        Err(invalid(format!("Operation on mixed SRID geometries {own} != {other}"))
            .hint("ST_SetSRID declares the coordinate system of a shape, and ST_Transform converts it."))
    }

    pub(crate) fn within_limits(self) -> Result<Shape> {
        self.part.check_size(&mut Size::default(), 0)?;
        Ok(self)
    }

    pub(crate) fn dimensions(&self) -> usize {
        2 + usize::from(self.has_z)
    }
}

/// The points that have been read.
#[derive(Default)]
pub(crate) struct Size(usize);

impl Size {
    /// Something without points counts as one.
    pub fn add(&mut self, points_count: usize) -> Result<()> {
        self.0 += points_count.max(1);
        if self.0 <= POINTS_MAX {
            return Ok(());
        }
        Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("a shape cannot have more than {POINTS_MAX} points"))
            .hint("Split it into several rows."))
    }
}

/// The whole shape has the depth 0.
pub(crate) fn check_depth(depth: usize) -> Result<()> {
    if depth <= DEPTH_MAX {
        return Ok(());
    }
    Err(Error::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        format!("collections of shapes cannot be nested more than {DEPTH_MAX} deep"),
    ))
}

pub fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message.into())
}

pub fn no_measures() -> Error {
    Error::unsupported("a shape with M coordinates").hint("Keep the measure in a column of its own.")
}

pub(crate) fn no_curves() -> Error {
    Error::unsupported("a curve or a surface").hint("Convert it to lines or polygons before you load it.")
}
