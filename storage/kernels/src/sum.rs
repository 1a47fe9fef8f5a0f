//! Sums, and least and greatest values.

use crate::Kernels;
use fearless_simd::prelude::*;
use fearless_simd::{f64x8, i32x8, i64x4, i64x8};

/// Floats are added up in this many sums side by side, whatever the instruction set, so they are always rounded alike.
const LANES: usize = 8;

macro_rules! magnitude {
    ($name:ident, $type:ty) => {
        /// The least `n` for which all values lie in `-2^n..2^n`. The compiler makes the vector loop.
        pub fn $name(self, values: &[$type]) -> u32 {
            let (mut bits, with) = (0, |bits: $type, value: &$type| bits | (value ^ (value << 1)));
            let done = vectors!(self, _ => {
                bits = values.iter().fold(0, with);
                values.len()
            });
            (values[done..].iter().fold(bits, with) | 1).cast_unsigned().ilog2()
        }
    };
}

impl Kernels {
    magnitude!(magnitude_i32, i32);
    magnitude!(magnitude_i64, i64);

    pub fn sum_f64(self, values: &[f64]) -> f64 {
        let mut lanes = [0.0; LANES];
        let done = vectors!(self, simd => sum_f64(simd, values, &mut lanes));
        for values in values[done..].chunks(LANES) {
            lanes.iter_mut().zip(values).for_each(|(lane, value)| *lane += value);
        }
        lanes.iter().sum()
    }

    pub fn sum_i32(self, values: &[i32]) -> i64 {
        let mut sum = 0;
        let done = vectors!(self, simd => sum_i32(simd, values, &mut sum));
        values[done..].iter().fold(sum, |sum, value| sum.wrapping_add(i64::from(*value)))
    }

    /// The least and the greatest value, if there are any.
    pub fn bounds_i64(self, values: &[i64]) -> Option<(i64, i64)> {
        let mut bounds = (*values.first()?, values[0]);
        let done = vectors!(self, simd => bounds_i64(simd, values, &mut bounds));
        Some(values[done..].iter().fold(bounds, |(min, max), value| (min.min(*value), max.max(*value))))
    }

    /// The least and the greatest value, if there are any and none is NaN. A zero is the first zero of the values, with its sign.
    pub fn bounds_f64(self, values: &[f64]) -> Option<(f64, f64)> {
        let mut bounds = (*values.first()?, values[0]);
        let done = vectors!(self, simd => bounds_f64(simd, values, &mut bounds));
        let widened =
            |(min, max): (f64, f64), value: &f64| (!value.is_nan()).then(|| (min.min(*value), max.max(*value)));
        let (min, max) = values[done..].iter().try_fold(bounds, widened)?;
        let signed =
            |bound: f64| if bound == 0.0 { values.iter().copied().find(|value| *value == 0.0) } else { Some(bound) };
        signed(min).zip(signed(max))
    }
}

#[inline(always)]
fn sum_f64<S: Simd>(simd: S, values: &[f64], lanes: &mut [f64; LANES]) -> usize {
    let mut sums = f64x8::splat(simd, 0.0);
    for values in values.as_chunks::<LANES>().0 {
        sums += f64x8::from_slice(simd, values);
    }
    sums.store_slice(lanes);
    values.len() / LANES * LANES
}

#[inline(always)]
fn sum_i32<S: Simd>(simd: S, values: &[i32], sum: &mut i64) -> usize {
    let mut sums = i64x4::splat(simd, 0);
    for values in values.as_chunks::<LANES>().0 {
        let (low, high): (i64x4<S>, i64x4<S>) = i32x8::from_slice(simd, values).widen();
        sums += low + high;
    }
    *sum = sums.reduce_sum();
    values.len() / LANES * LANES
}

#[inline(always)]
fn bounds_i64<S: Simd>(simd: S, values: &[i64], bounds: &mut (i64, i64)) -> usize {
    let (mut min, mut max) = (i64x8::splat(simd, bounds.0), i64x8::splat(simd, bounds.1));
    for values in values.as_chunks::<LANES>().0 {
        let values = i64x8::from_slice(simd, values);
        (min, max) = (min.min(values), max.max(values));
    }
    *bounds = (min.reduce_min(), max.reduce_max());
    values.len() / LANES * LANES
}

/// It stops before a NaN.
#[inline(always)]
fn bounds_f64<S: Simd>(simd: S, values: &[f64], bounds: &mut (f64, f64)) -> usize {
    let (mut min, mut max, mut done) = (f64x8::splat(simd, bounds.0), f64x8::splat(simd, bounds.1), 0);
    for values in values.as_chunks::<LANES>().0 {
        let values = f64x8::from_slice(simd, values);
        if values.is_nan().any_true() {
            break;
        }
        (min, max, done) = (min.min(values), max.max(values), done + LANES);
    }
    *bounds = (min.reduce_min(), max.reduce_max());
    done
}
