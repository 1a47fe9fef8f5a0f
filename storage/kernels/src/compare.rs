//! Comparing: values in, a mask out.

use crate::Kernels;
use fearless_simd::prelude::*;
use fearless_simd::{f64x4, i16x16, i32x8, i64x4, u8x32, u16x16, u32x8};

macro_rules! between {
    ($name:ident, $type:ty, $vector:ident, $lanes:literal) => {
        /// The values that are neither below `min` nor above `max`. A NaN is neither.
        pub fn $name(self, values: &[$type], min: $type, max: $type) -> Vec<u64> {
            let mut mask = vec![0; values.len().div_ceil(64)];
            let done = vectors!(self, simd => {
                let (min, max) = ($vector::splat(simd, min), $vector::splat(simd, max));
                whole_words(values, &mut mask, #[inline(always)] |values: &[$type; $lanes]| {
                    let values = $vector::from_slice(simd, values);
                    (!(values.simd_lt(min) | values.simd_gt(max))).to_bitmask()
                })
            });
            other_words(values, done, mask, |value| !((value < min) | (value > max)))
        }
    };
}

impl Kernels {
    between!(between_u8, u8, u8x32, 32);
    between!(between_u16, u16, u16x16, 16);
    between!(between_u32, u32, u32x8, 8);
    between!(between_i16, i16, i16x16, 16);
    between!(between_i32, i32, i32x8, 8);
    between!(between_i64, i64, i64x4, 4);
    between!(between_f64, f64, f64x4, 4);

    /// The codes whose bit is set in `members`. No code above 63 is a member.
    pub fn among(self, codes: &[u32], members: u64) -> Vec<u64> {
        let mut mask = vec![0; codes.len().div_ceil(64)];
        let done = vectors!(self, simd => among(simd, codes, members, &mut mask));
        other_words(codes, done, mask, |code| members.unbounded_shr(code) & 1 == 1)
    }

    /// The bytes that are one of `wanted`, such as the delimiters, quotes and line ends of CSV.
    pub fn find_bytes(self, bytes: &[u8], wanted: [u8; 4]) -> Vec<u64> {
        let mut mask = vec![0; bytes.len().div_ceil(64)];
        let done = vectors!(self, simd => find_bytes(simd, bytes, wanted, &mut mask));
        let [a, b, c, d] = wanted;
        other_words(bytes, done, mask, |byte| (byte == a) | (byte == b) | (byte == c) | (byte == d))
    }
}

#[inline(always)]
fn among<S: Simd>(simd: S, codes: &[u32], members: u64, mask: &mut [u64]) -> usize {
    let (low, high) = (u32x8::splat(simd, members as u32), u32x8::splat(simd, (members >> 32) as u32));
    whole_words(
        codes,
        mask,
        #[inline(always)]
        |codes: &[u32; 8]| {
            let codes = u32x8::from_slice(simd, codes);
            let half: u32x8<S> = codes.simd_lt(32u32).select(low, high);
            (((half >> (codes & 31u32)) & 1u32).simd_eq(1u32) & codes.simd_lt(64u32)).to_bitmask()
        },
    )
}

#[inline(always)]
fn find_bytes<S: Simd>(simd: S, bytes: &[u8], [a, b, c, d]: [u8; 4], mask: &mut [u64]) -> usize {
    whole_words(
        bytes,
        mask,
        #[inline(always)]
        |bytes: &[u8; 32]| {
            let bytes = u8x32::from_slice(simd, bytes);
            (bytes.simd_eq(a) | bytes.simd_eq(b) | bytes.simd_eq(c) | bytes.simd_eq(d)).to_bitmask()
        },
    )
}

/// Fills the words that have 64 values, with the bits that `test` gives for each vector.
#[inline(always)]
fn whole_words<T, const LANES: usize>(values: &[T], mask: &mut [u64], test: impl Fn(&[T; LANES]) -> u64) -> usize {
    for (values, word) in values.as_chunks::<64>().0.iter().zip(mask) {
        let mut bits = 0;
        for (at, vector) in values.as_chunks::<LANES>().0.iter().enumerate() {
            bits |= test(vector) << (at * LANES);
        }
        *word = bits;
    }
    values.len() / 64 * 64
}

fn other_words<T: Copy>(values: &[T], done: usize, mut mask: Vec<u64>, test: impl Fn(T) -> bool) -> Vec<u64> {
    for (values, word) in values[done..].chunks(64).zip(&mut mask[done / 64..]) {
        *word = values.iter().rev().fold(0, |bits, value| bits << 1 | u64::from(test(*value)));
    }
    mask
}
