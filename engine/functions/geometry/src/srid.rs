//! Coordinate systems. Any number may label a `geometry`, but only two have a meaning here.

use crate::{Shape, invalid};
use proto::{Error, Result};

/// Degrees of longitude and latitude.
pub const WGS84: i32 = 4326;
/// The meters of web maps.
pub const WEB_MERCATOR: i32 = 3857;
pub(crate) const EQUATOR_RADIUS_M: f64 = 6_378_137.0;
/// An angle that passes its limit by no more is a rounding error, and does not wrap around.
const ROUNDING_DEGREES: f64 = 1e-10;

/// Numbers beyond 999,999 are folded into the last 999.
pub fn clamped(srid: i32) -> i32 {
    if srid > 999_999 { 999_000 + srid % 999 } else { srid.max(0) }
}

pub(crate) fn of_geography(srid: i32) -> Result<i32> {
    match srid {
        0 | WGS84 => Ok(WGS84),
        WEB_MERCATOR => Err(invalid("Only lon/lat coordinate systems are supported in geography.")),
        _ => {
            Err(Error::unsupported(format!("a geography with SRID {srid}"))
                .hint("Convert the coordinates to SRID 4326."))
        }
    }
}

/// Makes a value of `geography`, whose coordinates are within their ranges.
///
/// # Errors
/// `22023` or `0A000` for another system than WGS 84.
pub fn geographic(mut shape: Shape) -> Result<Shape> {
    shape.srid = of_geography(shape.srid)?;
    let nudged =
        |angle: f64, max: f64| if angle.abs() <= max + ROUNDING_DEGREES { angle.clamp(-max, max) } else { angle };
    shape.part.move_points(&mut |[x, y, _]| {
        (*x, *y) = (nudged(*x, 180.0), nudged(*y, 90.0));
        if x.abs() > 180.0 || y.abs() > 90.0 {
            let (east, north) = (wrapped(*x), wrapped(*y));
            *x = if east == -180.0 { 180.0 } else { east };
            *y = if north.abs() > 90.0 { 180_f64.copysign(north) - north } else { north };
        }
    });
    Ok(shape)
}

/// Whether [`geographic`] wraps a coordinate around.
pub fn is_out_of_range(shape: &Shape) -> bool {
    let mut is_out = false;
    shape.part.each_path(|path| {
        is_out |= path.iter().any(|[x, y, _]| (x.abs() - 180.0).max(y.abs() - 90.0) > ROUNDING_DEGREES)
    });
    is_out
}

fn wrapped(degrees: f64) -> f64 {
    let rest = if degrees.abs() > 360.0 { degrees % 360.0 } else { degrees };
    if rest.abs() > 180.0 + ROUNDING_DEGREES { rest - 360_f64.copysign(rest) } else { rest }
}

/// # Errors
/// `22023` without an SRID or beyond a pole, and `0A000` for other systems.
pub fn transform(shape: &Shape, srid: i32) -> Result<Shape> {
    let project: fn(f64, f64) -> [f64; 2] = match (shape.srid, srid) {
        (0, _) => return Err(invalid("ST_Transform: Input geometry has unknown (0) SRID")),
        (_, 0) => return Err(invalid("ST_Transform: 0 is an invalid target SRID")),
        (from, to) if from == to => return Ok(shape.clone()),
        (WGS84, WEB_MERCATOR) => |x, y| {
            let north = if y.abs() > 90.0 { f64::NAN } else { y.to_radians().tan().asinh() };
            [wrapped(x).to_radians(), north].map(|value| value * EQUATOR_RADIUS_M)
        },
        (WEB_MERCATOR, WGS84) => |x, y| {
            let [east, north] = [x, y].map(|value| value * EQUATOR_RADIUS_M.recip());
            [wrapped(east.to_degrees()), north.sinh().atan().to_degrees()]
        },
        (from, to) => return Err(no_projection(&format!("from SRID {from} to {to}"))),
    };
    let mut moved = Shape { srid, ..shape.clone() };
    moved.part.move_points(&mut |[x, y, _]| [*x, *y] = project(*x, *y));
    if moved.part.is_finite() { Ok(moved) } else { Err(invalid("ST_Transform: a coordinate is out of range")) }
}

pub fn no_projection(which: &str) -> Error {
    Error::unsupported(format!("ST_Transform {which}"))
        .hint("It converts only between 4326 and 3857. For distances and areas in meters, cast to geography.")
}
