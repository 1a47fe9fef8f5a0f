//! The order of shapes. Empty ones come first, and the others follow the Hilbert curve through the centers of their boxes.

use crate::{Bounds, Part, srid, wkb};

/// Bytes that sort as the stored shape does. Shapes at one place on the curve sort by their kinds, counts and coordinates.
pub fn order_key(stored: &[u8]) -> Vec<u8> {
    let mut contents = Vec::new();
    let place = wkb::decode(stored).ok().and_then(|shape| {
        write_contents(&shape.part, shape.dimensions(), &mut contents);
        let Bounds { low, high } = Bounds::of(&shape.part)?.in_single_precision();
        let center = [0, 1].map(|axis| low[axis].midpoint(high[axis]) as f32);
        // Between 1 and 2, the bits of floats are spaced evenly.
        let scaled = |widths: [f64; 2]| [0, 1].map(|axis| (1.5 + f64::from(center[axis]) / widths[axis]) as f32);
        let [x, y] = match shape.srid {
            srid::WGS84 => scaled([512.0, 256.0]),
            srid::WEB_MERCATOR => scaled([67_108_864.0; 2]),
            _ => center,
        };
        Some(hilbert(y.to_bits(), x.to_bits()))
    });
    [&[u8::from(place.is_some())], &place.unwrap_or(0).to_be_bytes()[..], &contents, stored].concat()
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
