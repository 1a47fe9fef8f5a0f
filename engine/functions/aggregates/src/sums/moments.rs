//! `sum`, `avg`, variances and deviations of numerics whose scale the plan does not know, and the exact variances of all
//! integers and numerics. What is added up is `types::numeric::Moments`; states are count, sum and sum of squares, so that
//! they merge. Sums and averages that need neither DISTINCT nor a moving frame are left to `totals`, and the variances of groups to `squares`.

use super::squares::Spreads;
use super::totals::{Totals, each_row};
use crate::state::{list_of, scalars_of, state_field};
use arrow::array::{Array, ArrayRef, AsArray, UInt64Array};
use arrow::datatypes::{DataType, FieldRef, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, GroupsAccumulator};
use functions::raise;
use functions::types::NUMERIC;
use std::collections::HashSet;
use std::sync::Arc;
use types::numeric::{Moments, Numbers, Numeric, NumericBuilder, Spread, Word};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Moment {
    Sum,
    Average,
    Spread(Spread),
}

impl Moment {
    fn of(self, moments: &Moments) -> Result<Option<Numeric>> {
        let result = match self {
            Moment::Sum => Ok((moments.count() > 0).then(|| moments.sum())),
            Moment::Average => moments.average(),
            Moment::Spread(spread) => moments.spread(spread),
        };
        result.map_err(raise)
    }
}

pub fn state_fields(name: &str, is_distinct: bool) -> Vec<FieldRef> {
    if is_distinct {
        return vec![state_field(name, "distinct", DataType::new_list(NUMERIC, true))];
    }
    let field = |part, ty| state_field(name, part, ty);
    vec![field("count", DataType::UInt64), field("sum", NUMERIC), field("squares", NUMERIC)]
}

pub fn accumulator(moment: Moment, is_distinct: bool) -> Box<dyn Accumulator> {
    match moment {
        Moment::Sum | Moment::Average if !is_distinct => Box::new(Totals::new(moment, 1)),
        _ => sliding_accumulator(moment, is_distinct),
    }
}

pub fn sliding_accumulator(moment: Moment, is_distinct: bool) -> Box<dyn Accumulator> {
    match is_distinct {
        true => Box::new(Distinct { moment, keys: HashSet::new(), moments: Moments::default(), values: Vec::new() }),
        false => Box::new(One { moment, moments: Moments::default() }),
    }
}

pub fn groups_accumulator(moment: Moment) -> Box<dyn GroupsAccumulator> {
    match moment {
        Moment::Sum | Moment::Average => Box::new(Totals::new(moment, 0)),
        Moment::Spread(spread) => Box::new(Spreads { spread, groups: Vec::new() }),
    }
}

/// Calls `each` with the values that are not null.
fn visit(array: &ArrayRef, mut each: impl FnMut(usize, &Numeric)) -> Result<()> {
    let numbers = Numbers::new(array).map_err(raise)?;
    for row in 0..array.len() {
        if let Some(value) = numbers.get(row).map_err(raise)? {
            each(row, &value);
        }
    }
    Ok(())
}

/// Calls `merge` with the states that have counted something.
pub(super) fn visit_states(states: &[ArrayRef], mut merge: impl FnMut(usize, u64, &Numeric, &Numeric)) -> Result<()> {
    let counts = states[0].as_primitive::<UInt64Type>();
    let (sums, squares) = (Numbers::new(&states[1]).map_err(raise)?, Numbers::new(&states[2]).map_err(raise)?);
    for row in 0..counts.len() {
        if counts.is_valid(row)
            && counts.value(row) > 0
            && let (Some(sum), Some(squares)) = (sums.get(row).map_err(raise)?, squares.get(row).map_err(raise)?)
        {
            merge(row, counts.value(row), &sum, &squares);
        }
    }
    Ok(())
}

/// From the count, the sum and the sum of the squares of each group.
pub(super) fn states_of(groups: impl ExactSizeIterator<Item = (u64, Numeric, Numeric)>) -> Vec<ArrayRef> {
    let mut counts = Vec::with_capacity(groups.len());
    let mut sums = NumericBuilder::with_capacity(groups.len());
    let mut squares = NumericBuilder::with_capacity(groups.len());
    for (count, sum, own_squares) in groups {
        counts.push(count);
        sums.append(&sum);
        squares.append(&own_squares);
    }
    vec![Arc::new(UInt64Array::from(counts)), sums.finish(), squares.finish()]
}

fn one_value(value: Option<&Numeric>) -> Result<ScalarValue> {
    let mut builder = NumericBuilder::with_capacity(1);
    builder.append_option(value);
    ScalarValue::try_from_array(&builder.finish(), 0)
}

/// Short values of one scale, added up in machine words before a `Moments` gets them.
#[derive(Default)]
struct Pending {
    sum: i128,
    squares: i128,
    count: u32,
    scale: u16,
}

impl Pending {
    /// Adds a row that is not NULL, or gives it to `moments`.
    #[inline(always)]
    fn add(&mut self, numbers: &Numbers, row: usize, moments: &mut Moments) -> Result<()> {
        let is_alike = |word: &Word| self.count == 0 || (word.scale == self.scale && self.count < u32::MAX);
        match numbers.word(row).filter(|word| word.digits.unsigned_abs() < 1 << 47 && is_alike(word)) {
            Some(word) => {
                self.sum += i128::from(word.digits);
                self.squares += i128::from(word.digits) * i128::from(word.digits);
                (self.count, self.scale) = (self.count + 1, word.scale);
            }
            None => moments.add(&numbers.get(row).map_err(raise)?.unwrap_or(Numeric::ZERO)),
        }
        Ok(())
    }

    fn flush(self, moments: &mut Moments) {
        if self.count > 0 {
            let (sum, squares) = (Numeric::from((self.sum, self.scale)), Numeric::from((self.squares, 2 * self.scale)));
            moments.merge(self.count.into(), &sum, &squares);
        }
    }
}

#[derive(Debug)]
struct One {
    moment: Moment,
    moments: Moments,
}

impl Accumulator for One {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let (numbers, nulls) = (Numbers::new(&values[0]).map_err(raise)?, values[0].logical_nulls());
        let mut pending = Pending::default();
        each_row(values[0].len(), nulls.as_ref(), |row| pending.add(&numbers, row, &mut self.moments))?;
        pending.flush(&mut self.moments);
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        visit(&values[0], |_, value| self.moments.remove(value))
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        visit_states(states, |_, count, sum, squares| self.moments.merge(count, sum, squares))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        scalars_of(&states_of(std::iter::once((self.moments.count(), self.moments.sum(), self.moments.squares()))))
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        one_value(self.moment.of(&self.moments)?.as_ref())
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}

/// Counts equal values once.
#[derive(Debug)]
struct Distinct {
    moment: Moment,
    keys: HashSet<Vec<u8>>,
    moments: Moments,
    values: Vec<Numeric>,
}

impl Accumulator for Distinct {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        visit(&values[0], |_, value| {
            let mut key = Vec::new();
            value.trimmed().write_key(&mut key);
            if self.keys.insert(key) {
                self.moments.add(value);
                self.values.push(value.clone());
            }
        })
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let lists = states[0].as_list::<i32>();
        (0..lists.len()).filter(|row| lists.is_valid(*row)).try_for_each(|row| self.update_batch(&[lists.value(row)]))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let mut values = NumericBuilder::with_capacity(self.values.len());
        self.values.iter().for_each(|value| values.append(value));
        Ok(vec![list_of(values.finish())])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        one_value(self.moment.of(&self.moments)?.as_ref())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.len() * (2 * size_of::<Numeric>() + size_of::<Vec<u8>>())
    }
}
