//! The keys of a spatial index: square cells of one grid, numbered along a Z-order curve, so that all cells within a larger one follow
//! each other. A point gets a cell of the finest size, and any other shape the few cells that cover its box. A [`Search`] covers its own
//! box too, and asks for the cells within its own and for those around them.
//!
//! The grid is the same for every SRID, because `&&` ignores that. It is fine enough for degrees and wide enough for meters, and
//! coordinates beyond it count as its rim. A geography lies in it by longitude and latitude.
//!
//! ```text
//! key    class, 7 bits | the bits of X and Y in turn, as many as the cell has | 1 | zeros      13 bytes, big-endian
//! ```
//!
//! Invariants
//! - A search finds every shape whose box is within its distance of its own, as the relations and operators compute boxes.
//! - Index files hold keys. If a shape gets other keys, raise [`VERSION`].

mod regions;
#[cfg(test)]
mod tests;

use crate::{Bounds, Part, Position, srid, wkb};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

pub const VERSION: u8 = 1;
const KEY_BYTES: usize = 13;
const AXIS_BITS: u32 = 48;
/// The side of the finest cell. In degrees it is about 10 cm, and in meters the grid is 268,000 km wide.
const UNIT: f64 = 1.0 / (1 << 20) as f64;
/// With fewer cells, a small box across a line of the grid would need a huge one.
pub const CELLS_MIN: usize = 4;
const WORLD: Bounds = Bounds { low: [-180.0, -90.0, 0.0], high: [180.0, 90.0, 0.0] };

pub type Key = [u8; KEY_BYTES];

/// Where shapes lie: a `geometry` in the plane, and a `geography` on the earth.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Space {
    Plane,
    Earth,
}

/// Each class has a part of the index to itself, so a search costs nothing for those that a table lacks.
#[derive(Clone, Copy)]
enum Class {
    /// Points that keep their coordinates when they are cast to `geography`.
    WorldPoints,
    OtherPoints,
    Extents,
}

#[derive(Clone, Copy)]
struct Cell {
    /// Its side is `UNIT` doubled so many times.
    level: u32,
    /// Its position on the curve, among the cells of its level.
    number: u128,
}

/// Appends the keys of a stored shape. An empty one has none. `None` if it has no reliable place, so that every search must find it.
pub fn add_keys(stored: &[u8], space: Space, keys: &mut Vec<Key>) -> Option<()> {
    let shape = wkb::decode(stored).ok()?;
    let shape = if space == Space::Earth { srid::geographic(shape).ok()? } else { shape };
    if let Part::Point(Some(point)) = shape.part {
        regions::is_usual(&point).then_some(())?;
        let class = if WORLD.contains(&Bounds::at(point)) { Class::WorldPoints } else { Class::OtherPoints };
        keys.push(key(class, Cell::at(on_grid(point), 0).id()));
        return Some(());
    }
    for region in regions::around(shape, space, 0.0)? {
        keys.extend(covering(&region, CELLS_MIN).map(|cell| key(Class::Extents, cell.id())));
    }
    Some(())
}

/// The keys of all rows that may be near some shapes.
pub struct Search {
    /// That of the index.
    keyed: Space,
    /// That of the condition.
    measured: Space,
    /// The ids within each cell that covers a shape.
    inner: Vec<RangeInclusive<u128>>,
    /// The ids of the larger cells around those.
    outer: BTreeSet<u128>,
    leaves_world: bool,
}

impl Search {
    /// `None` if such an index cannot serve such a condition. One of geometries serves their casts to `geography`.
    pub fn new(keyed: Space, measured: Space) -> Option<Search> {
        let search = Search { keyed, measured, inner: Vec::new(), outer: BTreeSet::new(), leaves_world: false };
        (keyed == Space::Plane || measured == Space::Earth).then_some(search)
    }

    /// Also looks within `distance` of a stored shape, which is in meters on the earth. More cells fit the place better, and take longer
    /// to look up. `None` if the index cannot find the rows: empty shapes equal each other, and a negative distance is an error.
    pub fn add(&mut self, stored: &[u8], distance: f64, cells_max: usize) -> Option<()> {
        let shape = wkb::decode(stored).ok().filter(|shape| distance >= 0.0 && !shape.part.is_empty())?;
        for region in regions::around(shape, self.measured, distance)? {
            self.leaves_world |= !WORLD.contains(&region);
            for cell in covering(&region, cells_max.max(CELLS_MIN)) {
                self.inner.push(cell.ids_within());
                let mut outer = cell.parent();
                while let Some(new) = outer.filter(|cell| self.outer.insert(cell.id())) {
                    outer = new.parent();
                }
            }
        }
        Some(())
    }

    /// Ranges of keys that ascend and do not overlap, and single keys that ascend.
    pub fn finish(mut self) -> (Vec<RangeInclusive<Key>>, Vec<Key>) {
        self.inner.sort_unstable_by_key(|ids| *ids.start());
        self.inner.dedup_by(|next, last| {
            let follows = *next.start() <= last.end() + 1;
            if follows {
                *last = *last.start()..=*last.end().max(next.end());
            }
            follows
        });
        let (near, all) = (&self.inner[..], [Cell { level: AXIS_BITS, number: 0 }.ids_within()]);
        // A cast wraps other points around, and bends the edges of other shapes.
        let is_cast = self.keyed != self.measured;
        let other_points: &[RangeInclusive<u128>] = match self.measured {
            Space::Earth => &all,
            Space::Plane if self.leaves_world => near,
            Space::Plane => &[],
        };
        let extents = if is_cast { &all[..] } else { near };
        let classes = [(Class::WorldPoints, near), (Class::OtherPoints, other_points), (Class::Extents, extents)];
        let ranges = classes
            .into_iter()
            .flat_map(|(class, all)| all.iter().map(move |ids| key(class, *ids.start())..=key(class, *ids.end())));
        (ranges.collect(), self.outer.iter().filter(|_| !is_cast).map(|id| key(Class::Extents, *id)).collect())
    }
}

impl Cell {
    /// `position` counts cells of the level.
    fn at(position: [u64; 2], level: u32) -> Cell {
        Cell { level, number: (spread(position[0]) << 1) | spread(position[1]) }
    }

    fn parent(self) -> Option<Cell> {
        (self.level < AXIS_BITS).then_some(Cell { level: self.level + 1, number: self.number >> 2 })
    }

    /// It lies in the middle of `ids_within`, where no smaller cell has its own.
    fn id(self) -> u128 {
        (2 * self.number + 1) << (2 * self.level)
    }

    fn ids_within(self) -> RangeInclusive<u128> {
        let shift = 2 * self.level + 1;
        (self.number << shift)..=((self.number << shift) | ((1 << shift) - 1))
    }
}

/// The smallest cells of which at most so many cover the box.
fn covering(region: &Bounds, cells_max: usize) -> impl Iterator<Item = Cell> + use<> {
    let (low, high) = (on_grid(region.low), on_grid(region.high));
    let count = |axis: usize, level: u32| (high[axis] >> level) - (low[axis] >> level) + 1;
    let fits = |level: &u32| count(0, *level).saturating_mul(count(1, *level)) <= cells_max as u64;
    let level = (0..AXIS_BITS).find(fits).unwrap_or(AXIS_BITS);
    let along = move |axis: usize| (low[axis] >> level)..=(high[axis] >> level);
    along(0).flat_map(move |x| along(1).map(move |y| Cell::at([x, y], level)))
}

/// A greater coordinate never gets a smaller position.
fn on_grid(point: Position) -> [u64; 2] {
    const HALF: i64 = 1 << (AXIS_BITS - 1);
    [point[0], point[1]].map(|value| (((value / UNIT).floor() as i64).clamp(-HALF, HALF - 1) + HALF) as u64)
}

/// Puts a zero before each bit.
fn spread(bits: u64) -> u128 {
    /// Runs of so many ones, and as many zeros.
    const fn runs(width: u32) -> (u32, u128) {
        (width, u128::MAX / ((1 << width) + 1))
    }
    const STEPS: [(u32, u128); 6] = [runs(32), runs(16), runs(8), runs(4), runs(2), runs(1)];
    STEPS.into_iter().fold(u128::from(bits), |bits, (width, mask)| (bits | (bits << width)) & mask)
}

fn key(class: Class, id: u128) -> Key {
    let bytes = (((class as u128) << (2 * AXIS_BITS + 1)) | id).to_be_bytes();
    std::array::from_fn(|at| bytes[bytes.len() - KEY_BYTES + at])
}
