//! Integers as Parquet's DELTA_BINARY_PACKED: differences between neighbours, less the smallest of them, in as few bits
//! as the largest needs. Any reader of Parquet knows the form; what is ours is the choice of widths.
//!
//! ```text
//! block values | mini-blocks per block | count | first value        all varints, the last zigzag
//! per block: smallest difference (zigzag) | a width per mini-block | mini-blocks
//! ```
//! `Packing::Bits` uses the fewest bits, a width for each mini-block. `Packing::Bytes` takes whole bytes and one smallest
//! difference for a page: larger before compression, but zstd sees symbols where the bits would hide them, and comes
//! close to the entropy (TSBS: 0.32 bytes for a metric instead of 0.41).
//!
//! `Packing::Jumps` is for pages with many series. Times and counters jump back where a series ends, and that one difference would
//! widen its whole block. So a block subtracts its *usual* smallest difference. A jump then wraps around, as Parquet's arithmetic
//! does, and widens only its own short mini-block. Which packing is best is tried for each column.

use kernels::Kernels;
use std::ops::Range;

/// A page ends in so many bytes that are not part of it, so that it can be read in whole vectors.
pub const SLACK_BYTES: usize = 32;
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
    Jumps,
}

/// Appends the values. `narrow`: they are 32 bits wide, and so are their differences.
pub fn encode(values: &[i64], narrow: bool, packing: Packing, out: &mut Vec<u8>) {
    let block_values = MINI_BLOCKS * if values.len() > MINI_LONG * MINI_BLOCKS { MINI_LONG } else { MINI_SHORT };
    let mini = if packing == Packing::Jumps { MINI_SHORT } else { block_values / MINI_BLOCKS };
    put_varint(out, block_values as u64);
    put_varint(out, (block_values / mini) as u64);
    put_varint(out, values.len() as u64);
    put_varint(out, zigzag(values.first().copied().unwrap_or(0)));
    let difference = |pair: &[i64]| {
        let wide = pair[1].wrapping_sub(pair[0]);
        if narrow { i64::from(wide as i32) } else { wide }
    };
    let differences = values.windows(2).map(difference).collect::<Vec<_>>();
    let bounds = differences.chunks(mini).filter_map(|part| Kernels::best().bounds_i64(part)).collect::<Vec<_>>();
    let mask = if narrow { u64::from(u32::MAX) } else { u64::MAX };
    let bits = |(min, max): (i64, i64), smallest: i64| {
        let largest = if min < smallest { mask } else { max.abs_diff(smallest) };
        (u64::BITS - largest.leading_zeros()) as usize
    };
    let rounded_bits = |bounds: (i64, i64), smallest: i64| bits(bounds, smallest).next_multiple_of(8);
    let page = hull(&bounds);
    out.reserve(values.len() * rounded_bits(page, page.0) / 8 + mini);
    for (block, bounds) in differences.chunks(block_values).zip(bounds.chunks(block_values / mini)) {
        let smallest = match packing {
            Packing::Bits => hull(bounds).0,
            Packing::Bytes => page.0,
            Packing::Jumps => {
                let mut candidates = bounds.iter().map(|(min, _)| *min).collect::<Vec<_>>();
                candidates.sort_unstable();
                candidates.dedup();
                let size = |smallest: &i64| bounds.iter().map(|part| rounded_bits(*part, *smallest)).sum::<usize>();
                candidates.into_iter().min_by_key(size).expect("a block has a mini-block")
            }
        };
        put_varint(out, zigzag(smallest));
        let widths = out.len();
        out.resize(widths + block_values / mini, 0);
        for (number, part) in block.chunks(mini).enumerate() {
            let width = match packing {
                Packing::Bits => bits(bounds[number], smallest),
                Packing::Bytes => rounded_bits(page, smallest),
                Packing::Jumps => rounded_bits(bounds[number], smallest),
            };
            out[widths + number] = width as u8;
            pack(part.iter().map(|value| value.wrapping_sub(smallest) as u64 & mask), width, mini, out);
        }
    }
}

fn hull(bounds: &[(i64, i64)]) -> (i64, i64) {
    bounds.iter().copied().reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))).unwrap_or_default()
}

/// Appends `count` values of `width` bits, the missing ones as zeros.
pub(crate) fn pack(values: impl Iterator<Item = u64>, width: usize, count: usize, out: &mut Vec<u8>) {
    let end = out.len() + count * width / 8;
    match width {
        0 => {}
        8 => out.extend(values.map(|value| value as u8)),
        _ => {
            let (mut word, mut filled) = (0u64, 0);
            for value in values {
                word |= value << filled;
                filled += width;
                if filled >= 64 {
                    out.extend_from_slice(&word.to_le_bytes());
                    filled -= 64;
                    word = value.unbounded_shr((width - filled) as u32);
                }
            }
            out.extend_from_slice(&word.to_le_bytes());
        }
    }
    out.resize(end, 0);
}

/// A `part` of the `count` values of a page, which `SLACK_BYTES` follow in `padded`. Of narrow values only the lower 32 bits count.
///
/// # Errors
/// What is wrong with the bytes.
pub fn decode(padded: &[u8], count: usize, part: Range<usize>) -> Result<Vec<i64>, String> {
    let mut out = Vec::with_capacity(part.len());
    if part.start > 0 {
        let wanted = Vec::from_iter(part.start as u32..part.end as u32);
        return decode_rows(padded, 0..count as u32, &wanted, &mut out).map(|()| out);
    }
    let (kernels, page) = (Kernels::best(), Blocks::open(padded, count)?);
    out.extend((part.end > 0).then_some(page.first));
    page.visit(part.end, |rows, packed, width, smallest| {
        let last = out[rows.start - 1];
        out.resize(rows.end, 0);
        kernels.unpack_sums(packed, width, smallest, last, &mut out[rows]);
    })?;
    Ok(out)
}

/// As [`decode`], but appends only the values of the `wanted` rows. These ascend, and are among the page's `rows`.
///
/// # Errors
/// What is wrong with the bytes.
pub fn decode_rows(padded: &[u8], rows: Range<u32>, mut wanted: &[u32], out: &mut Vec<i64>) -> Result<(), String> {
    let (kernels, page) = (Kernels::best(), Blocks::open(padded, rows.len())?);
    let (mut last, mut values) = (page.first, [0_i64; MINI_LONG]);
    if wanted.first() == Some(&rows.start) {
        out.push(last);
        wanted = &wanted[1..];
    }
    let end = wanted.last().map_or(0, |row| (row - rows.start) as usize + 1);
    page.visit(end, |part, packed, width, smallest| {
        for done in (0..part.len()).step_by(MINI_LONG) {
            let (count, packed) = (MINI_LONG.min(part.len() - done), &packed[done / 8 * width..]);
            let start = rows.start + (part.start + done) as u32;
            let is_inside = |row: &u32| *row < start + count as u32;
            if matches!(width, 0 | 8) && !wanted.first().is_some_and(is_inside) {
                // Only the sum of the differences matters, and 16 bits have room for it.
                let sum: u16 = packed[..count * width / 8].iter().map(|byte| u16::from(*byte)).sum();
                last = last.wrapping_add(smallest.wrapping_mul(count as i64)).wrapping_add(i64::from(sum));
                continue;
            }
            kernels.unpack_sums(packed, width, smallest, last, &mut values[..count]);
            let (inside, later) = wanted.split_at(wanted[..count.min(wanted.len())].partition_point(is_inside));
            out.extend(inside.iter().map(|row| values[(row - start) as usize % MINI_LONG]));
            (last, wanted) = (values[count - 1], later);
        }
    })
}

/// What follows the `count` values that `padded` begins with, with the slack. Their last mini-block must be padded.
///
/// # Errors
/// What is wrong with the bytes.
pub fn after(padded: &[u8], count: usize) -> Result<&[u8], String> {
    let Blocks { mut input, minis, mini, .. } = Blocks::open(padded, count)?;
    let mut left = count.saturating_sub(1);
    while left > 0 {
        input.varint()?;
        for width in input.take(minis)?.iter().take(left.div_ceil(mini)) {
            input.take(mini * usize::from(*width) / 8)?;
        }
        left = left.saturating_sub(minis * mini);
    }
    Ok(&padded[input.at..])
}

/// A page behind its header.
struct Blocks<'a> {
    input: Input<'a>,
    minis: usize,
    mini: usize,
    count: usize,
    first: i64,
}

impl<'a> Blocks<'a> {
    fn open(padded: &'a [u8], expected_count: usize) -> Result<Blocks<'a>, String> {
        let mut input = Input { padded, at: 0 };
        let (block, minis) = (input.varint()?, input.varint()?);
        let (count, first) = (input.varint()?, unzigzag(input.varint()?));
        let mini = block.checked_div(minis).unwrap_or(0);
        if mini == 0 || mini % 32 != 0 || mini * minis != block || count > VALUES_MAX || block > VALUES_MAX {
            return Err(format!("{count} values in blocks of {block} with {minis} parts"));
        }
        if count != expected_count as u64 {
            return Err(format!("a page has {count} values in place of {expected_count}"));
        }
        Ok(Blocks { input, minis: minis as usize, mini: mini as usize, count: count as usize, first })
    }

    /// Goes through the values from the second up to `end`. `part` gets their positions, bytes, width and smallest difference.
    fn visit(self, end: usize, mut part: impl FnMut(Range<usize>, &[u8], usize, i64)) -> Result<(), String> {
        let (mut input, mut start, end) = (self.input, 1, end.min(self.count));
        while start < end {
            let smallest = unzigzag(input.varint()?);
            // Mini-blocks of one width follow each other without a gap.
            for same in input.take(self.minis)?.chunk_by(|a, b| a == b) {
                // Some writers leave out the padding of the last mini-block.
                let (width, values) = (usize::from(same[0]), (end - start).min(same.len() * self.mini));
                if values == 0 {
                    break;
                }
                if width > 64 {
                    return Err(format!("a width of {width} bits"));
                }
                let packed = &input.padded[input.at..];
                input.take((values * width).div_ceil(8))?;
                part(start..start + values, packed, width, smallest);
                start += values;
            }
        }
        Ok(())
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
        for packing in [Packing::Bits, Packing::Bytes, Packing::Jumps] {
            let mut bytes = Vec::new();
            encode(values, narrow, packing, &mut bytes);
            let bytes = padded(bytes);
            let count = values.len();
            for part in [0..0, 0..count.min(1), 0..count / 2, 0..count, count / 3..count / 2, count.min(1)..count] {
                let back = decode(&bytes, count, part.clone()).unwrap().into_iter();
                let back = back.map(|value| if narrow { i64::from(value as i32) } else { value }).collect::<Vec<_>>();
                assert_eq!(back, &values[part], "{packing:?}");
            }
            assert!(decode(&bytes, count + 1, 0..count).is_err());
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

    #[test]
    fn the_end_of_a_series_widens_only_its_own_mini_block() {
        for (narrow, step, value_bytes) in [(false, 300_000_000, 8), (true, 100_000, 4)] {
            let times = (0..8192).map(|row| row % 512 * step).collect::<Vec<i64>>();
            round_trip(&times, narrow);
            let mut page = Vec::new();
            encode(&times, narrow, Packing::Jumps, &mut page);
            let (jumps_bytes, headers_bytes) = (15 * MINI_SHORT * value_bytes, 8 * (32 + 5) + 8);
            assert!(page.len() <= jumps_bytes + headers_bytes, "{}", page.len());
        }
    }

    proptest! {
        #[test]
        fn any_values_come_back(values in prop::collection::vec(any::<i64>(), 0..600)) {
            round_trip(&values, false);
            round_trip(&values.iter().map(|value| i64::from(*value as i32)).collect::<Vec<_>>(), true);
        }

        #[test]
        fn any_bytes_are_values_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..200), start in 0..2_usize) {
            // Blocks of 128 values in four parts, and 100 values.
            let header = [0x80, 1, 4, 100];
            for page in [[&header[..], &bytes].concat(), bytes] {
                let _ = decode(&padded(page), 100, start..100);
            }
        }
    }

    #[test]
    fn some_rows_have_the_values_that_were_encoded() {
        for (spread, packing) in [
            (1, Packing::Bits),
            (7, Packing::Bits),
            (120, Packing::Bytes),
            (7, Packing::Jumps),
            (1 << 40, Packing::Bytes),
        ] {
            let values = (0..3001_i64).map(|row| row * row * 7919 % spread - 3 * row).collect::<Vec<_>>();
            let mut page = Vec::new();
            encode(&values, false, packing, &mut page);
            page.resize(page.len() + SLACK_BYTES, 0);
            for (first, step) in [(0, 1), (0, 3000), (0, 4000), (1, 256), (256, 768), (700, 13)] {
                let (wanted, mut found) = ((50..3051_u32).skip(first).step_by(step).collect::<Vec<_>>(), Vec::new());
                decode_rows(&page, 50..3051, &wanted, &mut found).unwrap();
                assert!(found.iter().eq(values.iter().skip(first).step_by(step)), "{spread}, {first}, {step}");
            }
        }
    }
}
