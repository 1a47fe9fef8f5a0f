//! `sum` and `avg` of numerics in machine words. Each group adds up digits at the largest scale that it has seen. Only what does
//! not fit there goes to a `Moments`. The states are those of `moments`, with zero for the squares.

use super::moments::Moment;
use crate::fold::passing;
use crate::frame_queue::Joinable;
use crate::state::scalars_of;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Int64Array, UInt64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use functions::numbers::digits;
use functions::raise;
use kernels::UNREAD;
use numeric_bytes::POWERS;
use std::hint::black_box;
use std::sync::Arc;
use types::numeric::{Decimal, Integer, Moments, Numbers, Numeric, Word, computed};

/// A total up to this has room for as many more words as there can be rows.
const DIGITS_MAX: u128 = 1 << 126;

#[derive(Debug, Clone, Default)]
pub(crate) struct Total {
    digits: i128,
    scale: u16,
    pub(super) count: u64,
    rest: Option<Box<Moments>>,
}

impl Joinable for Total {
    #[inline(always)]
    fn join(&self, next: &Total) -> Total {
        let count = self.count + next.count;
        if self.rest.is_none()
            && next.rest.is_none()
            && self.scale == next.scale
            && is_within(self.digits, 125)
            && is_within(next.digits, 125)
        {
            return Total { digits: self.digits + next.digits, scale: self.scale, count, rest: None };
        }
        let mut both = Total { count, ..self.clone() };
        both.add(&Numeric::from((next.digits, next.scale)));
        next.rest.iter().for_each(|rest| both.add(&rest.sum()));
        both
    }
}

impl Total {
    /// Of a row that is not NULL.
    #[inline(always)]
    pub fn of(numbers: &Numbers, row: usize) -> Result<Total> {
        let mut total = Total::default();
        total.add_row(numbers, row).map(|()| total)
    }

    /// Adds a row that is not NULL.
    #[inline(always)]
    pub(super) fn add_row(&mut self, numbers: &Numbers, row: usize) -> Result<()> {
        match numbers.word(row) {
            Some(word) if word.scale == self.scale => self.digits += i128::from(word.digits),
            Some(word) if self.count == 0 => (self.digits, self.scale) = word.scaled(),
            Some(word) if let Some(Ok(digits)) = word.widened(self.scale).map(i64::try_from) => {
                self.digits += i128::from(digits);
            }
            _ => self.add(&numbers.get(row).map_err(raise)?.unwrap_or(Numeric::ZERO)),
        }
        self.count += 1;
        Ok(())
    }

    #[inline(always)]
    pub(super) fn add_digits(&mut self, digits: i128, scale: u16) {
        // The product stays below 2^120.
        match POWERS[..=12].get(usize::from(self.scale.wrapping_sub(scale))) {
            Some(power) if is_within(digits, 80) && is_within(self.digits, 125) => {
                self.digits += digits * i128::from(*power)
            }
            _ if self.digits == 0 && self.scale < scale && is_within(digits, 125) => {
                (self.digits, self.scale) = (digits, scale);
            }
            _ => self.add(&Numeric::from((digits, scale))),
        }
        self.count += 1;
    }

    /// The caller counts the value.
    pub(super) fn add(&mut self, value: &Numeric) {
        if self.add_small(value).is_none() {
            self.rest.get_or_insert_default().merge(1, value, &Numeric::ZERO);
        }
    }

    fn add_small(&mut self, value: &Numeric) -> Option<()> {
        let Numeric::Finite(Decimal { digits: Integer::Small(digits), scale }) = value else { return None };
        let common = (*scale).max(self.scale.into());
        let widened = |digits: i128, scale: u32| match common - scale {
            0 => Some(digits),
            more => digits.checked_mul(10_i128.checked_pow(more)?),
        };
        let sum = widened(self.digits, self.scale.into())?.checked_add(widened(*digits, *scale)?)?;
        (sum.unsigned_abs() <= DIGITS_MAX).then(|| (self.digits, self.scale) = (sum, common as u16))
    }

    fn sum(&self) -> proto::Result<Numeric> {
        let small = Numeric::from((self.digits, self.scale));
        match &self.rest {
            Some(rest) => rest.sum().plus(&small),
            None => Ok(small),
        }
    }

    /// The sum, even if it has more digits than a result may have.
    pub(super) fn unchecked_sum(&self) -> Numeric {
        let small = Numeric::from((self.digits, self.scale));
        let Some(mut all) = self.rest.clone() else { return small };
        all.merge(1, &small, &Numeric::ZERO);
        all.sum()
    }
}

/// Whether the value lies in `-2^bits..2^bits`, for at least 64 bits.
#[inline(always)]
fn is_within(value: i128, bits: u32) -> bool {
    matches!((value >> bits) as i64, -1 | 0)
}

/// Loads the totals that a batch will change. The loops over rows have too many branches for their cache misses to overlap.
pub(super) fn prefetch<T>(groups: &[T], wanted: &[usize], total: impl Fn(&T) -> &Total) {
    const CACHED_BYTES: usize = 512 << 10;
    if size_of_val(groups) > CACHED_BYTES {
        let totals = wanted.iter().map(|group| total(&groups[*group]));
        black_box(totals.fold(0, |any, total| any | total.digits as u16 | total.scale));
    }
}

/// Calls `visit` with each wanted row.
#[inline(always)]
pub(super) fn each_row(
    rows_count: usize,
    wanted: Option<&NullBuffer>,
    mut visit: impl FnMut(usize) -> Result<()>,
) -> Result<()> {
    let mut wanted = wanted.map(NullBuffer::valid_indices);
    let mut all = 0..rows_count;
    // With a single call, `visit` is inlined.
    while let Some(row) = wanted.as_mut().map_or_else(|| all.next(), Iterator::next) {
        visit(row)?;
    }
    Ok(())
}

/// As an `Accumulator` it has one group.
#[derive(Debug)]
pub struct Totals {
    moment: Moment,
    groups: Vec<Total>,
}

impl Totals {
    pub fn new(moment: Moment, groups_count: usize) -> Totals {
        Totals { moment, groups: std::iter::repeat_with(Total::default).take(groups_count).collect() }
    }

    fn update(
        &mut self,
        values: &ArrayRef,
        filter: Option<&BooleanArray>,
        group_of: impl Fn(usize) -> usize,
    ) -> Result<()> {
        let wanted = passing(values.logical_nulls(), filter);
        let (groups, wanted) = (&mut self.groups[..], wanted.as_ref().filter(|wanted| wanted.null_count() > 0));
        if let Some((digits, scales)) = digits::and_scales(values) {
            return each_row(digits.len(), wanted, |row| {
                groups[group_of(row)].add_digits(digits[row], scales[row]);
                Ok(())
            });
        }
        let numbers = Numbers::new(values).map_err(raise)?;
        let (Numbers::Free(numerics), false) = (&numbers, values.is_empty()) else {
            return each_row(values.len(), wanted, |row| groups[group_of(row)].add_row(&numbers, row));
        };
        // Most groups soon have the same scale.
        let scale = groups[group_of(0)].scale.max(numbers.word(0).map_or(0, |word| word.scale));
        let digits = digits::of_numerics(numerics, 0..=scale);
        if let ([total], None) = (&mut *groups, wanted)
            && total.scale == scale
            && !digits.contains(&UNREAD)
        {
            // So many values below 10^16 have room in one word.
            total.digits += digits.chunks(512).map(|part| i128::from(part.iter().sum::<i64>())).sum::<i128>();
            total.count += digits.len() as u64;
            return Ok(());
        }
        each_row(digits.len(), wanted, |row| {
            let total = &mut groups[group_of(row)];
            if digits[row] == UNREAD || total.scale != scale {
                return total.add_row(&numbers, row);
            }
            total.digits += i128::from(digits[row]);
            total.count += 1;
            Ok(())
        })
    }

    fn merge(&mut self, states: &[ArrayRef], group_of: impl Fn(usize) -> usize) -> Result<()> {
        let (counts, sums) = (states[0].as_primitive::<UInt64Type>(), Numbers::new(&states[1]).map_err(raise)?);
        each_row(counts.len(), NullBuffer::union(counts.nulls(), states[1].nulls()).as_ref(), |row| {
            if let Some(others) = counts.value(row).checked_sub(1) {
                let total = &mut self.groups[group_of(row)];
                total.add_row(&sums, row)?;
                total.count += others;
            }
            Ok(())
        })
    }
}

fn where_counted(groups: &[Total]) -> Option<NullBuffer> {
    Some(groups.iter().map(|total| total.count > 0).collect::<NullBuffer>()).filter(|nulls| nulls.null_count() > 0)
}

fn results(moment: Moment, groups: &[Total]) -> Result<ArrayRef> {
    let quick = |at: usize| match (&groups[at], moment) {
        (Total { rest: Some(_), .. }, _) => None,
        (&Total { digits, scale, count, .. }, Moment::Average) => average(digits, scale, count),
        (total, _) => Some((total.digits, total.scale)),
    };
    let general = |at: usize| match moment {
        Moment::Average => groups[at].sum()?.divided_by(&Numeric::from_integer(groups[at].count)),
        _ => groups[at].sum(),
    };
    computed(groups.len(), where_counted(groups), quick, general).map_err(raise)
}

/// The digits and the scale of an average, if machine words can compute it.
#[inline]
pub(super) fn average(digits: i128, scale: u16, count: u64) -> Option<(i128, u16)> {
    let sum = Word { digits: digits.try_into().ok().filter(|_| usize::from(scale) < POWERS.len())?, scale };
    sum.divided_by(Word { digits: count.try_into().ok()?, scale: 0 })
}

/// The results as `ty`. If that is `bigint` or a decimal, all values had its scale, and it has room for their sum.
pub(crate) fn typed_results(moment: Moment, groups: &[Total], ty: &DataType) -> Result<ArrayRef> {
    let digits = groups.iter().map(|total| total.digits);
    Ok(match ty {
        DataType::Int64 => Arc::new(Int64Array::new(digits.map(|sum| sum as i64).collect(), where_counted(groups))),
        DataType::Decimal128(..) => {
            Arc::new(Decimal128Array::new(digits.collect(), where_counted(groups)).with_data_type(ty.clone()))
        }
        _ => results(moment, groups)?,
    })
}

fn states(groups: &[Total]) -> Result<Vec<ArrayRef>> {
    let counts = UInt64Array::from_iter_values(groups.iter().map(|total| total.count));
    let small = |at: usize| groups[at].rest.is_none().then(|| (groups[at].digits, groups[at].scale));
    let sums = computed(groups.len(), None, small, |at| groups[at].sum()).map_err(raise)?;
    let squares = computed(groups.len(), None, |_| Some((0, 0)), |_| Ok(Numeric::ZERO)).map_err(raise)?;
    Ok(vec![Arc::new(counts), sums, squares])
}

impl Accumulator for Totals {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.update(&values[0], None, |_| 0)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.merge(states, |_| 0)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        scalars_of(&states(&self.groups)?)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&results(self.moment, &self.groups)?, 0)
    }

    fn size(&self) -> usize {
        GroupsAccumulator::size(self)
    }
}

impl GroupsAccumulator for Totals {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        opt_filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        self.groups.resize_with(total_num_groups, Total::default);
        prefetch(&self.groups, group_indices, |total| total);
        self.update(&values[0], opt_filter, |row| group_indices[row])
    }

    fn merge_batch(&mut self, values: &[ArrayRef], group_indices: &[usize], total_num_groups: usize) -> Result<()> {
        self.groups.resize_with(total_num_groups, Total::default);
        prefetch(&self.groups, group_indices, |total| total);
        self.merge(values, |row| group_indices[row])
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        results(self.moment, &emit_to.take_needed(&mut self.groups))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        states(&emit_to.take_needed(&mut self.groups))
    }

    fn convert_to_state(&self, values: &[ArrayRef], opt_filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut rows = Totals::new(self.moment, values[0].len());
        rows.update(&values[0], opt_filter, |row| row)?;
        states(&rows.groups)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.groups.capacity() * size_of::<Total>()
    }
}
