//! Well-known binary, in ISO's form and in the extended one of PostGIS.
//!
//! ```text
//! shape    1 if little-endian u8 | type u32 | SRID i32, if the type says so | body
//! type     the kind, plus 1000 for Z (ISO), or with bit 31 for Z and bit 29 for an SRID (extended)
//! body     of a point: its coordinates f64, which are NaN if it is empty
//!          of anything else: count u32 | the bodies of its points or rings, or its members as shapes
//! ```

use crate::shape::{Size, check_depth, no_curves};
use crate::{Kind, Part, Position, Shape, no_measures, srid};
use proto::{Error, Result, SqlState};

const HAS_Z: u32 = 1 << 31;
const HAS_M: u32 = 1 << 30;
const HAS_SRID: u32 = 1 << 29;

/// What the first bytes of a shape say.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Header {
    pub kind: Kind,
    pub has_z: bool,
    pub srid: i32,
}

#[derive(Clone, Copy)]
pub struct Form {
    pub is_extended: bool,
    pub is_big_endian: bool,
}

/// Reads any form. As in PostGIS, bytes after the shape are ignored.
///
/// # Errors
/// `22P03` for malformed bytes, `0A000` for curves and M coordinates, and class `54` beyond the limits.
#[inline]
pub fn decode(bytes: &[u8]) -> Result<Shape> {
    stored_point(bytes).map_or_else(|| Reader::new(bytes).shape(0), Ok)
}

/// Most values are points with an SRID and without Z, whose fields lie at fixed offsets.
#[inline]
fn stored_point(bytes: &[u8]) -> Option<Shape> {
    let (srid, rest) = bytes.strip_prefix(&[1, 1, 0, 0, 0x20])?.split_first_chunk()?;
    let (&[x, y], []) = rest.as_chunks::<8>() else { return None };
    let part = point([x, y, [0; 8]].map(f64::from_le_bytes));
    Some(Shape { srid: srid::clamped(i32::from_le_bytes(*srid)), has_z: false, part })
}

fn point(at: Position) -> Part {
    Part::Point((!at[0].is_nan() || !at[1].is_nan()).then_some(at))
}

pub(crate) fn header(bytes: &[u8]) -> Result<Header> {
    Reader::new(bytes).header()
}

/// The stored form.
pub fn encode(shape: &Shape) -> Vec<u8> {
    encode_as(shape, Form { is_extended: true, is_big_endian: false })
}

pub fn encode_as(shape: &Shape, form: Form) -> Vec<u8> {
    let mut writer = Writer { shape, form, out: Vec::with_capacity(33) };
    writer.part(&shape.part, if form.is_extended { shape.srid } else { 0 });
    writer.out
}

struct Reader<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    size: Size,
}

impl Reader<'_> {
    fn new(rest: &[u8]) -> Reader<'_> {
        Reader { rest, is_big_endian: false, size: Size::default() }
    }

    fn shape(&mut self, depth: usize) -> Result<Shape> {
        check_depth(depth)?;
        let Header { kind, has_z, srid } = self.header()?;
        let line = |reader: &mut Self| reader.list(|reader| reader.position(has_z));
        let member = |reader: &mut Self| match reader.shape(depth + 1)? {
            own if own.has_z == has_z && kind.member().is_none_or(|kind| kind == own.part.kind()) => Ok(own.part),
            _ => Err(malformed("a member does not have the type or the dimensions of its collection")),
        };
        let part = match kind {
            Kind::Point => point(self.position(has_z)?),
            Kind::LineString => Part::Line(line(self)?),
            Kind::Polygon => Part::Polygon(self.list(line)?),
            _ => Part::Collection(kind, self.list(member)?),
        };
        Ok(Shape { srid, has_z, part })
    }

    fn header(&mut self) -> Result<Header> {
        let [order @ (0 | 1)] = self.take::<1>()? else { return Err(malformed("the byte order is unknown")) };
        self.is_big_endian = order == 0;
        let flags = u32::from_le_bytes(self.take()?);
        let number = flags & 0x0fff_ffff;
        let kind = match (number / 1000, number % 1000) {
            (0..=3, 8..=17) => return Err(no_curves()),
            (0..=3, 1..=7) if flags & HAS_M != 0 || number >= 2000 => return Err(no_measures()),
            (0 | 1, number) if let Some(kind) = Kind::numbered(number) => kind,
            _ => return Err(malformed("the type is unknown")),
        };
        let srid = if flags & HAS_SRID == 0 { 0 } else { srid::clamped(i32::from_le_bytes(self.take()?)) };
        Ok(Header { kind, has_z: flags & HAS_Z != 0 || number >= 1000, srid })
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let count = u32::from_le_bytes(self.take()?) as usize;
        if count == 0 {
            self.size.add(0)?;
        }
        // The count may be a lie.
        let mut items = Vec::with_capacity(count.min(1024));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn position(&mut self, has_z: bool) -> Result<Position> {
        self.size.add(1)?;
        Ok([self.take()?, self.take()?, if has_z { self.take()? } else { [0; 8] }].map(f64::from_le_bytes))
    }

    /// The next number, as little-endian bytes.
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (first, rest) = self.rest.split_first_chunk().ok_or_else(|| malformed("it ends too early"))?;
        self.rest = rest;
        Ok(reversed_if(self.is_big_endian, *first))
    }
}

struct Writer<'a> {
    shape: &'a Shape,
    form: Form,
    out: Vec<u8>,
}

impl Writer<'_> {
    fn part(&mut self, part: &Part, srid: i32) {
        self.out.push(u8::from(!self.form.is_big_endian));
        let z = u32::from(self.shape.has_z) * if self.form.is_extended { HAS_Z } else { 1000 };
        self.put((part.kind() as u32 + z + u32::from(srid != 0) * HAS_SRID).to_le_bytes());
        if srid != 0 {
            self.put(srid.to_le_bytes());
        }
        match part {
            Part::Point(point) => self.position(&point.unwrap_or([f64::NAN; 3])),
            Part::Line(points) => self.list(points, Self::position),
            _ if !self.form.is_extended && part.is_empty() => self.put([0; 4]),
            Part::Polygon(rings) => self.list(rings, |writer, ring| writer.list(ring, Self::position)),
            Part::Collection(_, members) => self.list(members, |writer, member| writer.part(member, 0)),
        }
    }

    fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.put((items.len() as u32).to_le_bytes());
        items.iter().for_each(|item| write(self, item));
    }

    fn position(&mut self, position: &Position) {
        position[..self.shape.dimensions()].iter().for_each(|value| self.put(value.to_le_bytes()));
    }

    fn put<const N: usize>(&mut self, little_endian: [u8; N]) {
        self.out.extend(reversed_if(self.form.is_big_endian, little_endian));
    }
}

fn reversed_if<const N: usize>(is_reversed: bool, mut bytes: [u8; N]) -> [u8; N] {
    if is_reversed {
        bytes.reverse();
    }
    bytes
}

#[cold]
fn malformed(why: &str) -> Error {
    Error::new(SqlState::INVALID_BINARY_REPRESENTATION, format!("invalid WKB: {why}"))
}
