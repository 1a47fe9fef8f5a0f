//! Hashing keys of 64 bits for tables in memory. The hashes are never stored or sent.

use crate::Kernels;
use fearless_simd::prelude::*;
use fearless_simd::{u32x8, u64x4};

/// The golden ratio, and the factors of MurmurHash3's finalizer. They have 32 bits because AVX2 and NEON multiply no wider lanes.
const FACTORS: [u32; 3] = [0x9e37_79b1, 0x85eb_ca6b, 0xc2b2_ae35];

/// The hash of one key. A table should use its upper bits.
#[inline]
pub fn hash(key: u64) -> u32 {
    let both = key as u32 ^ ((key >> 32) as u32).wrapping_mul(FACTORS[0]);
    let both = (both ^ (both >> 16)).wrapping_mul(FACTORS[1]);
    (both ^ (both >> 13)).wrapping_mul(FACTORS[2])
}

impl Kernels {
    /// The [`hash()`] of each key.
    pub fn hashes(self, keys: &[u64], out: &mut [u32]) {
        assert_eq!(keys.len(), out.len());
        let done = vectors!(self, simd => hashes(simd, keys, out));
        keys[done..].iter().zip(&mut out[done..]).for_each(|(key, out)| *out = hash(*key));
    }
}

#[inline(always)]
fn hashes<S: Simd>(simd: S, keys: &[u64], out: &mut [u32]) -> usize {
    for (keys, out) in keys.as_chunks::<8>().0.iter().zip(out.as_chunks_mut::<8>().0) {
        let first: u32x8<S> = u64x4::from_slice(simd, &keys[..4]).bitcast();
        let second: u32x8<S> = u64x4::from_slice(simd, &keys[4..]).bitcast();
        let (low, high) = first.deinterleave(second);
        let both = low ^ (high * FACTORS[0]);
        let both = (both ^ (both >> 16u32)) * FACTORS[1];
        ((both ^ (both >> 13u32)) * FACTORS[2]).store_slice(out);
    }
    keys.len() / 8 * 8
}
