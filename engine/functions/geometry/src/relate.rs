//! How two shapes lie to each other in the plane, by the DE-9IM model, and whether one is valid.

use crate::contact::Contact;
use crate::plane::{Planar, check_finite, edges, to_geo};
use crate::{Bounds, Kind, Part, Shape, invalid};
use geo::coordinate_position::CoordPos;
use geo::dimensions::Dimensions;
use geo::relate::IntersectionMatrix;
use geo::sweep::Intersections;
use geo::{Relate, Validation};
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use std::panic::{UnwindSafe, catch_unwind};

/// The library keeps each crossing of two edges in memory, and cannot be cancelled.
const CROSSINGS_MAX: usize = 250_000;
/// What it takes for a point or a crossing.
const NODE_BYTES: usize = 400;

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
/// `22023` for different SRIDs or a broken shape, `0A000` for a mixed collection, and `54000` for too many crossings.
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

/// # Errors
/// `54000` for too many crossings.
pub fn is_valid(part: &Part) -> Result<bool> {
    if part.check_complete().is_err() || !part.is_finite() {
        return Ok(false);
    }
    match part {
        Part::Collection(Kind::GeometryCollection, members) => {
            return members.iter().try_fold(true, |all, own| Ok(all && is_valid(own)?));
        }
        Part::Polygon(_) | Part::Collection(Kind::MultiPolygon, _) => check_effort(&[part])?,
        _ => {}
    }
    guarded(|| to_geo(part).is_valid())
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
    check_effort(&[&a.part, &b.part])?;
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

fn check_effort(parts: &[&Part]) -> Result<()> {
    allowance::checkpoint();
    let mut all = Vec::new();
    for part in parts {
        check_finite(part)?;
        part.each_path(|path| all.extend(edges(path).filter(|edge| edge.start != edge.end)));
    }
    if all.len().pow(2) <= CROSSINGS_MAX {
        return Ok(());
    }
    // Each edge meets its neighbor, and three more where the shapes share a border.
    let count_max = 3 * all.len() + CROSSINGS_MAX;
    let count = Intersections::from_iter(all).take(count_max).inspect(|_| allowance::checkpoint()).count();
    if count == count_max {
        return Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("the edges cross more than {CROSSINGS_MAX} times"),
        )
        .hint("ST_Intersects and ST_DWithin have no such limit."));
    }
    allowance::require(count * NODE_BYTES);
    Ok(())
}

/// The library asserts that the topology is consistent, which it need not be for an invalid shape.
fn guarded<T>(work: impl FnOnce() -> T + UnwindSafe) -> Result<T> {
    catch_unwind(work)
        .map_err(|_| invalid("the topology of the shapes is inconsistent").hint("Check them with ST_IsValid."))
}
