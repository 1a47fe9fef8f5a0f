//! Well-known text, in ISO's form `POINT Z (1 2 3)` and in the extended form `SRID=4326;POINT(1 2 3)`.

use crate::digits::{write_coordinates, write_list};
use crate::shape::{Size, check_depth, no_curves};
use crate::{Kind, Part, Position, Shape, geojson, invalid, no_measures, srid, wkb};
use proto::{Error, Result, SqlState};

const CURVES: [&str; 8] = [
    "CIRCULARSTRING",
    "COMPOUNDCURVE",
    "CURVEPOLYGON",
    "MULTICURVE",
    "MULTISURFACE",
    "POLYHEDRALSURFACE",
    "TRIANGLE",
    "TIN",
];

/// Reads any text that is a `geometry`: either form of WKT, hexadecimal WKB or GeoJSON.
///
/// # Errors
/// `22P02` for malformed text, `22023` for an incomplete shape, and those of [`wkb::decode`].
pub fn parse(text: &str) -> Result<Shape> {
    let mut reader = Reader { text, rest: text.trim_ascii_start(), has_z: None, size: Size::default() };
    let srid = reader.eat("SRID=").then(|| reader.srid()).transpose()?;
    let shape = match reader.rest.as_bytes().first() {
        Some(b'0') => wkb::decode(&from_hex(reader.rest.trim_ascii_end()).ok_or_else(|| reader.malformed())?)?,
        Some(b'{') => geojson::parse(reader.rest, 0)?,
        _ => {
            let part = reader.tagged(0)?;
            if !reader.rest.is_empty() {
                return Err(reader.malformed());
            }
            part.check_complete()?;
            Shape { srid: 0, has_z: reader.has_z == Some(true), part }
        }
    };
    Ok(Shape { srid: srid.unwrap_or(shape.srid), ..shape })
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}

/// Splits a word like `PointZ` into the name in upper case, and whether it has Z.
pub(crate) fn split_tag(word: &str) -> Result<(String, bool)> {
    let upper = word[..word.floor_char_boundary(32)].to_ascii_uppercase();
    let name = upper.trim_end_matches(['Z', 'M']);
    match &upper[name.len()..] {
        _ if CURVES.contains(&name) => Err(no_curves()),
        "M" | "ZM" if Kind::named(name).is_some() || name == "GEOMETRY" => Err(no_measures()),
        "Z" => Ok((name.to_owned(), true)),
        _ => Ok((upper, false)),
    }
}

struct Reader<'a> {
    text: &'a str,
    /// It never begins with a blank.
    rest: &'a str,
    has_z: Option<bool>,
    size: Size,
}

impl<'a> Reader<'a> {
    fn srid(&mut self) -> Result<i32> {
        let srid = self.token().parse().map_err(|_| self.malformed())?;
        self.expect(";").map(|()| srid::clamped(srid))
    }

    fn tagged(&mut self, depth: usize) -> Result<Part> {
        let (name, has_z) = split_tag(self.token())?;
        let kind = Kind::named(&name).ok_or_else(|| self.malformed())?;
        if has_z || self.eat("Z") {
            self.note_z(true)?;
        }
        if self.eat("M") { Err(no_measures()) } else { self.body(kind, depth) }
    }

    fn body(&mut self, kind: Kind, depth: usize) -> Result<Part> {
        check_depth(depth)?;
        if self.eat("EMPTY") {
            return self.size.add(0).map(|()| Part::empty(kind));
        }
        let member = |reader: &mut Self| match kind.member() {
            Some(Kind::Point) if !reader.rest.starts_with(['(', 'E', 'e']) => Ok(Part::Point(Some(reader.position()?))),
            Some(kind) => reader.body(kind, depth + 1),
            None => reader.tagged(depth + 1),
        };
        Ok(match kind {
            Kind::Point => match self.list(Self::position)?[..] {
                [position] => Part::Point(Some(position)),
                _ => return Err(self.malformed()),
            },
            Kind::LineString => Part::Line(self.list(Self::position)?),
            Kind::Polygon => Part::Polygon(self.list(|reader| reader.list(Self::position))?),
            _ => Part::Collection(kind, self.list(member)?),
        })
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect("(")?;
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        self.expect(")").map(|()| items)
    }

    fn position(&mut self) -> Result<Position> {
        self.size.add(1)?;
        match [self.number()?, self.number()?, self.number()?, self.number()?] {
            [Some(x), Some(y), z, None] => self.note_z(z.is_some()).map(|()| [x, y, z.unwrap_or(0.0)]),
            [.., Some(_)] => Err(no_measures()),
            _ => Err(self.malformed()),
        }
    }

    fn number(&mut self) -> Result<Option<f64>> {
        Some(self.token()).filter(|token| !token.is_empty()).map(str::parse).transpose().map_err(|_| self.malformed())
    }

    fn note_z(&mut self, has_z: bool) -> Result<()> {
        if *self.has_z.get_or_insert(has_z) == has_z {
            Ok(())
        } else {
            Err(invalid("can not mix dimensionality in a geometry"))
        }
    }

    fn token(&mut self) -> &'a str {
        let length = self.rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let (token, rest) = self.rest.split_at(length);
        self.rest = rest.trim_ascii_start();
        token
    }

    fn eat(&mut self, word: &str) -> bool {
        let found = self.rest.split_at_checked(word.len()).filter(|(start, _)| start.eq_ignore_ascii_case(word));
        self.rest = found.map_or(self.rest, |(_, rest)| rest.trim_ascii_start());
        found.is_some()
    }

    fn expect(&mut self, word: &str) -> Result<()> {
        if self.eat(word) { Ok(()) } else { Err(self.malformed()) }
    }

    fn malformed(&self) -> Error {
        let at = self.text.len() - self.rest.len();
        let near =
            &self.text[self.text.floor_char_boundary(at.saturating_sub(40))..self.text.floor_char_boundary(at + 1)];
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "parse error - invalid geometry")
            .detail(format!("The error is at position {}, at the end of \"{near}\".", at + 1))
    }
}

pub fn text(shape: &Shape, places: i32, is_extended: bool) -> String {
    let mut out = if is_extended && shape.srid != 0 { format!("SRID={};", shape.srid) } else { String::new() };
    Writer { shape, places, is_extended }.tagged(&shape.part, &mut out);
    out
}

struct Writer<'a> {
    shape: &'a Shape,
    places: i32,
    is_extended: bool,
}

impl Writer<'_> {
    fn tagged(&self, part: &Part, out: &mut String) {
        out.push_str(&part.kind().name().to_ascii_uppercase());
        if self.shape.has_z && !self.is_extended {
            out.push_str(" Z ");
        }
        self.body(part, out);
    }

    fn body(&self, part: &Part, out: &mut String) {
        let position =
            |at: &Position, out: &mut String| write_coordinates(&at[..self.shape.dimensions()], " ", self.places, out);
        match part {
            Part::Point(point) => enclosed(point.as_slice(), out, position),
            Part::Line(points) => enclosed(points, out, position),
            Part::Polygon(rings) => enclosed(rings, out, |ring, out| enclosed(ring, out, position)),
            Part::Collection(kind, members) => enclosed(members, out, |member, out| match member {
                _ if *kind == Kind::GeometryCollection => self.tagged(member, out),
                Part::Point(Some(at)) if self.is_extended => position(at, out),
                _ => self.body(member, out),
            }),
        }
    }
}

fn enclosed<T>(items: &[T], out: &mut String, write: impl Fn(&T, &mut String)) {
    if items.is_empty() {
        return out.push_str(if out.ends_with(char::is_alphabetic) { " EMPTY" } else { "EMPTY" });
    }
    out.push('(');
    write_list(items, ",", out, write);
    out.push(')');
}
