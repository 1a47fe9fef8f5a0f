//! Filtering: the values that a mask selects are moved together.

use crate::Kernels;
use fearless_simd::prelude::*;
use fearless_simd::{mask32x8, mask64x4, u32x8, u64x4};

macro_rules! filter {
    ($name:ident, $type:ty, $vector:ident, $mask:ident, $lanes:literal) => {
        /// The values whose bits are set.
        pub fn $name(self, values: &[$type], mask: &[u64]) -> Vec<$type> {
            #[inline(always)]
            fn compress<S: Simd>(simd: S, values: &[$type], mask: &[u64], out: &mut Vec<$type>) -> usize {
                // A whole vector is stored each time, however few of its values count.
                let mut kept: [$type; 64] = [0; 64];
                for (values, word) in values.as_chunks::<64>().0.iter().zip(mask) {
                    if word.count_ones() < 64 / $lanes {
                        one_by_one(values, *word, out);
                        continue;
                    }
                    let mut count = 0;
                    for (at, vector) in values.as_chunks::<$lanes>().0.iter().enumerate() {
                        let bits = (*word >> (at * $lanes)) & ((1u64 << $lanes) - 1);
                        let vector = $vector::from_slice(simd, vector).compress($mask::from_bitmask(simd, bits));
                        vector.store_slice(&mut kept[count..count + $lanes]);
                        count += bits.count_ones() as usize;
                    }
                    out.extend_from_slice(&kept[..count]);
                }
                values.len() / 64 * 64
            }

            assert!(values.len() <= 64 * mask.len());
            let mut out = Vec::with_capacity(mask.iter().map(|word| word.count_ones() as usize).sum());
            let done = vectors!(self, simd => compress(simd, values, mask, &mut out));
            values[done..].chunks(64).zip(&mask[done / 64..]).for_each(|(values, word)| one_by_one(values, *word, &mut out));
            out
        }
    };
}

impl Kernels {
    filter!(filter_u32, u32, u32x8, mask32x8, 8);
    filter!(filter_u64, u64, u64x4, mask64x4, 4);
}

#[inline(always)]
fn one_by_one<T: Copy>(values: &[T], mut word: u64, out: &mut Vec<T>) {
    while word != 0 {
        out.push(values[word.trailing_zeros() as usize]);
        word &= word - 1;
    }
}
