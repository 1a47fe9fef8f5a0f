//! `geometry`, `geography` and `box2d`. The crate `geometry` has their meaning.

use super::{CanonicalBytes, PgType};
use geometry::{Bounds, Modifier, srid, wkb, wkt};

pub(super) const GEOMETRY: CanonicalBytes = CanonicalBytes {
    from_text: |text| Ok(wkb::encode(&wkt::parse(text)?)),
    from_binary: |bytes| Ok(wkb::encode(&wkb::decode(bytes)?)),
    write_text: |stored, out| {
        out.extend(
            stored.iter().flat_map(|byte| [byte >> 4, byte & 15].map(|digit| b"0123456789ABCDEF"[usize::from(digit)])),
        );
    },
    write_binary: |stored, out| out.extend_from_slice(stored),
    fit: |stored, modifier| Modifier(modifier).fit(stored),
};

pub(super) const GEOGRAPHY: CanonicalBytes = CanonicalBytes {
    from_text: |text| Ok(wkb::encode(&srid::geographic(wkt::parse(text)?)?)),
    from_binary: |bytes| Ok(wkb::encode(&srid::geographic(wkb::decode(bytes)?)?)),
    ..GEOMETRY
};

/// PostGIS has no binary form for it, so ours is the stored one.
pub(super) const BOX: CanonicalBytes = CanonicalBytes {
    from_text: |text| Ok(Bounds::parse(text)?.encode()),
    from_binary: |bytes| Ok(Bounds::decode(bytes)?.encode()),
    write_text: |stored, out| {
        out.extend(Bounds::decode(stored).map(|bounds| bounds.text()).unwrap_or_default().bytes())
    },
    ..GEOMETRY
};

/// What a client is told about a literal that is not taken as it was written.
pub fn notice_for(text: &str, ty: &PgType) -> Option<&'static str> {
    let is_wrapped =
        matches!(ty, PgType::Geography(_)) && wkt::parse(text).is_ok_and(|shape| srid::is_out_of_range(&shape));
    is_wrapped.then_some("Coordinate values were coerced into range [-180 -90, 180 90] for GEOGRAPHY")
}
