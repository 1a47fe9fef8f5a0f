//! `corr`, `covar_*` and `regr_*`. Each is made of the count, the two means, and the sums of squares and products of the
//! differences from them. Two sets of rows are joined as Chan, Golub and LeVeque do it. Nothing is ever subtracted, so a row
//! that has left a moving frame leaves no trace.
//!
//! The states are those of DataFusion's functions of the same names (`Statistic::parts`). Continuous aggregates store them.

use crate::Kind;
use crate::fold::{Fold, passing};
use crate::frame_queue::Joinable;
use crate::sums::float_sums::check;
use arrow::array::{Array, ArrayRef, BooleanArray, Float64Array, UInt64Array};
use arrow::buffer::NullBuffer;
use datafusion::common::cast::{as_float64_array, as_uint64_array};
use datafusion::common::{Result, ScalarValue};
use functions::columns::unsigned_nan;
use std::ops::Range;
use std::sync::Arc;

/// Places in `Pairs::parts`.
const MEAN_X: usize = 0;
const MEAN_Y: usize = 1;
const SQUARES_X: usize = 2;
const SQUARES_Y: usize = 3;
const PRODUCTS: usize = 4;
/// So many consecutive rows of one group are summed up at once.
const BLOCK_ROWS: usize = 32;

/// What is known of the rows in which neither argument is NULL.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Pairs {
    count: u64,
    parts: [f64; 5],
}

impl Pairs {
    #[inline]
    fn of(y: f64, x: f64) -> Pairs {
        // A value does not differ from itself, unless it is infinite or NaN.
        let spread = |value: f64| if value.is_finite() { 0.0 } else { f64::NAN };
        Pairs { count: 1, parts: [x, y, spread(x), spread(y), spread(x) + spread(y)] }
    }

    /// Finds the means first and the differences from them second, which takes no division for each row. `None` unless all
    /// results are finite.
    #[inline]
    fn of_block(ys: &[f64; BLOCK_ROWS], xs: &[f64; BLOCK_ROWS]) -> Option<Pairs> {
        // Counting from the first value keeps a constant exact.
        let mean = |values: &[f64; BLOCK_ROWS]| values[0] + block_sum(|at| values[at] - values[0]) / BLOCK_ROWS as f64;
        let (mean_x, mean_y) = (mean(xs), mean(ys));
        let (dx, dy) = (xs.map(|x| x - mean_x), ys.map(|y| y - mean_y));
        let (xx, yy) = (block_sum(|at| dx[at] * dx[at]), block_sum(|at| dy[at] * dy[at]));
        let parts = [mean_x, mean_y, xx, yy, block_sum(|at| dx[at] * dy[at])];
        (xx + yy).is_finite().then_some(Pairs { count: BLOCK_ROWS as u64, parts })
    }

    /// Gives what `join` gives for one more row, with fewer steps for finite values.
    #[inline(always)]
    fn add(&mut self, y: f64, x: f64) {
        let [mean_x, mean_y, xx, yy, xy] = self.parts;
        let (dx, dy) = (x - mean_x, y - mean_y);
        if self.count == 0 || !(dx + dy).is_finite() {
            *self = self.join(&Pairs::of(y, x));
            return;
        }
        // A signed integer becomes a float in one instruction.
        let count = self.count as i64 as f64;
        let share = 1.0 / (count + 1.0);
        let (weighted_x, weighted_y) = (dx * (count * share), dy * (count * share));
        self.count += 1;
        self.parts = [
            mean_x + dx * share,
            mean_y + dy * share,
            xx + dx * weighted_x,
            yy + dy * weighted_y,
            xy + dx * weighted_y,
        ];
    }
}

/// Adds up in four lanes, which the compiler can keep in vectors.
#[inline(always)]
fn block_sum(term: impl Fn(usize) -> f64) -> f64 {
    let mut lanes = [0.0_f64; 4];
    for four in 0..BLOCK_ROWS / 4 {
        for (lane, sum) in lanes.iter_mut().enumerate() {
            *sum += term(4 * four + lane);
        }
    }
    (lanes[0] + lanes[2]) + (lanes[1] + lanes[3])
}

/// Adds consecutive rows that all count.
#[inline]
fn add_run(groups: &mut [Pairs], group_of: &impl Fn(usize) -> usize, ys: &[f64], xs: &[f64], rows: Range<usize>) {
    let mut start = rows.start;
    while start < rows.end {
        let (end, group) = (rows.end.min(start + BLOCK_ROWS), group_of(start));
        let (ys, xs) = (&ys[start..end], &xs[start..end]);
        if let (Some(all_ys), Some(all_xs)) = (ys.first_chunk::<BLOCK_ROWS>(), xs.first_chunk::<BLOCK_ROWS>())
            && (start..end).all(|row| group_of(row) == group)
            && let Some(block) = Pairs::of_block(all_ys, all_xs)
        {
            groups[group] = groups[group].join(&block);
        } else {
            for (row, (y, x)) in (start..end).zip(ys.iter().zip(xs)) {
                groups[group_of(row)].add(*y, *x);
            }
        }
        start = end;
    }
}

impl Joinable for Pairs {
    #[inline]
    fn join(&self, next: &Pairs) -> Pairs {
        if self.count == 0 || next.count == 0 {
            return if self.count == 0 { *next } else { *self };
        }
        let (count, a, b) = (self.count + next.count, self.parts, next.parts);
        let share = next.count as f64 / count as f64;
        let weight = self.count as f64 * share;
        let (dx, dy) = (b[MEAN_X] - a[MEAN_X], b[MEAN_Y] - a[MEAN_Y]);
        // The first form keeps a constant exact, the second an infinity.
        let mean = |at: usize, difference: f64| match difference.is_finite() {
            true => a[at] + difference * share,
            false => a[at] * (1.0 - share) + b[at] * share,
        };
        let sum = |at: usize, between: f64| a[at] + b[at] + between;
        let parts = [
            mean(MEAN_X, dx),
            mean(MEAN_Y, dy),
            sum(SQUARES_X, dx * (dx * weight)),
            sum(SQUARES_Y, dy * (dy * weight)),
            sum(PRODUCTS, dx * (dy * weight)),
        ];
        Pairs { count, parts }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Statistic {
    Correlation,
    Covariance {
        sample: bool,
    },
    Count,
    /// One of `Pairs::parts`.
    Part(usize),
    Slope,
    Intercept,
    Determination,
}

impl Statistic {
    pub fn of_kind(kind: Kind) -> Option<Statistic> {
        Some(match kind {
            Kind::Corr => Statistic::Correlation,
            Kind::CovarPop => Statistic::Covariance { sample: false },
            Kind::CovarSamp => Statistic::Covariance { sample: true },
            Kind::RegrCount => Statistic::Count,
            Kind::RegrAvgx => Statistic::Part(MEAN_X),
            Kind::RegrAvgy => Statistic::Part(MEAN_Y),
            Kind::RegrSxx => Statistic::Part(SQUARES_X),
            Kind::RegrSyy => Statistic::Part(SQUARES_Y),
            Kind::RegrSxy => Statistic::Part(PRODUCTS),
            Kind::RegrSlope => Statistic::Slope,
            Kind::RegrIntercept => Statistic::Intercept,
            Kind::RegrR2 => Statistic::Determination,
            _ => return None,
        })
    }

    /// The fields of the state that follow the count.
    fn parts(self) -> &'static [usize] {
        match self {
            Statistic::Correlation => &[MEAN_Y, SQUARES_Y, MEAN_X, SQUARES_X, PRODUCTS],
            Statistic::Covariance { .. } => &[MEAN_Y, MEAN_X, PRODUCTS],
            _ => &[MEAN_X, MEAN_Y, SQUARES_X, SQUARES_Y, PRODUCTS],
        }
    }

    fn value(self, pairs: &Pairs) -> Option<f64> {
        let (count, [mean_x, mean_y, xx, yy, xy]) = (pairs.count as f64, pairs.parts);
        Some(match self {
            Statistic::Count => count,
            _ if pairs.count == 0 => return None,
            Statistic::Part(at) => pairs.parts[at] + 0.0,
            Statistic::Covariance { sample: false } => xy / count,
            Statistic::Covariance { sample: true } if pairs.count == 1 => return None,
            Statistic::Covariance { sample: true } => xy / (count - 1.0),
            _ if xx == 0.0 => return None,
            Statistic::Correlation if yy == 0.0 => return None,
            Statistic::Correlation if (xx * yy).is_normal() => xy / (xx * yy).sqrt(),
            Statistic::Correlation => xy / xx.sqrt() / yy.sqrt(),
            Statistic::Slope => xy / xx,
            Statistic::Intercept => mean_y - mean_x * (xy / xx),
            Statistic::Determination if yy == 0.0 => 1.0,
            Statistic::Determination => (xy / xx) * (xy / yy),
        })
    }

    /// Infinite arguments make the sums NaN, so an infinite sum has overflowed.
    fn checked(self, pairs: &Pairs) -> Result<Option<f64>> {
        check(pairs.parts[SQUARES_X..].iter().any(|sum| sum.is_infinite()))
            .map(|()| self.value(pairs).map(unsigned_nan))
    }
}

impl Fold for Statistic {
    type State = Pairs;

    /// The arguments are `(y, x)`. A row that does not count has no pairs.
    fn rows(arguments: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<impl Iterator<Item = Option<Pairs>>> {
        let (ys, xs) = (as_float64_array(&arguments[0])?, as_float64_array(&arguments[1])?);
        Ok((0..ys.len()).map(move |row| {
            let passes = filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
            Some(match passes && ys.is_valid(row) && xs.is_valid(row) {
                true => Pairs::of(ys.value(row), xs.value(row)),
                false => Pairs::default(),
            })
        }))
    }

    fn add_rows(
        groups: &mut [Pairs],
        group_of: impl Fn(usize) -> usize,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<()> {
        let (ys, xs) = (as_float64_array(&arguments[0])?, as_float64_array(&arguments[1])?);
        let wanted = passing(NullBuffer::union(ys.nulls(), xs.nulls()), filter);
        let mut add = |rows: Range<usize>| add_run(groups, &group_of, ys.values(), xs.values(), rows);
        match wanted {
            Some(wanted) => wanted.valid_slices().for_each(|(start, end)| add(start..end)),
            None => add(0..ys.len()),
        }
        Ok(())
    }

    fn result(self, pairs: &Pairs) -> Result<ScalarValue> {
        match self {
            Statistic::Count => Ok(ScalarValue::UInt64(Some(pairs.count))),
            _ => self.checked(pairs).map(ScalarValue::Float64),
        }
    }

    fn results(self, groups: &[Pairs]) -> Result<ArrayRef> {
        Ok(match self {
            Statistic::Count => counts(groups),
            _ => Arc::new(groups.iter().map(|pairs| self.checked(pairs)).collect::<Result<Float64Array>>()?),
        })
    }

    fn write(self, groups: &[Pairs]) -> Result<Vec<ArrayRef>> {
        let part = |at: &usize| -> ArrayRef {
            Arc::new(Float64Array::from_iter_values(groups.iter().map(|pairs| pairs.parts[*at])))
        };
        Ok(std::iter::once(counts(groups)).chain(self.parts().iter().map(part)).collect())
    }

    fn read(self, state: &[ArrayRef]) -> Result<Vec<Pairs>> {
        let counts = as_uint64_array(&state[0])?.iter();
        // A sum that the state lacks is unknown. Counted from zero, it would take an infinite mean for an overflow.
        let mut all = counts.map(|count| Pairs { count: count.unwrap_or(0), parts: [f64::NAN; 5] }).collect::<Vec<_>>();
        for (at, field) in self.parts().iter().zip(&state[1..]) {
            for (pairs, value) in all.iter_mut().zip(as_float64_array(field)?.values().iter()) {
                pairs.parts[*at] = *value;
            }
        }
        Ok(all)
    }
}

fn counts(groups: &[Pairs]) -> ArrayRef {
    Arc::new(UInt64Array::from_iter_values(groups.iter().map(|pairs| pairs.count)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::execution::SessionStateDefaults;
    use datafusion::physical_expr::aggregate::AggregateExprBuilder;
    use datafusion::physical_expr::expressions::col;
    use proptest::prelude::*;

    /// A group, `y`, `x`, and what the filter says.
    type Row = (usize, Option<f64>, Option<f64>, Option<bool>);

    /// Rows of one group. Half of the runs have no NULLs, no infinities and no rejected rows, so that they fill blocks.
    fn run() -> impl Strategy<Value = Vec<Row>> {
        (0..3_usize, any::<bool>()).prop_flat_map(|(group, is_clean)| {
            let odd = prop_oneof![Just(None), Just(Some(f64::NAN)), Just(Some(f64::INFINITY)), Just(Some(0.1))];
            let value = (-1e3..1e3_f64, 0..100, odd)
                .prop_map(move |(usual, chance, odd)| if is_clean || chance > 1 { Some(usual) } else { odd });
            let passes = any::<Option<bool>>().prop_map(move |passes| if is_clean { Some(true) } else { passes });
            prop::collection::vec((Just(group), value.clone(), value, passes), 1..4 * BLOCK_ROWS)
        })
    }

    proptest! {
        #[test]
        fn blocks_give_what_joining_row_by_row_gives(runs in prop::collection::vec(run(), 1..6)) {
            let rows = runs.concat();
            let column = |of: fn(&Row) -> Option<f64>| Arc::new(rows.iter().map(of).collect::<Float64Array>()) as ArrayRef;
            let filter = rows.iter().map(|row| row.3).collect::<BooleanArray>();
            let (mut quick, mut plain) = ([Pairs::default(); 3], [Pairs::default(); 3]);
            let arguments = [column(|row| row.1), column(|row| row.2)];
            Statistic::add_rows(&mut quick, |row| rows[row].0, &arguments, Some(&filter)).unwrap();
            for row in &rows {
                if let (group, Some(y), Some(x), Some(true)) = *row {
                    plain[group] = plain[group].join(&Pairs::of(y, x));
                }
            }
            for (quick, plain) in quick.iter().zip(&plain) {
                prop_assert_eq!(quick.count, plain.count);
                for (a, b) in quick.parts.into_iter().zip(plain.parts) {
                    prop_assert!(a == b || (a.is_nan() && b.is_nan()) || (a - b).abs() < 1e-5, "{quick:?} for {plain:?}");
                }
            }
        }
    }

    /// Partials of earlier releases were written by DataFusion's accumulators.
    #[test]
    fn states_of_datafusion_are_read_with_their_meaning() {
        let schema = Arc::new(Schema::new(["y", "x"].map(|name| Field::new(name, DataType::Float64, true)).to_vec()));
        let (ys, xs) = (Float64Array::from(vec![3.0, 8.0, 4.0, 21.0]), Float64Array::from(vec![1.0, 2.0, 4.0, 7.0]));
        let arguments: [ArrayRef; 2] = [Arc::new(ys), Arc::new(xs)];
        let mut tried = 0;
        for function in SessionStateDefaults::default_aggregate_functions() {
            let Some(statistic) = Statistic::of_kind(Kind::of(&function)) else { continue };
            let columns = vec![col("y", &schema).unwrap(), col("x", &schema).unwrap()];
            let call = AggregateExprBuilder::new(function, columns).schema(Arc::clone(&schema)).alias("f").build();
            let (mut theirs, mut ours) = (call.unwrap().create_accumulator().unwrap(), statistic.accumulator());
            theirs.update_batch(&arguments).unwrap();
            let state = theirs.state().unwrap().iter().map(|field| field.to_array().unwrap()).collect::<Vec<_>>();
            ours.merge_batch(&state).unwrap();
            let number = |value: ScalarValue| value.to_string().parse::<f64>().unwrap();
            let (found, wanted) = (number(ours.evaluate().unwrap()), number(theirs.evaluate().unwrap()));
            assert!((found - wanted).abs() < 1e-9, "{statistic:?}: {found} for {wanted}");
            tried += 1;
        }
        assert_eq!(tried, 12);
    }
}
