//! Rounding floats to whole numbers. SSE2 has no instruction for it, so the twins call a function for each value.

use crate::Kernels;
use fearless_simd::f64x4;
use fearless_simd::prelude::*;

macro_rules! rounding {
    ($name:ident) => {
        /// Applies the method of `f64` that has this name to each value.
        pub fn $name(self, values: &mut [f64]) {
            let done = vectors!(self, simd => {
                for vector in values.as_chunks_mut::<4>().0 {
                    f64x4::from_slice(simd, vector).$name().store_slice(vector);
                }
                values.len() / 4 * 4
            });
            values[done..].iter_mut().for_each(|value| *value = f64::$name(*value));
        }
    };
}

impl Kernels {
    rounding!(floor);
    rounding!(ceil);
    rounding!(trunc);
    rounding!(round_ties_even);
}
