//! Whole runs as states: what an aggregate function's accumulator would have for the rows of a run, made by a loop over
//! consecutive values. Accumulators merge these as they merge states of other nodes, and stay what they are: DataFusion's,
//! and ours over them. Functions without such a loop get their rows.

use crate::Kind;
use crate::sums::float_sums::signed;
use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, Int64Array, NullBufferBuilder, PrimitiveArray, UInt64Array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{
    ArrowNativeTypeOp, DataType, Date32Type, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int16Type,
    Int32Type, Int64Type, Schema, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType, i256,
};
use datafusion::common::Result;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use kernels::Kernels;
use numeric_bytes::ViewMaker;
use std::ops::Range;
use std::sync::Arc;

/// Values added up side by side: as many as keep the processor's adders busy.
const LANES: usize = 8;

/// Where each run ends. A run may be empty.
pub struct Runs<'a> {
    pub ends: &'a [u32],
}

/// The values that `mask` keeps, and where the runs end among them.
pub fn masked(values: &ArrayRef, ends: &[u32], mask: BooleanBuffer) -> Result<(ArrayRef, Vec<u32>)> {
    let ends = Runs { ends }
        .ranges()
        .scan(0, |end, run| {
            *end += mask.inner().count_set_bits_offset(mask.offset() + run.start, run.len()) as u32;
            Some(*end)
        })
        .collect();
    Ok((kernels::arrays::filter(values, &mask.into())?, ends))
}

/// The states of the runs, a row for each; `None` when they must be made row by row.
pub type Fold = fn(&ArrayRef, &DataType, &Runs<'_>) -> Option<Vec<ArrayRef>>;

/// The loop for `function`, if it has one. Its states must be what is made here, type by type.
pub fn fold(function: &AggregateFunctionExpr, input: &Schema) -> Option<Fold> {
    let [argument] = &function.expressions()[..] else { return None };
    if function.is_distinct() || !function.order_bys().is_empty() || !function.groups_accumulator_supported() {
        return None;
    }
    let argument = argument.data_type(input).ok()?;
    let states = function.state_fields().ok()?;
    let states = states.iter().map(|field| field.data_type()).collect::<Vec<_>>();
    use DataType::*;
    let fold: Fold = match (Kind::of(function.fun()), &argument, &states[..]) {
        (Kind::Count, _, [Int64]) => |values, _, runs| Some(vec![counts(values.len(), runs)]),
        (Kind::Sum, Int32, [Int64]) => {
            |values, ty, runs| sums::<Int32Type, Int64Type>(values, ty, runs, |run| Kernels::best().sum_i32(run))
        }
        (Kind::Sum, Float32, [Float64]) => |values, ty, runs| {
            sums::<Float32Type, Float64Type>(values, ty, runs, |run| {
                signed(sum_of(run), run.iter().copied().map(f64::from))
            })
        },
        (Kind::Sum, Float64, [Float64]) => |values, ty, runs| {
            sums::<Float64Type, Float64Type>(values, ty, runs, float_sum_of).filter(|states| are_finite(states))
        },
        (Kind::Sum, Decimal128(..), [Decimal128(..)]) => {
            |values, ty, runs| sums::<Decimal128Type, Decimal128Type>(values, ty, runs, sum_of)
        }
        (Kind::Sum, Decimal128(..), [Decimal256(..)]) => {
            |values, ty, runs| sums::<Decimal128Type, Decimal256Type>(values, ty, runs, wide_sum_of)
        }
        (Kind::Avg, Float64, [UInt64, Float64]) => |values, ty, runs| {
            averages::<Float64Type, Float64Type>(values, ty, runs, float_sum_of).filter(|states| are_finite(states))
        },
        (Kind::Avg, Decimal128(..), [UInt64, Decimal128(..)]) => {
            |values, ty, runs| averages::<Decimal128Type, Decimal128Type>(values, ty, runs, sum_of)
        }
        (Kind::Avg, Decimal128(..), [UInt64, Decimal256(..)]) => {
            |values, ty, runs| averages::<Decimal128Type, Decimal256Type>(values, ty, runs, wide_sum_of)
        }
        (Kind::Min, ty, [state]) if ty == *state => extreme(ty, false)?,
        (Kind::Max, ty, [state]) if ty == *state => extreme(ty, true)?,
        _ => return None,
    };
    Some(fold)
}

/// The loop for `min` or `max`.
fn extreme(ty: &DataType, greatest: bool) -> Option<Fold> {
    macro_rules! of {
        ($type:ty) => {
            of!($type, bounds_of)
        };
        ($type:ty, $bounds:expr) => {
            match greatest {
                true => |values, ty, runs| extremes::<$type>(values, ty, runs, $bounds, greater),
                false => |values, ty, runs| extremes::<$type>(values, ty, runs, $bounds, lesser),
            }
        };
    }
    Some(match ty {
        DataType::Int16 => of!(Int16Type),
        DataType::Int32 => of!(Int32Type),
        DataType::Int64 => of!(Int64Type, Kernels::bounds_i64),
        DataType::Float32 => of!(Float32Type),
        DataType::Float64 => of!(Float64Type, Kernels::bounds_f64),
        DataType::BinaryView if greatest => |values, _, runs| numeric_extremes(values, runs, 0),
        DataType::BinaryView => |values, _, runs| numeric_extremes(values, runs, u128::MAX),
        DataType::Date32 => of!(Date32Type),
        DataType::Decimal128(..) => of!(Decimal128Type),
        DataType::Time64(TimeUnit::Microsecond) => of!(Time64MicrosecondType, Kernels::bounds_i64),
        DataType::Timestamp(TimeUnit::Microsecond, _) => of!(TimestampMicrosecondType, Kernels::bounds_i64),
        _ => return None,
    })
}

impl Runs<'_> {
    fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        let starts = [0].into_iter().chain(self.ends.iter().map(|end| *end as usize));
        starts.zip(self.ends).map(|(start, end)| start..*end as usize)
    }
}

fn counts(rows: usize, runs: &Runs<'_>) -> ArrayRef {
    debug_assert_eq!(runs.ends.last().map_or(0, |end| *end as usize), rows);
    Arc::new(Int64Array::from_iter_values(runs.ranges().map(|run| run.len() as i64)))
}

/// The sums of the runs and how many values are in each. States have room for them: nothing wraps.
fn added<T: ArrowPrimitiveType, S: ArrowPrimitiveType>(
    values: &ArrayRef,
    runs: &Runs<'_>,
    sum_of: impl Fn(&[T::Native]) -> S::Native,
) -> (Vec<S::Native>, Vec<u64>) {
    let values = values.as_primitive::<T>().values();
    let sum = |run: &[T::Native]| if run.is_empty() { S::default_value() } else { sum_of(run) };
    runs.ranges().map(|run| (sum(&values[run.clone()]), run.len() as u64)).unzip()
}

fn sum_of<N: Copy + Into<S>, S: ArrowNativeTypeOp>(values: &[N]) -> S {
    let mut lanes = [S::ZERO; LANES];
    let chunks = values.chunks_exact(LANES);
    let rest = chunks.remainder();
    for chunk in chunks {
        for lane in 0..LANES {
            lanes[lane] = lanes[lane].add_wrapping(chunk[lane].into());
        }
    }
    for (lane, value) in lanes.iter_mut().zip(rest) {
        *lane = lane.add_wrapping((*value).into());
    }
    lanes.into_iter().reduce(|a, b| a.add_wrapping(b)).expect("there are lanes")
}

fn float_sum_of(values: &[f64]) -> f64 {
    signed(Kernels::best().sum_f64(values), values.iter().copied())
}

/// Only the rows can tell whether another sum has overflowed.
fn are_finite(states: &[ArrayRef]) -> bool {
    states[states.len() - 1].as_primitive::<Float64Type>().values().iter().all(|sum| sum.is_finite())
}

/// As `sum_of`, where 128 bits may not do: upper and lower halves are added up apart, which neither can fill.
fn wide_sum_of(values: &[i128]) -> i256 {
    let (mut high, mut low) = (0i128, 0u128);
    for value in values {
        high += value >> 64;
        low += u128::from(*value as u64);
    }
    i256::from_parts((high as u128) << 64, high >> 64).wrapping_add(i256::from_parts(low, 0))
}

/// NULL where a run has no value.
fn where_counted(counts: &[u64]) -> Option<NullBuffer> {
    let mut nulls = NullBufferBuilder::new(counts.len());
    counts.iter().for_each(|count| nulls.append(*count > 0));
    nulls.finish()
}

fn sums<T: ArrowPrimitiveType, S: ArrowPrimitiveType>(
    values: &ArrayRef,
    state: &DataType,
    runs: &Runs<'_>,
    sum_of: impl Fn(&[T::Native]) -> S::Native,
) -> Option<Vec<ArrayRef>> {
    let (sums, counts) = added::<T, S>(values, runs, sum_of);
    let sums = PrimitiveArray::<S>::new(sums.into(), where_counted(&counts)).with_data_type(state.clone());
    Some(vec![Arc::new(sums)])
}

fn averages<T: ArrowPrimitiveType, S: ArrowPrimitiveType>(
    values: &ArrayRef,
    state: &DataType,
    runs: &Runs<'_>,
    sum_of: impl Fn(&[T::Native]) -> S::Native,
) -> Option<Vec<ArrayRef>> {
    let (sums, counts) = added::<T, S>(values, runs, sum_of);
    let nulls = where_counted(&counts);
    let sums = PrimitiveArray::<S>::new(sums.into(), nulls.clone()).with_data_type(state.clone());
    Some(vec![Arc::new(UInt64Array::new(counts.into(), nulls)), Arc::new(sums)])
}

/// What `pick` leaves of each run. `None` when there is a NaN: what the accumulators make of it depends on the order.
fn extremes<T: ArrowPrimitiveType>(
    values: &ArrayRef,
    state: &DataType,
    runs: &Runs<'_>,
    bounds: impl Fn(Kernels, &[T::Native]) -> Option<(T::Native, T::Native)>,
    pick: impl Fn(T::Native, T::Native) -> T::Native,
) -> Option<Vec<ArrayRef>> {
    let values = values.as_primitive::<T>().values();
    let (mut found, mut counts) = (Vec::with_capacity(runs.ends.len()), Vec::with_capacity(runs.ends.len()));
    for run in runs.ranges() {
        counts.push(run.len() as u64);
        let ends = if run.is_empty() { None } else { Some(bounds(Kernels::best(), &values[run])?) };
        found.push(ends.map(|(min, max)| pick(min, max)).unwrap_or_default());
    }
    let found = PrimitiveArray::<T>::new(found.into(), where_counted(&counts)).with_data_type(state.clone());
    Some(vec![Arc::new(found)])
}

/// The greatest numeric of each run, or the least if `inverted` has all bits set. `None` unless all lie within their views.
fn numeric_extremes(values: &ArrayRef, runs: &Runs<'_>, inverted: u128) -> Option<Vec<ArrayRef>> {
    let views = Some(values.as_binary_view()).filter(|values| values.data_buffers().is_empty())?.views();
    let (mut found, mut counts) = (Vec::with_capacity(runs.ends.len()), Vec::with_capacity(runs.ends.len()));
    // With the length behind them, the bytes compare as one big-endian integer.
    for run in runs.ranges() {
        let best = views[run].iter().map(|view| view.rotate_right(32).swap_bytes() ^ inverted).max();
        counts.push(u64::from(best.is_some()));
        found.push(best.map_or(0, |key| (key ^ inverted).swap_bytes().rotate_left(32)));
    }
    Some(vec![Arc::new(ViewMaker::default().finish(found, where_counted(&counts)))])
}

/// As `Kernels::bounds_f64`, for the types that have no kernel.
#[expect(clippy::eq_op, reason = "a NaN differs from itself")]
fn bounds_of<N: Copy + PartialOrd>(_: Kernels, values: &[N]) -> Option<(N, N)> {
    let (mut min, mut max, mut comparable) = (*values.first()?, values[0], true);
    for value in values {
        (min, max) = (lesser(min, *value), greater(max, *value));
        comparable &= *value == *value;
    }
    comparable.then_some((min, max))
}

fn lesser<N: PartialOrd>(a: N, b: N) -> N {
    if b < a { b } else { a }
}

fn greater<N: PartialOrd>(a: N, b: N) -> N {
    if b > a { b } else { a }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{
        BooleanArray, Date32Array, Decimal128Array, Float32Array, Float64Array, Int16Array, Int32Array,
        TimestampMicrosecondArray,
    };
    use arrow::datatypes::Field;
    use datafusion::logical_expr::EmitTo;
    use datafusion::physical_expr::aggregate::AggregateExprBuilder;
    use datafusion::physical_expr::expressions::col;
    use dice::Dice;

    /// Columns that the loops are for. Floats are quarters, so that sums are exact; some are no numbers.
    fn columns(rows: usize, nulls: bool, dice: &Dice) -> Vec<ArrayRef> {
        let values = |limit: u64| {
            let value = |_| (!nulls || dice.below(3) > 0).then(|| dice.below(limit) as i64);
            (0..rows).map(value).collect::<Vec<_>>()
        };
        let quarters = values(4000).into_iter().map(|v| v.map(|v| v as f64 / 4.0)).collect::<Vec<_>>();
        let odd = values(20).into_iter().map(|v| v.map(|v| if v == 7 { f64::NAN } else { v as f64 }));
        let wide = values(u64::MAX).into_iter().map(|v| v.map(|v| v << 33));
        let signed = values(40_000).into_iter().map(|v| v.map(|v| v - 20_000)).collect::<Int64Array>();
        vec![
            types::numeric::to_free(&(Arc::new(signed) as ArrayRef)).unwrap(),
            Arc::new(quarters.iter().copied().collect::<Float64Array>()),
            Arc::new(odd.collect::<Float64Array>()),
            Arc::new(quarters.iter().map(|v| v.map(|v| v as f32)).collect::<Float32Array>()),
            Arc::new(values(1 << 31).into_iter().map(|v| v.map(|v| v as i32)).collect::<Int32Array>()),
            Arc::new(values(1 << 15).into_iter().map(|v| v.map(|v| v as i16)).collect::<Int16Array>()),
            Arc::new(wide.collect::<Int64Array>()),
            Arc::new(values(90_000).into_iter().map(|v| v.map(|v| v as i32)).collect::<Date32Array>()),
            Arc::new(values(1 << 50).into_iter().collect::<TimestampMicrosecondArray>()),
            Arc::new(values(1 << 50).into_iter().map(|v| v.map(i128::from)).collect::<Decimal128Array>()),
        ]
    }

    /// The twin is the accumulator itself, fed row by row.
    #[test]
    fn runs_make_the_states_that_rows_make() {
        let (functions, mut folded) = (crate::all().collect::<Vec<_>>(), 0);
        for seed in 0..200 {
            let dice = Dice::new(seed);
            let rows = 1 + dice.below(300) as usize;
            let mut ends = (1..rows as u32).filter(|_| dice.below(1 + seed % 40) == 0).collect::<Vec<_>>();
            ends.push(rows as u32);
            // As they are found: each new one has the next number.
            let mut groups_count = 0;
            let groups = ends.iter().map(|_| {
                let group = dice.below(groups_count as u64 + 1).min(5) as usize;
                groups_count = groups_count.max(group + 1);
                group
            });
            let groups = groups.collect::<Vec<_>>();
            let of_rows = (0..rows as u32).map(|row| groups[ends.partition_point(|end| *end <= row)]);
            let of_rows = of_rows.collect::<Vec<_>>();
            let filter = (seed % 3 == 0)
                .then(|| (0..rows).map(|_| (dice.below(9) > 0).then(|| dice.below(2) > 0)).collect::<BooleanArray>());
            for (column, name) in columns(rows, seed % 2 == 0, &dice)
                .into_iter()
                .flat_map(|column| ["count", "sum", "avg", "min", "max"].map(|name| (Arc::clone(&column), name)))
            {
                let schema = Arc::new(Schema::new(vec![Field::new("c", column.data_type().clone(), true)]));
                let function = Arc::clone(functions.iter().rfind(|function| function.name() == name).unwrap());
                let built = AggregateExprBuilder::new(function, vec![col("c", &schema).unwrap()]);
                let Ok(function) = built.schema(Arc::clone(&schema)).alias(name).build() else { continue };
                let Some(fold) = fold(&function, &schema) else { continue };
                let there = column.logical_nulls().map(|nulls| nulls.into_inner());
                let wanted = filter.as_ref().map(|filter| filter.iter().map(|f| f == Some(true)).collect());
                let mask: Option<BooleanBuffer> = match (there, wanted) {
                    (Some(there), Some(wanted)) => Some(&there & &wanted),
                    (there, wanted) => there.or(wanted),
                };
                let last = function.state_fields().unwrap().last().unwrap().data_type().clone();
                let (kept, ends) = masked(&column, &ends, mask.unwrap_or(BooleanBuffer::new_set(rows))).unwrap();
                let states = fold(&kept, &last, &Runs { ends: &ends });
                let Some(states) = states else { continue };
                folded += 1;
                let mut by_runs = function.create_groups_accumulator().unwrap();
                by_runs.merge_batch(&states, &groups, groups_count).unwrap();
                let mut by_rows = function.create_groups_accumulator().unwrap();
                by_rows.update_batch(&[Arc::clone(&column)], &of_rows, filter.as_ref(), groups_count).unwrap();
                let (by_runs, by_rows) = (by_runs.state(EmitTo::All).unwrap(), by_rows.state(EmitTo::All).unwrap());
                assert_eq!(format!("{by_runs:?}"), format!("{by_rows:?}"), "seed {seed}: {name} of {column:?}");
            }
        }
        assert!(folded > 3000, "{folded}");
    }
}
