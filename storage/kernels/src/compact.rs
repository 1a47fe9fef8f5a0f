//! Integers in a small form that can be compared as it is, and read from any row on. A page of differences allows neither.

use crate::Kernels;
use std::ops::Range;

/// Shorter runs, on average, take more memory and time than offsets.
const RUN_ROWS_MIN: usize = 32;
/// The greatest divisor for which `quotients` is exact.
const POWER_MAX: f64 = 1e6;

/// The integers of one page.
#[derive(Debug)]
pub struct Compact {
    min: i64,
    max: i64,
    form: Form,
}

/// Runs, or each value's offset from the least (a frame of reference).
#[derive(Debug)]
enum Form {
    Runs(Vec<Run>),
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
}

/// Values at equal distances, such as a sorted key or regular times.
#[derive(Debug)]
struct Run {
    rows: Range<usize>,
    first: i64,
    step: i64,
}

macro_rules! by_form {
    ($compact:expr, $offsets:ident => $of_offsets:expr, $runs:pat => $of_runs:expr) => {
        match &$compact.form {
            Form::U8($offsets) => $of_offsets,
            Form::U16($offsets) => $of_offsets,
            Form::U32($offsets) => $of_offsets,
            Form::Runs($runs) => $of_runs,
        }
    };
}

macro_rules! expand {
    ($name:ident, $type:ty) => {
        /// The values of these rows, which must fit into the type.
        pub fn $name(self, page: &Compact, rows: Range<usize>) -> Vec<$type> {
            let min = page.min as $type;
            by_form!(page, all => self.mapped(&all[rows], move |offset| min.wrapping_add(offset as $type)), runs => {
                let mut values = Vec::with_capacity(rows.len());
                for run in cut(runs, rows) {
                    let (mut next, step) = (run.first as $type, run.step as $type);
                    values.extend(run.rows.map(move |_| {
                        let value = next;
                        next = next.wrapping_add(step);
                        value
                    }));
                }
                values
            })
        }
    };
}

impl Kernels {
    /// `None` if there are no values, or they would take more than `bytes_max`.
    pub fn compact(self, values: &[i64], bytes_max: usize) -> Option<Compact> {
        let (min, max) = self.bounds_i64(values)?;
        let (span, width_max) = (max.checked_sub(min)?, bytes_max / values.len());
        let form = match runs_of(values, (values.len() / RUN_ROWS_MIN).min(bytes_max / size_of::<Run>())) {
            Some(runs) => Form::Runs(runs),
            None if span < 1 << 8 && width_max >= 1 => Form::U8(self.mapped(values, move |it| (it - min) as u8)),
            None if span < 1 << 16 && width_max >= 2 => Form::U16(self.mapped(values, move |it| (it - min) as u16)),
            None if span < 1 << 32 && width_max >= 4 => Form::U32(self.mapped(values, move |it| (it - min) as u32)),
            None => return None,
        };
        Some(Compact { min, max, form })
    }

    expand!(expand_i16, i16);
    expand!(expand_i32, i32);
    expand!(expand_i64, i64);
    expand!(expand_i128, i128);

    /// As `expand_i64` followed by `unscale`, for a power of ten.
    pub fn expand_scaled(self, page: &Compact, rows: Range<usize>, power: f64) -> Vec<i64> {
        if let (Ok(min), Ok(_), true) = (i32::try_from(page.min), i32::try_from(page.max), power <= POWER_MAX) {
            let quotient = quotients(power);
            let bits = move |offset: i32| quotient(min.wrapping_add(offset)).to_bits() as i64;
            by_form!(page, all => return self.mapped(&all[rows], move |offset| bits(offset as i32)), _ => ());
        }
        let mut values = self.expand_i64(page, rows);
        self.unscale(&mut values, power);
        values
    }

    /// The mask of those of the rows whose values are neither below `min` nor above `max`.
    pub fn between_compact(self, page: &Compact, rows: Range<usize>, min: i64, max: i64) -> Vec<u64> {
        let (min, max) = (min.max(page.min), max.min(page.max));
        if min > max {
            return vec![0; rows.len().div_ceil(64)];
        }
        let (low, high) = (min - page.min, max - page.min);
        match &page.form {
            Form::U8(offsets) => self.between_u8(&offsets[rows], low as u8, high as u8),
            Form::U16(offsets) => self.between_u16(&offsets[rows], low as u16, high as u16),
            Form::U32(offsets) => self.between_u32(&offsets[rows], low as u32, high as u32),
            Form::Runs(runs) => {
                let mut mask = vec![0; rows.len().div_ceil(64)];
                for found in cut(runs, rows.clone()).map(|run| run.between(min, max)) {
                    set_bits(&mut mask, found.start - rows.start..found.end - rows.start);
                }
                mask
            }
        }
    }

    /// The compiler makes the vector loop.
    #[inline(always)]
    fn mapped<T: Copy, U>(self, values: &[T], map: impl Fn(T) -> U + Copy) -> Vec<U> {
        let mut out = Vec::with_capacity(values.len());
        let done = vectors!(self, _ => {
            out.extend(values.iter().map(move |value| map(*value)));
            values.len()
        });
        out.extend(values[done..].iter().map(move |value| map(*value)));
        out
    }
}

impl Compact {
    /// The memory of its values.
    pub fn bytes(&self) -> usize {
        by_form!(self, offsets => size_of_val(&offsets[..]), runs => runs.capacity() * size_of::<Run>())
    }

    /// The value of one row.
    pub fn value(&self, row: usize) -> i64 {
        by_form!(self, offsets => self.min + i64::from(offsets[row]), runs => {
            runs[runs.partition_point(|run| run.rows.end <= row)].value(row)
        })
    }

    /// Appends the values of `rows`. These ascend, and the page begins with row `start`.
    pub fn pick(&self, rows: &[u32], start: u32, out: &mut Vec<i64>) {
        let (rows, min, mut at) = (rows.iter().map(|row| (row - start) as usize), self.min, 0);
        by_form!(self, offsets => out.extend(rows.map(|row| min + i64::from(offsets[row]))), runs => {
            out.extend(rows.map(|row| {
                while runs[at].rows.end <= row {
                    at += 1;
                }
                runs[at].value(row)
            }));
        });
    }
}

impl Run {
    fn value(&self, row: usize) -> i64 {
        self.first + self.step * (row - self.rows.start) as i64
    }

    /// The bounds lie within those of the page, so no difference overflows.
    fn between(&self, min: i64, max: i64) -> Range<usize> {
        let (near, far) =
            if self.step < 0 { (self.first - max, self.first - min) } else { (min - self.first, max - self.first) };
        let first_beyond = |distance: i64| match distance.checked_div(self.step.abs()) {
            _ if distance < 0 => self.rows.start,
            Some(steps) if steps < self.rows.len() as i64 => self.rows.start + steps as usize + 1,
            _ => self.rows.end,
        };
        first_beyond(near - 1)..first_beyond(far)
    }
}

/// `None` if there are more than `runs_max`. No difference of two values overflows.
fn runs_of(values: &[i64], runs_max: usize) -> Option<Vec<Run>> {
    let (mut runs, mut start) = (Vec::new(), 0);
    while let rest @ [first, later @ ..] = &values[start..] {
        if runs.len() == runs_max {
            return None;
        }
        let step = later.first().map_or(0, |second| second - first);
        // The compiler makes a vector loop of a block, which has no branch.
        let blocks = rest.as_chunks::<RUN_ROWS_MIN>().0.iter().zip(later.as_chunks::<RUN_ROWS_MIN>().0);
        let even = blocks.take_while(|(values, next)| {
            next[1] - values[1] == step
                && values.iter().zip(*next).fold(0, |odd, (value, next)| odd | ((next - value) ^ step)) == 0
        });
        let done = even.count() * RUN_ROWS_MIN;
        let more = rest[done..].iter().zip(&later[done..]).take_while(|(value, next)| *next - *value == step).count();
        let end = start + 1 + done + more;
        runs.push(Run { rows: start..end, first: *first, step });
        start = end;
    }
    runs.shrink_to_fit();
    Some(runs)
}

/// The parts of the runs that lie in `rows`.
fn cut(runs: &[Run], rows: Range<usize>) -> impl Iterator<Item = Run> {
    runs[runs.partition_point(|run| run.rows.end <= rows.start)..].iter().map_while(move |run| {
        let rows = run.rows.start.max(rows.start)..run.rows.end.min(rows.end);
        (!rows.is_empty()).then(|| Run { first: run.value(rows.start), step: run.step, rows })
    })
}

fn set_bits(mask: &mut [u64], mut bits: Range<usize>) {
    while !bits.is_empty() {
        let count = bits.len().min(64 - bits.start % 64);
        mask[bits.start / 64] |= (u64::MAX >> (64 - count)) << (bits.start % 64);
        bits.start += count;
    }
}

/// Divides by a power of ten with two multiplications, which round exactly as the division does.
///
/// The high part of the reciprocal has 21 bits, so its product is exact, and the sum is within 2^-72 of the quotient before it is
/// rounded. A quotient by 10^k is at least 2^-54 / 5^k away from the middle of two floats, which is more than 2^-68 up to `POWER_MAX`.
#[inline(always)]
fn quotients(power: f64) -> impl Fn(i32) -> f64 + Copy {
    let high = f64::from_bits(power.recip().to_bits() >> 32 << 32);
    let low = (1.0 - high * power) / power;
    move |value| f64::from(value) * high + f64::from(value) * low
}
