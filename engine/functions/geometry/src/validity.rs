//! Whether a shape is valid, as `ST_IsValid` asks.
//!
//! The library compares all pairs of polygons and all pairs of holes, in one call that cannot be cancelled. Parts whose boxes are apart
//! cannot make each other invalid, so it is given only those whose boxes meet.

use crate::effort::{COMPARISONS_MAX, check_edges, check_paths, guarded, too_complex};
use crate::plane::{check_finite, to_geo};
use crate::{Bounds, Kind, Part, Position};
use geo::coordinate_position::CoordPos;
use geo::dimensions::Dimensions;
use geo::{Relate, Validation};
use proto::Result;
use proto::budget::allowance;
use rstar::primitives::{GeomWithData, Rectangle};
use rstar::{AABB, RTree};

/// The outer ring is checked again with each batch of holes, and each hole is compared with the others of its batch.
const HOLES_IN_BATCH: usize = 64;
/// Relating a ring to another costs about as much for each point as this many comparisons of edges.
const RELATION_COST: usize = 10;

type Ring = Vec<Position>;

/// # Errors
/// `54000` for a shape that is too complex.
pub fn is_valid(part: &Part) -> Result<bool> {
    if part.check_complete().is_err() || !part.is_finite() {
        return Ok(false);
    }
    match part {
        Part::Collection(Kind::GeometryCollection, members) => holds_for_all(members, is_valid),
        Part::Collection(Kind::MultiPolygon, members) => Ok(holds_for_all(members, is_valid)? && are_apart(members)?),
        Part::Polygon(rings) if !part.is_empty() => check_finite(part).and_then(|()| is_valid_polygon(rings)),
        _ => guarded(|| to_geo(part).is_valid()),
    }
}

fn holds_for_all<T>(items: impl IntoIterator<Item = T>, mut test: impl FnMut(T) -> Result<bool>) -> Result<bool> {
    for item in items {
        allowance::checkpoint();
        if !test(item)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the polygons touch each other at most in points.
fn are_apart(polygons: &[Part]) -> Result<bool> {
    let boxes = Boxes::new(polygons.iter().map(Bounds::of));
    let pairs = (0..polygons.len()).flat_map(|a| boxes.meeting(a).filter(move |b| a < *b).map(move |b| (a, b)));
    holds_for_all(pairs, |(a, b)| {
        let (a, b) = (&polygons[a], &polygons[b]);
        check_paths(a, b)?;
        check_edges(&[a, b])?;
        let matrix = guarded(|| to_geo(a).relate(&to_geo(b)))?;
        Ok(matrix.get(CoordPos::Inside, CoordPos::Inside) != Dimensions::TwoDimensional
            && matrix.get(CoordPos::OnBoundary, CoordPos::OnBoundary) != Dimensions::OneDimensional)
    })
}

fn is_valid_polygon(rings: &[Ring]) -> Result<bool> {
    let holes = &rings[1..];
    holds_for_all(batches(holes), |batch| {
        let polygon =
            Part::Polygon([&rings[0]].into_iter().chain(batch.iter().map(|at| &holes[*at])).cloned().collect());
        if batch.len() > 2 * HOLES_IN_BATCH && batch.len() * polygon.points_count() * RELATION_COST > COMPARISONS_MAX {
            return Err(too_complex("a polygon has too many holes whose boxes overlap"));
        }
        check_edges(&[&polygon])?;
        guarded(|| to_geo(&polygon).is_valid())
    })
}

/// Divides the positions of the holes into batches, of which there is at least one. Holes that are linked by meeting boxes stay
/// together, because a chain of them can cut the polygon in two.
fn batches(holes: &[Ring]) -> Vec<Vec<usize>> {
    let boxes = Boxes::new(holes.iter().map(|hole| (!hole.is_empty()).then(|| Bounds::around(hole))));
    let (mut batches, mut batch, mut is_placed) = (Vec::new(), Vec::new(), vec![false; holes.len()]);
    for first in 0..holes.len() {
        if batch.len() >= HOLES_IN_BATCH {
            batches.push(std::mem::take(&mut batch));
        }
        let mut place = |hole: &usize| !std::mem::replace(&mut is_placed[*hole], true);
        let mut linked = Vec::from_iter(Some(first).filter(&mut place));
        while let Some(hole) = linked.pop() {
            allowance::checkpoint();
            batch.push(hole);
            linked.extend(boxes.meeting(hole).filter(&mut place));
        }
    }
    batches.push(batch);
    batches
}

/// The bounding boxes of some parts, by their positions. An empty part has none.
struct Boxes {
    all: Vec<Option<AABB<[f64; 2]>>>,
    tree: RTree<GeomWithData<Rectangle<[f64; 2]>, usize>>,
}

impl Boxes {
    fn new(bounds: impl Iterator<Item = Option<Bounds>>) -> Boxes {
        let flat = |Bounds { low, high }| AABB::from_corners([low[0], low[1]], [high[0], high[1]]);
        let all = Vec::from_iter(bounds.map(|bounds| bounds.map(flat)));
        let entries =
            all.iter().zip(0..).filter_map(|(own, at)| Some(GeomWithData::new(Rectangle::from_aabb((*own)?), at)));
        Boxes { tree: RTree::bulk_load(entries.collect()), all }
    }

    /// The positions of the boxes that meet the one at `at`, which is among them.
    fn meeting(&self, at: usize) -> impl Iterator<Item = usize> {
        self.all[at].into_iter().flat_map(|own| self.tree.locate_in_envelope_intersecting(own)).map(|entry| entry.data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dice::Dice;

    /// A triangle on a small grid, so that many of them touch.
    fn triangle(dice: &Dice, size: usize) -> Ring {
        let (x, y) = (dice.below(size) as f64, dice.below(size) as f64);
        let (dx, dy) = ([-1.0, 1.0][dice.below(2)], [-1.0, 1.0][dice.below(2)]);
        vec![[x, y, 0.0], [x + dx, y, 0.0], [x, y + dy, 0.0], [x, y, 0.0]]
    }

    #[test]
    fn the_answer_is_that_of_the_library_for_the_whole_shape() {
        let mut counts = [0; 2];
        for seed in 0..200 {
            let dice = Dice::new(seed);
            let (size, count) = if seed % 10 == 0 { (150, 3 * HOLES_IN_BATCH) } else { (6, dice.below(7)) };
            let mut rings = Vec::from_iter((0..count).map(|_| triangle(&dice, size)));
            let polygons = rings.iter().map(|ring| Part::Polygon(vec![ring.clone()])).collect();
            let (low, high) = (-2.0, size as f64 + 1.0);
            rings.insert(
                0,
                [[low, low], [high, low], [high, high], [low, high], [low, low]].map(|[x, y]| [x, y, 0.0]).into(),
            );
            for part in [Part::Collection(Kind::MultiPolygon, polygons), Part::Polygon(rings)] {
                let expected = to_geo(&part).is_valid();
                assert_eq!(is_valid(&part), Ok(expected), "seed {seed}: {part:?}");
                counts[usize::from(expected)] += 1;
            }
        }
        assert!(counts.iter().all(|count| *count > 30), "{counts:?}");
    }
}
