//! The order of shapes. Empty ones come first, and the others follow the Hilbert curve through the centers of their boxes.

use crate::sphere::{Spherical, position};
use crate::{Bounds, Part, Shape, srid, wkb};

/// The curve covers this range of longitudes and of latitudes: degrees for a `geometry`, and radians for a `geography`.
const ANGLES: [f64; 2] = [512.0, 256.0];

/// Bytes that sort as the stored shape does. Shapes at one place on the curve sort by SRID, dimensions, kind, counts and coordinates.
pub fn order_key(stored: &[u8], is_geography: bool) -> Vec<u8> {
    let mut contents = Vec::new();
    let place = wkb::decode(stored).ok().and_then(|shape| {
        contents.extend(shape.srid.to_be_bytes());
        contents.push(u8::from(shape.has_z));
        write_contents(&shape.part, shape.dimensions(), &mut contents);
        let [x, y] = if is_geography { center_on_earth(shape)? } else { center_in_plane(&shape)? };
        Some(hilbert(y.to_bits(), x.to_bits()))
    });
    [&[u8::from(place.is_some())], &place.unwrap_or(0).to_be_bytes()[..], &contents, stored].concat()
}

fn center_in_plane(shape: &Shape) -> Option<[f32; 2]> {
    let Bounds { low, high } = Bounds::of(&shape.part)?.in_single_precision();
    let center = [0, 1].map(|axis| low[axis].midpoint(high[axis]) as f32);
    Some(match shape.srid {
        srid::WGS84 => scaled(center.map(f64::from), ANGLES),
        srid::WEB_MERCATOR => scaled(center.map(f64::from), [67_108_864.0; 2]),
        _ => center,
    })
}

fn center_on_earth(shape: Shape) -> Option<[f32; 2]> {
    let Bounds { low, high } = Spherical::new(shape).ok()?.bounds()?.in_single_precision();
    let [x, y, _] = position(std::array::from_fn(|axis| low[axis].midpoint(high[axis])));
    Some(scaled([x, y].map(f64::to_radians), ANGLES))
}

/// Between 1 and 2, the bits of floats are spaced evenly.
fn scaled(center: [f64; 2], widths: [f64; 2]) -> [f32; 2] {
    [0, 1].map(|axis| (1.5 + center[axis] / widths[axis]) as f32)
}

fn write_contents(part: &Part, dimensions: usize, out: &mut Vec<u8>) {
    let counts = match part {
        Part::Polygon(rings) => std::iter::once(rings.len()).chain(rings.iter().map(Vec::len)).collect(),
        Part::Collection(_, members) => vec![members.len()],
        _ => vec![part.points_count()],
    };
    out.push(part.kind() as u8);
    out.extend(counts.into_iter().flat_map(|count| (count as u32).to_le_bytes()));
    match part {
        Part::Collection(_, members) => members.iter().for_each(|member| write_contents(member, dimensions, out)),
        _ => part.each_path(|path| {
            out.extend(path.iter().flat_map(|at| &at[..dimensions]).flat_map(|value| value.to_le_bytes()))
        }),
    }
}

fn hilbert(mut x: u32, mut y: u32) -> u64 {
    (0..32).rev().fold(0, |place, bit| {
        let (right, up) = (x >> bit & 1, y >> bit & 1);
        if up == 0 {
            (x, y) = if right == 1 { (!y, !x) } else { (y, x) };
        }
        place << 2 | u64::from((3 * right) ^ up)
    })
}
