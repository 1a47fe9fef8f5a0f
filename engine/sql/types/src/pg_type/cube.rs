//! `cube`, kept as `(1, 2),(3, 4)` or as the point `(1, 2)`, and `earth`, which is such a point on the earth's surface.
//!
//! The text keeps the corners as they were given. So equal cubes may have different texts, and are compared by [`Cube::key`].

use super::network::invalid_binary;
use super::point::{enclosed, floats, read_list, write_list};
use super::{CanonicalText, PgType};
use crate::plain::trim;
use proto::{Error, Result, SqlState};

pub const DIMENSIONS_MAX: usize = 100;
pub const EARTH_RADIUS_M: f64 = 6_378_168.0;
/// The function that gives [`Cube::key`].
pub const CUBE_KEY: &str = "cube_key";
/// The binary form begins with the number of dimensions. With this bit, only one corner follows.
const POINT_BIT: u32 = 1 << 31;

pub(super) const CUBE: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(Cube::parse(text)?.text()),
    from_binary: |bytes, _| Ok(Cube::decode(bytes)?.text()),
    write_binary: |text, out| Cube::parse(text).map(|cube| cube.encode(out)),
    order_key: Some(CUBE_KEY),
};

pub(super) const EARTH: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(Cube::parse(text)?.on_earth()?.text()),
    from_binary: |bytes, _| Ok(Cube::decode(bytes)?.on_earth()?.text()),
    ..CUBE
};

/// For each dimension, the coordinates of the first and of the second corner.
#[derive(Debug, Clone)]
pub struct Cube(pub Vec<[f64; 2]>);

impl Cube {
    /// # Errors
    /// `22P02`, and `22003` for a number beyond the range of floats.
    pub fn parse(text: &str) -> Result<Cube> {
        let invalid = || Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for cube");
        let numbers = |list: &str| read_list(list, DIMENSIONS_MAX)?.ok_or_else(invalid);
        let corner = |text: &str| match enclosed(text, '(', ')').map(trim).ok_or_else(invalid)? {
            "" => Ok(Vec::new()),
            list => numbers(list),
        };
        let bracketed = enclosed(text, '[', ']');
        let corners = trim(bracketed.unwrap_or(text));
        match corners.find(')').map(|at| corners.split_at(at + 1)) {
            None => numbers(text).map(|point| Cube::point(&point)),
            Some((_, "")) => corner(text).map(|point| Cube::point(&point)),
            Some((first, rest)) => {
                let second = trim(rest).strip_prefix(',').ok_or_else(invalid)?;
                Cube::between(&corner(first)?, &corner(second)?).ok_or_else(invalid)
            }
        }
    }

    pub fn point(coordinates: &[f64]) -> Cube {
        Cube(coordinates.iter().map(|at| [*at; 2]).collect())
    }

    /// `None` unless the corners have the same dimensions.
    pub fn between(first: &[f64], second: &[f64]) -> Option<Cube> {
        (first.len() == second.len()).then(|| Cube(first.iter().zip(second).map(|(a, b)| [*a, *b]).collect()))
    }

    pub fn text(&self) -> String {
        self.corners().map(|corner| write_list(corner, ", ")).collect::<Vec<_>>().join(",")
    }

    pub fn is_point(&self) -> bool {
        self.0.iter().all(|[a, b]| a == b || (a.is_nan() && b.is_nan()))
    }

    /// The lower and the upper bound in a dimension, which counts from 0. Both are 0 in a dimension that it lacks.
    pub fn bounds(&self, dimension: usize) -> [f64; 2] {
        self.0.get(dimension).map_or([0.0; 2], |&[a, b]| if a > b { [b, a] } else { [a, b] })
    }

    /// With the lower corner first, and without `-0`.
    pub(super) fn normalized(&self) -> Cube {
        Cube((0..self.0.len()).map(|at| self.bounds(at).map(|bound| bound + 0.0)).collect())
    }

    /// Bytes that sort by the lower corner, then by the upper one, and then by the number of dimensions. Zeros are left out, so that
    /// a missing dimension counts as one.
    pub fn key(&self) -> Vec<u8> {
        let mut key = Vec::new();
        for side in 0..2 {
            for at in 0..self.0.len() {
                let (head, bits) = match self.bounds(at)[side] {
                    0.0 => continue,
                    bound if bound < 0.0 => ([0, at as u8], !bound.to_bits()),
                    bound => ([2, !(at as u8)], if bound.is_nan() { u64::MAX } else { bound.to_bits() }),
                };
                key.extend(head.into_iter().chain(bits.to_be_bytes()));
            }
            key.push(1);
        }
        key.push(self.0.len() as u8);
        key
    }

    /// # Errors
    /// `23514` unless it is a value of `earth`.
    pub fn on_earth(self) -> Result<Cube> {
        let radius_m = self.0.iter().map(|[at, _]| at * at).sum::<f64>().sqrt();
        let constraint = match () {
            () if self.0.len() > 3 => "not_3d",
            () if !self.is_point() => "not_point",
            () if (radius_m / EARTH_RADIUS_M - 1.0).abs() < 1e-6 => return Ok(self),
            () => "on_surface",
        };
        let message = format!("value for domain earth violates check constraint \"{constraint}\"");
        Err(Error::new(SqlState::CHECK_VIOLATION, message))
    }

    /// A point has only one.
    fn corners(&self) -> impl Iterator<Item = impl Iterator<Item = f64>> {
        (0..2 - usize::from(self.is_point())).map(|side| self.0.iter().map(move |both| both[side]))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend((self.0.len() as u32 | if self.is_point() { POINT_BIT } else { 0 }).to_be_bytes());
        out.extend(self.corners().flatten().flat_map(f64::to_be_bytes));
    }

    fn decode(bytes: &[u8]) -> Result<Cube> {
        let cube = bytes.split_first_chunk().and_then(|(header, rest)| {
            let header = u32::from_be_bytes(*header);
            let (count, corners_count) = ((header & !POINT_BIT) as usize, if header < POINT_BIT { 2 } else { 1 });
            let all = (count <= DIMENSIONS_MAX && rest.len() == 8 * count * corners_count).then(|| floats(rest))?;
            Cube::between(&all[..count], &all[all.len() - count..])
        });
        cube.ok_or_else(|| invalid_binary(&PgType::Cube))
    }
}
