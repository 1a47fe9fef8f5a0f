//! Integers as Parquet's DELTA_BINARY_PACKED: differences between neighbours, less the smallest of them, in as few bits
//! as the largest needs. Any reader of Parquet knows the form; what is ours is the choice of widths.
//!
//! ```text
//! block values | mini-blocks per block | count | first value        all varints, the last zigzag
//! per block: smallest difference (zigzag) | a width per mini-block | mini-blocks
//! ```
//! `Packing::Bits` uses the fewest bits, a width for each mini-block. `Packing::Bytes` takes whole bytes and one smallest
//! difference for a page: larger before compression, but zstd sees symbols where the bits would hide them, and comes
//! close to the entropy (TSBS: 0.32 bytes for a metric instead of 0.41). Which one is better is tried per column.

/// A page ends in so many bytes that are not part of it, so that it can be read in whole words.
pub const SLACK_BYTES: usize = 16;
const MINI_BLOCKS: usize = 4;
/// Values of a mini-block; short pages take the shorter, not to be mostly padding.
const MINI_LONG: usize = 256;
const MINI_SHORT: usize = 32;
/// No page has more; a count above it is damage.
const VALUES_MAX: u64 = 1 << 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Packing {
    Bits,
    Bytes,
}

/// Appends the values. `narrow`: they are 32 bits wide, and so are their differences.
pub fn encode(values: &[i64], narrow: bool, packing: Packing, out: &mut Vec<u8>) {
    let mini = if values.len() > MINI_LONG * MINI_BLOCKS { MINI_LONG } else { MINI_SHORT };
    put_varint(out, (mini * MINI_BLOCKS) as u64);
    put_varint(out, MINI_BLOCKS as u64);
    put_varint(out, values.len() as u64);
    put_varint(out, zigzag(values.first().copied().unwrap_or(0)));
    let difference = |pair: &[i64]| {
        let wide = pair[1].wrapping_sub(pair[0]);
        if narrow { i64::from(wide as i32) } else { wide }
    };
    let differences = values.windows(2).map(difference).collect::<Vec<_>>();
    let above = |value: i64, smallest: i64| {
        let wide = value.wrapping_sub(smallest) as u64;
        if narrow { u64::from(wide as u32) } else { wide }
    };
    let bits = |values: &[i64], smallest: i64| {
        values.iter().fold(0, |bits, value| bits | above(*value, smallest)).checked_ilog2().map_or(0, |log| log + 1)
    };
    let whole = differences.iter().copied().min().unwrap_or(0);
    let bytes = bits(&differences, whole).div_ceil(8);
    for block in differences.chunks(mini * MINI_BLOCKS) {
        let smallest = match packing {
            Packing::Bits => block.iter().copied().min().expect("a chunk is not empty"),
            Packing::Bytes => whole,
        };
        put_varint(out, zigzag(smallest));
        let widths = out.len();
        out.resize(widths + MINI_BLOCKS, 0);
        for (number, part) in block.chunks(mini).enumerate() {
            let width = match packing {
                Packing::Bits => bits(part, smallest),
                Packing::Bytes => bytes * 8,
            };
            out[widths + number] = width as u8;
            pack(part.iter().map(|value| above(*value, smallest)), width as usize, mini, out);
        }
    }
}

/// Appends `count` values of `width` bits, the missing ones as zeros.
fn pack(values: impl Iterator<Item = u64>, width: usize, count: usize, out: &mut Vec<u8>) {
    let end = out.len() + count * width / 8;
    if width.is_multiple_of(8) {
        match width {
            8 => out.extend(values.map(|value| value as u8)),
            _ => values.for_each(|value| out.extend_from_slice(&value.to_le_bytes()[..width / 8])),
        }
        out.resize(end, 0);
        return;
    }
    let (mut word, mut filled) = (0u128, 0);
    for value in values {
        word |= u128::from(value) << filled;
        filled += width;
        while filled >= 8 {
            out.push(word as u8);
            word >>= 8;
            filled -= 8;
        }
    }
    if filled > 0 {
        out.push(word as u8);
    }
    out.resize(end, 0);
}

/// The values of a page, which `SLACK_BYTES` follow in `padded`, as `value` makes them. Of narrow values only the lower 32
/// bits count.
///
/// # Errors
/// What is wrong with the bytes.
pub fn decode<T: Copy + Default>(padded: &[u8], value: impl Fn(i64) -> T + Copy) -> Result<Vec<T>, String> {
    let mut input = Input { padded, at: 0 };
    let (block, minis) = (input.varint()?, input.varint()?);
    let (count, first) = (input.varint()?, unzigzag(input.varint()?));
    let mini = block.checked_div(minis).unwrap_or(0);
    if mini == 0 || mini % 32 != 0 || mini * minis != block || count > VALUES_MAX || block > VALUES_MAX {
        return Err(format!("{count} values in blocks of {block} with {minis} parts"));
    }
    let mut out = Vec::with_capacity(count as usize);
    if count == 0 {
        return Ok(out);
    }
    out.push(value(first));
    let (mut left, mut last) = (count as usize - 1, first);
    while left > 0 {
        let smallest = unzigzag(input.varint()?);
        for width in input.take(minis as usize)?.iter().copied() {
            let values = left.min(mini as usize);
            if values == 0 {
                break;
            }
            let sum = Sum { smallest, last, value };
            let start = out.len();
            out.resize(start + values, T::default());
            last = input.unpack(width as usize, mini as usize, sum, &mut out[start..])?;
            left -= values;
        }
    }
    Ok(out)
}

/// What differences are added to, and what becomes of it.
#[derive(Clone, Copy)]
struct Sum<F> {
    smallest: i64,
    last: i64,
    value: F,
}

impl<F> Sum<F> {
    /// Makes `out` of the sums of the differences; the last of them. A loop over places that are there keeps all it needs in
    /// registers; one that appends does not.
    #[inline(always)]
    fn add_up<T>(self, above: impl Iterator<Item = u64>, out: &mut [T]) -> i64
    where
        F: Fn(i64) -> T,
    {
        let Sum { smallest, last: mut sum, value } = self;
        for (out, above) in out.iter_mut().zip(above) {
            sum = sum.wrapping_add(smallest.wrapping_add(above as i64));
            *out = value(sum);
        }
        sum
    }
}

struct Input<'a> {
    padded: &'a [u8],
    at: usize,
}

impl<'a> Input<'a> {
    fn take(&mut self, bytes: usize) -> Result<&'a [u8], String> {
        let end = self.at.saturating_add(bytes);
        if end + SLACK_BYTES > self.padded.len() {
            return Err(format!("the page ends before its byte {end}"));
        }
        let taken = &self.padded[self.at..end];
        self.at = end;
        Ok(taken)
    }

    fn varint(&mut self) -> Result<u64, String> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err("a number has more than ten bytes".to_owned())
    }

    /// Adds up the first values of a mini-block of `mini`; the last sum.
    fn unpack<T, F: Fn(i64) -> T>(
        &mut self,
        width: usize,
        mini: usize,
        sum: Sum<F>,
        out: &mut [T],
    ) -> Result<i64, String> {
        let (start, values) = (self.at, out.len());
        // Some writers leave out the padding of the last mini-block.
        let whole = mini * width / 8;
        let packed = match self.take(whole) {
            Ok(packed) => packed,
            Err(_) => {
                let packed = self.take((values * width).div_ceil(8))?;
                self.at = self.padded.len() - SLACK_BYTES;
                packed
            }
        };
        let words = |bytes: usize| packed.chunks_exact(bytes).take(values);
        let bits = |value: usize| (start + value * width / 8, value * width % 8);
        let last = match width {
            0 => sum.add_up(std::iter::repeat_n(0, values), out),
            8 => sum.add_up(packed[..values].iter().map(|byte| u64::from(*byte)), out),
            16 => sum.add_up(words(2).map(|word| u64::from(u16::from_le_bytes([word[0], word[1]]))), out),
            24 | 32 | 40 | 48 | 56 => {
                let (bytes, mask) = (width / 8, (1 << width) - 1);
                let packed = &self.padded[start..];
                let word = |at: usize| u64::from_le_bytes(packed[at * bytes..][..8].try_into().expect("eight bytes"));
                sum.add_up((0..values).map(|at| word(at) & mask), out)
            }
            1..=31 if values <= MINI_LONG => {
                let mut above = [0; MINI_LONG];
                crate::hybrid::unpack(&self.padded[start..], width, &mut above[..values]);
                sum.add_up(above.iter().map(|above| u64::from(*above)), out)
            }
            1..=57 => {
                let mask = (1 << width) - 1;
                let value = |(byte, bit): (usize, usize)| {
                    let word = self.padded[byte..][..8].try_into().expect("eight bytes");
                    u64::from_le_bytes(word) >> bit & mask
                };
                sum.add_up((0..values).map(|at| value(bits(at))), out)
            }
            58..=64 => {
                let mask = u64::MAX >> (64 - width);
                let value = |(byte, bit): (usize, usize)| {
                    let word = self.padded[byte..][..16].try_into().expect("sixteen bytes");
                    (u128::from_le_bytes(word) >> bit) as u64 & mask
                };
                sum.add_up((0..values).map(|at| value(bits(at))), out)
            }
            _ => return Err(format!("a width of {width} bits")),
        };
        Ok(last)
    }
}

pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn padded(mut bytes: Vec<u8>) -> Vec<u8> {
        bytes.resize(bytes.len() + SLACK_BYTES, 0xff);
        bytes
    }

    fn round_trip(values: &[i64], narrow: bool) {
        for packing in [Packing::Bits, Packing::Bytes] {
            let mut bytes = Vec::new();
            encode(values, narrow, packing, &mut bytes);
            let back = decode(&padded(bytes), |value| if narrow { i64::from(value as i32) } else { value }).unwrap();
            assert_eq!(back, values, "{packing:?}");
        }
    }

    #[test]
    fn values_of_every_width_come_back() {
        for width in 0..=63 {
            let top = 1i64 << width;
            for count in [0, 1, 2, 31, 33, 129, 1025, 3000] {
                let values = (0..count)
                    .map(|i| if i % 3 == 0 { top.wrapping_sub(1) } else { -(i % top.max(1)) })
                    .collect::<Vec<_>>();
                round_trip(&values, false);
            }
        }
        round_trip(&[i64::MIN, i64::MAX, 0, i64::MIN, -1, i64::MAX], false);
        let narrow = [i32::MIN, i32::MAX, 0, -1, i32::MIN, 7].map(i64::from);
        round_trip(&narrow.repeat(300), true);
    }

    proptest! {
        #[test]
        fn any_values_come_back(values in prop::collection::vec(any::<i64>(), 0..600)) {
            round_trip(&values, false);
            round_trip(&values.iter().map(|value| i64::from(*value as i32)).collect::<Vec<_>>(), true);
        }

        #[test]
        fn any_bytes_are_values_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&padded(bytes), |value| value);
        }
    }
}
