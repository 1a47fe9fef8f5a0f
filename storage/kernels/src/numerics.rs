//! Numerics that lie within the views of an Arrow array, in the layout of `numeric_bytes`. A view is two words here.
//!
//! The loops have no branches, so the compiler turns them into vector instructions, and each is its own scalar twin.

use crate::Kernels;
use std::ops::RangeInclusive;

/// Stands for the digits of a value that the caller must read by itself.
pub const UNREAD: i64 = i64::MIN;
/// The first word of zero, but for its scale.
const ZERO: u64 = 0x80_0000_0003;
/// Multiplying a multiple of five by this divides it by five.
const FIFTH: u64 = 0xcccc_cccc_cccc_cccd;

impl Kernels {
    /// The digits of each value at the last of `scales`, or [`UNREAD`] if they are too many or its own scale is not among them.
    /// Digits stay below 10^16.
    pub fn numeric_digits(self, views: &[u64], scales: RangeInclusive<u16>) -> Vec<i64> {
        let (views, min, max) = (views.as_chunks::<2>().0, i64::from(*scales.start()), i64::from(*scales.end()));
        let mut out = vec![UNREAD; views.len()];
        let done = vectors!(self, _ => all_digits(views, min, max, &mut out));
        all_digits(&views[done..], min, max, &mut out[done..]);
        out
    }

    /// Takes the zeros off the end of each fraction. Returns false, and leaves arbitrary views, unless all are ordinary numbers or empty.
    pub fn trim_numerics(self, views: &mut [u64]) -> bool {
        let (views, mut refused) = (views.as_chunks_mut::<2>().0, 0);
        let done = vectors!(self, _ => {
            refused = trim(views);
            views.len()
        });
        refused + trim(&mut views[done..]) == 0
    }
}

/// The fields of a view. The others are arbitrary unless `is_ordinary` is set.
struct Fields {
    /// A finite number other than zero, with a short exponent and a scale below 256.
    is_ordinary: bool,
    /// All bits are set for a negative number.
    sign: u64,
    exponent: i64,
    pairs_count: i64,
    /// The pairs of digits, with the last one in the highest byte.
    pairs: u64,
    /// Where the scale lies in the second word.
    scale_shift: u64,
}

#[inline(always)]
fn fields([low, high]: [u64; 2]) -> Fields {
    let (pairs_count, sign) = ((low & 0xffff_ffff) as i64 - 4, ((low >> 39) & 1).wrapping_sub(1));
    let exponent = (((low >> 32) ^ sign) & 0xff) as i64 - 0xc0;
    let scale_shift = (8 * pairs_count - 8) as u64 & 56;
    let pairs = (((low >> 40) | (high << 24)) ^ sign).wrapping_sub(0x0101_0101_0101_0101) << (56 - scale_shift);
    let has_short_scale = (((low >> 56) | (high << 8)) >> scale_shift) & 0xff == 0;
    let is_ordinary = ((pairs_count - 1) & !7 == 0) & ((exponent + 32) & !63 == 0) & has_short_scale;
    Fields { is_ordinary, sign, exponent, pairs_count, pairs, scale_shift }
}

#[inline(always)]
fn all_digits(views: &[[u64; 2]], min: i64, max: i64, out: &mut [i64]) -> usize {
    if max % 2 == 0 {
        for (view, out) in views.iter().zip(out) {
            *out = digits::<false>(*view, min, max);
        }
    } else {
        for (view, out) in views.iter().zip(out) {
            *out = digits::<true>(*view, min, max);
        }
    }
    views.len()
}

/// At an odd scale, the last pair has one zero too many.
#[inline(always)]
fn digits<const IS_ODD: bool>([low, high]: [u64; 2], min: i64, max: i64) -> i64 {
    let Fields { is_ordinary, sign, exponent, pairs_count, pairs, scale_shift } = fields([low, high]);
    let wanted_count = exponent + (max + 1) / 2;
    let pairs = pairs >> ((8 * (wanted_count - pairs_count)) & 56);
    let fours = (pairs & 0xff_00ff_00ff_00ff) * 100 + ((pairs >> 8) & 0xff_00ff_00ff_00ff);
    let eights = (fours & 0xffff_0000_ffff) * 10_000 + ((fours >> 16) & 0xffff_0000_ffff);
    let magnitude = (eights & 0xffff_ffff) * 100_000_000 + (eights >> 32);
    let magnitude = if IS_ODD { (magnitude >> 1).wrapping_mul(FIFTH) } else { magnitude };
    let is_zero = low & 0xffff_ffff_ffff == ZERO;
    let scale = (if is_zero { low >> 48 } else { high >> scale_shift }) as i64;
    let digits = if is_zero { 0 } else { (magnitude ^ sign).wrapping_sub(sign) as i64 };
    if (is_zero | (is_ordinary & (wanted_count <= 8))) & (min <= scale) & (scale <= max) { digits } else { UNREAD }
}

/// Returns how many views it has refused.
#[inline(always)]
fn trim(views: &mut [[u64; 2]]) -> u64 {
    let mut refused = 0_u64;
    for view in views {
        let [low, high] = *view;
        let Fields { is_ordinary, exponent, pairs_count, pairs, scale_shift, .. } = fields([low, high]);
        let last = pairs >> 56;
        let ends_in_zero = ((last * 205) >> 11) * 10 == last;
        let scale = (2 * (pairs_count - exponent) - i64::from(ends_in_zero)).max(0) as u64;
        let high = (high & !(0xff << scale_shift)) | (scale << scale_shift);
        let is_bare = (low & 0xff_ffff_ffff == ZERO) | (low == 0);
        refused = refused.wrapping_add(u64::from(!(is_ordinary | is_bare)));
        *view = [if is_bare { low & ZERO } else { low }, if is_bare { 0 } else { high }];
    }
    refused
}
