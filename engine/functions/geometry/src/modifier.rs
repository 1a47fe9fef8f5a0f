//! What a type like `geometry(PointZ, 4326)` demands of its values.

use crate::wkb::{self, Header};
use crate::{Kind, Part, construct, invalid, srid, wkt};
use proto::Result;
use std::borrow::Cow;
use std::fmt;

/// `atttypmod`, which clients take apart: `SRID << 8 | kind << 2 | Z << 1`. An SRID or a kind of 0 allows any.
#[derive(Clone, Copy)]
pub struct Modifier(pub u32);

impl Modifier {
    /// # Errors
    /// `22023` for an unknown kind or a malformed SRID, and `0A000` for curves and M coordinates.
    pub fn parse(words: &[&str], is_geography: bool) -> Result<Modifier> {
        let malformed = || invalid(format!("Invalid geometry type modifier: {}", words.join(",")));
        let (tag, srid) = match words {
            [tag] => (tag, 0),
            [tag, srid] => (tag, srid::clamped(srid.parse().map_err(|_| malformed())?)),
            _ => return Err(malformed()),
        };
        let (name, has_z) = wkt::split_tag(tag)?;
        let kind = if name == "GEOMETRY" { 0 } else { Kind::named(&name).ok_or_else(malformed)? as u32 };
        let srid = if is_geography { srid::of_geography(srid)? } else { srid };
        Ok(Modifier(srid.cast_unsigned() << 8 | kind << 2 | u32::from(has_z) << 1))
    }

    pub fn srid(self) -> i32 {
        (self.0 >> 8).cast_signed()
    }

    pub fn has_z(self) -> bool {
        self.0 & 2 != 0
    }

    fn kind(self) -> Option<Kind> {
        Kind::numbered(self.0 >> 2 & 0x3f)
    }

    /// For example, `PointZ`.
    pub fn tag(self) -> String {
        format!("{}{}", self.kind().map_or("Geometry", Kind::name), if self.has_z() { "Z" } else { "" })
    }

    /// A stored shape without an SRID takes the column's, and a single one becomes a collection if the column holds those.
    ///
    /// # Errors
    /// `22023` if it does not fit.
    pub fn fit(self, stored: &[u8]) -> Result<Cow<'_, [u8]>> {
        let own = wkb::header(stored)?;
        let (kind, srid) = (self.kind().unwrap_or(own.kind), if self.srid() == 0 { own.srid } else { self.srid() });
        if own == (Header { kind, has_z: self.has_z(), srid }) {
            return Ok(Cow::Borrowed(stored));
        }
        if own.srid != 0 && own.srid != srid {
            return Err(invalid(format!("Geometry SRID ({}) does not match column SRID ({srid})", own.srid)));
        }
        let mut shape = wkb::decode(stored)?;
        shape.srid = srid;
        if kind.member() == Some(own.kind) {
            shape = construct::multi(&shape);
        } else if (own.kind, kind) == (Kind::MultiPoint, Kind::Point) && shape.part.is_empty() {
            shape.part = Part::Point(None);
        } else if own.kind != kind {
            return Err(invalid(format!(
                "Geometry type ({}) does not match column type ({})",
                own.kind.name(),
                kind.name()
            )));
        }
        match (own.has_z, self.has_z()) {
            (true, false) => Err(invalid("Geometry has Z dimension but column does not")),
            (false, true) => Err(invalid("Column has Z dimension but geometry does not")),
            _ => Ok(Cow::Owned(wkb::encode(&shape))),
        }
    }
}

impl fmt::Display for Modifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.srid() == 0 { f.write_str(&self.tag()) } else { write!(f, "{},{}", self.tag(), self.srid()) }
    }
}
