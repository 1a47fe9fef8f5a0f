//! Boxes for joins. Two shapes that are in a relation with the property `BoxesOverlap`, or within a distance, have boxes that overlap.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{BYTEA, FLOAT8};
use arrow::array::{ArrayRef, AsArray, FixedSizeListArray, Float32Array};
use arrow::datatypes::{DataType, Field, Float64Type};
use geometry::sphere::{RADIAN_M_MIN, Spherical};
use geometry::{Bounds, srid, wkb};
use proto::Result;
use std::sync::Arc;

/// The low ends along three axes, and then the high ones. The last axis points north.
pub type Ends = [f32; BOX_LENGTH];
const BOX_LENGTH: usize = 6;

const IN_PLANE: &str = "planar_box";
/// It lies around unit vectors, so it never wraps around.
const ON_EARTH: &str = "spherical_box";

pub(super) fn functions() -> Vec<Function> {
    let result = || DataType::new_fixed_size_list(DataType::Float32, BOX_LENGTH as i32, false);
    vec![
        Function::fixed(IN_PLANE, [BYTEA, FLOAT8], result(), |call| boxes(call, planar)),
        Function::fixed(ON_EARTH, [BYTEA, FLOAT8], result(), |call| boxes(call, spherical)),
    ]
}

fn planar(stored: &[u8], margin: f64) -> Result<Option<Bounds>> {
    let bounds = Bounds::of(&wkb::decode(stored)?.part);
    let flat = |[x, y, _]: [f64; 3]| [x, 0.0, y];
    Ok(bounds.map(|own| Bounds { low: flat(own.low), high: flat(own.high) }.expanded([margin * 1.000_001; 3])))
}

fn spherical(stored: &[u8], margin_m: f64) -> Result<Option<Bounds>> {
    let bounds = Spherical::new(srid::geographic(wkb::decode(stored)?)?)?.bounds();
    Ok(bounds.map(|own| own.expanded([(margin_m + 0.001) / RADIAN_M_MIN; 3])))
}

fn boxes(
    call: &Call,
    bounds_of: impl Fn(&[u8], f64) -> Result<Option<Bounds>>,
) -> datafusion::common::Result<ArrayRef> {
    const FAR: [f64; 3] = [f64::INFINITY; 3];
    let (shapes, margins, mut ends) = (call.array(0)?, call.array(1)?, Vec::with_capacity(call.rows * BOX_LENGTH));
    for both in shapes.as_binary::<i32>().iter().zip(margins.as_primitive::<Float64Type>()) {
        let Bounds { low, high } = match both {
            // Empty shapes equal each other, so they share a place.
            (Some(shape), Some(margin)) => bounds_of(shape, margin.abs())
                .map_err(raise)?
                .map_or(Bounds { low: FAR, high: FAR }, |own| own.in_single_precision()),
            _ => Bounds { low: FAR, high: FAR.map(|end| -end) },
        };
        // A NaN leaves that end open.
        ends.extend(
            low.map(|end| end.max(f64::NEG_INFINITY))
                .into_iter()
                .chain(high.map(|end| end.min(f64::INFINITY)))
                .map(|end| end as f32),
        );
    }
    let item = Arc::new(Field::new_list_field(DataType::Float32, false));
    Ok(Arc::new(FixedSizeListArray::try_new(item, BOX_LENGTH as i32, Arc::new(Float32Array::from(ends)), None)?))
}
