//! `cube`. Of two cubes, the one with fewer dimensions has 0 in the others.

use crate::extensions::rows::by_row;
use crate::scalar::Function;
use proto::{Error, Result, SqlState};
use types::pg_type::cube::{Cube, DIMENSIONS_MAX};

pub(crate) fn functions() -> Vec<Function> {
    [constructors(), accessors(), of_pairs()].concat()
}

fn constructors() -> Vec<Function> {
    vec![
        by_row!("cube_in", |cube: Cube| -> Cube { cube.clone() }),
        by_row!("cube_of_number", |at: f64| -> Cube { Cube::point(&[*at]) }),
        by_row!("cube_of_numbers", |a: f64, b: f64| -> Cube { Cube(vec![[*a, *b]]) }),
        by_row!("cube_of_corner", |corner: Vec<f64>| -> Cube { limited(Cube::point(corner))? }),
        by_row!("cube_of_corners", |a: Vec<f64>, b: Vec<f64>| -> Cube {
            limited(Cube::between(a, b).ok_or_else(|| bad_index("UR and LL arrays must be of same length"))?)?
        }),
        by_row!("cube_with_number", |cube: Cube, at: f64| -> Cube { extended(cube, [*at; 2])? }),
        by_row!("cube_with_numbers", |cube: Cube, a: f64, b: f64| -> Cube { extended(cube, [*a, *b])? }),
        by_row!("cube_subset", |cube: Cube, numbers: Vec<i32>| -> Cube {
            let chosen = numbers.iter().map(|number| cube.0.get(position(*number)).copied());
            limited(Cube(chosen.collect::<Option<_>>().ok_or_else(|| bad_index("Index out of bounds"))?))?
        }),
        by_row!("cube_enlarge", |cube: Cube, radius: f64, count: i32| -> Cube {
            enlarged(cube, *radius, usize::try_from(*count).unwrap_or(0))
        }),
    ]
}

fn accessors() -> Vec<Function> {
    vec![
        by_row!("cube_dim", |cube: Cube| -> i32 { cube.0.len() as i32 }),
        by_row!("cube_is_point", |cube: Cube| -> bool { cube.is_point() }),
        by_row!("cube_size", |cube: Cube| -> f64 {
            if cube.is_point() { 0.0 } else { cube.0.iter().map(|[a, b]| (a - b).abs()).product() }
        }),
        by_row!("cube_ll_coord", |cube: Cube, number: i32| -> f64 { cube.bounds(position(*number))[0] }),
        by_row!("cube_ur_coord", |cube: Cube, number: i32| -> f64 { cube.bounds(position(*number))[1] }),
        by_row!("cube_coord", |cube: Cube, number: i32| -> f64 {
            let mut all = (0..2).flat_map(|side| cube.0.iter().map(move |both| both[side]));
            all.nth(position(*number)).ok_or_else(|| bad_index(&format!("cube index {number} is out of bounds")))?
        }),
        by_row!("cube_coord_llur", |cube: Cube, number: i32| -> f64 {
            let at = (number.unsigned_abs() as usize).checked_sub(1);
            let at = at.ok_or_else(|| bad_index("zero cube index is not defined"))?;
            cube.bounds(at / 2)[at % 2] * f64::from(number.signum())
        }),
    ]
}

fn of_pairs() -> Vec<Function> {
    vec![
        by_row!("cube_cmp", |a: Cube, b: Cube| -> i32 { a.key().cmp(&b.key()) as i32 }),
        by_row!("cube_union", |a: Cube, b: Cube| -> Cube {
            Cube(paired(a, b).map(|(a, b)| [a[0].min(b[0]), a[1].max(b[1])]).collect())
        }),
        by_row!("cube_inter", |a: Cube, b: Cube| -> Cube {
            Cube(paired(a, b).map(|(a, b)| [a[0].max(b[0]), a[1].min(b[1])]).collect())
        }),
        by_row!("cube_overlap", |a: Cube, b: Cube| -> bool { gaps(a, b).all(|gap| gap == 0.0) }),
        by_row!("cube_contains", |a: Cube, b: Cube| -> bool { contains(a, b) }),
        by_row!("cube_contained", |a: Cube, b: Cube| -> bool { contains(b, a) }),
        by_row!("cube_distance", |a: Cube, b: Cube| -> f64 { distance(a, b) }),
        by_row!("distance_taxicab", |a: Cube, b: Cube| -> f64 { gaps(a, b).fold(0.0, |sum, gap| sum + gap) }),
        by_row!("distance_chebyshev", |a: Cube, b: Cube| -> f64 { gaps(a, b).fold(0.0, f64::max) }),
    ]
}

pub(crate) fn distance(a: &Cube, b: &Cube) -> f64 {
    gaps(a, b).fold(0.0, |sum, gap| sum + gap * gap).sqrt()
}

/// A negative radius shrinks it at most to its center, and adds no dimensions.
pub(crate) fn enlarged(cube: &Cube, radius: f64, dimensions_min: usize) -> Cube {
    let count = cube.0.len().max(if radius > 0.0 { dimensions_min.min(DIMENSIONS_MAX) } else { 0 });
    let moved = (0..count).map(|at| cube.bounds(at)).map(|[low, high]| [low - radius, high + radius]);
    Cube(moved.map(|[low, high]| if low > high { [low.midpoint(high); 2] } else { [low, high] }).collect())
}

/// Dimensions that only the outer cube has do not count.
fn contains(outer: &Cube, inner: &Cube) -> bool {
    !paired(outer, inner).take(inner.0.len()).any(|(outer, inner)| outer[0] > inner[0] || outer[1] < inner[1])
}

fn paired(a: &Cube, b: &Cube) -> impl Iterator<Item = ([f64; 2], [f64; 2])> {
    (0..a.0.len().max(b.0.len())).map(|at| (a.bounds(at), b.bounds(at)))
}

fn gaps(a: &Cube, b: &Cube) -> impl Iterator<Item = f64> {
    paired(a, b).map(|(a, b)| (a[0] - b[1]).max(b[0] - a[1]).max(0.0))
}

/// SQL counts from 1. A smaller number is beyond every cube.
fn position(number: i32) -> usize {
    usize::try_from(i64::from(number) - 1).unwrap_or(usize::MAX)
}

fn extended(cube: &Cube, further: [f64; 2]) -> Result<Cube> {
    limited(Cube([&cube.0[..], &[further]].concat()))
}

fn limited(cube: Cube) -> Result<Cube> {
    if cube.0.len() <= DIMENSIONS_MAX {
        return Ok(cube);
    }
    let message = format!("a cube cannot have more than {DIMENSIONS_MAX} dimensions");
    Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

fn bad_index(message: &str) -> Error {
    Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}
