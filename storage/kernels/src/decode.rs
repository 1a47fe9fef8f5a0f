//! Decoding pages: bit-packed integers, their running sums, and floats that are stored as scaled integers.

use crate::Kernels;
use fearless_simd::prelude::*;
use fearless_simd::{f64x4, i64x4, u8x16, u8x32, u32x8, u64x4};

/// A value of up to this many bits lies within four bytes, at whichever bit it begins.
const LANE_WIDTH_MAX: usize = 25;
/// The same for eight bytes.
const WORD_WIDTH_MAX: usize = 57;
/// Every integer up to this is a float.
const EXACT_MAX: f64 = (1u64 << 53) as f64;

/// For each width, the four bytes around each of eight values, and how far to shift them. The bytes of the last four values are
/// counted from the byte in which those begin.
static LANES: [([u8; 32], [u32; 8]); LANE_WIDTH_MAX + 1] = {
    let mut lanes = [([0; 32], [0; 8]); LANE_WIDTH_MAX + 1];
    let mut at = 0;
    while at < 32 * lanes.len() {
        let (width, byte, lane) = (at / 32, at % 32, at % 32 / 4);
        lanes[width].0[byte] = (lane * width / 8 - lane / 4 * (width / 2) + byte % 4) as u8;
        lanes[width].1[lane] = (lane * width % 8) as u32;
        at += 1;
    }
    lanes
};

impl Kernels {
    /// Fills `out` with the values of `width` bits, at most 32, that `bytes` begin with. Missing bytes count as zeros.
    pub fn unpack(self, bytes: &[u8], width: usize, out: &mut [u32]) {
        let done = vectors!(self, simd => unpack(simd, bytes, width, out));
        for (out, at) in out[done..].iter_mut().zip(done..) {
            *out = packed_value(bytes, width, at) as u32;
        }
    }

    /// As `unpack`, for up to 64 bits, but each value and `step` are added to the result before it, beginning with `last`. Sums wrap.
    pub fn unpack_sums(self, bytes: &[u8], width: usize, step: i64, last: i64, out: &mut [i64]) {
        let done = vectors!(self, simd => match width {
            0..=LANE_WIDTH_MAX => unpack_sums(simd, bytes, width, step, last, out),
            _ => wide_sums(bytes, width, step, last, out),
        });
        let mut sum = out[..done].last().copied().unwrap_or(last);
        for (out, at) in out[done..].iter_mut().zip(done..) {
            sum = sum.wrapping_add(step.wrapping_add(packed_value(bytes, width, at) as i64));
            *out = sum;
        }
    }

    /// Replaces each integer with the bits of the float `integer / power`.
    pub fn unscale(self, values: &mut [i64], power: f64) {
        let done = vectors!(self, simd => unscale(simd, values, power));
        values[done..].iter_mut().for_each(|value| *value = (*value as f64 / power).to_bits() as i64);
    }

    /// The inverse of `unscale`. It stops with `false` at a value that would not come back bit for bit.
    pub fn scale(self, values: &[f64], power: f64, out: &mut [i64]) -> bool {
        assert_eq!(values.len(), out.len());
        let done = vectors!(self, simd => scale(simd, values, power, out));
        values[done..].iter().zip(&mut out[done..]).all(|(value, out)| {
            let whole = (value * power).round_ties_even();
            *out = whole as i64;
            whole.abs() <= EXACT_MAX && (*out as f64 / power).to_bits() == value.to_bits()
        })
    }
}

#[inline(always)]
fn packed_value(bytes: &[u8], width: usize, at: usize) -> u64 {
    let (byte, shift) = (at * width / 8, at * width % 8);
    let word = match bytes.get(byte..byte + 16) {
        Some(word) => u128::from_le_bytes(word.try_into().expect("sixteen bytes")),
        None => bytes.iter().skip(byte).rev().fold(0u128, |word, byte| word << 8 | u128::from(*byte)),
    };
    (word >> shift) as u64 & ((1u128 << width) - 1) as u64
}

/// The eight values from the one at `at` on, unless they are too wide or too near the end.
#[inline(always)]
fn eight<S: Simd>(simd: S, bytes: &[u8], width: usize, at: usize) -> Option<u32x8<S>> {
    let (places, shifts) = LANES.get(width)?;
    let bytes = bytes.get(at / 8 * width..)?.first_chunk::<32>()?;
    let (low, high) = (u8x16::from_slice(simd, &bytes[..16]), u8x16::from_slice(simd, &bytes[width / 2..][..16]));
    let words: u32x8<S> = low.combine(high).swizzle_dyn_within_blocks(u8x32::from_slice(simd, places)).bitcast();
    Some((words >> u32x8::from_slice(simd, shifts)) & u32x8::splat(simd, (1u32 << width) - 1))
}

#[inline(always)]
fn unpack<S: Simd>(simd: S, bytes: &[u8], width: usize, out: &mut [u32]) -> usize {
    let mut done = 0;
    for out in out.as_chunks_mut::<8>().0 {
        let Some(values) = eight(simd, bytes, width, done) else { break };
        values.store_slice(out);
        done += 8;
    }
    done
}

#[inline(always)]
fn unpack_sums<S: Simd>(simd: S, bytes: &[u8], width: usize, step: i64, last: i64, out: &mut [i64]) -> usize {
    let steps: [u64; 8] = std::array::from_fn(|at| (step as u64).wrapping_mul(at as u64 + 1));
    let (low_steps, high_steps) = (u64x4::from_slice(simd, &steps[..4]), u64x4::from_slice(simd, &steps[4..]));
    let (zero, mut last, mut done) = (u32x8::splat(simd, 0), u64x4::splat(simd, last as u64), 0);
    for out in out.as_chunks_mut::<8>().0 {
        let Some(mut sums) = eight(simd, bytes, width, done) else { break };
        // The running sums of each half, for which 32 bits have room.
        sums += zero.slide_within_blocks::<3>(sums);
        sums += zero.slide_within_blocks::<2>(sums);
        let (low, high): (u64x4<S>, u64x4<S>) = sums.widen();
        let high = high + high_steps + u64x4::splat(simd, low[3]);
        let results: [i64x4<S>; 2] = [(last + low + low_steps).bitcast(), (last + high).bitcast()];
        results[0].store_slice(&mut out[..4]);
        results[1].store_slice(&mut out[4..]);
        last += u64x4::splat(simd, high[3]);
        done += 8;
    }
    done
}

/// For values that are too wide for a lane, and mostly need only one word each.
#[inline(always)]
fn wide_sums(bytes: &[u8], width: usize, step: i64, mut sum: i64, out: &mut [i64]) -> usize {
    if width > WORD_WIDTH_MAX && width != 64 {
        return 0;
    }
    let (mask, mut done) = (u64::MAX >> (64 - width), 0);
    for out in out.as_chunks_mut::<8>().0 {
        let Some(bytes) = bytes.get(done / 8 * width..).and_then(<[u8]>::first_chunk::<72>) else { break };
        for (at, out) in out.iter_mut().enumerate() {
            let word = u64::from_le_bytes(*bytes[at * width / 8 % 64..].first_chunk().expect("eight bytes are left"));
            sum = sum.wrapping_add(step.wrapping_add(((word >> (at * width % 8)) & mask) as i64));
            *out = sum;
        }
        done += 8;
    }
    done
}

#[inline(always)]
fn unscale<S: Simd>(simd: S, values: &mut [i64], power: f64) -> usize {
    let vectors = values.as_chunks_mut::<4>().0;
    // Two loops, or the compiler would divide by one.
    if power == 1.0 {
        for vector in vectors {
            let floats: f64x4<S> = i64x4::from_slice(simd, vector).to_float();
            floats.bitcast::<i64x4<S>>().store_slice(vector);
        }
    } else {
        for vector in vectors {
            let floats: f64x4<S> = i64x4::from_slice(simd, vector).to_float();
            (floats / power).bitcast::<i64x4<S>>().store_slice(vector);
        }
    }
    values.len() / 4 * 4
}

#[inline(always)]
fn scale<S: Simd>(simd: S, values: &[f64], power: f64, out: &mut [i64]) -> usize {
    // Adding this to a float below 2^51 rounds it, and leaves the integer in the low bits. Larger values are left to the twin.
    let (shift, limit) = (f64x4::splat(simd, 0.75 * EXACT_MAX), f64x4::splat(simd, EXACT_MAX / 8.0));
    let mut done = 0;
    for (values, out) in values.as_chunks::<4>().0.iter().zip(out.as_chunks_mut::<4>().0) {
        let values = f64x4::from_slice(simd, values);
        let shifted = values * power + shift;
        let whole = shifted - shift;
        let is_same = (whole / power).bitcast::<i64x4<S>>().simd_eq(values.bitcast::<i64x4<S>>());
        if !(is_same & whole.abs().simd_le(limit)).all_true() {
            break;
        }
        (shifted.bitcast::<i64x4<S>>() - shift.bitcast::<i64x4<S>>()).store_slice(out);
        done += 4;
    }
    done
}
