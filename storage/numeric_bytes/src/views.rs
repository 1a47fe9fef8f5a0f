//! Numerics of up to 16 digits, whose bytes fit into the view of an Arrow array. They are read and written in registers, with
//! all pairs of digits at once.
//!
//! ```text
//! length u32 | class and exponent u8 | up to eight pairs | end u8 | scale u16 | zeros; from the lowest byte of the view
//! ```

use super::{MIDDLE, ZERO};
use arrow::array::{Array, BinaryViewArray, make_view};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::datatypes::i256;

/// The powers of ten that fit into an `i64`.
pub const POWERS: [u64; 19] = {
    let mut powers = [1; 19];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// The largest scale that [`read_view`] gives.
pub const VIEW_SCALE_MAX: u16 = 38;
pub(super) const ONES: u64 = u64::from_le_bytes([1; 8]);
/// A view holds a value up to this length itself.
const INLINE_BYTES_MAX: usize = 12;
/// Longer values go into buffers of about this size.
const BUFFER_BYTES: usize = 1 << 20;
/// The view of zero, but for its scale.
const ZERO_VIEW: u128 = 3 | ((ZERO as u128) << 32);

/// The digits and the scale of the number in a view. `None` is always allowed: the caller then reads the bytes.
#[inline(always)]
pub fn read_view(view: u128) -> Option<(i64, u16)> {
    let count = (view as u32).wrapping_sub(4);
    if !(1..=8).contains(&count) {
        let scale = ((view >> 40) as u16).swap_bytes();
        return (view & 0xff_ffff_ffff == ZERO_VIEW && scale <= VIEW_SCALE_MAX).then_some((0, scale));
    }
    let (first, unused) = ((view >> 32) as u8, 64 - 8 * count);
    let sign = !(i64::from(first as i8) >> 7);
    let scale = (((view >> 56) >> (8 * count - 8)) as u16).swap_bytes();
    let digits = digits_of(((view >> 40) as u64 ^ sign as u64).wrapping_sub(ONES) << unused);
    // One zero more than is missing, because the last pair may have a digit too many. A wide exponent is out of range here.
    let zeros = 2 * (i32::from(first ^ sign as u8) - i32::from(MIDDLE) - count as i32) + i32::from(scale) + 1;
    let digits = (digits.checked_mul(*POWERS.get(zeros as usize)?)? / 10) as i64;
    (scale <= VIEW_SCALE_MAX).then_some(((digits ^ sign) - sign, scale))
}

/// The view of `digits * 10^-scale`; `None` if it may not fit into one.
#[inline(always)]
fn view_of(digits: i64, scale: u16) -> Option<u128> {
    // The point lies between two pairs.
    let magnitude = digits.unsigned_abs().saturating_mul(1 + 9 * u64::from(scale % 2));
    if magnitude >= POWERS[16] || scale > VIEW_SCALE_MAX {
        return None;
    }
    if magnitude == 0 {
        return Some(ZERO_VIEW | (u128::from(scale) << 48));
    }
    let pairs = eight_pairs(magnitude);
    // The bits of the pairs of zeros at both ends.
    let (before, after) = (pairs.trailing_zeros() & 56, pairs.leading_zeros() & 56);
    let (unused, sign) = ((before + after) & 56, (digits >> 63) as u64);
    let first = (MIDDLE + 8 - before as u8 / 8 - scale.div_ceil(2) as u8) ^ sign as u8;
    let end = (sign & 0xff) | (u64::from(scale) << 16);
    let bytes = ((u128::from(end) << 64) | u128::from(((pairs + ONES) ^ sign) << after)) >> unused;
    Some(u128::from(12 - unused / 8) | (u128::from(first) << 32) | (bytes << 40))
}

/// Sixteen digits as eight bytes, with the first pair in the lowest.
#[inline(always)]
pub(super) fn eight_pairs(digits: u64) -> u64 {
    match digits < POWERS[8] {
        true => four_pairs(digits as u32) << 32,
        false => four_pairs((digits / POWERS[8]) as u32) | (four_pairs((digits % POWERS[8]) as u32) << 32),
    }
}

/// The inverse of `eight_pairs`.
#[inline(always)]
pub(super) fn digits_of(pairs: u64) -> u64 {
    let fours = (pairs & 0xff_00ff_00ff_00ff) * 100 + ((pairs >> 8) & 0xff_00ff_00ff_00ff);
    let eights = (fours & 0xffff_0000_ffff) * 10_000 + ((fours >> 16) & 0xffff_0000_ffff);
    (eights & 0xffff_ffff) * 100_000_000 + (eights >> 32)
}

/// Eight digits as four bytes, with the first pair in the lowest.
#[inline(always)]
fn four_pairs(digits: u32) -> u64 {
    let fours = u64::from(digits / 10_000) | (u64::from(digits % 10_000) << 32);
    // This divides both halves by 100.
    let firsts = ((fours * 5243) >> 19) & 0x7f_0000_007f;
    let pairs = firsts | ((fours - firsts * 100) << 8);
    (pairs | (pairs >> 16)) & 0xffff_ffff
}

/// As [`super::write_trimmed`]; `None` for what is not an ordinary number within its view.
#[inline(always)]
fn trimmed_view(view: u128) -> Option<u128> {
    let (count, first) = ((view as u32).wrapping_sub(4), (view >> 32) as u8);
    let sign = !((first as i8) >> 7) as u8;
    let exponent = i32::from(first ^ sign) - i32::from(MIDDLE);
    if !(1..=8).contains(&count) || exponent.abs() > super::EXPONENT_MAX {
        return None;
    }
    // The last pair, the end and the scale.
    let tail = ((view >> 40) >> (8 * count - 8)) as u32;
    let scale = (2 * (count as i32 - exponent) - i32::from((tail as u8 ^ sign) % 10 == 1)).max(0) as u32;
    Some(view ^ ((u128::from((tail >> 16) ^ (scale << 8)) << (8 * count - 8)) << 56))
}

/// The same values without zeros at the end of their fractions.
pub fn trimmed(values: &BinaryViewArray) -> BinaryViewArray {
    let mut maker = ViewMaker::default();
    let views = values.views().iter().enumerate().map(|(row, view)| {
        trimmed_view(*view).unwrap_or_else(|| maker.of_written(|out| super::write_trimmed(values.value(row), out)))
    });
    let views = views.collect();
    maker.finish(views, values.nulls().cloned())
}

/// Makes the views of one column, and keeps the bytes of the values that are too long for theirs. The view of a NULL is 0.
#[derive(Default)]
pub struct ViewMaker {
    full: Vec<Buffer>,
    open: Vec<u8>,
}

impl ViewMaker {
    /// Returns the view of `digits * 10^-scale`.
    #[inline(always)]
    pub fn of_digits(&mut self, digits: i128, scale: u16) -> u128 {
        if let Ok(digits) = i64::try_from(digits)
            && let Some(view) = view_of(digits, scale)
        {
            return view;
        }
        self.of_written(move |out| super::write(digits, scale, out))
    }

    /// As `of_digits`. The digits are not `i256::MIN`.
    #[inline]
    pub fn of_long(&mut self, digits: i256, scale: u16) -> u128 {
        match digits.to_i128() {
            Some(digits) => self.of_digits(digits, scale),
            None => self.of_written(move |out| super::write_long(digits, scale, out)),
        }
    }

    pub fn of_bytes(&mut self, bytes: &[u8]) -> u128 {
        self.of_written(|out| out.extend_from_slice(bytes))
    }

    /// Returns the view of the bytes that `write` appends.
    #[inline(never)]
    pub fn of_written(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> u128 {
        if self.open.len() >= BUFFER_BYTES {
            self.close_buffer();
        }
        let start = self.open.len();
        write(&mut self.open);
        let view = make_view(&self.open[start..], self.full.len() as u32, start as u32);
        if self.open.len() - start <= INLINE_BYTES_MAX {
            self.open.truncate(start);
        }
        view
    }

    fn close_buffer(&mut self) {
        self.open.shrink_to_fit();
        self.full.push(Buffer::from_vec(std::mem::take(&mut self.open)));
    }

    /// # Panics
    /// If a view comes from another maker, or `nulls` has another length.
    pub fn finish(mut self, views: Vec<u128>, nulls: Option<NullBuffer>) -> BinaryViewArray {
        if !self.open.is_empty() {
            self.close_buffer();
        }
        BinaryViewArray::new(views.into(), self.full, nulls)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{INFINITY, NAN, NEGATIVE_INFINITY, write, write_trimmed};
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn views_hold_the_same_bytes_as_longer_values(
            bits in any::<i64>(),
            shift in 0..64_u32,
            zeros in prop_oneof![0..3_u32, 0..19_u32],
            scale in prop_oneof![0..8_u16, 0..45_u16, 0..400_u16],
        ) {
            let digits = i128::from(bits >> shift) * 10_i128.pow(zeros);
            let (mut bytes, mut short, mut maker) = (Vec::new(), Vec::new(), ViewMaker::default());
            write(digits, scale, &mut bytes);
            write_trimmed(&bytes, &mut short);
            let view = maker.of_digits(digits, scale);
            let column = maker.finish(vec![view], None);
            prop_assert_eq!(column.value(0), &bytes[..]);
            prop_assert_eq!(trimmed(&column).value(0).to_vec(), short);
            match read_view(view) {
                Some(read) => prop_assert_eq!((i128::from(read.0), read.1), (digits, scale)),
                None => prop_assert!(digits.abs() >= 10_i128.pow(15) || scale > VIEW_SCALE_MAX),
            }
        }
    }

    #[test]
    fn what_is_not_finite_has_no_digits() {
        for class in [NAN, INFINITY, NEGATIVE_INFINITY] {
            assert_eq!(read_view(make_view(&[class, 0, 0], 0, 0)), None);
        }
    }
}
