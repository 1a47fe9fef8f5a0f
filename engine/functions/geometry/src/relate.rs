//! How two shapes lie to each other in the plane, by the DE-9IM model.

use crate::contact::Contact;
use crate::effort::{check_edges, check_paths, guarded};
use crate::plane::{Planar, to_geo};
use crate::{Bounds, Kind, Part, Shape, invalid};
use geo::Relate;
use geo::coordinate_position::CoordPos;
use geo::dimensions::Dimensions;
use geo::relate::IntersectionMatrix;
use proto::{Error, Result};

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Relation {
    Intersects,
    Contains,
    Covers,
    Equals,
    Touches,
    Crosses,
    Overlaps,
}

impl Relation {
    /// # Errors
    /// As [`matrix`].
    pub fn holds(self, a: &Planar, b: &Planar) -> Result<bool> {
        a.shape.check_srid(&b.shape)?;
        let (Some(own), Some(other)) = (&a.bounds, &b.bounds) else {
            return Ok(self == Relation::Equals && a.bounds == b.bounds);
        };
        let is_area = matches!(a.shape.part.kind(), Kind::Polygon | Kind::MultiPolygon);
        Ok(match (self, &b.shape.part) {
            _ if !own.overlaps(other, 2) => false,
            (Relation::Contains, Part::Point(Some(point))) if is_area => a.locate(point) == CoordPos::Inside,
            (Relation::Covers | Relation::Intersects, Part::Point(Some(point))) if is_area => {
                a.locate(point) != CoordPos::Outside
            }
            (Relation::Intersects, Part::Polygon(_) | Part::Collection(..)) if a.shape.part.kind() == Kind::Point => {
                self.holds(b, a)?
            }
            (Relation::Intersects, _) | (Relation::Covers, Part::Point(_)) => a.intersects(b),
            _ => self.is_in(&computed(&a.shape, &b.shape)?),
        })
    }

    pub(crate) fn is_in(self, matrix: &IntersectionMatrix) -> bool {
        match self {
            Relation::Intersects => matrix.is_intersects(),
            Relation::Contains => matrix.is_contains(),
            Relation::Covers => matrix.is_covers(),
            Relation::Equals => matrix.is_equal_topo(),
            Relation::Touches => matrix.is_touches(),
            Relation::Crosses => matrix.is_crosses(),
            Relation::Overlaps => matrix.is_overlaps(),
        }
    }
}

/// The nine letters of the matrix.
///
/// # Errors
/// `22023` for different SRIDs or a broken shape, `0A000` for a mixed collection, and `54000` for shapes that are too complex.
pub fn matrix(a: &Shape, b: &Shape) -> Result<String> {
    computed(a, b).map(|matrix| letters(&matrix))
}

fn letters(matrix: &IntersectionMatrix) -> String {
    const PLACES: [CoordPos; 3] = [CoordPos::Inside, CoordPos::OnBoundary, CoordPos::Outside];

    let letter = |at: usize| match matrix.get(PLACES[at / 3], PLACES[at % 3]) {
        Dimensions::Empty => 'F',
        Dimensions::ZeroDimensional => '0',
        Dimensions::OneDimensional => '1',
        Dimensions::TwoDimensional => '2',
    };
    (0..9).map(letter).collect()
}

/// # Errors
/// As [`matrix`], and `22023` for a malformed pattern.
pub fn matches(a: &Shape, b: &Shape, pattern: &str) -> Result<bool> {
    let malformed = || invalid("a pattern of ST_Relate has nine of the characters T, F, 0, 1, 2 and *");
    let pattern = Some(pattern.to_ascii_uppercase()).filter(|pattern| pattern.is_ascii()).ok_or_else(malformed)?;
    computed(a, b)?.matches(&pattern).map_err(|_| malformed())
}

pub(crate) fn computed(a: &Shape, b: &Shape) -> Result<IntersectionMatrix> {
    a.check_srid(b)?;
    for part in [&a.part, &b.part] {
        // The library does not unite members that overlap.
        if part.kind() == Kind::GeometryCollection && !part.is_empty() {
            return Err(Error::unsupported("this relation of a GEOMETRYCOLLECTION")
                .hint("Use ST_Intersects, or test each member with ST_GeometryN."));
        }
        part.check_complete()?;
    }
    check_paths(&a.part, &b.part)?;
    check_edges(&[&a.part, &b.part])?;
    let mut letters = letters(&guarded(|| to_geo(&a.part).relate(&to_geo(&b.part)))?);
    // The library rounds crossings, so it may invent or lose a contact where three edges meet.
    if let [Some(row), Some(column)] = [a, b].map(|shape| place_of_edges(&shape.part)) {
        let mut set = |at: usize, letter: &str| letters.replace_range(at..=at, letter);
        let of_edges = 3 * row + column;
        match Contact::of(&a.part, &b.part) {
            Contact::None => set(of_edges, "F"),
            Contact::Points => set(of_edges, "0"),
            Contact::Pieces { are_covered } => {
                set(of_edges, "1");
                for (outside, is_covered) in [2, 6].into_iter().zip(are_covered).filter(|_| of_edges == 0) {
                    set(outside, if is_covered { "F" } else { "1" });
                }
            }
        }
    }
    Ok(letters.parse().expect("these are the letters of a matrix"))
}

/// Edges are the interior of a line and the boundary of a polygon. `None` if it has no length.
fn place_of_edges(part: &Part) -> Option<usize> {
    let has_extent = Bounds::of(part).is_some_and(|bounds| bounds.low[..2] != bounds.high[..2]);
    match part.kind() {
        Kind::LineString | Kind::MultiLineString if has_extent => Some(0),
        Kind::Polygon | Kind::MultiPolygon if has_extent => Some(1),
        _ => None,
    }
}
