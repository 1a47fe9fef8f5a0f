//! Bounding boxes, and the forms of `box2d`. It is stored as four little-endian floats: the low X and Y, then the high ones.

use crate::digits::{DIGITS, write_coordinates};
use crate::{Part, Position};
use proto::{Error, Result, SqlState};
use std::array::from_fn;

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bounds {
    pub low: Position,
    pub high: Position,
}

impl Bounds {
    /// `None` for an empty part.
    #[inline]
    pub fn of(part: &Part) -> Option<Bounds> {
        if let Part::Point(point) = part {
            return point.map(Bounds::at);
        }
        let mut all = None;
        part.each_leaf(&mut |leaf| match leaf {
            // A hole does not count, even if it lies outside.
            Part::Polygon(rings) => Bounds::around(&rings[0]).add_to(&mut all),
            _ => leaf.each_path(|path| Bounds::around(path).add_to(&mut all)),
        });
        all
    }

    pub(crate) fn at(point: Position) -> Bounds {
        Bounds { low: point, high: point }
    }

    /// There must be a point.
    pub fn around(points: &[Position]) -> Bounds {
        points[1..].iter().fold(Bounds::at(points[0]), |all, point| all.union(&Bounds::at(*point)))
    }

    pub fn union(&self, other: &Bounds) -> Bounds {
        Bounds {
            low: from_fn(|axis| self.low[axis].min(other.low[axis])),
            high: from_fn(|axis| self.high[axis].max(other.high[axis])),
        }
    }

    pub(crate) fn add_to(self, all: &mut Option<Bounds>) {
        *all = Some(all.map_or(self, |all| all.union(&self)));
    }

    pub fn expanded(&self, margins: Position) -> Bounds {
        Bounds {
            low: from_fn(|axis| self.low[axis] - margins[axis]),
            high: from_fn(|axis| self.high[axis] + margins[axis]),
        }
    }

    /// The smallest box of `f32` around it. The operators of PostGIS compare such boxes.
    pub fn in_single_precision(&self) -> Bounds {
        let up = |value: f64| {
            f64::from(if f64::from(value as f32) < value { (value as f32).next_up() } else { value as f32 })
        };
        Bounds { low: self.low.map(|value| -up(-value)), high: self.high.map(up) }
    }

    pub fn overlaps(&self, other: &Bounds, dimensions: usize) -> bool {
        (0..dimensions).all(|axis| self.low[axis] <= other.high[axis] && other.low[axis] <= self.high[axis])
    }

    pub fn contains(&self, other: &Bounds) -> bool {
        (0..2).all(|axis| self.low[axis] <= other.low[axis] && other.high[axis] <= self.high[axis])
    }

    /// No two of their points are closer in the plane.
    pub(crate) fn gap(&self, other: &Bounds) -> f64 {
        let [x, y] =
            [0, 1].map(|axis| (self.low[axis] - other.high[axis]).max(other.low[axis] - self.high[axis]).max(0.0));
        (x * x + y * y).sqrt()
    }

    pub fn polygon(&self) -> Part {
        let Bounds { low, high } = *self;
        Part::Polygon(vec![vec![low, [low[0], high[1], low[2]], high, [high[0], low[1], high[2]], low]])
    }

    /// It is a point or a line if the box has no area.
    pub fn envelope(&self) -> Part {
        match [0, 1].map(|axis| self.low[axis] == self.high[axis]) {
            [true, true] => Part::Point(Some(self.low)),
            [false, false] => self.polygon(),
            _ => Part::Line(vec![self.low, self.high]),
        }
    }

    /// # Errors
    /// `22P02` unless it reads like `BOX(1 2,3 4)`.
    pub fn parse(text: &str) -> Result<Bounds> {
        let corner = |text: &str| {
            let (x, y) = text.trim().split_once(' ')?;
            Some([x.parse().ok()?, y.trim().parse().ok()?, 0.0])
        };
        let read = || {
            let (_, rest) = text.trim().split_once('(').filter(|(word, _)| word.eq_ignore_ascii_case("box"))?;
            let (first, second) = rest.strip_suffix(')')?.split_once(',')?;
            Some(Bounds::around(&[corner(first)?, corner(second)?]))
        };
        read().ok_or_else(|| {
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type box2d")
                .hint("Write BOX(xmin ymin,xmax ymax).")
        })
    }

    pub fn text(&self) -> String {
        let mut text = String::from("BOX(");
        for (corner, end) in [(self.low, ','), (self.high, ')')] {
            write_coordinates(&corner[..2], " ", DIGITS, &mut text);
            text.push(end);
        }
        text
    }

    pub fn encode(&self) -> Vec<u8> {
        self.low[..2].iter().chain(&self.high[..2]).flat_map(|value| value.to_le_bytes()).collect()
    }

    /// # Errors
    /// `22P03` unless there are 32 bytes.
    pub fn decode(bytes: &[u8]) -> Result<Bounds> {
        let (&[left, bottom, right, top], []) = bytes.as_chunks::<8>() else {
            return Err(Error::new(SqlState::INVALID_BINARY_REPRESENTATION, "invalid binary value for type box2d"));
        };
        Ok(Bounds {
            low: [left, bottom, [0; 8]].map(f64::from_le_bytes),
            high: [right, top, [0; 8]].map(f64::from_le_bytes),
        })
    }
}
