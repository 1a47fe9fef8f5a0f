//! The geometries of GeoJSON.

use crate::digits::{write_coordinates, write_list};
use crate::shape::{Size, check_depth};
use crate::{Bounds, Kind, Part, Position, Shape, invalid, srid};
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use serde_json::Value;

/// The options of `ST_AsGeoJSON`.
const BOUNDING_BOX: i32 = 1;
pub const SHORT_CRS: i32 = 2;
const LONG_CRS: i32 = 4;
pub const CRS_UNLESS_WGS84: i32 = 8;

/// What a value takes in memory while the text is read.
const VALUE_BYTES: usize = 80;

/// The shape has the `default_srid` unless the text names a system.
///
/// # Errors
/// `22P02` for anything but a geometry, and class `54` beyond the limits.
pub fn parse(text: &str, default_srid: i32) -> Result<Shape> {
    let value: Value =
        serde_json::from_str(&with_quoted_numbers(text)?).map_err(|_| malformed("The text is not valid JSON."))?;
    let srid = value["crs"]["properties"]["name"].as_str().map_or(default_srid, |name| {
        let number = name.rsplit(':').next().filter(|_| name.contains("EPSG:"));
        number.and_then(|number| number.parse().ok()).map_or(0, srid::clamped)
    });
    let mut has_z = false;
    let part = geometry(&value, &mut has_z)?;
    Shape { srid, has_z, part }.within_limits()
}

/// `serde_json` may get the last digit of a float wrong, so it is given strings. This pass also checks the size.
fn with_quoted_numbers(text: &str) -> Result<String> {
    let (mut out, mut is_in_string, mut is_escaped, mut is_in_number) = (String::new(), false, false, false);
    let (mut values_count, mut depth) = (0, 0_usize);
    for next in text.chars() {
        let is_number = !is_in_string && (matches!(next, '0'..='9' | '-') || (is_in_number && "+.eE".contains(next)));
        if std::mem::replace(&mut is_in_number, is_number) != is_number {
            out.push('"');
        }
        out.push(next);
        match next {
            _ if is_escaped => is_escaped = false,
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => is_escaped = next == '\\',
            ']' | '}' => depth = depth.saturating_sub(1),
            '[' | '{' | ',' => {
                // A map takes as much memory as eight other values. A point has four values, and a collection two levels.
                values_count += if next == '{' { 8 } else { 1 };
                depth += usize::from(next != ',');
                Size::default().add(values_count / 5)?;
                check_depth(depth.saturating_sub(5) / 2)?;
            }
            _ => {}
        }
    }
    allowance::require(values_count * VALUE_BYTES);
    Ok(out)
}

fn geometry(value: &Value, has_z: &mut bool) -> Result<Part> {
    let member = |name: &str| {
        let found =
            value.as_object().and_then(|members| members.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)));
        found.map(|(_, value)| value).ok_or_else(|| malformed(&format!("The member \"{name}\" is missing.")))
    };
    match member("type")?.as_str().and_then(Kind::named) {
        Some(kind @ Kind::GeometryCollection) => {
            Ok(Part::Collection(kind, list(member("geometries")?, |own| geometry(own, has_z))?))
        }
        Some(kind) => coordinates(kind, member("coordinates")?, has_z),
        None => Err(malformed("The type is not that of a geometry. Of a Feature, pass the member \"geometry\".")),
    }
}

fn coordinates(kind: Kind, value: &Value, has_z: &mut bool) -> Result<Part> {
    if let Some(member) = kind.member() {
        return Ok(Part::Collection(kind, list(value, |own| coordinates(member, own, has_z))?));
    }
    let mut path = |value: &Value| {
        list(value, |own| position(own, has_z)).map(|all| all.into_iter().flatten().collect::<Vec<_>>())
    };
    Ok(match kind {
        Kind::LineString => Part::Line(path(value)?),
        Kind::Polygon => {
            let mut rings = list(value, path)?;
            let has_outer = rings.first().is_some_and(|ring| !ring.is_empty());
            rings.retain(|ring| has_outer && !ring.is_empty());
            Part::Polygon(rings)
        }
        _ => Part::Point(position(value, has_z)?),
    })
}

fn position(value: &Value, has_z: &mut bool) -> Result<Option<Position>> {
    let number = |own: &Value| {
        own.as_str().and_then(|text| text.parse().ok()).ok_or_else(|| malformed("A coordinate is not a number."))
    };
    let numbers: Vec<f64> = list(value, number)?;
    *has_z |= numbers.len() > 2;
    match numbers[..] {
        [] => Ok(None),
        [_] => Err(malformed("A position has only one coordinate.")),
        [x, y] => Ok(Some([x, y, 0.0])),
        [x, y, z, ..] => Ok(Some([x, y, z])),
    }
}

fn list<T>(value: &Value, item: impl FnMut(&Value) -> Result<T>) -> Result<Vec<T>> {
    value
        .as_array()
        .ok_or_else(|| malformed("The arrays are not nested as the type requires."))?
        .iter()
        .map(item)
        .collect()
}

fn malformed(detail: &str) -> Error {
    Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid GeoJSON representation").detail(detail)
}

/// # Errors
/// `22023` for nested collections.
pub fn text(shape: &Shape, places: i32, options: i32) -> Result<String> {
    if !shape.part.is_empty() && shape.part.members().iter().any(|member| member.kind() == Kind::GeometryCollection) {
        return Err(invalid("GeoJSON cannot hold a collection within a collection"));
    }
    let (srid, mut further, mut out) = (shape.srid, String::new(), String::new());
    if srid != 0 && (options & (SHORT_CRS | LONG_CRS) != 0 || (options & CRS_UNLESS_WGS84 != 0 && srid != srid::WGS84))
    {
        let authority = if options & LONG_CRS == 0 { "EPSG" } else { "urn:ogc:def:crs:EPSG:" };
        further = format!(r#""crs":{{"type":"name","properties":{{"name":"{authority}:{srid}"}}}},"#);
    }
    if options & BOUNDING_BOX != 0 {
        let (bounds, places) = (Bounds::of(&shape.part).unwrap_or(Bounds::at([0.0; 3])), places.clamp(0, 100) as usize);
        let values =
            [bounds.low, bounds.high].into_iter().flat_map(|corner| corner.into_iter().take(shape.dimensions()));
        further +=
            &format!(r#""bbox":[{}],"#, values.map(|value| format!("{value:.places$}")).collect::<Vec<_>>().join(","));
    }
    Writer { shape, places }.object(&shape.part, &further, &mut out);
    Ok(out)
}

struct Writer<'a> {
    shape: &'a Shape,
    places: i32,
}

impl Writer<'_> {
    fn object(&self, part: &Part, further_members: &str, out: &mut String) {
        let content = if part.kind() == Kind::GeometryCollection { "geometries" } else { "coordinates" };
        out.push_str(&format!(r#"{{"type":"{}",{further_members}"{content}":"#, part.kind().name()));
        self.content(part, out);
        out.push('}');
    }

    fn content(&self, part: &Part, out: &mut String) {
        let position = |at: &Position, out: &mut String| {
            array(&[at], out, |at, out| write_coordinates(&at[..self.shape.dimensions()], ",", self.places, out));
        };
        match part {
            _ if part.is_empty() => out.push_str("[]"),
            Part::Point(point) => point.iter().for_each(|at| position(at, out)),
            Part::Line(points) => array(points, out, position),
            Part::Polygon(rings) => array(rings, out, |ring, out| array(ring, out, position)),
            Part::Collection(Kind::GeometryCollection, members) => {
                array(members, out, |own, out| self.object(own, "", out))
            }
            Part::Collection(_, members) => array(members, out, |own, out| self.content(own, out)),
        }
    }
}

fn array<T>(items: &[T], out: &mut String, write: impl Fn(&T, &mut String)) {
    out.push('[');
    write_list(items, ",", out, write);
    out.push(']');
}
